//! The journal Pod's environment, and the events that its threads send to the main loop.

use std::sync::Arc;
use std::time::Instant;

use valkey_cluster_core::model::transfer::catalog::Catalog;
use valkey_cluster_core::model::transfer::journal::{BaseSnapshot, Header, NeededSegments, Span};

use crate::archive::Archive;
use crate::error::Result;
use crate::node::{Access, Connection};

/// Provides credentials, keys and certificates on demand, because they may be rotated during the months
/// that the Pod runs.
pub trait Environment: Send + Sync {
    /// Returns the current connection settings for the members.
    fn access(&self) -> Result<Access>;
    /// Returns the storage, with its current credentials and keys.
    fn archive(&self) -> Result<Arc<Archive>>;
    /// Returns the deadline for exiting, if the Pod is terminating.
    fn deadline(&self) -> Option<Instant>;
}

/// An event that wakes the main loop.
pub(super) enum Event {
    /// A replication stream reader has connected, has received `REPLCONF GETACK`, or has buffered more
    /// data, perhaps enough for a full journal segment.
    Wake,
    /// An attempt to connect to the node at this address has finished.
    Dialed(String, Result<Connection>),
    /// The reader for this replication ID has stopped.
    Disconnected(String),
    /// The oldest closed segment has been stored.
    Stored,
    /// The upload failed and will be retried.
    UploadFailed(String),
    /// The backup catalog has been read.
    CatalogRead(Box<BackupSummary>),
    /// This Pod has taken over from the previous journal Pod. Contains that Pod's last segment header.
    TookOver(Option<Box<Header>>),
    /// A newer Pod has started recording.
    Superseded,
}

/// A summary of the cluster's backups in the storage.
pub(super) struct BackupSummary {
    pub(super) catalog: Catalog,
    /// The journal segments that these backups need for their replays.
    pub(super) needed: NeededSegments,
    /// The recovery windows of earlier clusters with the same name.
    pub(super) earlier_windows: Vec<Span>,
    /// The newest backup, if it records the journal position at which its replay starts.
    pub(super) base: Option<BaseSnapshot>,
}
