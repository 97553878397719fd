//! Rules that start and stop the Pods of backups, restores and the journal.

pub(crate) mod backup;
pub(crate) mod journal;
pub(crate) mod restore;
