//! Computes the effective spec, which is the requested spec as the operator adjusts it to the live cluster.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Service;
use kube::ResourceExt as _;
use valkey_cluster_core::api::{ValkeyCluster, desired};
use valkey_cluster_core::model::{Desired, EffectiveSpec, ValkeyState};
use valkey_cluster_core::plan::record::recorded_state;
use valkey_cluster_core::resources::addresses::ServiceSummary;
use valkey_cluster_core::resources::effective_spec::{LiveCluster, effective_spec};

/// Returns the effective spec, based only on the cluster's status and Services. It deliberately ignores Pods and nodes,
/// so that the checks see the requested certificate and memory limit even if the operator is not applying them yet.
///
/// # Errors
/// If the spec is invalid.
pub fn spec_to_check(cluster: &ValkeyCluster, services: &[Service]) -> Result<EffectiveSpec, String> {
    Ok(effective_spec_for(cluster, services, desired(cluster)?))
}

/// Like [`spec_to_check`], but adjusts `requested` instead of the cluster's current spec.
pub fn effective_spec_for(
    cluster: &ValkeyCluster,
    services: &[Service],
    requested: Desired,
) -> EffectiveSpec {
    let live = LiveCluster {
        pods: &BTreeMap::new(),
        valkey: &ValkeyState::default(),
        recorded: &cluster.status.as_ref().map_or_default(recorded_state),
        services: ServiceSummary::of(&cluster.name_any(), services),
        config_file: None,
        system_secret: None,
        network_policy: None,
        has_usable_certificate: true,
    };
    effective_spec(requested, &live)
}
