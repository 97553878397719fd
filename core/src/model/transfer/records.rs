//! Backup and restore state that is recorded in the status for later reconciliations.

use std::collections::BTreeSet;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::import::Findings;
use super::journal::SegmentId;
use super::storage::Storage;
use crate::model::backoff::doubled_delay;
use crate::model::balance::Layout;
use crate::model::ids::{Fingerprint, Moment, Shard};

/// Delay after a failed run. It doubles with each further failure.
const FIRST_DELAY: Duration = Duration::from_secs(10);
/// Longest delay after a failed run.
const LONGEST_DELAY: Duration = Duration::from_mins(10);

/// A transfer's last finished run.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LastRun {
    /// The UID of the run's Pod, which may be deleted once this is recorded.
    pub pod: String,
    /// When the result was recorded.
    pub ended: Moment,
    /// How many runs have failed in a row; 0 after a success.
    pub failures: u32,
    /// The spec generation that the run was started for.
    pub generation: i64,
}

impl LastRun {
    /// Returns when to retry a failed run, or `None` after a success. A spec change triggers an
    /// immediate retry.
    pub fn retry_at(&self, generation: i64) -> Option<Moment> {
        let delay = doubled_delay(FIRST_DELAY, self.failures.checked_sub(1)?, LONGEST_DELAY);
        Some(if generation == self.generation { self.ended + delay } else { self.ended })
    }

    /// Returns when a failed run is retried even if its cause does not appear to be fixed, or `None` after a
    /// success.
    pub fn retry_deadline(&self) -> Option<Moment> {
        (self.failures > 0).then(|| self.ended + LONGEST_DELAY)
    }
}

/// The trigger and outcome of the last finished backup.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct BackupRecord {
    /// The storage's fingerprint.
    pub storage: Fingerprint,
    /// The value of the annotation that requests a backup.
    pub request: Option<String>,
    /// The start time. The backup satisfies all scheduled times up to this point.
    pub started: Moment,
    /// The outcome.
    pub run: LastRun,
    /// The names of the backups that are held back from deletion, such as the last one before a data loss, as of
    /// the last successful backup.
    pub held: BTreeSet<String>,
    /// The name of the last successful backup.
    pub newest: Option<String>,
    /// Whether a verification has found that backup damaged.
    pub is_damaged: bool,
    /// The backup that retention must spare.
    pub last_good: Option<String>,
    /// When the next automatic verification is due.
    pub verify_at: Option<Moment>,
}

/// The journal's state as recorded in the status.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct JournalRecord {
    /// The last journal Pod failure. Cleared once another journal Pod works.
    pub run: Option<LastRun>,
    /// The latest restorable time.
    pub stored_until: Option<Moment>,
    /// The last segment that is known to be stored.
    pub last_segment: Option<SegmentId>,
}

/// The storage that a refill tries first: the last one that held a complete copy of the data.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RefillSource {
    /// The storage settings, which may since have been removed from the spec.
    pub storage: Storage,
    /// The name of the newest backup in that storage.
    pub backup: String,
}

/// The last finished backup verification.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VerificationRecord {
    /// The value of the requesting annotation when the verification started.
    pub request: String,
    /// The outcome.
    pub run: LastRun,
}

/// The shards that are closed to users until they are loaded.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RestoreRecord {
    /// Why the shards are being loaded.
    pub reason: RestoreReason,
    /// The closed shards. In a new cluster, all shards are closed, including any added during the
    /// restore.
    pub shards: BTreeSet<Shard>,
    /// The last finished run.
    pub run: Option<LastRun>,
    /// Why the last run failed.
    pub error: Option<String>,
    /// The slot layout that the last loading Pod asked the operator to set up before loading; empty if there was no
    /// request.
    pub layout: Layout,
    /// What the import has learned about its source; `None` unless it has started following the source.
    pub findings: Option<Findings>,
}

/// Why shards are closed.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
#[schemars(inline)]
pub enum RestoreReason {
    /// The cluster is new.
    Create,
    /// The shards lost all copies.
    ShardLost,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backs_off_until_spec_changes() {
        let after = |failures| LastRun { failures, generation: 1, ..LastRun::default() };
        let delays = [0, 1, 2, 7, u32::MAX].map(|failures| after(failures).retry_at(1).map(|at| at.0 / 1000));
        assert_eq!(delays, [None, Some(10), Some(20), Some(600), Some(600)]);
        assert_eq!(after(7).retry_at(2), Some(Moment(0)));
    }
}
