//! Checks whether network policies let a backup, restore or import Pod reach its storage or source
//! server. Does no I/O.

use k8s_openapi::api::networking::v1::{NetworkPolicy, NetworkPolicyEgressRule, NetworkPolicyPort};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::ResourceExt as _;
use valkey_cluster_core::model::advice::Advice;
use valkey_cluster_core::resources::needs::NeededPod;
use valkey_cluster_core::resources::network_policy::{is_dns_port, is_own_peer};

use crate::destination::Destination;
use crate::network_policies::{contains, covers_port, restricting_spec};

/// Returns advice if policies restrict this Pod's egress and no rule could match its destination.
/// Hostnames are not resolved, so any `ipBlock` is assumed to match them.
pub fn egress_obstacle(policies: &[NetworkPolicy], needed: &NeededPod) -> Option<Advice> {
    let destination = Destination::of(needed.work.as_ref()?)?;
    let mut names = Vec::new();
    for policy in policies {
        let Some(spec) = restricting_spec(policy, "Egress", needed.pod.labels()) else { continue };
        if spec.egress.iter().flatten().any(|rule| may_allow(rule, &destination)) {
            return None;
        }
        names.push(policy.name_any());
    }
    if names.is_empty() {
        return None;
    }
    let Destination { host, port } = destination;
    let host = host.as_deref().unwrap_or("the storage");
    Some(Advice::new(
        format!("the NetworkPolicy {} has no egress rule for port {port} of {host}", names.join(", ")),
        "allow it in spec.networking.egress.transfers, or in a NetworkPolicy for Pods labelled \
         valkey.io/transfer-of",
    ))
}

/// Whether `rule` could allow traffic to `destination`. For a Service, peers that select members, backup and restore
/// Pods or the operator do not count.
fn may_allow(rule: &NetworkPolicyEgressRule, destination: &Destination) -> bool {
    let ports = rule.ports.as_deref().unwrap_or_default();
    let has_port = ports.is_empty() || ports.iter().any(|port| covers_port(port, destination.port.into()));
    let peers = rule.to.as_deref().unwrap_or_default();
    if destination.service().is_some() {
        // Rules match the target Pod's port, which may differ from the Service port. So assume that any port other than
        // DNS could be the right one.
        let may_match_port = has_port || !ports.iter().all(is_for_dns);
        return may_match_port && (peers.is_empty() || !peers.iter().all(is_own_peer));
    }
    let mut blocks = peers.iter().filter_map(|peer| peer.ip_block.as_ref());
    has_port
        && (peers.is_empty() || blocks.any(|block| destination.ip().is_none_or(|ip| contains(block, ip))))
}

fn is_for_dns(port: &NetworkPolicyPort) -> bool {
    matches!(port.port, Some(IntOrString::Int(number)) if is_dns_port(number))
}
