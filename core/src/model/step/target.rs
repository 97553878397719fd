//! What a step acts on: a node, or an object of Kubernetes.

use std::net::IpAddr;

use crate::model::ids::{NodeId, PodName, PodUid, Shard};

/// A node that commands can be sent to. The address is valid only while this Pod UID and this node
/// id are behind it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Target {
    /// The Pod's name.
    pub pod: PodName,
    /// The Pod's UID.
    pub uid: PodUid,
    /// The Pod's shard, which selects the lane.
    pub shard: Shard,
    /// Id of the node that replied at the address.
    pub node: NodeId,
    /// The Pod's address.
    pub ip: IpAddr,
}

/// Kubernetes objects of a cluster other than its Pods.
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
    /// The `PodDisruptionBudgets`: how many members of each shard an eviction must leave.
    Budget,
    /// The `EndpointSlices` with the host names and the fallbacks of stable addresses.
    Endpoints,
}

/// A selection of a node's application connections.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Clients {
    /// All of them.
    All,
    /// All but subscribers and monitoring tools.
    ReadersAndWriters,
    /// The same without those that have asked to read from a replica.
    Writers,
}
