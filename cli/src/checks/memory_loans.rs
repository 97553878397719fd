//! Checks that a cluster with `spec.maxBorrowedMemory` can borrow memory. Does no I/O.

use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt as _;
use valkey_cluster_core::api::ValkeyClusterStatus;
use valkey_cluster_core::model::Desired;
use valkey_cluster_core::resources::valkey_conf::memory_limit;
use valkey_cluster_core::resources::worker::can_shrink_pods;

use super::facts::member_workers;
use super::{Finding, Level};

/// Returns whether the workers that run the cluster's members let them borrow; `None` if the spec does not ask for it.
pub(super) fn check_borrowing(
    desired: &Desired,
    status: &ValkeyClusterStatus,
    workers: &[Node],
) -> Option<Finding> {
    desired.max_borrowed_memory.and(memory_limit(desired))?;
    let name = &desired.key.name;
    let runs_member = |worker: &&Node| member_workers(status).any(|name| *name == worker.name_any());
    let Some(too_old) = workers.iter().filter(runs_member).find(|worker| !can_shrink_pods(worker)) else {
        return Some(Finding::new(name, Level::Ok, "Pods may borrow memory for a fork"));
    };
    let text = format!(
        "spec.maxBorrowedMemory has no effect on worker {}, so writes to a full node are throttled during a fork",
        too_old.name_any()
    );
    Some(
        Finding::new(name, Level::Warning, text)
            .with_next_step("upgrade to Kubernetes 1.34, or remove the field"),
    )
}

#[cfg(test)]
mod tests {
    use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
    use serde_json::json;
    use valkey_cluster_core::model::memory_loan::LoanLimit;

    use super::*;

    fn level(max_borrowed_memory: Option<LoanLimit>, kubelet_version: &str) -> Option<Level> {
        let mut desired = Desired { max_borrowed_memory, ..Desired::default() };
        desired.template.resources.limits = Some([("memory".to_owned(), Quantity("1Gi".to_owned()))].into());
        let shard =
            json!({ "shard": 0, "slots": "0-16383", "primary": { "pod": "valkey-c-0-0", "worker": "w1" } });
        let status = ValkeyClusterStatus {
            topology: vec![serde_json::from_value(shard).unwrap()],
            ..ValkeyClusterStatus::default()
        };
        let worker = json!({ "metadata": { "name": "w1" }, "status": { "nodeInfo": { "kubeletVersion": kubelet_version } } });
        check_borrowing(&desired, &status, &[serde_json::from_value(worker).unwrap()])
            .map(|finding| finding.level)
    }

    #[test]
    fn warns_about_a_kubelet_that_cannot_shrink_pods() {
        let all = Some(LoanLimit::Percent(100));
        assert_eq!(level(all, "v1.34.1-eks-113cf36"), Some(Level::Ok));
        assert_eq!(level(all, "v1.33.5+k3s1"), Some(Level::Warning));
        assert_eq!(level(None, "v1.29.0"), None);
    }
}
