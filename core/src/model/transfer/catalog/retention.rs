//! Decides which backups are deleted.

use super::{Backup, Catalog};
use crate::model::ids::{ClusterKey, Moment};
use crate::model::transfer::settings::Retention;

const DAY_MS: i64 = 86_400_000;

/// The present time, by each clock that a backup can read. Any of them may be wrong.
#[derive(Clone, Copy, Debug)]
pub struct Clocks {
    /// That of the worker of its Pod.
    pub pod: Moment,
    /// That of the operator, when it has started the Pod.
    pub operator: Moment,
    /// That of the storage, when it has taken the manifest.
    pub storage: Moment,
}

impl Clocks {
    /// Whether a backup is more than so many days old by all clocks.
    fn agree_on_age(self, backup: &Backup, days: u32) -> bool {
        let (limit, present) = (i64::from(days) * DAY_MS, self.pod.min(self.operator));
        // A backup that claims to be from the future would otherwise stay until then.
        let made_at = if backup.started_at > self.pod { backup.stored_at } else { backup.started_at };
        self.storage.since(backup.stored_at) > limit && present.since(made_at) > limit
    }
}

impl Catalog {
    /// Returns the names of the backups that this cluster is to delete, the oldest first. It deletes only
    /// its own.
    ///
    /// The extra backups of a journal are counted apart, so that they displace none of the schedule. They
    /// go at the latest with the scheduled backup before them.
    pub fn expired(&self, cluster: &ClusterKey, keep: &Retention, now: Clocks) -> Vec<String> {
        let ends = self.ends();
        let is_held = |backup: &Backup| ends.contains(&backup) && !self.is_released(backup);
        let (mut regular, mut extra, last) = (0, 0, keep.last.max(1));
        let mut expired = Vec::new();
        for backup in self.made_by(cluster) {
            let is_surplus = regular >= last || (backup.is_extra() && extra >= last);
            let is_young = keep.days > 0 && !now.agree_on_age(backup, keep.days);
            if is_surplus && !is_young && !is_held(backup) && !keep.pinned.contains(&backup.name) {
                expired.push(backup.name.clone());
            }
            extra += u32::from(backup.is_extra());
            regular += u32::from(!backup.is_extra());
        }
        expired.reverse();
        expired
    }
}
