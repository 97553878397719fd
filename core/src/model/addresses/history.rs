//! What earlier passes have seen of the ways of clients to the nodes.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::endpoint::Endpoint;
use super::external::ServiceTarget;
use super::{PodAddresses, Route};
use crate::model::ids::{Moment, NodeId};

/// How long a worker may take to learn where a Service leads, in milliseconds: the default
/// `minSyncPeriod` of kube-proxy.
pub const PROXY_LAG_MS: i64 = 1000;

/// Earlier observations of addresses and of the connections of clients.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ClientHistory {
    /// Where the nodes run that have held a stable address. It outlasts a deleted Service.
    pub pod_addresses: PodAddresses,
    /// The address and the route that each Service last had. A deleted one gets them again.
    pub services: BTreeMap<ServiceTarget, (IpAddr, Route)>,
    /// Since when each wanted Service has been missing.
    pub missing_since: BTreeMap<ServiceTarget, Moment>,
    /// What each node announces, and since when.
    pub announced: BTreeMap<NodeId, Announced>,
    /// Node → since when it lacks a stable address, or is on its way to another one.
    pub unsettled_since: BTreeMap<NodeId, Moment>,
    /// When a node last began to announce a stable address.
    pub progress_at: Option<Moment>,
    /// Node → when its stable address was last tried and did not lead to it.
    pub tried_at: BTreeMap<NodeId, Moment>,
    /// When stable addresses were last wanted or given to clients.
    pub last_used: Option<Moment>,
    /// The nodes that own slots or have owned some.
    pub primaries: BTreeMap<NodeId, PrimaryRecord>,
    /// Node → when each Service last led to it. Connections outlast a change of the route.
    pub visits: BTreeMap<NodeId, BTreeMap<ServiceTarget, Moment>>,
    /// Node → when it last closed the connections of its clients.
    pub closed_at: BTreeMap<NodeId, Moment>,
}

/// What a node announces to clients.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Announced {
    /// Its stable address.
    pub ip: Option<IpAddr>,
    /// Its host name and port.
    pub endpoint: Option<Endpoint>,
    /// Since when; `None` if no client has known it by anything else.
    pub since: Option<Moment>,
}

/// A node that was seen as a primary.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PrimaryRecord {
    /// When it was last seen with slots.
    pub until: Moment,
    /// How many `MOVED` replies it had sent at the last observation.
    pub redirects: u64,
    /// When that number last changed, and at least `until`.
    pub redirected_at: Moment,
}
