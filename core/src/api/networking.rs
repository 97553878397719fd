//! Types for `spec.networking`: TLS, announced addresses and network policies.

#![expect(clippy::doc_markdown, reason = "these docstrings are what kubectl explain prints")]

use k8s_openapi::api::networking::v1::{NetworkPolicyEgressRule, NetworkPolicyPeer};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::external::{ExternalSpec, PerNodeServicesSpec};
use super::schema;
use super::valkey_io::SerializedClientAuth;
pub use super::valkey_io::{ClientAuthSpec, ClientCertificatesSpec};
use crate::model::Egress;
pub use crate::model::addresses::Addresses as AddressesSpec;

/// How nodes, clients and the operator connect to each other.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct NetworkingSpec {
    /// Enables TLS for clients, replication and the cluster bus, and closes the plaintext port.
    /// Adding or removing it triggers a rolling update, and is rejected while `external` is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TlsSpec>,

    /// Peers allowed to connect, if NetworkPolicies are enforced. Defaults to this namespace for a
    /// new cluster that needs no password, and otherwise to all. Cluster and operator Pods are always
    /// allowed; an operator outside Kubernetes needs an `ipBlock`. Applied live.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "peers_schema")]
    pub allowed_clients: Vec<NetworkPolicyPeer>,

    /// Egress rules for default-deny namespaces. If unset, egress is unaffected. Applied live.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub egress: Option<EgressSpec>,

    /// Addresses announced to clients. The CRD takes its description from the enum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub addresses: Option<AddressesSpec>,

    /// How planned failovers move clients. The CRD takes its description from the enum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_mode: Option<ClientModeSpec>,
    /// How long a Service change may take to reach every client. Planned failovers, slot migrations
    /// and departing Pods wait for it, but crash failover does not. Defaults to 1; raise it for a slow
    /// kube-proxy or load balancer health checks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = MIN_REACHABLE_SECONDS_LIMIT))]
    pub min_reachable_seconds: Option<i32>,

    /// How clients find the nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub discovery: Option<DiscoverySpec>,

    /// Kubernetes DNS domain, without a trailing dot. Defaults to `cluster.local`. Applied live.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub cluster_domain: Option<String>,

    /// Set to `{}` to get a `ClusterIP` Service named after each Pod even with `addresses: Pod`.
    /// Indexes 0 to `replicas` + 1 are created in advance. Applied live.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub per_node_services: Option<PerNodeServicesSpec>,

    /// Access from outside Kubernetes. Applied live.
    ///
    /// Requires `Hostname` discovery, and either mutual TLS or passwords for all enabled users,
    /// including `default`. Internal clients are also redirected to the external hostnames. Connect
    /// to `status.endpoints`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external: Option<ExternalSpec>,
}

/// How a planned failover moves clients. `Cluster` (default) redirects them. `Standalone` disconnects
/// them instead, for job queues and other clients of the primary Service that cannot handle `MOVED`.
/// It requires one shard and `Service` addresses. Applied live.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientModeSpec {
    /// Clients follow redirects.
    Cluster,
    /// Clients reconnect to the primary Service.
    Standalone,
}

/// CEL rule and message for `spec`: `Standalone` clients require the Service that points at the primary, which only
/// exists with one shard and `Service` addresses.
pub(super) const STANDALONE_CLIENTS: (&str, &str) = (
    "!has(self.networking) || !has(self.networking.clientMode) || self.networking.clientMode != 'Standalone' \
     || (self.shards == 1 && (!has(self.networking.addresses) || self.networking.addresses != 'Pod'))",
    "networking.clientMode Standalone needs the primary Service; use one shard and Service addresses, or remove \
     clientMode",
);

/// Maximum value of `minReachableSeconds`.
pub(super) const MIN_REACHABLE_SECONDS_LIMIT: u16 = 120;

/// Egress rules for the Pods.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct EgressSpec {
    /// Allows egress to the members and Kubernetes DNS, and denies anything no other rule allows.
    pub enabled: bool,

    /// Extra rules for Valkey Pods, such as for a sidecar.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "egress_rules_schema")]
    pub members: Vec<NetworkPolicyEgressRule>,

    /// Extra rules for backup and restore Pods, to reach a bucket or import source.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "egress_rules_schema")]
    pub transfers: Vec<NetworkPolicyEgressRule>,
}

/// Returns the egress rules, if they are enabled.
pub(super) fn desired_egress(spec: Option<EgressSpec>) -> Option<Egress> {
    let EgressSpec { mut members, mut transfers, .. } = spec.filter(|egress| egress.enabled)?;
    // The API server defaults the protocol to TCP. Do the same, or the stored NetworkPolicy would never match
    // the desired one.
    for port in members.iter_mut().chain(&mut transfers).flat_map(|rule| rule.ports.iter_mut().flatten()) {
        port.protocol.get_or_insert_with(|| "TCP".to_owned());
    }
    Some(Egress { members, transfers })
}

/// How clients find the nodes.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct DiscoverySpec {
    /// What redirects and `CLUSTER SLOTS` return (default `IP`). With TLS, `Hostname` requires a
    /// certificate for `*.internal-NAME-nodes.NAMESPACE.svc.cluster.local`. Applied live, after
    /// replacing any Pods from an earlier operator release.
    #[serde(default)]
    pub preferred_endpoint_type: EndpointTypeSpec,
}

/// What clients connect to.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EndpointTypeSpec {
    /// The node's IP address.
    #[default]
    #[serde(rename = "IP")]
    Ip,
    /// The node's hostname.
    Hostname,
}

/// TLS settings of a cluster.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(from = "SerializedTls", into = "SerializedTls")]
#[schemars(!from, !into, rename_all = "camelCase")]
pub struct TlsSpec {
    /// Certificate sources.
    pub certificates: CertificatesSpec,

    /// Whether client certificates signed by `ca.crt` are `Optional` (default), `Required` (mutual
    /// TLS) or `Disabled`. Nodes always authenticate each other. Applied live.
    #[schemars(default, schema_with = "super::valkey_io::client_auth_schema")]
    pub client_auth: ClientAuthSpec,

    /// Client CAs and user mapping, from the object form of `clientAuth`.
    #[schemars(skip)]
    pub client_certificates: ClientCertificatesSpec,
}

/// The serialized form of [`TlsSpec`].
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct SerializedTls {
    certificates: CertificatesSpec,
    #[serde(default)]
    client_auth: SerializedClientAuth,
}

impl From<SerializedTls> for TlsSpec {
    fn from(SerializedTls { certificates, client_auth }: SerializedTls) -> Self {
        let SerializedClientAuth { mode, certificate_user, ca } = client_auth;
        Self {
            certificates,
            client_auth: mode,
            client_certificates: ClientCertificatesSpec { certificate_user, ca },
        }
    }
}

impl From<TlsSpec> for SerializedTls {
    fn from(TlsSpec { certificates, client_auth: mode, client_certificates }: TlsSpec) -> Self {
        let ClientCertificatesSpec { certificate_user, ca } = client_certificates;
        Self { certificates, client_auth: SerializedClientAuth { mode, certificate_user, ca } }
    }
}

/// Certificates of a cluster.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct CertificatesSpec {
    /// Certificate shared by all nodes. Changes, including CA rotation, are applied live.
    pub server: CertificateRef,
}

/// Reference to a Secret with a certificate.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct CertificateRef {
    /// Secret with `tls.crt`, `tls.key` and `ca.crt`. The certificate must allow both server auth
    /// and client auth.
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: String,
}

fn peers_schema(_: &mut SchemaGenerator) -> Schema {
    schema::atomic_list(32, &peer_schema())
}

/// Returns the schema of a network policy peer. It only declares `ipBlock.cidr`, which a validation
/// rule reads.
fn peer_schema() -> Schema {
    let cidr =
        json!({ "type": "string", "maxLength": 64, "description": "A CIDR block, such as `192.0.2.0/24`." });
    let mut block = schema::open_object("A range of IP addresses.");
    block.insert("properties".to_owned(), json!({ "cidr": cidr }));
    let mut peer = schema::open_object("A NetworkPolicy peer.");
    peer.insert("properties".to_owned(), json!({ "ipBlock": block }));
    peer
}

/// Returns the schema of an egress rule list. `to` and `ports` are both required, because omitting
/// either means "all" and the API server silently drops misspelled fields.
fn egress_rules_schema(_: &mut SchemaGenerator) -> Schema {
    let list = |description: &str, item: Schema| {
        let mut list = schema::atomic_list(32, &item);
        list.insert("minItems".to_owned(), 1.into());
        list.insert("description".to_owned(), description.into());
        list
    };
    let port_number = |description: &str| json_schema!({"type": "integer", "format": "int32", "minimum": 1, "maximum": 65535, "description": description});
    let port = json_schema!({
        "type": "object", "description": "A port or port range.", "required": ["port"],
        "properties": {
            "port": port_number("Port number."),
            "endPort": port_number("The last port of a range."),
            "protocol": {"type": "string", "enum": ["TCP", "UDP", "SCTP"], "description": "Protocol. \
                Defaults to `TCP`."}
        }
    });
    let rule = json_schema!({
        "type": "object", "description": "A NetworkPolicy egress rule.", "required": ["ports", "to"],
        "properties": {
            "to": list("Allowed destinations.", peer_schema()),
            "ports": list("Allowed destination ports.", port)
        }
    });
    schema::atomic_list(32, &rule)
}
