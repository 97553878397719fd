//! What the status records about transfers for later passes.

use std::collections::BTreeSet;

use super::import::Findings;
use super::journal::SegmentId;
use super::storage::Storage;
use crate::model::backoff::doubled_delay;
use crate::model::balance::Layout;
use crate::model::ids::{Fingerprint, Moment, Shard};

/// Delay after a failed run, in milliseconds. It doubles with each further failure.
const FIRST_DELAY_MS: i64 = 10_000;
/// Longest delay after a failed run, in milliseconds.
const LONGEST_DELAY_MS: i64 = 600_000;

/// The last run of a transfer that has ended.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LastRun {
    /// The UID of its Pod, which may be deleted once this is recorded.
    pub pod: String,
    /// When its result was recorded.
    pub ended: Moment,
    /// How many runs have failed in a row; 0 after a success.
    pub failures: u32,
    /// The generation of the spec that it was started for.
    pub generation: i64,
}

impl LastRun {
    /// Returns when a failed run is repeated; `None` after a success. A new spec is tried at once.
    pub fn repeated_at(&self, generation: i64) -> Option<Moment> {
        let delay = doubled_delay(FIRST_DELAY_MS, self.failures.checked_sub(1)?, LONGEST_DELAY_MS);
        Some(self.ended.plus_ms(if generation == self.generation { delay } else { 0 }))
    }

    /// Returns when a failed run is repeated even if its remedy is still on the way.
    pub fn repeated_at_the_latest(&self) -> Option<Moment> {
        (self.failures > 0).then(|| self.ended.plus_ms(LONGEST_DELAY_MS))
    }
}

/// What the last backup that has ended was started for.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct BackupRecord {
    /// Identifies its storage.
    pub storage: Fingerprint,
    /// The value of the annotation that requests a backup.
    pub request: Option<String>,
    /// When it was started. It stands for all earlier times of the schedule.
    pub started: Moment,
    /// How it has ended.
    pub run: LastRun,
    /// The names of the backups that were held after the last successful one.
    pub held: BTreeSet<String>,
    /// The name of the last successful one.
    pub newest: Option<String>,
}

/// What the status has of the journal.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct JournalRecord {
    /// The last Pod that has failed, unless another has worked since.
    pub run: Option<LastRun>,
    /// The last time that could be restored.
    pub stored_until: Option<Moment>,
    /// The last segment that is known to be stored.
    pub last_segment: Option<SegmentId>,
}

/// The last storage that had all the data.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RefillSource {
    /// Its settings, which the spec may no longer have.
    pub storage: Storage,
    /// The name of its newest backup.
    pub backup: String,
}

/// The last verification of a backup that has ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VerificationRecord {
    /// The value of the annotation that has requested it.
    pub request: String,
    /// How it has ended.
    pub run: LastRun,
}

/// The shards that are closed to users until they are loaded.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RestoreRecord {
    /// Why they are loaded.
    pub reason: RestoreReason,
    /// The shards. In a new cluster all are closed, also those that the spec adds meanwhile.
    pub shards: BTreeSet<Shard>,
    /// The last run that has ended.
    pub run: Option<LastRun>,
    /// Why that run has failed.
    pub error: Option<String>,
    /// The slots that the shards are to have, if that run has asked for a layout. Otherwise empty.
    pub layout: Layout,
    /// What an import has found so far; `None` unless one has begun to follow its source.
    pub findings: Option<Findings>,
}

/// Why shards are loaded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RestoreReason {
    /// The cluster is new, and has `spec.restore`.
    Create,
    /// They have lost all copies, or the cluster is being rewound.
    ShardLost,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_double_the_delay_until_the_spec_changes() {
        let after = |failures| LastRun { failures, generation: 1, ..LastRun::default() };
        let delays =
            [0, 1, 2, 7, u32::MAX].map(|failures| after(failures).repeated_at(1).map(|at| at.0 / 1000));
        assert_eq!(delays, [None, Some(10), Some(20), Some(600), Some(600)]);
        assert_eq!(after(7).repeated_at(2), Some(Moment(0)));
    }
}
