//! Builds one `PodDisruptionBudget` per shard.
//!
//! The budgets depend only on the spec, and Kubernetes counts the Ready Pods. They therefore protect a
//! shard's last copy even if the cluster is paused, the spec is invalid or the operator is down.

use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::labels;
use crate::model::{Desired, Shard, Snapshot};

/// Returns the number of shards in the spec, or more if shards with higher indexes still have Pods.
pub fn shard_count(s: &Snapshot) -> u16 {
    let counts_implied_by_pods = s.kubernetes.pods.values().map(|pod| pod.shard.0.saturating_add(1));
    counts_implied_by_pods.fold(s.desired.shards, u16::max)
}

/// Returns the shards that need a budget, in the order in which to write them.
///
/// Shard 0 comes last, because it reuses the name of the cluster-wide budget from earlier releases.
/// That budget must keep covering the other shards until they have their own.
pub fn protected_shards(s: &Snapshot) -> Vec<Shard> {
    if !s.desired.budget {
        return Vec::new();
    }
    (1..shard_count(s)).chain([0]).map(Shard).collect()
}

/// Returns how many Ready Pods an eviction must leave in a shard: all but one of its desired copies, and at least
/// one. A shard that is being removed gets no new replicas, so only its last copy is protected.
pub fn min_available(desired: &Desired, shard: Shard) -> u16 {
    if desired.wants(shard) { desired.replicas.max(1) } else { 1 }
}

/// Builds a shard's budget.
pub fn build(desired: &Desired, shard: Shard) -> PodDisruptionBudget {
    PodDisruptionBudget {
        metadata: labels::owned_metadata(desired, labels::budget_name(&desired.key.name, shard)),
        spec: Some(build_spec(desired, shard)),
        status: None,
    }
}

/// Builds the spec for a shard's budget.
///
/// It has an absolute `minAvailable`: Kubernetes would compute a percentage or `maxUnavailable`
/// from the scale subresource, which counts shards.
pub fn build_spec(desired: &Desired, shard: Shard) -> PodDisruptionBudgetSpec {
    let selected = labels::shard_selector(&desired.key, shard);
    PodDisruptionBudgetSpec {
        min_available: Some(IntOrString::Int(min_available(desired, shard).into())),
        selector: Some(LabelSelector { match_labels: Some(selected), match_expressions: None }),
        // A Pod that is not Ready may still hold the last copy.
        unhealthy_pod_eviction_policy: Some("IfHealthyBudget".to_owned()),
        ..Default::default()
    }
}
