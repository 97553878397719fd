//! The state of the per-node Services and the primary Service.

use std::collections::BTreeMap;
use std::net::IpAddr;

use valkey_cluster_operator::model::addresses::Route;
use valkey_cluster_operator::model::addresses::external::ServiceTarget;
use valkey_cluster_operator::model::{NodeId, Shard};

/// The Services in the API server.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Services {
    pub all: BTreeMap<ServiceTarget, Service>,
    /// The address of each deleted Service, with the tick at which the API server releases it.
    pub released_at: BTreeMap<IpAddr, i64>,
    /// The number of Service writes so far, used to generate resource versions.
    pub writes: u32,
    /// The standalone (non-cluster) client.
    pub client: StandaloneClient,
}

/// A client of the primary Service that stays connected even when it gets errors.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct StandaloneClient {
    /// The lag of the client's kube-proxy, in ticks.
    pub lag: i64,
    /// The node to which the client's kube-proxy routes new connections.
    pub route: Option<NodeId>,
    /// The last tick at which `route` was up to date.
    pub synced_at: i64,
    /// The node that the client is connected to.
    pub node: Option<NodeId>,
    /// How many of the client's commands each node has rejected.
    pub rejections: BTreeMap<NodeId, u64>,
}

/// A per-node Service or the primary Service.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Service {
    pub ip: IpAddr,
    pub route: Option<Route>,
    /// `publishNotReadyAddresses`.
    pub publishes_unready: bool,
    /// The resource version.
    pub version: u32,
    /// The Pod that the Service selected before its last update.
    pub previous_pod: Option<(Shard, u16)>,
    /// The tick of the last update.
    pub changed_at: i64,
}

impl Service {
    /// Returns the Pod that kube-proxy routes connections to. Updates take one to four ticks to
    /// propagate.
    pub(crate) fn selected(&self, now: i64) -> Option<(Shard, u16)> {
        let has_propagated = now > self.changed_at + i64::from(self.version % 4);
        if has_propagated { self.route.as_ref().map(|route| route.to) } else { self.previous_pod }
    }
}
