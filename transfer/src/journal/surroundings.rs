//! What the Pod of the journal is given, and what its threads tell its main loop.

use std::sync::Arc;
use std::time::Instant;

use valkey_cluster_core::model::transfer::catalog::Catalog;
use valkey_cluster_core::model::transfer::journal::{Base, Header, NeededSegments, Span};

use crate::archive::Archive;
use crate::error::Result;
use crate::node::{Access, Connection};

/// The Pod runs for months, so it asks for its passwords, keys and certificates whenever it needs them.
pub trait Surroundings: Send + Sync {
    /// Returns how to connect to the members now.
    fn access(&self) -> Result<Access>;
    /// Returns the storage, with its present credentials and keys.
    fn archive(&self) -> Result<Arc<Archive>>;
    /// Returns the time by which the Pod has to end, once it is asked to.
    fn deadline(&self) -> Option<Instant>;
}

/// What wakes the main loop.
pub(super) enum Event {
    /// A stream has a `REPLCONF GETACK`, or a lot of bytes wait.
    Wake,
    /// The attempt to connect to an address has ended.
    Dialed(String, Result<Connection>),
    /// The reader of the stream with this replication id has ended.
    Unlinked(String),
    /// The segment is in the storage.
    Stored,
    /// The storage has refused the segment, which is sent again.
    NotStored(String),
    /// The backups of the cluster were read.
    Found(Box<Findings>),
    /// The former Pod has ended with this segment.
    TookOver(Option<Box<Header>>),
    /// A later Pod has begun.
    Superseded,
}

/// What the directory has for the cluster.
pub(super) struct Findings {
    pub(super) catalog: Catalog,
    pub(super) needed: NeededSegments,
    /// The windows of earlier clusters with its name.
    pub(super) earlier_windows: Vec<Span>,
    /// Its newest backup, if that refers to the journal.
    pub(super) base: Option<Base>,
    /// The size of the keys in that backup, in bytes.
    pub(super) base_bytes: u64,
}
