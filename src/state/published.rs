//! What this process has last published, and the one place where a pass reads the last status.

use std::sync::Arc;

use super::status_queue::StatusQueue;
use crate::api::status::DataLoss;
use crate::api::{ValkeyCluster, ValkeyClusterStatus};
use crate::model::RecordedState;
use crate::model::in_sync::InSyncSets;
use crate::plan::record::{origin_of, recorded_in_sync, recorded_state};

/// The status and plan that this process last published.
#[derive(Debug, Default)]
pub struct LastPublished {
    /// Whether this process has written `status.formed`. The watch may not show it yet.
    pub formed: bool,
    /// Last status. It may still be queued, and the watch may not show it yet.
    pub status: Option<ValkeyClusterStatus>,
    /// The in-sync sets as this process last read or wrote them, kept until the watch cache catches up.
    pub in_sync: Option<InSyncSets>,
    /// The most recent data loss, kept here in case the status that records it is not written.
    pub loss: Option<DataLoss>,
    /// Whether `status` has been neither written nor queued, so that a later pass must write it.
    pub is_deferred: bool,
    /// When the status was last written.
    pub written_at: Option<tokio::time::Instant>,
    /// Last logged plan, so that only a changed plan is logged.
    pub plan: String,
    /// Number of consecutive passes that have repeated this plan.
    pub repeats: u32,
    /// The queue for background status writes.
    pub queue: Arc<StatusQueue>,
}

/// The status from which a pass starts.
#[derive(Debug, Default)]
pub struct LastStatus {
    /// The status as last written; empty if there is none.
    pub status: ValkeyClusterStatus,
    /// Its recorded state, and whatever else this process knows to be stored.
    pub recorded: RecordedState,
    /// The most recent data loss, even if it has not been written to the status.
    pub loss: Option<DataLoss>,
}

impl LastPublished {
    /// Combines what this process has written with the cached object, since either can be behind the other.
    pub fn last_status(&mut self, cluster: &ValkeyCluster) -> LastStatus {
        let empty = ValkeyClusterStatus::default();
        let cached = cluster.status.as_ref().unwrap_or(&empty);
        // The cached status wins if it shows a later phase of a rewind, because repeating an earlier phase could
        // discard new writes.
        let is_superseded = |own: &ValkeyClusterStatus| {
            cached.rewind.as_ref().is_some_and(|rewind| rewind.supersedes(own.rewind.as_ref()))
        };
        let mut status = self.status.as_ref().filter(|own| !is_superseded(own)).unwrap_or(cached).clone();
        // The defaults are final once the cluster has formed, whichever process formed it.
        if cached.formed && !(status.formed && status.defaults.is_some()) {
            (status.formed, status.defaults) = (true, cached.defaults);
        }
        let loss = self.loss.iter().chain(&status.last_loss).max_by_key(|loss| loss.time.0).cloned();
        let cached_sets = recorded_in_sync(&cached.in_sync);
        self.in_sync.take_if(|own| *own == cached_sets);
        let recorded = RecordedState {
            in_sync: self.in_sync.clone().unwrap_or(cached_sets),
            // Backups must account for a loss even if writing it failed.
            origin: origin_of(loss.as_ref(), status.last_restore.as_ref(), Some(&status.copies)),
            // The formation flags are never cleared, so any copy counts.
            formation_started: self.formed || status.formed,
            formation_complete: !status.topology.is_empty() || !cached.topology.is_empty(),
            ..recorded_state(&status)
        };
        LastStatus { status, recorded, loss }
    }

    /// Applies what a step has written to the last status, so that no later write restores the old value.
    pub fn amend(&mut self, change: impl FnOnce(&mut ValkeyClusterStatus)) {
        if let Some(status) = &mut self.status {
            change(status);
        }
    }

    /// Discards the queued status and marks it as deferred, so that a pass writes it later. Returns the
    /// queue, which may still have a write in progress.
    pub fn withdraw_queued_status(&mut self) -> Arc<StatusQueue> {
        self.is_deferred = true;
        self.queue.clear();
        Arc::clone(&self.queue)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::ValkeyClusterSpec;
    use crate::model::CreationDefaults;

    fn cluster_with(status: ValkeyClusterStatus) -> ValkeyCluster {
        ValkeyCluster { status: Some(status), ..ValkeyCluster::new("c", ValkeyClusterSpec::default()) }
    }

    #[test]
    fn formation_by_another_process_fixes_the_defaults() {
        let with_replicas = |replicas| Some(CreationDefaults { replicas, ..CreationDefaults::default() });
        let own =
            ValkeyClusterStatus { defaults: with_replicas(1), reason: "Own".into(), ..Default::default() };
        let cached = ValkeyClusterStatus { defaults: with_replicas(2), formed: true, ..Default::default() };
        let last =
            LastPublished { status: Some(own), ..Default::default() }.last_status(&cluster_with(cached));
        assert!(last.recorded.formation_started);
        assert_eq!((last.status.defaults, last.status.reason.as_str()), (with_replicas(2), "Own"));
    }

    #[test]
    fn write_by_a_step_outlasts_an_outdated_cache() {
        let old = ValkeyClusterStatus { shape: Some("3/a".into()), ..Default::default() };
        let mut published = LastPublished { status: Some(old.clone()), ..Default::default() };
        published.amend(|status| status.shape = Some("4/a".into()));
        assert_eq!(published.last_status(&cluster_with(old)).status.shape.as_deref(), Some("4/a"));
    }
}
