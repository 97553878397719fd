//! Access from outside Kubernetes: what the spec asks for, and the Services of single nodes.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

use super::{Addresses, Route};
use crate::model::ids::{Shard, Version};
use crate::model::tls_mode::CLIENT_PORT;

/// The first version whose nodes can tell clients another port than they tell each other.
pub const CLIENT_PORTS_SINCE: Version = Version::new(9, 0, 0);

/// How clients reach single nodes, besides the addresses of the Pods.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Access {
    /// `spec.networking.addresses`. `resources::addresses` decides it for a spec without the field.
    pub addresses: Option<Addresses>,
    /// Whether a Service is to follow the primary.
    pub has_primary_service: bool,
    /// Whether `spec.networking.clientMode` is `Standalone`.
    pub has_standalone_clients: bool,
    /// How long a change to a Service may take to reach every client, in milliseconds.
    pub min_reachable_ms: i64,
    /// `spec.networking.external`.
    pub external: Option<External>,
    /// Whether the spec has `networking.perNodeServices`.
    pub has_node_services: bool,
    /// DNS domain of the Kubernetes cluster. Nodes return to it from their external names.
    pub cluster_domain: String,
    /// Why users without a password are not set now, as determined by `resources::exposure`.
    pub hold: Option<Hold>,
}

impl Access {
    /// Whether the nodes are to announce the addresses of Services.
    pub fn has_stable_addresses(&self) -> bool {
        self.addresses == Some(Addresses::Service)
    }
}

/// Why an exposed cluster does not get the users that need no password.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Hold {
    /// The spec would open the cluster to everybody.
    SpecIsOpen,
    /// The spec requires client certificates instead, but some node does not yet.
    CertificatesPending,
}

/// Access from outside Kubernetes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct External {
    /// The way of clients to a node.
    pub mode: ExternalMode,
    /// Each node announces the name of its Service in this domain.
    pub domain: String,
    /// Annotations of the Services.
    pub service_annotations: BTreeMap<String, String>,
    /// The networks that load balancers admit. Empty: all.
    pub source_ranges: Vec<String>,
    /// The implementation of the load balancers; `None` for the default of the Kubernetes cluster.
    pub load_balancer_class: Option<String>,
}

/// The way of external clients to a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ExternalMode {
    /// Through a gateway of the user at this port, which routes by the TLS server name.
    Sni(u16),
    /// Through a port of the workers for each node.
    NodePort,
    /// Through a load balancer for each node.
    LoadBalancer,
}

impl ExternalMode {
    /// Returns the type of the Services that expose the nodes; `None` if the user does that.
    pub fn service_kind(self) -> Option<ServiceKind> {
        match self {
            Self::Sni(_) => None,
            Self::NodePort => Some(ServiceKind::NodePort),
            Self::LoadBalancer => Some(ServiceKind::LoadBalancer),
        }
    }

    /// Whether clients connect to another port than that of the Pods.
    pub fn has_own_ports(self) -> bool {
        !matches!(self, Self::Sni(CLIENT_PORT) | Self::LoadBalancer)
    }
}

/// The type of a Service.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ServiceKind {
    /// It has an address within Kubernetes.
    ClusterIp,
    /// It also has a port on each worker.
    NodePort,
    /// It also has a load balancer.
    LoadBalancer,
}

impl ServiceKind {
    /// Whether clients outside Kubernetes can reach such a Service.
    pub fn is_external(self) -> bool {
        self != Self::ClusterIp
    }
}

impl fmt::Display for ServiceKind {
    /// Writes the value of `spec.type`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ClusterIp => "ClusterIP",
            Self::NodePort => "NodePort",
            Self::LoadBalancer => "LoadBalancer",
        })
    }
}

/// Where a Service leads.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ServiceTarget {
    /// To any member that is ready, for the first contact of a client from outside.
    AnyMember,
    /// To the primary of a cluster with one shard.
    Primary,
    /// To a member of this shard: the Pod with this index, unless the Service has a [`Route`].
    Member(Shard, u16),
}

impl ServiceTarget {
    /// Returns the shard and index of the single Pod that the Service selects with this route. Without a route,
    /// the primary Service selects nothing.
    pub fn selected_place(self, route: Option<&Route>) -> Option<(Shard, u16)> {
        match (route, self) {
            (Some(route), _) => Some(route.to),
            (None, Self::Member(shard, index)) => Some((shard, index)),
            (None, Self::AnyMember | Self::Primary) => None,
        }
    }
}

/// What is known of the Service with the name of a [`ServiceTarget`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ServiceState {
    /// The name is free for this cluster.
    Absent,
    /// It belongs to somebody else, as the sentence says.
    Foreign(String),
    /// It belongs to this cluster.
    Present(PresentService),
}

impl ServiceState {
    /// Returns the Service if it belongs to this cluster.
    pub fn present(&self) -> Option<&PresentService> {
        if let Self::Present(service) = self { Some(service) } else { None }
    }
}

/// A Service of this cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PresentService {
    /// Its type.
    pub kind: ServiceKind,
    /// The port at which its clients reach it; `None` while it has no address, or is terminating.
    pub port: Option<u16>,
    /// Whether it is as the spec asks for a Service of its type.
    pub is_current: bool,
    /// Whether its `publishNotReadyAddresses` suits the Pod that it selects.
    pub follows_readiness: bool,
    /// Whether it is being deleted. A load balancer is removed first, which can take minutes.
    pub terminating: bool,
    /// Its cluster IP.
    pub ip: Option<IpAddr>,
    /// Where it leads, if the operator decides that.
    pub route: Option<Route>,
    /// Its `resourceVersion`. A write that is planned from an outdated cache must fail.
    pub version: Option<String>,
    /// Its `uid`. Without it, an apply creates a Service that was deleted meanwhile, whatever
    /// version it names, and that one gets another address.
    pub uid: Option<String>,
}

/// What clients know of a Service that was deleted. The new one gets it again, unless it is taken.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct KnownAddress {
    /// Its cluster IP.
    pub ip: Option<IpAddr>,
    /// Its node port.
    pub node_port: Option<u16>,
    /// Whether the Service waits for them if they are taken. The API server releases them only
    /// after the deletion is visible (`afterDelete` in its storage of Services).
    pub is_awaited: bool,
}

impl KnownAddress {
    /// Whether clients know nothing of the Service.
    pub fn is_empty(self) -> bool {
        self.ip.is_none() && self.node_port.is_none()
    }
}
