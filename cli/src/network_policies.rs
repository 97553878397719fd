//! Determines which peers a namespace's network policies allow to reach a cluster's client port.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use futures::future::join_all;
use ipnet::IpNet;
use k8s_openapi::api::core::v1::{Namespace, Pod};
use k8s_openapi::api::networking::v1::{
    IPBlock, NetworkPolicy, NetworkPolicyPeer, NetworkPolicyPort, NetworkPolicySpec,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::api::ListParams;
use kube::core::{Selector, SelectorExt as _};
use kube::{Api, ResourceExt as _};
use valkey_cluster_core::model::Desired;
use valkey_cluster_core::resources::labels;
use valkey_cluster_core::resources::needs::{Needs, Purpose};
use valkey_cluster_core::resources::network_policy::is_own_peer;
use valkey_cluster_core::resources::valkey_conf::CLIENT_PORT;

use crate::connection::{Connection, Known, value_or_reason};
use crate::namespace_cache::NamespaceCache;

/// How network policies affect the member Pods.
#[derive(Default)]
pub struct PolicyFacts {
    /// The peers allowed to connect as clients; `None` if unrestricted.
    pub clients: Option<Vec<AllowedPeer>>,
    /// Names of third-party policies that restrict the members' egress.
    pub egress_policies: Vec<String>,
}

/// A peer that may connect.
pub struct AllowedPeer {
    /// The selectors or IP block from the policy rule.
    pub peer: NetworkPolicyPeer,
    /// Whether any application Pod matches the peer. An `ipBlock` counts as matched.
    pub is_matched: Known<bool>,
}

/// Returns the spec's `allowedClients`; `None` if the list is empty.
pub fn spec_allowed_clients(desired: &Desired) -> Option<&[NetworkPolicyPeer]> {
    Some(desired.allowed_clients.as_slice()).filter(|clients| !clients.is_empty())
}

/// Evaluates all policies in the namespace, since policies are additive and operator-level defaults do
/// not appear in the spec. Falls back to the spec if they cannot be listed.
pub async fn read_policy_facts(cache: &NamespaceCache, desired: &Desired, needs: &Needs) -> PolicyFacts {
    let member = needs.pods.iter().find(|needed| needed.purpose == Purpose::Member);
    let (peers, egress_policies) = match (cache.network_policies().await, member) {
        (Ok(policies), Some(member)) => {
            let labels = member.pod.labels();
            (admitted_peers(policies, labels), foreign_egress_policies(policies, labels))
        }
        _ => (spec_allowed_clients(desired).map(<[_]>::to_vec), Vec::new()),
    };
    let clients = match peers {
        Some(peers) => Some(match_peers(&cache.connection, &peers).await),
        None => None,
    };
    PolicyFacts { clients, egress_policies }
}

/// Returns a policy's spec if it selects Pods with `labels` and applies to `direction` (`Ingress` or `Egress`).
pub(crate) fn restricting_spec<'a>(
    policy: &'a NetworkPolicy,
    direction: &str,
    labels: &BTreeMap<String, String>,
) -> Option<&'a NetworkPolicySpec> {
    let spec = policy.spec.as_ref()?;
    let selects = parse_selector(spec.pod_selector.as_ref()).is_ok_and(|selector| selector.matches(labels));
    (selects && spec.policy_types.iter().flatten().any(|kind| kind == direction)).then_some(spec)
}

/// Returns the application peers that these policies allow on the client port; `None` if unrestricted.
pub fn admitted_peers(
    policies: &[NetworkPolicy],
    member_labels: &BTreeMap<String, String>,
) -> Option<Vec<NetworkPolicyPeer>> {
    let specs: Vec<_> =
        policies.iter().filter_map(|policy| restricting_spec(policy, "Ingress", member_labels)).collect();
    if specs.is_empty() {
        return None;
    }
    let mut peers = Vec::new();
    for rule in specs.iter().flat_map(|spec| spec.ingress.iter().flatten()) {
        let ports = rule.ports.as_deref().unwrap_or_default();
        if ports.is_empty() || ports.iter().any(|port| covers_port(port, CLIENT_PORT)) {
            // A rule without `from` allows everyone, so return `None`.
            let from = rule.from.as_ref().filter(|from| !from.is_empty())?;
            peers.extend(from.iter().filter(|peer| !is_own_peer(peer)).cloned());
        }
    }
    Some(peers)
}

/// Whether a rule's port entry covers this TCP port.
pub(crate) fn covers_port(port: &NetworkPolicyPort, number: i32) -> bool {
    let has_number = match &port.port {
        None => true,
        Some(IntOrString::String(name)) => name == "client" && number == CLIENT_PORT,
        Some(IntOrString::Int(first)) => (*first..=port.end_port.unwrap_or(*first)).contains(&number),
    };
    has_number && port.protocol.as_deref().is_none_or(|protocol| protocol == "TCP")
}

/// Whether the address is in the block, and in none of its exceptions.
pub(crate) fn contains(block: &IPBlock, ip: IpAddr) -> bool {
    let in_cidr = |cidr: &String| cidr.parse::<IpNet>().is_ok_and(|network| network.contains(&ip));
    in_cidr(&block.cidr) && !block.except.iter().flatten().any(in_cidr)
}

/// Returns the names of the policies that restrict the members' egress and are not managed by the operator.
fn foreign_egress_policies(
    policies: &[NetworkPolicy],
    member_labels: &BTreeMap<String, String>,
) -> Vec<String> {
    let foreign = policies.iter().filter(|policy| !labels::is_managed(*policy));
    foreign
        .filter(|policy| restricting_spec(policy, "Egress", member_labels).is_some())
        .map(kube::ResourceExt::name_any)
        .collect()
}

/// Checks whether each peer matches any application Pod.
pub async fn match_peers(connection: &Connection, peers: &[NetworkPolicyPeer]) -> Vec<AllowedPeer> {
    let match_peer = async |peer: &NetworkPolicyPeer| AllowedPeer {
        peer: peer.clone(),
        is_matched: matches_application_pod(connection, peer).await,
    };
    join_all(peers.iter().map(match_peer)).await
}

/// Whether the peer matches any Pod that the operator does not manage. Always true for an `ipBlock`.
async fn matches_application_pod(connection: &Connection, peer: &NetworkPolicyPeer) -> Known<bool> {
    if peer.ip_block.is_some() {
        return Ok(true);
    }
    let is_application = |pod: &kube::core::PartialObjectMeta<Pod>| !labels::is_managed(pod);
    let pod_filter = ListParams::default().labels_from(&parse_selector(peer.pod_selector.as_ref())?);
    let Some(namespace_selector) = &peer.namespace_selector else {
        return Ok(value_or_reason(connection.pods().list_metadata(&pod_filter).await, "list pods")?
            .iter()
            .any(is_application));
    };
    let namespace_filter = ListParams::default().labels_from(&parse_selector(Some(namespace_selector))?);
    let namespaces = Api::<Namespace>::all(connection.client.clone()).list_metadata(&namespace_filter).await;
    let namespaces: BTreeSet<String> =
        value_or_reason(namespaces, "list namespaces")?.iter().map(kube::ResourceExt::name_any).collect();
    let pods = Api::<Pod>::all(connection.client.clone()).list_metadata(&pod_filter).await;
    let is_selected = |namespace: Option<String>| namespace.is_some_and(|name| namespaces.contains(&name));
    Ok(value_or_reason(pods, "list pods in all namespaces")?
        .iter()
        .any(|pod| is_application(pod) && is_selected(pod.namespace())))
}

/// Formats a peer's selectors in `kubectl get -l` syntax.
pub(crate) fn describe_peer(peer: &NetworkPolicyPeer) -> String {
    let mut parts = Vec::new();
    for (field, label_selector) in
        [("podSelector", &peer.pod_selector), ("namespaceSelector", &peer.namespace_selector)]
    {
        let Some(label_selector) = label_selector else { continue };
        parts.push(match parse_selector(Some(label_selector)) {
            Ok(labels) if !labels.selects_all() => format!("the {field} {labels}"),
            _ => format!("the {field}"),
        });
    }
    parts.join(" and ")
}

fn parse_selector(label_selector: Option<&LabelSelector>) -> Known<Selector> {
    Selector::try_from(label_selector.cloned().unwrap_or_default())
        .map_err(|_| "its selector is invalid".to_owned())
}
