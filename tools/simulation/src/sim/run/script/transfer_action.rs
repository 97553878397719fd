//! Backup and restore actions, and their script syntax.

use std::fmt;

/// A backup or restore action.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TransferAction {
    /// Sets `spec.backup` with `onShardLoss: Refill`, and requests a backup.
    BackUp,
    /// Like `BackUp`, but also sets `spec.backup.continuous`.
    BackUpContinuously,
    /// Requests the verification of the newest backup.
    Verify,
    /// Damages the newest backup in the storage.
    Damage,
    /// Deletes the cluster and recreates it from the newest backup, with this many shards.
    Restore(u16),
    /// Deletes the cluster and creates it again without `spec.restore`. It must have a continuous backup.
    Recreate,
    /// Like `Restore`, but loads the backup's data from RDB files.
    LoadFiles(u16),
    /// Like `Restore`, but imports the backup's data from a live server that is still receiving writes.
    Import(u16),
    /// Stops the writes to the import source.
    StopWriters,
    /// Asks the import to finish, by turning off `spec.restore.server.follow`.
    CutOver,
    /// Sets a new `spec.backup.storage.path`. The first backup there is slow.
    MoveStorage,
    /// Replaces the encryption key in its Secret, without keeping the old one.
    ReplaceKey,
    /// Puts the encryption keys that `ReplaceKey` removed back into the Secret.
    ReturnKeys,
    /// Makes the scheduler prefer this worker for new journal Pods.
    PlaceJournal(u16),
    /// Requests a rewind: restores the running cluster's data to its state this many seconds ago.
    Rewind(u16),
    /// Requests a rewind that undoes the previous rewind.
    UndoRewind,
    /// Kills all transfer Pods.
    Kill,
    /// Kills the journal Pods.
    KillJournal,
    /// Makes the backup storage reachable (true) or unreachable.
    StorageUp(bool),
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
            Self::Damage => write!(f, "damage backup"),
            Self::Recreate => write!(f, "recreate"),
            Self::Restore(shards) => write!(f, "restore into {shards}"),
            Self::LoadFiles(shards) => write!(f, "load files into {shards}"),
            Self::Import(shards) => write!(f, "import into {shards}"),
            Self::StopWriters => write!(f, "stop writers"),
            Self::CutOver => write!(f, "end import"),
            Self::Kill => write!(f, "kill transfers"),
            Self::KillJournal => write!(f, "kill the journal"),
            Self::StorageUp(is_up) => write!(f, "storage {}", if *is_up { "back" } else { "away" }),
            Self::Rewind(seconds) => write!(f, "rewind {seconds}"),
            Self::UndoRewind => write!(f, "undo rewind"),
        }
    }
}
