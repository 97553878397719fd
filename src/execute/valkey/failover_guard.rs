//! Checks a forced failover right before it, with the facts that the running nodes report.

use crate::execute::valkey::guard::NodeFacts;
use crate::model::step::{DeathEvidence, FailoverBasis};
use crate::model::{NodeId, ReplicationLink, Slots};
use crate::valkey::protocol::{Flag, NodeLine};

/// The request for a forced failover.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FailoverRequest<'a> {
    /// The dead primary.
    pub dead: &'a NodeId,
    /// The evidence on which the failover is based.
    pub by: FailoverBasis,
    /// The replication offset of the replica when it was last seen in sync.
    pub offset: u64,
}

/// What replies at the address of the primary.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AddressOwner {
    /// No process, or none in time.
    Free,
    /// Another process.
    Another,
    /// The primary itself.
    Itself,
    /// A process that does not identify itself.
    Unclear,
}

/// The facts of another node, with its replication link if it is a replica.
pub type Witness = (NodeFacts, Option<ReplicationLink>);

/// The facts that are read right before a forced failover.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FailoverFacts {
    /// The facts of the replica that is to take over.
    pub candidate: NodeFacts,
    /// The replication link of that replica.
    pub link: Option<ReplicationLink>,
    /// The number of other nodes that were queried.
    pub asked: usize,
    /// The facts of those that replied, with their replication links if they are replicas.
    pub others: Vec<Witness>,
    /// What replies at the address of the primary.
    pub there: AddressOwner,
}

/// Whether the replica may take over from its primary; `Ok(None)` if it has done so already.
pub fn check_forced_failover(s: &FailoverFacts, claim: FailoverRequest<'_>) -> Result<Option<()>, String> {
    let dead = claim.dead;
    match &s.candidate.own.primary {
        None if !s.candidate.own.slots.is_empty() => return Ok(None),
        Some(of) if of == dead => {}
        Some(_) | None => return Err(format!("it does not copy from {dead} any more")),
    }
    match s.there {
        AddressOwner::Itself => return Err(format!("{dead} answers: it is alive")),
        AddressOwner::Unclear => return Err(format!("an unknown process responds at the address of {dead}")),
        AddressOwner::Free | AddressOwner::Another => {}
    }
    let Some(link) = s.link else { return Err("it does not report its replication state".to_owned()) };
    if link.syncing {
        return Err("it is in the middle of a full sync".to_owned());
    }
    if link.offset < claim.offset {
        return Err("its data was replaced since it was seen in sync".to_owned());
    }
    let claimed = listed_node(&s.candidate, dead).map(|n| n.slots.clone()).unwrap_or_default();
    if let Some((owner, _)) = s.others.iter().find(|(f, _)| f.own.slots.overlaps(&claimed)) {
        return Err(format!("{} owns slots that it lists for {dead}", owner.own.id));
    }
    match claim.by {
        FailoverBasis::MajoritySuspects => check_suspected(s, dead),
        FailoverBasis::HostUnreachable => check_unanswered(s, dead),
        FailoverBasis::ConnectionRefused
        | FailoverBasis::WithoutVotes(DeathEvidence::Refused)
        | FailoverBasis::WithoutData(DeathEvidence::Refused) => lost_by_all(s, link, dead),
        FailoverBasis::WithoutMajority(_)
        | FailoverBasis::WithoutVotes(DeathEvidence::DeclaredByUser)
        | FailoverBasis::WithoutData(DeathEvidence::DeclaredByUser) => is_unreachable_for_all(s, dead),
        FailoverBasis::WithoutVotes(_) | FailoverBasis::WithoutData(_) => Ok(()),
    }?;
    if matches!(claim.by, FailoverBasis::WithoutData(_)) && s.candidate.keys > 0 {
        return Err(format!("it holds {} keys by now", s.candidate.keys));
    }
    Ok(Some(()))
}

/// Checks that no replica is connected to the primary any more, and that at least one other node
/// has lost it.
pub(crate) fn lost_by_all(s: &FailoverFacts, link: ReplicationLink, dead: &NodeId) -> Result<(), String> {
    let copies = s.others.iter().filter(|(f, _)| f.own.primary.as_ref() == Some(dead));
    if link.up || copies.clone().any(|(_, link)| link.is_some_and(|l| l.up)) {
        return Err(format!("a replica is still connected to {dead}"));
    }
    if s.others.iter().any(|(f, _)| listed_node(f, dead).is_none_or(is_unreachable)) {
        return Ok(());
    }
    // In a cluster of one primary and one replica, the replica is the only other node.
    if s.asked == 0 && listed_node(&s.candidate, dead).is_none_or(is_unreachable) {
        return Ok(());
    }
    if s.others.is_empty() {
        return Err("no other node responds in time".to_owned());
    }
    Err(format!("no other node has lost {dead}"))
}

/// Checks that no node gets answers from the primary. Neither the Lease nor the declaration of a user
/// outweighs that.
pub(crate) fn is_unreachable_for_all(s: &FailoverFacts, dead: &NodeId) -> Result<(), String> {
    let is_connected = |f: &&NodeFacts| listed_node(f, dead).is_some_and(|n| f.reaches(n));
    match s.others.iter().map(|(f, _)| f).chain([&s.candidate]).find(is_connected) {
        Some(f) => Err(format!("{} is still connected to {dead}", f.own.id)),
        None => Ok(()),
    }
}

/// Checks that the majority of the slot owners suspects the primary.
fn check_suspected(s: &FailoverFacts, dead: &NodeId) -> Result<(), String> {
    check_majority(s, &format!("suspect {dead}"), |f| {
        listed_node(f, dead).is_some_and(|n| n.has_flag(Flag::Suspected) || n.has_flag(Flag::Failed))
    })
}

/// Checks that all replicas of the primary and the majority of the slot owners wait for its reply,
/// and that it has opened no slots meanwhile: migrated keys may be on the primary alone.
fn check_unanswered(s: &FailoverFacts, dead: &NodeId) -> Result<(), String> {
    let waits = |f: &NodeFacts| listed_node(f, dead).is_some_and(|n| !f.reaches(n));
    let nodes = s.others.iter().map(|(f, _)| f).chain([&s.candidate]);
    let is_replica = |f: &&NodeFacts| f.own.primary.as_ref() == Some(dead);
    if nodes.clone().any(|f| f.own.open_slots.iter().any(|open| is_replica(&f) || open.other == *dead)) {
        return Err(format!("slots of {dead} are migrating"));
    }
    if let Some(replica) = nodes.filter(is_replica).find(|f| !waits(f)) {
        return Err(format!("{dead} still answers its replica {}", replica.own.id));
    }
    check_majority(s, &format!("wait for {dead}"), waits)
}

/// Checks that a condition holds for the majority of the slot owners. `what` says what they do.
fn check_majority(s: &FailoverFacts, what: &str, holds: impl Fn(&NodeFacts) -> bool) -> Result<(), String> {
    let listed = s.candidate.others.iter().filter(|n| !n.has_flag(Flag::Handshake) && !n.slots.is_empty());
    let quorum = listed.count() / 2 + 1;
    let count = s.others.iter().filter(|(f, _)| !f.own.slots.is_empty() && holds(f)).count();
    if count >= quorum {
        return Ok(());
    }
    Err(format!("{count} slot owners {what}, {quorum} are required"))
}

pub(crate) fn listed_node<'f>(facts: &'f NodeFacts, id: &NodeId) -> Option<&'f NodeLine> {
    facts.others.iter().find(|n| n.id == *id)
}

pub(crate) fn is_unreachable(n: &NodeLine) -> bool {
    !n.connected
        || n.has_flag(Flag::Suspected)
        || n.has_flag(Flag::Failed)
        || n.has_flag(Flag::NoAddress)
        || n.ip.is_none()
}

/// Checks that a node may forget a primary whose data is lost: it must not hold any of that data.
pub fn check_forget_lost_primary(facts: &NodeFacts, id: &NodeId) -> Result<Option<()>, String> {
    if facts.own.id == *id {
        return Err("it is that node".to_owned());
    }
    if facts.own.primary.as_ref() == Some(id) {
        return Err("it copies from that node: its data may be a copy".to_owned());
    }
    Ok(facts.others.iter().any(|n| n.id == *id).then_some(()))
}

/// Checks that orphaned slots may be assigned to this node. Any primary will do: the keys that it
/// holds of them are all that is left. Returns the slots that it does not own yet.
pub fn check_reassign_lost_slots(facts: &NodeFacts, slots: &Slots) -> Result<Slots, String> {
    if let Some(primary) = &facts.own.primary {
        return Err(format!("it has become a replica of {primary}"));
    }
    let missing = slots.minus(&facts.own.slots);
    let owner =
        facts.others.iter().find(|n| !n.has_flag(Flag::Handshake) && !n.slots.and(&missing).is_empty());
    match owner {
        Some(owner) => Err(format!("it lists slots {} for node {}", owner.slots.and(&missing), owner.id)),
        None => Ok(missing),
    }
}

#[cfg(test)]
mod tests;
