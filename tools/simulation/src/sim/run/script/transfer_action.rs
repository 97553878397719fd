//! The events about backups and restores, and their words in a script.

use std::fmt;

/// An event about backups and restores.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TransferAction {
    /// Sets `spec.backup` with `onShardLoss: Refill`, and requests a backup.
    BackUp,
    /// The same, with `spec.backup.continuous`.
    BackUpContinuously,
    /// Requests the verification of the newest backup.
    Verify,
    /// Deletes the cluster, and creates it with this many shards from the newest backup.
    Restore(u16),
    /// The same, from RDB files with the data of that backup.
    LoadFiles(u16),
    /// The same, by following a server that has the data of that backup and is being written to.
    Import(u16),
    /// Stops the writers of that server.
    StopWriters,
    /// Ends `spec.restore.server.follow`.
    CutOver,
    /// Sets a new `spec.backup.storage.path`. The first backup there is slow.
    MoveStorage,
    /// Replaces the encryption key in its Secret, without keeping the old one.
    ReplaceKey,
    /// Adds all earlier keys to that Secret again.
    ReturnKeys,
    /// Makes the scheduler prefer this worker for new journal Pods.
    PlaceJournal(u16),
    /// Requests a rewind by this many seconds.
    Rewind(u16),
    /// Requests a rewind that undoes the last one.
    UndoRewind,
    /// Kills the Pods of transfers.
    Kill,
}

impl fmt::Display for TransferAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::MoveStorage => write!(f, "move the storage"),
            Self::ReplaceKey => write!(f, "replace the key"),
            Self::ReturnKeys => write!(f, "return the keys"),
            Self::PlaceJournal(w) => write!(f, "journal on w{w}"),
            Self::BackUp => write!(f, "back up"),
            Self::BackUpContinuously => write!(f, "back up continuously"),
            Self::Verify => write!(f, "verify backup"),
            Self::Restore(shards) => write!(f, "restore into {shards}"),
            Self::LoadFiles(shards) => write!(f, "load files into {shards}"),
            Self::Import(shards) => write!(f, "import into {shards}"),
            Self::StopWriters => write!(f, "stop writers"),
            Self::CutOver => write!(f, "end import"),
            Self::Kill => write!(f, "kill transfers"),
            Self::Rewind(seconds) => write!(f, "rewind {seconds}"),
            Self::UndoRewind => write!(f, "undo rewind"),
        }
    }
}
