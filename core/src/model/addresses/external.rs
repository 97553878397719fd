//! Access from outside Kubernetes: the desired configuration and the per-node Services.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use super::{Addresses, Route};
use crate::model::Advice;
use crate::model::ids::{Shard, Version};
use crate::model::tls_mode::CLIENT_PORT;

/// The first Valkey version that can announce different ports to clients and to peers.
pub const CLIENT_PORTS_SINCE: Version = Version::new(9, 0, 0);

/// The upper limit of [`Access::closing_time`], because the pass waits and new connections are refused meanwhile. It
/// is the default sync period of kube-proxy, which is then free to apply the next route immediately.
const MAX_CLOSING_TIME: Duration = Duration::from_secs(1);

/// How clients reach individual nodes, other than by Pod IP.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Access {
    /// `spec.networking.addresses`. If it is unset, `resources::addresses` chooses the value.
    pub addresses: Option<Addresses>,
    /// Whether the cluster should have a *primary Service*, which routes to the current primary of its only shard.
    pub has_primary_service: bool,
    /// Whether `spec.networking.clientMode` is `Standalone`.
    pub has_standalone_clients: bool,
    /// How long a change to a Service may take to reach every client, in milliseconds.
    pub min_reachable_ms: i64,
    /// `spec.networking.external`.
    pub external: Option<External>,
    /// Whether the spec has `networking.perNodeServices`.
    pub has_node_services: bool,
    /// DNS domain of the Kubernetes cluster. Nodes switch back to it when they stop announcing external
    /// hostnames.
    pub cluster_domain: String,
}

impl Access {
    /// Whether the nodes should announce Service addresses.
    pub fn has_stable_addresses(&self) -> bool {
        self.addresses == Some(Addresses::Service)
    }

    /// How long a planned failover keeps serving the open connections of standalone clients after the primary Service
    /// has closed on the operator's worker. The other workers need this time to follow.
    pub fn closing_time(&self) -> Duration {
        Duration::from_millis(self.min_reachable_ms.unsigned_abs()).min(MAX_CLOSING_TIME)
    }
}

/// Why the operator postpones applying passwordless users while the cluster is reachable from outside Kubernetes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OpenUserHold {
    /// The spec would let clients connect with neither a password nor a certificate.
    SpecIsOpen,
    /// The spec requires client certificates instead of passwords, but not every node enforces them
    /// yet.
    CertificatesPending,
}

/// Access from outside Kubernetes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct External {
    /// How clients reach a node.
    pub mode: ExternalMode,
    /// The external DNS domain. Each node announces the hostname `SERVICE.DOMAIN`, where `SERVICE` is its Service.
    pub domain: String,
    /// Annotations of the Services.
    pub service_annotations: BTreeMap<String, String>,
    /// The CIDR ranges that the load balancers allow. An empty list allows all sources.
    pub source_ranges: Vec<String>,
    /// The load balancer implementation; `None` uses the Kubernetes cluster's default.
    pub load_balancer_class: Option<String>,
}

/// How external clients reach a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ExternalMode {
    /// Through a user-managed gateway on this port, which routes by TLS server name.
    Sni(u16),
    /// Through a `NodePort` Service for each node.
    NodePort,
    /// Through a load balancer for each node.
    LoadBalancer,
}

impl ExternalMode {
    /// Returns the Service type that exposes the nodes, or `None` if the user exposes them.
    pub fn service_kind(self) -> Option<ServiceKind> {
        match self {
            Self::Sni(_) => None,
            Self::NodePort => Some(ServiceKind::NodePort),
            Self::LoadBalancer => Some(ServiceKind::LoadBalancer),
        }
    }

    /// Whether clients connect to a different port than the Pods listen on.
    pub fn remaps_ports(self) -> bool {
        !matches!(self, Self::Sni(CLIENT_PORT) | Self::LoadBalancer)
    }
}

/// The type of a Service.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ServiceKind {
    /// Reachable at a cluster IP.
    ClusterIp,
    /// Also reachable at a port on each worker.
    NodePort,
    /// Also reachable through a load balancer.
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

/// What a Service routes to.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ServiceTarget {
    /// Any ready member. External clients use this for their initial connection.
    AnyMember,
    /// The primary of a single-shard cluster.
    Primary,
    /// A member of this shard: the Pod with this index, unless a [`Route`] overrides it.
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

/// The observed state of the Service for a [`ServiceTarget`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ServiceState {
    /// The Service does not exist, so its name is available.
    Absent,
    /// The Service has another owner, as the message explains.
    Foreign(Advice),
    /// The Service belongs to this cluster.
    Present(ExistingService),
}

impl ServiceState {
    /// Returns the Service if it belongs to this cluster.
    pub fn present(&self) -> Option<&ExistingService> {
        if let Self::Present(service) = self { Some(service) } else { None }
    }
}

/// An existing Service that this cluster owns.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ExistingService {
    /// The Service type.
    pub kind: ServiceKind,
    /// The port that clients connect to; `None` while the Service has no address or is terminating.
    pub port: Option<u16>,
    /// Whether the Service matches the desired configuration for its type.
    pub is_current: bool,
    /// Whether `publishNotReadyAddresses` is set correctly for the selected Pod.
    pub follows_readiness: bool,
    /// Whether the Service is being deleted. Its load balancer is removed first, which can take
    /// minutes.
    pub terminating: bool,
    /// The cluster IP.
    pub ip: Option<IpAddr>,
    /// The current route, if the operator manages this Service's routing.
    pub route: Option<Route>,
    /// The `resourceVersion`, which makes a write fail if it was planned from a stale cache.
    pub version: Option<String>,
    /// The `uid`. Without it, an apply would recreate a concurrently deleted Service regardless of
    /// `resourceVersion`, and the new Service would get a different address.
    pub uid: Option<String>,
}

/// The former address of a deleted Service, which clients still use. The recreated Service reuses it if it is
/// still available.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct KnownAddress {
    /// The cluster IP.
    pub ip: Option<IpAddr>,
    /// The node port.
    pub node_port: Option<u16>,
    /// Whether to wait for the IP and port to be released if they are still allocated. The API server releases them
    /// only after the deletion is visible (`afterDelete` in its Service storage).
    pub waits_for_release: bool,
}

impl KnownAddress {
    /// Whether there is no address to reuse.
    pub fn is_empty(self) -> bool {
        self.ip.is_none() && self.node_port.is_none()
    }
}
