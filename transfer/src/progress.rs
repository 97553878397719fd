//! The progress of a transfer, as its streams count it.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use valkey_cluster_core::model::transfer::journal::JournalReport;
use valkey_cluster_core::model::transfer::{ImportReport, TransferPhase, TransferProgress};

use crate::parallel::locked;

/// How long a measured lag is shown. It is measured several times a second.
const FRESH: Duration = Duration::from_secs(2);

/// Counts what is done. Any thread may read it.
#[derive(Debug, Default)]
pub struct Progress {
    /// The phase, and the number of its keys.
    phase: Mutex<(TransferPhase, u64)>,
    done: AtomicU64,
    /// The bytes that an import is behind its source, and when that was measured.
    lag: Mutex<Option<(u64, Instant)>>,
    import: Mutex<Option<ImportReport>>,
    journal: Mutex<JournalReport>,
}

impl Progress {
    /// Returns the present state.
    pub fn current(&self) -> TransferProgress {
        let (phase, total) = *locked(&self.phase);
        let lag_bytes = locked(&self.lag).filter(|(_, at)| at.elapsed() < FRESH).map(|(bytes, _)| bytes);
        TransferProgress {
            phase,
            done: self.done.load(Relaxed),
            total,
            lag_bytes,
            import: locked(&self.import).clone(),
        }
    }

    /// Returns the state of the journal, if this is its Pod.
    pub fn journal(&self) -> JournalReport {
        locked(&self.journal).clone()
    }

    pub(crate) fn show_journal(&self, report: JournalReport) {
        *locked(&self.journal) = report;
    }

    /// Begins a phase with about so many keys.
    pub(crate) fn begin(&self, phase: TransferPhase, total: u64) {
        tracing::info!(?phase, keys = total, "next phase");
        *locked(&self.phase) = (phase, total);
        *locked(&self.lag) = None;
        self.done.store(0, Relaxed);
    }

    pub(crate) fn add_keys(&self, keys: u64) {
        self.done.fetch_add(keys, Relaxed);
    }

    /// Takes back the keys of a stream that begins again.
    pub(crate) fn remove_keys(&self, keys: u64) {
        self.done.fetch_sub(keys, Relaxed);
    }

    /// Notes that an import follows, so many bytes behind its source if that replies.
    pub(crate) fn follow(&self, lag_bytes: Option<u64>) {
        *locked(&self.phase) = (TransferPhase::Following, self.done.load(Relaxed));
        *locked(&self.lag) = lag_bytes.map(|bytes| (bytes, Instant::now()));
    }

    pub(crate) fn show_import(&self, report: ImportReport) {
        *locked(&self.import) = Some(report);
    }
}
