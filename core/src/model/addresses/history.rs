//! Observations from earlier reconciliations about how clients reach the nodes.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::activity::Activity;
use super::endpoint::Endpoint;
use super::external::ServiceTarget;
use super::probes::Probes;
use super::{PodAddresses, Route};
use crate::model::ids::{Moment, NodeId};

/// How long the operator waits for a Service to route correctly, in milliseconds. After that, the member announces
/// its Pod IP or shuts down anyway, because a broken route must not block rolling updates and drains.
pub const SERVICE_TIMEOUT_MS: i64 = 20_000;

/// How long a node's clients are monitored closely after a Service stops selecting it, in milliseconds.
pub const CLIENT_WATCH_MS: i64 = 60_000;

/// Earlier observations of addresses and client connections.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ClientHistory {
    /// The Pod IPs of nodes that have held a stable address. They are kept even if the Service is
    /// deleted.
    pub pod_addresses: PodAddresses,
    /// Each Service's last address and route, used to recreate it if it is deleted.
    pub services: BTreeMap<ServiceTarget, (IpAddr, Route)>,
    /// When each desired Service went missing.
    pub missing_since: BTreeMap<ServiceTarget, Moment>,
    /// What each node announces, and since when.
    pub announced: BTreeMap<NodeId, Announcement>,
    /// When each node was first seen without a stable address or switching to a different one.
    pub unsettled_since: BTreeMap<NodeId, Moment>,
    /// When a node last began to announce a stable address.
    pub progress_at: Option<Moment>,
    /// The results of probes, including those of this pass.
    pub probes: Probes,
    /// Client activity on nodes that applications should no longer be using, up to and including this
    /// pass.
    pub activity: BTreeMap<NodeId, Activity>,
    /// The last time that stable addresses were in use: either enabled or still announced to clients.
    pub last_used: Option<Moment>,
    /// Current and former slot owners.
    pub primaries: BTreeMap<NodeId, PrimaryRecord>,
    /// For each node, the Services that have routed to it, and whether each may still send it new connections.
    /// Former routes matter because established connections survive a route change.
    pub visits: BTreeMap<NodeId, BTreeMap<ServiceTarget, RouteUse>>,
    /// When each node last closed its client connections.
    pub closed_at: BTreeMap<NodeId, Moment>,
}

/// Whether a Service may still route to a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RouteUse {
    /// The Service last selected the node at this time, and no new route has been verified since.
    Open(Moment),
    /// At this time, the operator verified the Service's new route, or gave up after `SERVICE_TIMEOUT_MS`.
    Ended(Moment),
}

/// What a node announces to clients.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Announcement {
    /// The stable address.
    pub ip: Option<IpAddr>,
    /// The hostname and port.
    pub endpoint: Option<Endpoint>,
    /// When the announcement last changed; `None` if clients have never seen a different one.
    pub since: Option<Moment>,
}

/// A node that was seen as a primary.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PrimaryRecord {
    /// When the node was last seen owning slots.
    pub until: Moment,
    /// The node's `MOVED` reply count at the last observation.
    pub redirects: u64,
    /// When `redirects` last changed. Never earlier than `until`.
    pub redirected_at: Moment,
}
