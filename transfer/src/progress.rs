//! The progress of a transfer, as its streams count it.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};

use valkey_cluster_core::model::transfer::journal::JournalReport;
use valkey_cluster_core::model::transfer::{TransferPhase, TransferProgress};

/// Counts what is done. Any thread may read it.
#[derive(Debug, Default)]
pub struct Progress {
    phase: Mutex<TransferProgress>,
    done: AtomicU64,
    journal: Mutex<JournalReport>,
}

impl Progress {
    /// Returns the present state.
    pub fn current(&self) -> TransferProgress {
        TransferProgress { done: self.done.load(Relaxed), ..*self.phase() }
    }

    /// Returns the state of the journal, if this is its Pod.
    pub fn journal(&self) -> JournalReport {
        self.journal.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn show_journal(&self, report: JournalReport) {
        *self.journal.lock().unwrap_or_else(PoisonError::into_inner) = report;
    }

    /// Begins a phase with about so many keys.
    pub(crate) fn begin(&self, phase: TransferPhase, total: u64) {
        tracing::info!(?phase, keys = total, "next phase");
        *self.phase() = TransferProgress { phase, total, ..TransferProgress::default() };
        self.done.store(0, Relaxed);
    }

    pub(crate) fn add_keys(&self, keys: u64) {
        self.done.fetch_add(keys, Relaxed);
    }

    /// Takes back the keys of a stream that begins again.
    pub(crate) fn remove_keys(&self, keys: u64) {
        self.done.fetch_sub(keys, Relaxed);
    }

    /// Notes that an import follows, so many bytes behind its source.
    pub(crate) fn follow(&self, lag_bytes: u64) {
        let mut state = self.phase();
        (state.phase, state.lag_bytes) = (TransferPhase::Following, lag_bytes);
    }

    fn phase(&self) -> MutexGuard<'_, TransferProgress> {
        self.phase.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
