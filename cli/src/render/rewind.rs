//! Renders a cluster's last rewind.

use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use valkey_cluster_core::api::ValkeyCluster;
use valkey_cluster_core::api::rewind_status::{RewindState, RewindStatus};

use super::journal::JournalView;

/// Returns `status.rewind`, unless its UID shows that the status was copied from another cluster.
pub(crate) fn last_rewind_status(cluster: &ValkeyCluster) -> Option<&RewindStatus> {
    cluster
        .status
        .as_ref()?
        .rewind
        .as_ref()
        .filter(|rewind| Some(&rewind.uid) == cluster.metadata.uid.as_ref())
}

/// Returns the command that undoes the last rewind, while the discarded writes can still be restored.
pub(super) fn describe_undo(cluster: &ValkeyCluster) -> Option<String> {
    let (rewind, status) = (last_rewind_status(cluster)?, cluster.status.as_ref()?);
    let time = rewind.undo_to.as_ref()?;
    // A load can only be replaced once it has failed.
    let is_loading = rewind.phase == RewindState::Loading;
    if is_loading && status.restore.as_ref().is_none_or(|restore| restore.last_error.is_none()) {
        return None;
    }
    if JournalView::of(status)?.is_outside_windows(time.parse::<Timestamp>().ok()?) {
        return None;
    }
    let (name, namespace) = (cluster.name_any(), cluster.namespace().unwrap_or_default());
    let condition = if is_loading { ", if the storage is working" } else { "" };
    Some(format!("to undo it{condition}: kubectl valkey rewind {name} -n {namespace} --to {time}"))
}
