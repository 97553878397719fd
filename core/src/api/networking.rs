//! Network part of the spec: TLS, what clients connect to, and which clients may. Plain data, no
//! decisions.

#![expect(clippy::doc_markdown, reason = "these docstrings are what kubectl explain prints")]

use k8s_openapi::api::networking::v1::{NetworkPolicyEgressRule, NetworkPolicyPeer};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::external::{ExternalSpec, PerNodeServicesSpec};
use super::schema;
use super::valkey_io::WrittenClientAuth;
pub use super::valkey_io::{ClientAuthSpec, ClientCertificatesSpec};
use crate::model::Egress;
use crate::model::addresses::Addresses;

/// How nodes, clients and the operator connect to each other.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct NetworkingSpec {
    /// Switches on TLS for clients, replication and the cluster bus, and closes the port for plain
    /// text. Without this field, the cluster uses plain text. You can add or remove it on a running
    /// cluster: the operator then replaces the Pods, and switches all nodes at one moment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<TlsSpec>,

    /// The peers that may connect as clients, as in a NetworkPolicy (`namespaceSelector`,
    /// `podSelector`, `ipBlock`). Without this field all may connect, unless the operator was
    /// installed with another default. The field has an effect only on a network that enforces
    /// NetworkPolicies. A change is applied live.
    ///
    /// The Pods of the cluster and of the operator may always connect. If the operator runs outside
    /// the Kubernetes cluster, list its `ipBlock` here.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "peers_schema")]
    pub allowed_clients: Vec<NetworkPolicyPeer>,

    /// The connections that the Pods may open. Use it in a namespace whose NetworkPolicies deny
    /// egress by default. Without it, the operator's policies neither allow nor deny any. A change
    /// is applied live.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub egress: Option<EgressSpec>,

    /// Which addresses the nodes give to clients. With `Service`, they are the cluster IPs of
    /// Services, and stay the same when Pods are replaced. That takes `replicas` + 2 Services for
    /// each shard. Choose `Pod` if a quota forbids them, or if clients reach only Pods.
    ///
    /// Without this field, a new cluster uses `Service`, and an existing one keeps what
    /// `status.addresses` shows. A change is applied live.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub addresses: Option<AddressesSpec>,

    /// For how many seconds a node must have announced the address of its Service before it gets
    /// slots or a planned failover. Raise it for load balancers whose health checks take long to
    /// pass. The default is 1, which kube-proxy may need. A crashed primary is replaced at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = LONGEST_REACHABLE_SECONDS))]
    pub min_reachable_seconds: Option<i32>,

    /// How clients find the nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub discovery: Option<DiscoverySpec>,

    /// The DNS domain of the Kubernetes cluster, without a dot at its end. The host names of the
    /// nodes end with it. The default is `cluster.local`. A change is applied live.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub cluster_domain: Option<String>,

    /// With `addresses: Pod`, creates a Service of the type `ClusterIP` for each Pod, with the name
    /// of the Pod. Write it as `perNodeServices: {}`. The Services exist ahead for the indexes from
    /// 0 to `replicas` + 1, so that routes of a gateway can name them. With `addresses: Service`,
    /// they exist in any case. A change is applied live.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub per_node_services: Option<PerNodeServicesSpec>,

    /// Lets clients outside Kubernetes connect. All clients, also those inside, are then referred
    /// to the outside names. It needs `Hostname` in `discovery`, and either passwords for all users
    /// or required client certificates. A change is applied live, and `status.endpoints` shows what
    /// to give to a client.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external: Option<ExternalSpec>,
}

/// The highest `minReachableSeconds`.
pub(super) const LONGEST_REACHABLE_SECONDS: u16 = 120;

/// Which addresses the nodes give to clients.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum AddressesSpec {
    /// The addresses of Services, which outlive the Pods.
    Service,
    /// The addresses of the Pods.
    Pod,
}

impl From<AddressesSpec> for Addresses {
    fn from(given: AddressesSpec) -> Self {
        match given {
            AddressesSpec::Service => Self::Service,
            AddressesSpec::Pod => Self::Pod,
        }
    }
}

impl From<Addresses> for AddressesSpec {
    fn from(addresses: Addresses) -> Self {
        match addresses {
            Addresses::Service => Self::Service,
            Addresses::Pod => Self::Pod,
        }
    }
}

/// The connections that the Pods may open.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct EgressSpec {
    /// Whether the operator's policies have rules for egress. They allow connections to the members
    /// and to the DNS of Kubernetes. All others are then denied, unless `members`, `transfers` or
    /// another policy allows them.
    pub enabled: bool,

    /// More rules for the members, such as for a sidecar.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "egress_rules_schema")]
    pub members: Vec<NetworkPolicyEgressRule>,

    /// More rules for the Pods of backups and restores, which need one for a bucket and for an
    /// imported server.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "egress_rules_schema")]
    pub transfers: Vec<NetworkPolicyEgressRule>,
}

/// Returns the rules for egress if they are enabled.
pub(super) fn desired_egress(given: Option<EgressSpec>) -> Option<Egress> {
    let EgressSpec { mut members, mut transfers, .. } = given.filter(|egress| egress.enabled)?;
    // The API server adds this default, so without it the stored policy would always differ.
    for port in members.iter_mut().chain(&mut transfers).flat_map(|rule| rule.ports.iter_mut().flatten()) {
        port.protocol.get_or_insert_with(|| "TCP".to_owned());
    }
    Some(Egress { members, transfers })
}

/// How clients find the nodes.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct DiscoverySpec {
    /// What redirects and `CLUSTER SLOTS` tell clients to connect to. `IP`, the default, is the
    /// address of each node. `Hostname` is its host name, which TLS clients can verify. With TLS and
    /// `Hostname`, the certificate needs the DNS name
    /// `*.internal-NAME-nodes.NAMESPACE.svc.cluster.local`.
    ///
    /// A change is applied live, but Pods that an earlier release of the operator has created are
    /// replaced first.
    #[serde(default)]
    pub preferred_endpoint_type: EndpointTypeSpec,
}

/// What clients connect to.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EndpointTypeSpec {
    /// The address of the node.
    #[default]
    #[serde(rename = "IP")]
    Ip,
    /// The host name of the node.
    Hostname,
}

/// TLS settings of a cluster.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(from = "WrittenTls", into = "WrittenTls")]
#[schemars(!from, !into, rename_all = "camelCase")]
pub struct TlsSpec {
    /// Where the certificates come from.
    pub certificates: CertificatesSpec,

    /// Whether clients present a certificate that a CA in `ca.crt` has signed. With `Optional`, the
    /// default, they may. With `Required` they must, which is mutual TLS. With `Disabled` they are
    /// not asked for one. Nodes always present their certificates to each other. A change is
    /// applied live.
    ///
    /// Instead of the word, you can write an object. It can also log clients in by their
    /// certificates, and name more CAs for them.
    #[schemars(default, schema_with = "super::valkey_io::client_auth_schema")]
    pub client_auth: ClientAuthSpec,

    /// What client certificates are good for: the other fields of an object at `clientAuth`.
    #[schemars(skip)]
    pub client_certificates: ClientCertificatesSpec,
}

/// [`TlsSpec`] as it is written.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct WrittenTls {
    certificates: CertificatesSpec,
    #[serde(default)]
    client_auth: WrittenClientAuth,
}

impl From<WrittenTls> for TlsSpec {
    fn from(WrittenTls { certificates, client_auth }: WrittenTls) -> Self {
        let WrittenClientAuth { mode, certificate_user, ca } = client_auth;
        Self {
            certificates,
            client_auth: mode,
            client_certificates: ClientCertificatesSpec { certificate_user, ca },
        }
    }
}

impl From<TlsSpec> for WrittenTls {
    fn from(TlsSpec { certificates, client_auth: mode, client_certificates }: TlsSpec) -> Self {
        let ClientCertificatesSpec { certificate_user, ca } = client_certificates;
        Self { certificates, client_auth: WrittenClientAuth { mode, certificate_user, ca } }
    }
}

/// Certificates of a cluster.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct CertificatesSpec {
    /// The certificate of all nodes. When the Secret or its name changes, every node loads the new
    /// certificate live. All nodes trust a new CA before any of them uses its certificate, and the
    /// old CA is removed last.
    pub server: CertificateRef,
}

/// Reference to a Secret with a certificate.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct CertificateRef {
    /// The name of a Secret of this namespace with the keys `tls.crt`, `tls.key` and `ca.crt`, as
    /// cert-manager writes them. The certificate needs the usages server auth and client auth.
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: String,
}

fn peers_schema(_: &mut SchemaGenerator) -> Schema {
    schema::atomic_list(32, &peer_schema())
}

/// Declares only the field that a validation rule reads.
fn peer_schema() -> Schema {
    let cidr =
        json!({ "type": "string", "maxLength": 64, "description": "The network, such as `192.0.2.0/24`." });
    let mut block = schema::open_object("A range of IP addresses.");
    block.insert("properties".to_owned(), json!({ "cidr": cidr }));
    let mut peer = schema::open_object("One peer, as in a NetworkPolicy.");
    peer.insert("properties".to_owned(), json!({ "ipBlock": block }));
    peer
}

/// Returns the schema of rules for egress. Both fields of a rule are required: a missing one means
/// "all", and the API server drops a misspelt one silently.
fn egress_rules_schema(_: &mut SchemaGenerator) -> Schema {
    let list = |description: &str, item: Schema| {
        let mut list = schema::atomic_list(32, &item);
        list.insert("minItems".to_owned(), 1.into());
        list.insert("description".to_owned(), description.into());
        list
    };
    let number = |description: &str| json_schema!({"type": "integer", "format": "int32", "minimum": 1, "maximum": 65535, "description": description});
    let port = json_schema!({
        "type": "object", "description": "One port, or a range of ports.", "required": ["port"],
        "properties": {
            "port": number("The number of the port."),
            "endPort": number("The last port of a range."),
            "protocol": {"type": "string", "enum": ["TCP", "UDP", "SCTP"], "description": "The protocol. The default is `TCP`."}
        }
    });
    let rule = json_schema!({
        "type": "object", "description": "One rule, as in a NetworkPolicy.", "required": ["ports", "to"],
        "properties": {
            "to": list("The destinations.", peer_schema()),
            "ports": list("The ports of these destinations.", port)
        }
    });
    schema::atomic_list(32, &rule)
}
