//! The ways in which a guarded fork can fail, each with its message for the user.

use std::fmt;

use super::{ABORT_AFTER_PAUSE_MS, SLOWEST_STORAGE};
use crate::model::advice::Remedy;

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
}

impl fmt::Display for GuardFailure {
    /// Writes the cause and the remedy.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoRoom => f.write_str(
                "its memory limit leaves too little free memory for a fork; raise \
                 spec.resources.limits.memory, because deleting keys frees little if the memory is fragmented",
            ),
            Self::TooSlow => write!(
                f,
                "writes used up the free memory, and the transfer did not finish within a {} s write pause; \
                 temporarily reduce the write load, and check network and replica performance",
                ABORT_AFTER_PAUSE_MS / 1000
            ),
            Self::SourceLost => {
                f.write_str("it stopped responding during its fork; check its log and its worker")
            }
            Self::SlowStorage => write!(
                f,
                "writes were throttled for too long because the backup was being stored at less than {} \
                 MB/s; use faster storage, raise spec.resources.limits.memory, or schedule backups for a \
                 time with fewer writes",
                SLOWEST_STORAGE / 1000
            ),
        }
    }
}
