//! Builds the network policies for a cluster's Pods.
//!
//! - Client port: open to the spec's allowed clients, falling back to the operator's default clients, then to the
//!   namespace if the cluster [needs no login](Desired::admits_only_own_namespace), and then to everyone. Members,
//!   backup and restore Pods, and the operator can always connect.
//! - Metrics port: only opened if there is a sidecar. It is open to everyone, unless the operator has
//!   default clients configured. It is then limited to clients, because policies are additive and an
//!   allow-all rule would override a default-deny policy.
//! - Cluster bus port: open only to members of the cluster, because a single `MEET` message merges
//!   two clusters.
//! - Search coordinator port: unauthenticated, so it is open only to members, and only if modules are
//!   loaded.
//! - Egress: only restricted if the spec enables it. An egress policy denies everything it does not
//!   list, and the operator cannot know which destinations sidecars and backups need.

use std::collections::BTreeMap;
use std::net::IpAddr;

use k8s_openapi::api::networking::v1::{
    IPBlock, NetworkPolicy, NetworkPolicyEgressRule, NetworkPolicyIngressRule, NetworkPolicyPeer,
    NetworkPolicyPort, NetworkPolicySpec,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::addresses::external::{has_unobserved_pod, may_have_nopass_user, requires_certificates};
use super::labels::{
    CLUSTER_UID, TRANSFER_OF, common_name, operator_selector, owned_metadata, transfer_policy_name,
};
use super::pod::sidecars::{METRICS_PORT, sidecar_containers};
use super::pod::transfer::STATUS_PORT;
use super::start_settings::Running;
use super::valkey_conf::{BUS_PORT, CLIENT_PORT};
use crate::model::modules::COORDINATOR_PORT;
use crate::model::tls_mode::SEPARATE_TLS_PORT;
use crate::model::{Desired, Observed, OperatorLocation};

/// The cluster DNS namespace and port, for most distributions and for OpenShift.
const DNS: [(&str, i32); 2] = [("kube-system", 53), ("openshift-dns", 5353)];

/// Builds the policy for a cluster's member Pods.
pub fn build_network_policy(desired: &Desired) -> NetworkPolicy {
    let clients = client_peers(desired);
    let members = || Some(vec![cluster_pods(desired, CLUSTER_UID)]);
    let mut ingress = vec![
        ingress_rule(CLIENT_PORT, clients.clone()),
        // Nodes only listen on this port while TLS is being enabled or disabled. A closed primary Service uses it too.
        ingress_rule(i32::from(SEPARATE_TLS_PORT), clients.clone()),
        ingress_rule(BUS_PORT, members()),
    ];
    if !sidecar_containers(desired).is_empty() {
        let scrapers = if desired.default_clients.is_some() { clients } else { None };
        ingress.push(ingress_rule(METRICS_PORT, scrapers));
    }
    let mut ports = vec![CLIENT_PORT, i32::from(SEPARATE_TLS_PORT), BUS_PORT];
    if !desired.template.modules.is_empty() {
        ingress.push(ingress_rule(COORDINATOR_PORT, members()));
        ports.push(COORDINATOR_PORT);
    }
    let egress = desired.egress.as_ref().map(|extra| egress_rules(desired, &ports, &extra.members));
    policy(desired, common_name(&desired.key.name), CLUSTER_UID, ingress, egress)
}

/// Builds the policy for backup and restore Pods, which lets the operator read their progress. It is only needed
/// if the spec restricts egress, or if the cluster uses such Pods and the operator is configured with default
/// clients, a setting meant for default-deny namespaces.
pub fn build_transfer_policy(desired: &Desired) -> Option<NetworkPolicy> {
    let ports = [CLIENT_PORT, i32::from(SEPARATE_TLS_PORT)];
    let egress = desired.egress.as_ref().map(|extra| egress_rules(desired, &ports, &extra.transfers));
    if egress.is_none() && !(desired.default_clients.is_some() && has_transfers(desired)) {
        return None;
    }
    // Allow clients too, because an operator running outside Kubernetes is listed as a client.
    let ingress = vec![ingress_rule(i32::from(STATUS_PORT), client_peers(desired))];
    Some(policy(desired, transfer_policy_name(&desired.key.name), TRANSFER_OF, ingress, egress))
}

/// Builds a policy for the Pods whose `label` is set to the cluster's UID.
fn policy(
    desired: &Desired,
    name: String,
    label: &str,
    ingress: Vec<NetworkPolicyIngressRule>,
    egress: Option<Vec<NetworkPolicyEgressRule>>,
) -> NetworkPolicy {
    let types = ["Ingress"].into_iter().chain(egress.is_some().then_some("Egress"));
    NetworkPolicy {
        metadata: owned_metadata(desired, name),
        spec: Some(NetworkPolicySpec {
            pod_selector: cluster_pods(desired, label).pod_selector,
            policy_types: Some(types.map(str::to_owned).collect()),
            ingress: Some(ingress),
            egress,
        }),
    }
}

/// Whether the cluster uses backup or restore Pods.
fn has_transfers(desired: &Desired) -> bool {
    desired.backup.is_some() || desired.restore.is_some()
}

/// Returns the peers allowed on the client port, or `None` if it is unrestricted.
fn client_peers(desired: &Desired) -> Option<Vec<NetworkPolicyPeer>> {
    let mut peers = vec![cluster_pods(desired, CLUSTER_UID)];
    if let OperatorLocation::Namespace(namespace) = &desired.operator {
        // Any Pod can set the operator's label, so it only counts in the operator's namespace.
        let pods = LabelSelector { match_labels: Some(operator_selector()), match_expressions: None };
        peers.push(policy_peer(Some(namespace_selector(namespace)), Some(pods)));
    }
    peers.extend(has_transfers(desired).then(|| cluster_pods(desired, TRANSFER_OF)));
    if desired.admits_only_own_namespace() {
        peers.push(own_namespace());
        // A list of clients has to name an operator outside Kubernetes, but this cluster has no list.
        if let OperatorLocation::Outside(addresses) = &desired.operator {
            peers.extend(addresses.iter().copied().map(address_peer));
        }
    } else if desired.allowed_clients.is_empty() {
        peers.extend(desired.default_clients.clone()?);
    } else {
        peers.extend(desired.allowed_clients.clone());
    }
    Some(peers)
}

/// Whether the `current` policy admits the cluster's namespace, and a node may still accept clients without a login.
/// Passwords in the spec then do not open the cluster to other namespaces yet: their Secret may be missing, and
/// client certificates take a rolling update.
pub(super) fn is_login_pending(current: Option<&NetworkPolicy>, running: Running<'_>) -> bool {
    let rules = current.and_then(|policy| policy.spec.as_ref()?.ingress.as_ref());
    let mut peers = rules.into_iter().flatten().flat_map(|rule| rule.from.iter().flatten());
    if !peers.any(|peer| *peer == own_namespace()) {
        return false;
    }
    let mut nodes = running.nodes.values().filter_map(Observed::reported);
    has_unobserved_pod(running)
        || nodes.any(|node| may_have_nopass_user(node) && !requires_certificates(node))
}

/// Returns the peer that selects every Pod in the policy's namespace.
pub fn own_namespace() -> NetworkPolicyPeer {
    policy_peer(None, Some(LabelSelector::default()))
}

/// Whether this peer selects members, backup and restore Pods or the operator, rather than an application.
pub fn is_own_peer(peer: &NetworkPolicyPeer) -> bool {
    let labels = peer.pod_selector.as_ref().and_then(|selector| selector.match_labels.as_ref());
    labels.is_some_and(|labels| {
        labels.contains_key(CLUSTER_UID) || labels.contains_key(TRANSFER_OF) || *labels == operator_selector()
    })
}

/// Whether this is a known cluster DNS port.
pub fn is_dns_port(port: i32) -> bool {
    DNS.iter().any(|(_, known)| *known == port)
}

/// Returns egress rules for the members' `ports` and for DNS, followed by the rules from the spec.
fn egress_rules(
    desired: &Desired,
    ports: &[i32],
    extra: &[NetworkPolicyEgressRule],
) -> Vec<NetworkPolicyEgressRule> {
    let rule = |peer, ports| NetworkPolicyEgressRule { to: Some(vec![peer]), ports: Some(ports) };
    let members = rule(
        cluster_pods(desired, CLUSTER_UID),
        ports.iter().map(|port| policy_port("TCP", *port)).collect(),
    );
    let dns = DNS.map(|(namespace, port)| {
        let peer = policy_peer(Some(namespace_selector(namespace)), None);
        rule(peer, vec![policy_port("UDP", port), policy_port("TCP", port)])
    });
    [&[members], dns.as_slice(), extra].concat()
}

/// Returns a peer that selects the Pods whose `label` is set to the cluster's UID.
fn cluster_pods(desired: &Desired, label: &str) -> NetworkPolicyPeer {
    policy_peer(None, Some(label_selector([(label, desired.key.uid.as_str())])))
}

fn address_peer(address: IpAddr) -> NetworkPolicyPeer {
    let cidr = format!("{address}/{}", if address.is_ipv4() { 32 } else { 128 });
    NetworkPolicyPeer { ip_block: Some(IPBlock { cidr, except: None }), ..NetworkPolicyPeer::default() }
}

fn namespace_selector(name: &str) -> LabelSelector {
    label_selector([("kubernetes.io/metadata.name", name)])
}

fn label_selector<const N: usize>(labels: [(&str, &str); N]) -> LabelSelector {
    let map: BTreeMap<String, String> = labels.map(|(k, v)| (k.to_owned(), v.to_owned())).into();
    LabelSelector { match_labels: Some(map), match_expressions: None }
}

fn policy_peer(namespaces: Option<LabelSelector>, pods: Option<LabelSelector>) -> NetworkPolicyPeer {
    NetworkPolicyPeer { namespace_selector: namespaces, pod_selector: pods, ip_block: None }
}

/// Returns the ingress rule for a port. If `from` is `None`, all sources are allowed.
pub fn ingress_rule(port: i32, from: Option<Vec<NetworkPolicyPeer>>) -> NetworkPolicyIngressRule {
    NetworkPolicyIngressRule { ports: Some(vec![policy_port("TCP", port)]), from }
}

fn policy_port(protocol: &str, port: i32) -> NetworkPolicyPort {
    NetworkPolicyPort {
        port: Some(IntOrString::Int(port)),
        protocol: Some(protocol.to_owned()),
        end_port: None,
    }
}
