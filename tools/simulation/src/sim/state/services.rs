//! The Services of single nodes and of the primary.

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
    /// The number of writes so far.
    pub writes: u32,
    /// A client without cluster mode.
    pub client: PlainClient,
}

/// A client of the primary Service that keeps its connection whatever the replies are.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct PlainClient {
    /// For how many ticks its worker keeps an outdated route.
    pub lag: i64,
    /// Where its worker sends new connections.
    pub route: Option<NodeId>,
    /// The last tick at which that was correct.
    pub synced_at: i64,
    /// The node that it is connected to.
    pub node: Option<NodeId>,
    /// How many of its commands each node has rejected.
    pub rejections: BTreeMap<NodeId, u64>,
}

/// One Service.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Service {
    pub ip: IpAddr,
    pub route: Option<Route>,
    /// `publishNotReadyAddresses`.
    pub publishes_unready: bool,
    /// The number of its last write.
    pub version: u32,
    /// The Pod that it selected before that write.
    pub former: Option<(Shard, u16)>,
    /// The tick of that write.
    pub changed_at: i64,
}

impl Service {
    /// Returns the Pod that kube-proxy sends connections to. It learns of a write after one to four
    /// ticks.
    pub(crate) fn selected(&self, now: i64) -> Option<(Shard, u16)> {
        let is_known = now > self.changed_at + i64::from(self.version % 4);
        if is_known { self.route.as_ref().map(|route| route.to) } else { self.former }
    }
}
