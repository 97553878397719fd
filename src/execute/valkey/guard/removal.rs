//! The guards that check whether a Pod can be deleted without losing data or redundancy.

use std::net::IpAddr;

use super::NodeFacts;
use crate::model::NodeId;
use crate::valkey::protocol::Flag;

/// Checks that a node has no peers, slots or keys.
pub fn check_unused(facts: &NodeFacts) -> Result<(), String> {
    if facts.is_unused() {
        return Ok(());
    }
    Err(format!(
        "its node is in use: it knows {} other nodes, owns {} slots and holds {} keys",
        facts.others.len(),
        facts.own.slots.len(),
        facts.keys
    ))
}

/// Checks that a node is isolated and empty: it lists no other nodes and holds no keys. The slots
/// that it claims do not matter.
pub fn check_isolated(facts: &NodeFacts) -> Result<(), String> {
    if facts.others.is_empty() && facts.keys == 0 {
        return Ok(());
    }
    Err(format!("its node knows {} other nodes and holds {} keys", facts.others.len(), facts.keys))
}

/// Checks that a node owns no slots and holds no keys.
pub fn check_empty(facts: &NodeFacts) -> Result<(), String> {
    if facts.own.slots.is_empty() && facts.keys == 0 {
        return Ok(());
    }
    Err(format!("its node owns {} slots and holds {} keys", facts.own.slots.len(), facts.keys))
}

/// Checks that a member's keys are obsolete: neither the member nor its primary owns slots.
pub fn check_obsolete(facts: &NodeFacts) -> Result<(), String> {
    let owner = facts.others.iter().find(|line| facts.is_replica_of(&line.id) && !line.slots.is_empty());
    if let Some(owner) = owner {
        return Err(format!("its node replicates from {}, which owns {} slots", owner.id, owner.slots.len()));
    }
    if facts.own.slots.is_empty() {
        return Ok(());
    }
    Err(format!("its node owns {} slots", facts.own.slots.len()))
}

/// Checks that a node is still a replica and is retired, meaning that it has the `nofailover` flag. Returns
/// its primary's ID and address, so that the caller can verify that the primary has the data.
pub fn check_retired(facts: &NodeFacts) -> Result<(NodeId, IpAddr), String> {
    if facts.own.primary.is_some() && !facts.own.has_flag(Flag::NoFailover) {
        return Err("its node is not retired".to_owned());
    }
    check_replica(facts)
}

/// Checks that a node is still a replica. Returns its primary's ID and address.
pub fn check_replica(facts: &NodeFacts) -> Result<(NodeId, IpAddr), String> {
    let Some(primary) = &facts.own.primary else { return Err("its node has become a primary".to_owned()) };
    let listed =
        facts.find_peer(primary).ok_or_else(|| format!("its node does not know its primary {primary}"))?;
    let ip = listed.ip.ok_or_else(|| format!("its node has lost the address of its primary {primary}"))?;
    Ok((primary.clone(), ip))
}

/// Checks that enough other replicas are online to keep the shard redundant without this one.
pub fn check_enough_copies(online: usize, required: u16) -> Result<(), String> {
    if online >= usize::from(required) {
        return Ok(());
    }
    Err(format!("its primary has {online} other replicas online, but {required} must remain"))
}

/// Checks that the primary replies and owns its slots, so that the replica to remove is not the
/// last copy.
pub fn check_holds_data(primary: &NodeFacts, id: &NodeId) -> Result<(), String> {
    if primary.own.id != *id {
        return Err(format!("a different node responds at the address of its primary {id}"));
    }
    if primary.own.slots.is_empty() {
        return Err(format!("its primary {id} owns no slots"));
    }
    Ok(())
}
