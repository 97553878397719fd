//! What earlier passes have seen of the ways of clients to the nodes.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::activity::Activity;
use super::endpoint::Endpoint;
use super::external::ServiceTarget;
use super::probes::Probes;
use super::{PodAddresses, Route};
use crate::model::ids::{Moment, NodeId};

/// The longest that the operator waits for a Service, in milliseconds. A member then serves at its Pod address, or
/// exits, because a broken route must not block rolling updates and drains.
pub const PATIENCE_MS: i64 = 20_000;

/// How long a node's clients are watched closely after a Service has left it, in milliseconds.
pub const WATCH_MS: i64 = 60_000;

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
    /// The results of probes, including those of this pass.
    pub probes: Probes,
    /// What applications do on the nodes that they should have left, up to and including this pass.
    pub activity: BTreeMap<NodeId, Activity>,
    /// When stable addresses were last wanted or given to clients.
    pub last_used: Option<Moment>,
    /// The nodes that own slots or have owned some.
    pub primaries: BTreeMap<NodeId, PrimaryRecord>,
    /// The Services that have led to each node. Connections outlast a change of the route.
    pub visits: BTreeMap<NodeId, BTreeMap<ServiceTarget, Visit>>,
    /// Node → when it last closed the connections of its clients.
    pub closed_at: BTreeMap<NodeId, Moment>,
}

/// Whether a Service still leads to a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Visit {
    /// It last selected the node at this time, and no other route has been seen to work since.
    Open(Moment),
    /// Its next route has worked for the operator since this time.
    Ended(Moment),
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
