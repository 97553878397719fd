//! Stable addresses: Services whose cluster IPs the nodes announce, and that outlive every Pod.
//! See docs/contribute/design/stable-addresses.md.

pub mod activity;
pub mod announcement;
pub mod endpoint;
pub mod external;
pub mod history;
pub mod probes;
pub mod refusal;

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::ids::{NodeId, Shard};
use super::node::{NodeReport, Observed, share_equal_peer_lists};
use super::peers::Peers;

/// Addresses announced to clients. `Service` IPs survive Pod replacement, but each shard needs two
/// more Services than it has replicas. Use `Pod` if a quota prevents that or clients can only reach
/// Pods. If unset in the spec, new clusters use `Service` and existing ones keep the value in their
/// status. Applied live.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Addresses {
    /// Service IPs, which outlive the Pods.
    Service,
    /// Pod IPs.
    Pod,
}

/// The Pod that the operator routes a Service to.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Route {
    /// The shard and the index of the Pod that the Service selects.
    pub to: (Shard, u16),
    /// The node that may announce this Service's IP as its own address. For the Service that routes to a
    /// single-shard cluster's primary, this is the current primary.
    pub holder: Option<Holder>,
}

impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "to {}-{}", self.to.0, self.to.1)?;
        self.holder.as_ref().map_or(Ok(()), |holder| write!(f, " for {}", holder.node))
    }
}

/// The node that a Service is assigned to, with its Pod IP.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Holder {
    /// The node ID.
    pub node: NodeId,
    /// The Pod IP, which peers and the operator connect to.
    pub pod_ip: IpAddr,
}

/// The Pod IPs of nodes that announce a different address. `CLUSTER NODES` shows only the announced
/// address (`clusterNodeIp` in Valkey 8.0 to 9.1). A node's Pod IP never changes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PodAddresses(pub BTreeMap<NodeId, IpAddr>);

impl PodAddresses {
    /// Returns a copy that also has the Pod IP of each route's `holder`.
    #[must_use]
    pub fn with_holders<'r>(&self, routes: impl Iterator<Item = &'r Route>) -> Self {
        let holders = routes.filter_map(|route| route.holder.as_ref());
        Self(
            self.0
                .clone()
                .into_iter()
                .chain(holders.map(|holder| (holder.node.clone(), holder.pod_ip)))
                .collect(),
        )
    }

    /// Returns the node's Pod IP, falling back to `listed`, its address in `CLUSTER NODES`.
    pub fn pod_ip_or(&self, id: &NodeId, listed: IpAddr) -> IpAddr {
        self.0.get(id).copied().unwrap_or(listed)
    }

    /// Replaces the announced addresses in a peer list with Pod IPs, moving the originals to
    /// [`Peer::announced`](super::Peer::announced).
    pub fn restore_pod_ips(&self, peers: &mut Peers) {
        if self.0.is_empty() {
            return;
        }
        for (id, peer) in peers.entries_mut() {
            if let Some(listed_ip) = peer.ip.filter(|listed_ip| self.pod_ip_or(id, *listed_ip) != *listed_ip)
            {
                (peer.ip, peer.announced) = (Some(self.pod_ip_or(id, listed_ip)), Some(listed_ip));
            }
        }
    }

    /// Applies [`Self::restore_pod_ips`] to each report's peer list.
    pub fn restore_pod_ips_in_reports<K>(&self, reports: &mut BTreeMap<K, Observed<NodeReport>>) {
        if self.0.is_empty() {
            return;
        }
        for report in reports.values_mut() {
            if let Observed::Reported(node) = report {
                self.restore_pod_ips(&mut node.peers);
            }
        }
        share_equal_peer_lists(reports.values_mut());
    }
}
