//! The ways in which a guarded fork can fail, each with its message for the user.

use std::fmt;

use super::{ABORT_AFTER_PAUSE_MS, SLOWEST_STORAGE};
use crate::model::advice::{Advice, Remedy};

/// Why a guarded fork did not complete.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum GuardFailure {
    /// The fork does not fit into the memory limit, even without writes.
    NoRoom,
    /// Writes used up the free memory, and the transfer did not finish while they were paused.
    TooSlow,
    /// The primary stopped replying during its fork.
    SourceLost,
    /// A backup exhausted its budget for delaying writes.
    SlowStorage,
}

impl GuardFailure {
    /// Returns the fix that the message suggests.
    pub fn remedy(self) -> Option<Remedy> {
        matches!(self, Self::NoRoom | Self::SlowStorage).then_some(Remedy::RaiseMemoryLimit)
    }

    /// Returns the cause and its fix.
    pub fn advice(self) -> Advice {
        match self {
            Self::NoRoom => Advice::new(
                "its memory limit leaves too little free memory for a fork",
                "raise spec.resources.limits.memory, because deleting keys frees little if the memory is fragmented",
            ),
            Self::TooSlow => Advice::new(
                format!(
                    "writes used up the free memory, and the transfer did not finish within a {} s write pause",
                    ABORT_AFTER_PAUSE_MS / 1000
                ),
                "temporarily reduce the write load, and check network and replica performance",
            ),
            Self::SourceLost => {
                Advice::new("it stopped responding during its fork", "check its log and its worker")
            }
            Self::SlowStorage => Advice::new(
                format!(
                    "writes were throttled for too long because the backup was being stored at less than {} MB/s",
                    SLOWEST_STORAGE / 1000
                ),
                "use faster storage, raise spec.resources.limits.memory, or schedule backups for a time with \
                 fewer writes",
            ),
        }
    }
}

impl fmt::Display for GuardFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.advice().fmt(f)
    }
}
