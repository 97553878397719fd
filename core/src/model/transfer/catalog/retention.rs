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
    /// backups. They expire no later than the preceding scheduled backup. `keep.days` does not protect those
    /// that only shorten a replay. Instead it protects the backup from which the oldest of those days is restored.
    pub fn expired(&self, cluster: &ClusterKey, keep: &Retention, now: ClockReadings) -> Vec<String> {
        let lineage_ends = self.lineage_ends();
        // The last backup of each lineage, such as the last one before a data loss, is kept until the user releases
        // it.
        let is_held = |backup: &Backup| lineage_ends.contains(&backup) && !self.is_released(backup);
        let (mut regular_count, mut extra_count, mut shortcut_count) = (0, 0, 0);
        let (keep_count, mut are_days_covered) = (keep.last.max(1), keep.days == 0);
        let (mut backups, mut expired) = (self.made_by(cluster).peekable(), Vec::new());
        while let Some(backup) = backups.next() {
            let is_recent = keep.days > 0 && !now.agree_older_than(backup, keep.days);
            let is_within_count = regular_count < keep_count;
            let is_needed = if backups.peek().is_some_and(|previous| backup.is_shortcut_from(previous)) {
                shortcut_count += 1;
                shortcut_count <= keep_count && (is_within_count || is_recent)
            } else {
                let covers_days = !are_days_covered && backup.journal.is_some();
                are_days_covered |= !is_recent;
                let count = if backup.is_extra() { &mut extra_count } else { &mut regular_count };
                *count += 1;
                (is_within_count && *count <= keep_count) || is_recent || covers_days
            };
            if !is_needed && !is_held(backup) && !keep.spares(&backup.name) {
                expired.push(backup.name.clone());
            }
        }
        expired.reverse();
        expired
    }
}

impl Backup {
    /// Whether every time after this backup can also be restored from the `previous` one, with the same key.
    fn is_shortcut_from(&self, previous: &Self) -> bool {
        self.journal.as_ref().is_some_and(|start| start.is_shortcut)
            && self.lineage.id == previous.lineage.id
            && self.key_id == previous.key_id
    }
}
