//! Decides which backups are deleted.

use super::{Backup, Catalog};
use crate::model::ids::{ClusterKey, Moment};
use crate::model::transfer::settings::Retention;

const DAY_MS: i64 = 86_400_000;

/// The current time according to each available clock. Any of them may be wrong.
#[derive(Clone, Copy, Debug)]
pub struct ClockReadings {
    /// The backup Pod's clock.
    pub pod: Moment,
    /// The operator's clock when it created the Pod.
    pub operator: Moment,
    /// The storage's clock when it received the manifest.
    pub storage: Moment,
}

impl ClockReadings {
    /// Whether all clocks agree that the backup is more than `days` days old.
    fn agree_older_than(self, backup: &Backup, days: u32) -> bool {
        let (limit, current) = (i64::from(days) * DAY_MS, self.pod.min(self.operator));
        // Ignore a start time in the future, which would keep the backup from expiring.
        let made_at = if backup.started_at > self.pod { backup.stored_at } else { backup.started_at };
        self.storage.since(backup.stored_at) > limit && current.since(made_at) > limit
    }
}

impl Catalog {
    /// Returns the names of the backups to delete, oldest first. A cluster only deletes its own
    /// backups.
    ///
    /// Extra backups requested by the journal are counted separately, so they never displace scheduled
    /// backups. They expire no later than the preceding scheduled backup.
    pub fn expired(&self, cluster: &ClusterKey, keep: &Retention, now: ClockReadings) -> Vec<String> {
        let lineage_ends = self.lineage_ends();
        // The last backup of each lineage, such as the last one before a data loss, is kept until the user releases
        // it.
        let is_held = |backup: &Backup| lineage_ends.contains(&backup) && !self.is_released(backup);
        let (mut regular_count, mut extra_count, keep_count) = (0, 0, keep.last.max(1));
        let mut expired = Vec::new();
        for backup in self.made_by(cluster) {
            let is_surplus = regular_count >= keep_count || (backup.is_extra() && extra_count >= keep_count);
            let is_recent = keep.days > 0 && !now.agree_older_than(backup, keep.days);
            if is_surplus && !is_recent && !is_held(backup) && !keep.pinned.contains(&backup.name) {
                expired.push(backup.name.clone());
            }
            extra_count += u32::from(backup.is_extra());
            regular_count += u32::from(!backup.is_extra());
        }
        expired.reverse();
        expired
    }
}
