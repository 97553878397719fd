//! Determines which clusters are affected by a change to a worker (a Kubernetes Node).

use std::collections::BTreeSet;
use std::sync::Arc;

use k8s_openapi::api::core::v1::{Node, Pod};
use kube::ResourceExt;
use kube::runtime::reflector::Store;

use super::ObjectChange;
use super::object_index::WorkerIndex;
use crate::api::{self, ValkeyCluster};
use crate::model::{Desired, Template};
use crate::resources::labels;
use crate::resources::worker::{ready_condition, runs_linux, worker_from_node};

/// The clusters that a change affects.
pub(super) enum Affected {
    /// Every cluster.
    All,
    /// The clusters that own these Pods.
    OwnersOf(Vec<Arc<Pod>>),
}

/// Returns the clusters that have a Pod on this worker or an unscheduled Pod. If the worker is new, or its
/// readiness, cordon, taints or deletion have changed, also includes clusters with two Pods on any one worker,
/// since one of those Pods might move to this worker.
///
/// When an unreachable or out-of-service worker returns or is removed, all clusters are affected, because it
/// may still run Valkey nodes whose Pods were deleted.
pub(super) fn affected_clusters(
    change: &ObjectChange<Node>,
    pods: &Store<Pod>,
    by_worker: &WorkerIndex,
) -> Affected {
    let is_lost = |node: &Node| worker_from_node(node, &Template::default()).is_given_up();
    let (worker, may_be_newly_schedulable) = match change {
        ObjectChange::Gone(last) if is_lost(last) => return Affected::All,
        ObjectChange::Gone(last) => (last, false),
        ObjectChange::Set { old: None, new } => (new, true),
        ObjectChange::Set { old: Some(old), new } if same_worker(old, new) => {
            return Affected::OwnersOf(Vec::new());
        }
        ObjectChange::Set { old: Some(old), new } if is_lost(old) && !is_lost(new) => return Affected::All,
        ObjectChange::Set { old: Some(old), new } => (new, !same_state(old, new)),
    };
    let mut affected = [by_worker.group(&worker.metadata.name), by_worker.group(&None)].concat();
    if may_be_newly_schedulable {
        let (all_pods, mut occupied) = (pods.state(), BTreeSet::new());
        for pod in &all_pods {
            let worker_name = pod.spec.as_ref().and_then(|spec| spec.node_name.as_ref());
            if !occupied.insert((pod.labels().get(labels::CLUSTER_UID), worker_name)) {
                affected.push(Arc::clone(pod));
            }
        }
    }
    Affected::OwnersOf(affected)
}

/// Whether the change is relevant to this cluster. A change of labels alone is only relevant if it alters how
/// the planner sees the worker, or if the cluster's spec is invalid so that this cannot be determined.
pub(super) fn is_relevant_to_cluster(change: &ObjectChange<Node>, cluster: &ValkeyCluster) -> bool {
    let ObjectChange::Set { old: Some(old), new } = change else { return true };
    let differs_for_planner = |desired: Desired| {
        let planner_view = |node: &Node| (runs_linux(node), worker_from_node(node, &desired.template));
        planner_view(old) != planner_view(new)
    };
    !same_state(old, new) || api::desired(cluster).ok().is_none_or(differs_for_planner)
}

/// Whether both versions have the same labels and state, as after a mere heartbeat.
fn same_worker(old: &Node, new: &Node) -> bool {
    old.labels() == new.labels() && same_state(old, new)
}

/// Whether readiness, cordon, taints and deletion are the same.
fn same_state(old: &Node, new: &Node) -> bool {
    let ready = |node: &Node| ready_condition(node).map(|c| c.status.clone());
    let schedulable =
        |node: &Node| node.spec.as_ref().map(|s| (s.unschedulable.unwrap_or(false), s.taints.clone()));
    old.metadata.deletion_timestamp == new.metadata.deletion_timestamp
        && ready(old) == ready(new)
        && schedulable(old) == schedulable(new)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn node(change: &Value) -> Arc<Node> {
        let mut node = json!({
            "metadata": { "name": "w", "labels": { "zone": "a" } },
            "spec": { "taints": [] },
            "status": { "conditions": [{ "type": "Ready", "status": "True", "lastHeartbeatTime": "2026-01-01T00:00:00Z" }] },
        });
        if let (Value::Object(node), Value::Object(change)) = (&mut node, change.clone()) {
            node.extend(change);
        }
        Arc::new(serde_json::from_value(node).unwrap())
    }

    #[test]
    fn ignores_heartbeats_but_detects_changes() {
        let old = node(&json!({}));
        let heartbeat = json!({ "status": { "conditions": [{ "type": "Ready", "status": "True", "lastHeartbeatTime": "2026-01-01T00:05:00Z" }] } });
        assert!(same_worker(&old, &node(&heartbeat)));
        for change in [
            json!({ "spec": { "taints": [], "unschedulable": true } }),
            json!({ "spec": { "taints": [{ "key": "k", "effect": "NoSchedule" }] } }),
            json!({ "status": { "conditions": [{ "type": "Ready", "status": "Unknown" }] } }),
            json!({ "metadata": { "name": "w", "labels": { "zone": "b" } } }),
        ] {
            assert!(!same_worker(&old, &node(&change)), "{change}");
        }
    }
}
