//! Tracks a transfer's progress.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use valkey_cluster_core::model::NodeId;
use valkey_cluster_core::model::transfer::journal::JournalReport;
use valkey_cluster_core::model::transfer::{ImportReport, TransferPhase, TransferProgress};

use crate::parallel::locked;
use crate::storage::{OutageDetector, Storage};

/// How long a lag measurement stays valid. The lag is measured several times per second.
const MAX_LAG_AGE: Duration = Duration::from_secs(2);

/// Thread-safe progress counters.
#[derive(Debug, Default)]
pub struct Progress {
    /// The current phase and its total key count.
    phase: Mutex<(TransferPhase, u64)>,
    keys_done: AtomicU64,
    /// An import's replication lag in bytes, and when it was measured.
    lag: Mutex<Option<(u64, Instant)>>,
    import: Mutex<Option<ImportReport>>,
    journal: Mutex<JournalReport>,
    released_loans: Mutex<BTreeSet<NodeId>>,
    outages: Mutex<Option<Arc<OutageDetector>>>,
}

impl Progress {
    /// Returns the current progress.
    pub fn current(&self) -> TransferProgress {
        let (phase, total) = *locked(&self.phase);
        let lag_bytes =
            locked(&self.lag).filter(|(_, at)| at.elapsed() < MAX_LAG_AGE).map(|(bytes, _)| bytes);
        TransferProgress {
            phase,
            done: self.keys_done.load(Relaxed),
            total,
            lag_bytes,
            import: locked(&self.import).clone(),
            released_loans: locked(&self.released_loans).clone(),
            problem: locked(&self.outages).as_ref().and_then(|outages| outages.outage()),
        }
    }

    /// Returns the journal report, which is only filled in by a journal Pod.
    pub fn journal(&self) -> JournalReport {
        locked(&self.journal).clone()
    }

    /// Includes this storage's outages in the progress.
    pub(crate) fn watch(&self, storage: &dyn Storage) {
        *locked(&self.outages) = storage.outages();
    }

    pub(crate) fn set_journal_report(&self, report: JournalReport) {
        *locked(&self.journal) = report;
    }

    /// Starts a phase with an estimated `total` number of keys.
    pub(crate) fn begin(&self, phase: TransferPhase, total: u64) {
        tracing::info!(?phase, keys = total, "next phase");
        *locked(&self.phase) = (phase, total);
        *locked(&self.lag) = None;
        self.keys_done.store(0, Relaxed);
    }

    pub(crate) fn add_keys(&self, keys: u64) {
        self.keys_done.fetch_add(keys, Relaxed);
    }

    /// Subtracts the keys counted by a stream that has to restart.
    pub(crate) fn remove_keys(&self, keys: u64) {
        self.keys_done.fetch_sub(keys, Relaxed);
    }

    /// Records that an import has loaded its snapshots and is now replaying the source's writes. `lag_bytes` is
    /// `None` if a source is unresponsive or its stream is disconnected.
    pub(crate) fn follow(&self, lag_bytes: Option<u64>) {
        *locked(&self.phase) = (TransferPhase::Following, self.keys_done.load(Relaxed));
        *locked(&self.lag) = lag_bytes.map(|bytes| (bytes, Instant::now()));
    }

    /// Tells the operator that it may take back these nodes' borrowed memory.
    pub(crate) fn release_loans(&self, nodes: impl IntoIterator<Item = NodeId>) {
        locked(&self.released_loans).extend(nodes);
    }

    pub(crate) fn set_import_report(&self, report: ImportReport) {
        *locked(&self.import) = Some(report);
    }
}
