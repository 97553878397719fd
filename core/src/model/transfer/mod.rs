//! Transfers: backups, restores and imports. Each runs in a Pod of its own, which gets a [`Task`]
//! and ends with a [`TransferResult`]. The operator never talks to a storage.

mod division;
mod pod;
mod records;
mod schedule;
mod settings;
mod task;

pub use division::Division;
pub use pod::{TransferPod, TransferState, Transfers};
pub use records::{BackupRecord, LastRun, RestoreReason, RestoreRecord};
pub use schedule::next_scheduled;
pub use settings::{
    BackupChoice, BackupSettings, Bucket, Consistency, Place, PodSettings, RestoreSettings, Retention,
    Server, Storage, TransferKind, Work,
};
pub use task::{
    BackupEntry, Loaded, NodeMemory, Order, Task, TransferPhase, TransferProgress, TransferResult,
    fingerprint_of, fingerprint_of_owners,
};
