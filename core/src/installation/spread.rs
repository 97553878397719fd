//! Decides when an operator Pod must move off the leader's worker.
//!
//! The scheduler spreads the Pods if it can, but never revisits Pods that it had to co-locate during a
//! drain.

use k8s_openapi::api::core::v1::{Node, Pod};
use kube::ResourceExt;

use crate::model::{Scheduling, Template};
use crate::resources::worker::worker_from_node;

/// Returns a standby to delete if all operator Pods run on the leader's worker and another worker is
/// available.
pub fn standby_to_move<'p, 'w>(
    leader: &str,
    pods: &'p [Pod],
    workers: impl IntoIterator<Item = &'w Node>,
) -> Option<&'p Pod> {
    let leader_pod = pods.iter().find(|pod| pod.name_any() == leader)?;
    let spec = leader_pod.spec.as_ref()?;
    // Move nothing during a drain or rolling update, which shows as a Pod that is terminating or belongs to
    // another ReplicaSet.
    let is_on_leader_worker = |pod: &Pod| {
        pod.owner_references() == leader_pod.owner_references()
            && pod.metadata.deletion_timestamp.is_none()
            && pod.spec.as_ref().is_some_and(|other| other.node_name == spec.node_name)
    };
    let mut active = pods.iter().filter(|pod| !has_finished(pod));
    if leader_pod.owner_references().is_empty() || !active.clone().all(is_on_leader_worker) {
        return None;
    }
    let scheduling = Scheduling {
        node_selector: spec.node_selector.clone().unwrap_or_default(),
        tolerations: spec.tolerations.clone().unwrap_or_default(),
        affinity: spec.affinity.clone(),
        ..Scheduling::default()
    };
    let template = Template { scheduling, ..Template::default() };
    let mut other_workers = workers.into_iter().filter(|worker| worker.metadata.name != spec.node_name);
    if !other_workers.any(|worker| worker_from_node(worker, &template).schedulable) {
        return None;
    }
    active.find(|pod| pod.name_any() != leader)
}

fn has_finished(pod: &Pod) -> bool {
    matches!(pod.status.as_ref().and_then(|status| status.phase.as_deref()), Some("Failed" | "Succeeded"))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    fn pod(name: &str, worker: &str, replica_set: &str) -> Pod {
        let owner =
            json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": replica_set, "uid": replica_set});
        let spec = json!({"nodeName": worker, "containers": []});
        from_value(json!({"metadata": {"name": name, "ownerReferences": [owner]}, "spec": spec})).unwrap()
    }

    fn worker(name: &str, spec: &Value) -> Node {
        let status = json!({"conditions": [{"type": "Ready", "status": "True"}]});
        from_value(json!({"metadata": {"name": name}, "spec": spec, "status": status})).unwrap()
    }

    #[test]
    fn moves_standby_only_to_available_worker() {
        let moved = |standby: Pod, second_worker_spec: Value| {
            let workers = [worker("w1", &json!({})), worker("w2", &second_worker_spec)];
            standby_to_move("a", &[pod("a", "w1", "new"), standby], &workers).map(ResourceExt::name_any)
        };
        assert_eq!(moved(pod("b", "w1", "new"), json!({})).as_deref(), Some("b"));
        assert_eq!(moved(pod("b", "w2", "new"), json!({})), None);
        assert_eq!(moved(pod("b", "w1", "old"), json!({})), None);
        assert_eq!(moved(pod("b", "w1", "new"), json!({"unschedulable": true})), None);
        let tainted =
            json!({"taints": [{"key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule"}]});
        assert_eq!(moved(pod("b", "w1", "new"), tainted), None);
    }
}
