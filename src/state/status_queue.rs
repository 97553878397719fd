//! Queues a cluster's status for writing in the background. A newer status replaces the queued one, and
//! writes never overlap.

use std::sync::{Arc, Mutex};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use tokio::sync::MutexGuard;

use crate::api::{ValkeyCluster, ValkeyClusterStatus};
use crate::util::mutex::lock;

/// A status, with the object from which it was derived.
pub type QueuedStatus = (Arc<ValkeyCluster>, ValkeyClusterStatus);

/// A per-cluster queue that holds at most one status.
#[derive(Debug, Default)]
pub struct StatusQueue {
    next: Mutex<Option<QueuedStatus>>,
    /// Locked during each write.
    write_lock: tokio::sync::Mutex<()>,
    /// Generation and resource version of the `ValkeyCluster` after the last write.
    version: Mutex<Option<(i64, String)>>,
}

impl StatusQueue {
    /// Queues a status. Returns `true` if the queue was empty, in which case the caller must spawn a
    /// writer.
    pub fn replace(&self, status: QueuedStatus) -> bool {
        lock(&self.next).replace(status).is_none()
    }

    /// Queues a status again after a failed write. Returns `false` if a newer one is waiting.
    pub fn put_back(&self, status: QueuedStatus) -> bool {
        let mut next = lock(&self.next);
        let is_newest = next.is_none();
        next.get_or_insert(status);
        is_newest
    }

    /// Acquires the write lock and takes the queued status. Other writers wait until the guard is
    /// dropped.
    pub async fn lock_and_take(&self) -> (MutexGuard<'_, ()>, Option<QueuedStatus>) {
        let guard = self.write_lock.lock().await;
        (guard, lock(&self.next).take())
    }

    /// Discards the queued status.
    pub(super) fn clear(&self) {
        lock(&self.next).take();
    }

    /// Records the metadata returned by a status write.
    pub fn record_write(&self, written: &ObjectMeta) {
        *lock(&self.version) = written.generation.zip(written.resource_version.clone());
    }

    /// Returns the resource version for the next write: the one that the last write returned, unless the cached
    /// object has a different generation. The cached version is only the fallback, because the cache often lags
    /// behind that write and an outdated version causes a conflict.
    pub fn latest_version(&self, cached: &ObjectMeta) -> Option<String> {
        match &*lock(&self.version) {
            Some((generation, version)) if cached.generation == Some(*generation) => Some(version.clone()),
            _ => cached.resource_version.clone(),
        }
    }
}
