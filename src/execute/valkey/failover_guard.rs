//! Validates a forced failover immediately before it runs, using fresh state from the running nodes.

use crate::execute::valkey::guard::{Checked, NodeFacts};
use crate::model::quantity::format_count;
use crate::model::step::{DeathEvidence, FailoverBasis};
use crate::model::{NodeId, ReplicationLink, Slots};
use crate::valkey::protocol::{Flag, NodeLine};

/// The request for a forced failover.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FailoverRequest<'a> {
    /// The dead primary.
    pub dead: &'a NodeId,
    /// Why the primary is considered dead, and whether the failover needs an election.
    pub by: FailoverBasis,
    /// The replication offset of the replica when it was last seen in sync.
    pub offset: u64,
}

/// The process that responds at the dead primary's address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AddressOwner {
    /// Nothing is listening, or the probe timed out.
    Free,
    /// Another process: it has a different node ID, or rejects the operator's credentials.
    OtherProcess,
    /// The primary itself.
    SamePrimary,
    /// A process that does not identify itself.
    Unclear,
}

/// Another node's state, with its replication link if it is a replica.
pub type Witness = (NodeFacts, Option<ReplicationLink>);

/// The state that is read immediately before a forced failover.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FailoverFacts {
    /// The state of the replica to promote.
    pub candidate: NodeFacts,
    /// The candidate's replication link.
    pub link: Option<ReplicationLink>,
    /// The number of other nodes that were queried.
    pub queried: usize,
    /// The state of each queried node that replied.
    pub others: Vec<Witness>,
    /// The process that responds at the dead primary's address.
    pub address_owner: AddressOwner,
}

impl FailoverFacts {
    /// The nodes that replied, excluding the candidate.
    fn witnesses(&self) -> impl Iterator<Item = &NodeFacts> {
        self.others.iter().map(|(node, _)| node)
    }

    /// The nodes that replied, including the candidate.
    fn all_nodes(&self) -> impl Iterator<Item = &NodeFacts> {
        self.witnesses().chain([&self.candidate])
    }
}

/// Checks that the replica may take over from its primary.
pub fn check_forced_failover(facts: &FailoverFacts, request: FailoverRequest<'_>) -> Result<Checked, String> {
    let dead = request.dead;
    match &facts.candidate.own.primary {
        None if !facts.candidate.own.slots.is_empty() => return Ok(Checked::AlreadyDone),
        Some(primary) if primary == dead => {}
        Some(_) | None => return Err(format!("it no longer replicates from {dead}")),
    }
    match facts.address_owner {
        AddressOwner::SamePrimary => return Err(format!("{dead} is responding, so it is alive")),
        AddressOwner::Unclear => return Err(format!("an unknown process responds at the address of {dead}")),
        AddressOwner::Free | AddressOwner::OtherProcess => {}
    }
    let Some(link) = facts.link else { return Err("it does not report its replication state".to_owned()) };
    if link.syncing {
        return Err("it is in the middle of a full sync".to_owned());
    }
    if link.offset < request.offset {
        return Err("its data has been replaced since it was last seen in sync".to_owned());
    }
    let dead_primary_slots = listed_node(&facts.candidate, dead).map_or_default(|peer| peer.slots.clone());
    if let Some(owner) = facts.witnesses().find(|node| node.own.slots.overlaps(&dead_primary_slots)) {
        return Err(format!("{} owns slots that it lists for {dead}", owner.own.id));
    }
    match request.by {
        FailoverBasis::MajoritySuspects => check_suspected(facts, dead),
        FailoverBasis::HostUnreachable => check_unresponsive(facts, dead),
        FailoverBasis::ConnectionRefused
        | FailoverBasis::WithoutVotes(DeathEvidence::Refused)
        | FailoverBasis::WithoutData(DeathEvidence::Refused) => check_connections_lost(facts, link, dead),
        FailoverBasis::WithoutMajority(_)
        | FailoverBasis::WithoutVotes(DeathEvidence::DeclaredByUser)
        | FailoverBasis::WithoutData(DeathEvidence::DeclaredByUser) => check_unreachable_for_all(facts, dead),
        FailoverBasis::WithoutVotes(_) | FailoverBasis::WithoutData(_) => Ok(()),
    }?;
    if matches!(request.by, FailoverBasis::WithoutData(_)) && facts.candidate.keys > 0 {
        return Err(format!("it now holds {}", format_count(facts.candidate.keys, "key")));
    }
    Ok(Checked::Proceed(()))
}

/// Checks that no replica is still connected to the primary, and that at least one other node has lost
/// contact with it.
fn check_connections_lost(facts: &FailoverFacts, link: ReplicationLink, dead: &NodeId) -> Result<(), String> {
    let is_other_replica_connected =
        facts.others.iter().any(|(node, link)| node.is_replica_of(dead) && link.is_some_and(|link| link.up));
    if link.up || is_other_replica_connected {
        return Err(format!("a replica is still connected to {dead}"));
    }
    if facts.witnesses().any(|node| has_lost_contact(node, dead)) {
        return Ok(());
    }
    // In a cluster of one primary and one replica, the replica is the only other node.
    if facts.queried == 0 && has_lost_contact(&facts.candidate, dead) {
        return Ok(());
    }
    if facts.others.is_empty() {
        return Err("no other node responded in time".to_owned());
    }
    Err(format!("no other node has lost contact with {dead}"))
}

/// Checks that neither the candidate nor any other node that replied can reach the primary. This applies even
/// if a user has declared the primary dead.
fn check_unreachable_for_all(facts: &FailoverFacts, dead: &NodeId) -> Result<(), String> {
    for node in facts.all_nodes() {
        if let Some(primary) = listed_node(node, dead)
            && node.reaches(primary)
        {
            return Err(format!("{} is still connected to {dead}", node.own.id));
        }
    }
    Ok(())
}

/// Checks that the majority of the slot owners suspects the primary.
fn check_suspected(facts: &FailoverFacts, dead: &NodeId) -> Result<(), String> {
    check_majority(facts, &format!("suspect {dead}"), |node| {
        listed_node(node, dead)
            .is_some_and(|peer| peer.has_flag(Flag::Suspected) || peer.has_flag(Flag::Failed))
    })
}

/// Checks that neither the primary's replicas nor a majority of slot owners get timely replies from it. Also
/// checks that no slots are migrating to or from it, because migrated keys may exist only on the primary.
fn check_unresponsive(facts: &FailoverFacts, dead: &NodeId) -> Result<(), String> {
    for node in facts.all_nodes() {
        if node.own.open_slots.iter().any(|open| node.is_replica_of(dead) || open.other == *dead) {
            return Err(format!("slots are migrating to or from {dead}"));
        }
    }
    for node in facts.all_nodes() {
        if node.is_replica_of(dead) && !lacks_timely_replies(node, dead) {
            return Err(format!("{dead} still responds to its replica {}", node.own.id));
        }
    }
    check_majority(facts, &format!("are waiting for {dead}"), |node| lacks_timely_replies(node, dead))
}

/// Whether the node lists the `dead` primary in `CLUSTER NODES`, but gets no timely replies from it.
fn lacks_timely_replies(node: &NodeFacts, dead: &NodeId) -> bool {
    listed_node(node, dead).is_some_and(|primary| !node.reaches(primary))
}

/// Checks that a condition holds for a majority of slot owners. `description` describes the condition
/// in the error message.
fn check_majority(
    facts: &FailoverFacts,
    description: &str,
    predicate: impl Fn(&NodeFacts) -> bool,
) -> Result<(), String> {
    let slot_owners = facts
        .candidate
        .others
        .iter()
        .filter(|peer| !peer.has_flag(Flag::Handshake) && !peer.slots.is_empty());
    let quorum = slot_owners.count() / 2 + 1;
    let agreeing = facts.witnesses().filter(|node| !node.own.slots.is_empty() && predicate(node)).count();
    if agreeing >= quorum {
        return Ok(());
    }
    Err(format!("{agreeing} slot owners {description}, but {quorum} are required"))
}

/// Returns the line for `id` in this node's `CLUSTER NODES` output.
fn listed_node<'f>(facts: &'f NodeFacts, id: &NodeId) -> Option<&'f NodeLine> {
    facts.others.iter().find(|peer| peer.id == *id)
}

/// Whether the node has forgotten the primary, is disconnected from it, or suspects it.
fn has_lost_contact(node: &NodeFacts, dead: &NodeId) -> bool {
    let Some(peer) = listed_node(node, dead) else { return true };
    !peer.connected
        || peer.has_flag(Flag::Suspected)
        || peer.has_flag(Flag::Failed)
        || peer.has_flag(Flag::NoAddress)
        || peer.ip.is_none()
}

/// Checks that a node may forget a primary whose data is lost: it must not hold any of that data.
pub fn check_forget_lost_primary(facts: &NodeFacts, id: &NodeId) -> Result<Checked, String> {
    if facts.own.id == *id {
        return Err("it is that node".to_owned());
    }
    if facts.is_replica_of(id) {
        return Err("it replicates from that node and may hold a copy of its data".to_owned());
    }
    if listed_node(facts, id).is_some() { Ok(Checked::Proceed(())) } else { Ok(Checked::AlreadyDone) }
}

/// Checks that slots whose owner was lost may be assigned to this node. It must be a primary that lists no
/// other owner for them. It may already hold keys in these slots, because those keys are the only remaining
/// data. Returns the slots that it does not own yet.
pub fn check_reassign_lost_slots(facts: &NodeFacts, slots: &Slots) -> Result<Slots, String> {
    facts.check_primary()?;
    let missing = slots.minus(&facts.own.slots);
    let owner = facts
        .others
        .iter()
        .find(|peer| !peer.has_flag(Flag::Handshake) && !peer.slots.and(&missing).is_empty());
    match owner {
        Some(owner) => Err(format!("it lists slots {} for node {}", owner.slots.and(&missing), owner.id)),
        None => Ok(missing),
    }
}

#[cfg(test)]
mod tests;
