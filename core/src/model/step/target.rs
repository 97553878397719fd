//! What a step acts on: a Valkey node or a Kubernetes object.

use std::net::IpAddr;

use crate::model::ids::{NodeId, PodName, PodUid, Shard};

/// A node to send commands to. The address is only valid while it belongs to this Pod UID and node ID.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Target {
    /// The Pod's name.
    pub pod: PodName,
    /// The Pod's UID.
    pub uid: PodUid,
    /// The Pod's shard, which determines the execution lane.
    pub shard: Shard,
    /// ID of the node that replied at the address.
    pub node: NodeId,
    /// The Pod's address.
    pub ip: IpAddr,
}

/// A cluster's Kubernetes objects, other than Pods.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Object {
    /// The passwords of the system users, and files derived from them.
    Secret,
    /// The configuration file `valkey.conf`.
    ConfigMap,
    /// The headless Service.
    Service,
    /// The `NetworkPolicy`: which clients may connect to members.
    Policy,
    /// The `PodDisruptionBudgets`, which limit evictions per shard.
    Budget,
    /// The `EndpointSlices` that provide hostnames and fallback endpoints for the Service IPs that nodes announce.
    Endpoints,
}

/// A selection of a node's application connections.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Clients {
    /// All application connections.
    All,
    /// All but subscribers and monitoring tools.
    ReadersAndWriters,
    /// Like `ReadersAndWriters`, but also excluding `READONLY` connections.
    Writers,
}
