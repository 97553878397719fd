//! Discovers a cluster's shards and their node addresses.

use std::net::SocketAddr;

use valkey_cluster_core::model::{NodeId, Slots};
use valkey_cluster_core::protocol::{Flag, NodeLine, parse_cluster_nodes};

use super::connection::{Access, Connection};
use crate::error::{Error, Result};

/// The nodes of one shard, as another node lists them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ShardNodes {
    /// The primary's node ID.
    pub(crate) id: NodeId,
    /// The primary's address.
    pub(crate) primary: String,
    /// The addresses of the replicas that are not flagged `fail?`, `fail` or `nofailover`. This excludes stale
    /// replicas.
    pub(crate) replicas: Vec<String>,
    pub(crate) slots: Slots,
}

/// Returns the shards that own these slots, according to the first seed that responds.
pub(crate) fn find_shards(seeds: &[SocketAddr], access: &Access, slots: &Slots) -> Result<Vec<ShardNodes>> {
    let mut result = Err(Error::Refused("the task does not specify any nodes".to_owned()));
    for seed in seeds {
        result =
            result.or_else(|_| shards_listed_by(&mut Connection::open(&seed.to_string(), access)?, slots));
    }
    result
}

/// Returns the shards that own these slots, in slot order.
pub(crate) fn shards_listed_by(node: &mut Connection, slots: &Slots) -> Result<Vec<ShardNodes>> {
    let lines = read_lines(node)?;
    let address = |line: &NodeLine| node_address(line, node);
    let is_eligible = |line: &&NodeLine| {
        ![Flag::Suspected, Flag::Failed, Flag::NoFailover].iter().any(|flag| line.has_flag(*flag))
    };
    let shard = |owner: &NodeLine| {
        let replicas =
            lines.iter().filter(|line| line.primary.as_ref() == Some(&owner.id)).filter(is_eligible);
        let replicas = replicas.filter_map(address).collect();
        Some(ShardNodes {
            id: owner.id.clone(),
            primary: address(owner)?,
            replicas,
            slots: owner.slots.clone(),
        })
    };
    let mut shards: Vec<_> =
        lines.iter().filter(|line| line.slots.overlaps(slots)).filter_map(shard).collect();
    shards.sort_by(|a, b| a.slots.cmp(&b.slots));
    let missing = shards.iter().fold(slots.clone(), |unowned, shard| unowned.minus(&shard.slots));
    if missing.is_empty() {
        Ok(shards)
    } else {
        Err(Error::Interrupted(format!("slots {missing} have no primary")))
    }
}

/// Looks up a primary without slots in the `CLUSTER NODES` output of `viewer`. Omits its replicas.
pub(crate) fn find_shard_without_slots(viewer: &mut Connection, id: &NodeId) -> Result<ShardNodes> {
    let line = read_lines(viewer)?.into_iter().find(|line| line.id == *id && line.primary.is_none());
    match line.and_then(|line| node_address(&line, viewer)) {
        Some(primary) => {
            Ok(ShardNodes { id: id.clone(), primary, replicas: Vec::new(), slots: Slots::none() })
        }
        None => Err(Error::Interrupted(format!("{} does not list node {id} as a primary", viewer.address()))),
    }
}

/// Returns the address in a `CLUSTER NODES` line from `viewer`. A node that has never met a peer does not
/// know its own IP, so the connection's address is used for its own line.
pub(crate) fn node_address(line: &NodeLine, viewer: &Connection) -> Option<String> {
    let connected_port = viewer.address().rsplit(':').next().and_then(|port| port.parse().ok());
    match line.ip {
        Some(ip) => Some(SocketAddr::new(ip, line.port_at_address(connected_port)).to_string()),
        None => line.has_flag(Flag::Myself).then(|| viewer.address().to_owned()),
    }
}

/// Returns the primary's own `CLUSTER NODES` line, provided that it still owns exactly the shard's
/// slots.
pub(crate) fn own_line(primary: &mut Connection, shard: &ShardNodes) -> Result<NodeLine> {
    let myself = read_lines(primary)?.into_iter().find(|line| line.has_flag(Flag::Myself));
    myself.filter(|myself| myself.id == shard.id && myself.slots == shard.slots).ok_or_else(|| {
        Error::Interrupted(format!(
            "{} is no longer the primary of exactly the slots {}",
            shard.primary, shard.slots
        ))
    })
}

/// Returns the connected node's ID. The address alone does not identify the node, because a Service address
/// can be rerouted to a different node at any time.
pub(crate) fn own_id(node: &mut Connection) -> Result<Option<NodeId>> {
    Ok(read_lines(node)?.into_iter().find(|line| line.has_flag(Flag::Myself)).map(|myself| myself.id))
}

fn read_lines(node: &mut Connection) -> Result<Vec<NodeLine>> {
    Ok(parse_cluster_nodes(&node.call(&["CLUSTER", "NODES"])?.text())?)
}
