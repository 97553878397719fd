//! Guards: before an effect that cannot be undone, the few facts on which it depends are read
//! again, and these functions check whether they still hold. Only [`NodeFacts::read`] uses the
//! network.
//!
//! Each check returns
//!
//! - `Ok(Some(_))` to continue,
//! - `Ok(None)` if the step is done already (every step is safe to repeat),
//! - `Err(sentence)` if the facts have changed: nothing is done, and the next pass makes a new
//!   plan.

mod migration;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

pub use self::migration::{
    check_claim_imported_slots, check_clear_migration_state, check_migrate_by_key, check_migrate_slots,
};
use crate::model::{NodeId, Pod, PodName, PodUid, Slots, Target};
use crate::valkey::connection::Connection;
use crate::valkey::protocol::error::ValkeyError;
use crate::valkey::protocol::{Flag, Info, NodeLine, Replication, parse_cluster_nodes};

/// What a node has just reported about itself and the others.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeFacts {
    /// Its own line.
    pub own: NodeLine,
    /// The other nodes that it lists, handshakes included.
    pub others: Vec<NodeLine>,
    /// The number of keys that it holds, in all databases.
    pub keys: u64,
    /// The time of its clock in milliseconds; 0 if it was not read.
    pub now_ms: i64,
}

impl NodeFacts {
    /// Reads the facts in one burst.
    pub async fn read(node: &dyn Connection) -> Result<Self, ValkeyError> {
        let burst = [vec!["CLUSTER", "NODES"], vec!["INFO", "server", "keyspace"]];
        let answers = node.call_many(&burst).await;
        let [Ok(nodes), Ok(info)] = answers.as_slice() else {
            let why = answers.into_iter().find_map(Result::err);
            return Err(why.unwrap_or_else(|| ValkeyError::Protocol("an answer is missing".to_owned())));
        };
        let info = Info::parse(&info.lossy_text()?)?;
        let now_ms = info.number::<i64>("server_time_usec")? / 1000;
        Ok(Self { now_ms, ..Self::new(parse_cluster_nodes(nodes.text()?)?, info.keys()?)? })
    }

    /// Takes the facts from a complete reply to `CLUSTER NODES`.
    pub fn new(view: Vec<NodeLine>, keys: u64) -> Result<Self, ValkeyError> {
        let (own, others): (Vec<NodeLine>, Vec<NodeLine>) =
            view.into_iter().partition(|n| n.has_flag(Flag::Myself));
        let own = own.into_iter().next();
        let own =
            own.ok_or_else(|| ValkeyError::Protocol("CLUSTER NODES has no line of its own".to_owned()))?;
        Ok(Self { own, others, keys, now_ms: 0 })
    }

    /// The other nodes that it lists by their own ids, so without handshakes.
    fn known(&self) -> impl Iterator<Item = &NodeLine> {
        self.others.iter().filter(|n| !n.has_flag(Flag::Handshake))
    }

    fn knows(&self, id: &NodeId) -> Option<&NodeLine> {
        self.known().find(|n| n.id == *id)
    }

    /// Whether messages to this other node arrive without delay.
    pub(super) fn reaches(&self, other: &NodeLine) -> bool {
        let suspects = other.has_flag(Flag::Failed) || other.has_flag(Flag::Suspected);
        other.connected && !suspects && other.answers_pings(self.now_ms)
    }

    /// The addresses of all listed nodes, handshakes included.
    fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.others.iter().filter_map(|n| n.ip)
    }

    /// The slots that it lists for nodes other than these two.
    fn slots_of_others(&self, not: [&NodeId; 2]) -> Slots {
        let others = self.known().filter(|n| !not.contains(&&n.id));
        Slots::from_ranges(others.flat_map(|n| n.slots.ranges().iter().copied()))
    }

    /// Whether it lists no other nodes, owns no slots and holds no keys.
    fn is_unused(&self) -> bool {
        self.others.is_empty() && self.own.slots.is_empty() && self.keys == 0
    }
}

/// Checks that the node at the address is the one for which the step was planned.
pub fn check_identity(facts: &NodeFacts, on: &Target) -> Result<(), String> {
    if facts.own.id == on.node {
        return Ok(());
    }
    Err(format!("another node answers at the address of {}: {}, not {}", on.pod, facts.own.id, on.node))
}

/// Checks that slots may be assigned to this node: it must be an empty primary that lists no other
/// owner for them. Returns the slots that are still missing.
pub fn check_assign_slots(facts: &NodeFacts, slots: &Slots) -> Result<Option<Slots>, String> {
    let missing = slots.minus(&facts.own.slots);
    if missing.is_empty() {
        return Ok(None);
    }
    if let Some(primary) = &facts.own.primary {
        return Err(format!("it has become a replica of {primary}"));
    }
    if facts.keys > 0 {
        return Err(format!("it holds {} keys, so it is not new", facts.keys));
    }
    match facts.known().find(|n| n.slots.overlaps(&missing)) {
        Some(owner) => Err(format!("it lists slots {} for node {}", owner.slots.and(&missing), owner.id)),
        None => Ok(Some(missing)),
    }
}

/// Checks that the node accepts a first epoch: it must not list any other node.
pub fn check_set_epoch(facts: &NodeFacts, epoch: u64) -> Result<Option<u64>, String> {
    match (facts.own.epoch, facts.others.len()) {
        (own, _) if own == epoch => Ok(None),
        (0, 0) => Ok(Some(epoch)),
        (0, known) => Err(format!("it knows {known} other nodes already")),
        (own, _) => Err(format!("it has epoch {own} already")),
    }
}

/// Checks that a primary may raise its epoch: it owns slots, and would have heard of a successor
/// from each of its replicas.
pub fn check_bump_epoch(facts: &NodeFacts) -> Result<(), String> {
    if facts.own.slots.is_empty() {
        return Err("it owns no slots".to_owned());
    }
    let lost = facts.known().find(|n| n.primary.as_ref() == Some(&facts.own.id) && !facts.reaches(n));
    lost.map_or(Ok(()), |replica| Err(format!("it does not reach its replica {}", replica.id)))
}

/// Checks that two nodes may be introduced to each other. One of these must be true:
///
/// - One of them is new: it lists no other nodes and holds no keys.
/// - Both list the same third node.
/// - Both hold no keys and list owners of different slots: the parts of an interrupted formation.
///
/// Otherwise `CLUSTER MEET` could merge two clusters with data, which destroys the data of one
/// (measured with Valkey 8.0.1 and 9.1.2).
///
/// `ours` are the addresses whose nodes this step has just identified: a handshake with one of them
/// is not one with an unknown node.
pub fn check_meet(a: &NodeFacts, b: &NodeFacts, ours: &BTreeSet<IpAddr>) -> Result<Option<()>, String> {
    let (a_knows, b_knows) = (a.knows(&b.own.id).is_some(), b.knows(&a.own.id).is_some());
    if a_knows && b_knows {
        return Ok(None);
    }
    if a_knows || b_knows || a.known().any(|n| b.knows(&n.id).is_some()) {
        return Ok(Some(()));
    }
    if !is_new_node(a, b, ours) && !is_new_node(b, a, ours) && !are_formation_parts(a, b) {
        return Err(format!(
            "nodes {} and {} each know nodes that the other does not know: introducing them could merge two clusters",
            a.own.id, b.own.id
        ));
    }
    let ids = [&a.own.id, &b.own.id];
    let contested = a.own.slots.and(&b.slots_of_others(ids)).or(&b.own.slots.and(&a.slots_of_others(ids)));
    let contested = contested.or(&a.own.slots.and(&b.own.slots));
    if contested.is_empty() { Ok(Some(())) } else { Err(format!("slots {contested} would have two owners")) }
}

/// Whether both hold no keys, and no slot has an owner on both sides.
fn are_formation_parts(a: &NodeFacts, b: &NodeFacts) -> bool {
    let known = |f: &NodeFacts| f.own.slots.or(&f.slots_of_others([&f.own.id; 2]));
    a.keys == 0 && b.keys == 0 && !known(a).overlaps(&known(b))
}

/// Whether the node is new: it holds no keys, and has handshakes only with `ours` or with nodes
/// that `other` lists. It may list nodes of this step already if neither they nor itself own slots.
fn is_new_node(n: &NodeFacts, other: &NodeFacts, ours: &BTreeSet<IpAddr>) -> bool {
    let fine = |ip: IpAddr| ours.contains(&ip) || other.addresses().any(|known| known == ip);
    let empty = |k: &NodeLine| k.slots.is_empty() && k.ip.is_some_and(|ip| ours.contains(&ip));
    let mut known = n.known();
    n.keys == 0
        && n.others.iter().all(|h| h.ip.is_some_and(fine))
        && known.all(|k| empty(k) && n.own.slots.is_empty())
}

/// Checks that a node may replicate from this primary: neither the node nor its current primary may
/// own slots. Otherwise it may be the last good copy of those slots, unless it holds no keys.
pub fn check_replicate(facts: &NodeFacts, primary: &NodeId) -> Result<Option<()>, String> {
    if facts.own.primary.as_ref() == Some(primary) {
        return Ok(None);
    }
    if !facts.own.slots.is_empty() {
        return Err(format!("it owns slots {}", facts.own.slots));
    }
    let Some(listed) = facts.knows(primary) else { return Err(format!("it does not know {primary} yet")) };
    if listed.has_flag(Flag::Replica) {
        return Err(format!("it lists {primary} as a replica"));
    }
    match &facts.own.primary {
        None if facts.keys > 0 => Err(format!("it is a primary and holds {} keys", facts.keys)),
        Some(old) if facts.keys > 0 && facts.knows(old).is_some_and(|n| !n.slots.is_empty()) => {
            Err(format!("its present primary {old} still owns slots"))
        }
        None | Some(_) => Ok(Some(())),
    }
}

/// Checks that keys may be dropped on this node: it must be a primary; its replicas follow.
pub fn check_purge_keys(facts: &NodeFacts) -> Result<(), String> {
    match &facts.own.primary {
        Some(primary) => Err(format!("it has become a replica of {primary}")),
        None => Ok(()),
    }
}

/// Checks that a node may be retired: it must be a replica; a primary hands over first.
pub fn check_retire(facts: &NodeFacts) -> Result<(), String> {
    if facts.own.primary.is_some() { Ok(()) } else { Err("it has become a primary".to_owned()) }
}

/// Checks that a node may be marked as stale: it is a replica of this primary, and it was deposed,
/// or has keys and `waits` for a full sync.
pub fn check_mark_stale(
    facts: &NodeFacts,
    primary: &NodeId,
    deposed: bool,
    waits: bool,
) -> Result<(), String> {
    if facts.own.primary.as_ref() != Some(primary) {
        return Err(format!("it does not copy from {primary} any more"));
    }
    if deposed || (waits && facts.keys > 0) { Ok(()) } else { Err("it needs no second full sync".to_owned()) }
}

/// Checks that a podless node may be shut down: it has this id, and has not just taken over slots.
/// A former primary may still claim its slots, but no replica follows it.
pub fn check_shutdown(facts: &NodeFacts, id: &NodeId) -> Result<(), String> {
    if facts.own.id != *id {
        return Err(format!("another node answers at the address of {id}"));
    }
    if !facts.own.slots.is_empty()
        && facts.known().any(|n| n.primary.as_ref() == Some(id) && facts.reaches(n))
    {
        return Err(format!("{id} owns slots, and a replica follows it"));
    }
    Ok(())
}

/// Checks that a node may forget this id: it must not be the id of its own primary. An id that is
/// still listed with slots may go only if no node of the step holds a key (`all_empty`): then no
/// data is lost.
pub fn check_forget(facts: &NodeFacts, id: &NodeId, all_empty: bool) -> Result<Option<()>, String> {
    if facts.own.id == *id {
        return Err("it is that node".to_owned());
    }
    if facts.own.primary.as_ref() == Some(id) {
        return Err("it still copies from that node".to_owned());
    }
    match facts.others.iter().find(|n| n.id == *id) {
        None => Ok(None),
        Some(listed) if !listed.slots.is_empty() && !all_empty => {
            Err(format!("it lists that node with slots {}", listed.slots))
        }
        Some(_) => Ok(Some(())),
    }
}

/// Checks that a node is unused, so that nothing is lost without it.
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

/// Checks that no slot and no key is lost without this member.
pub fn check_empty(facts: &NodeFacts) -> Result<(), String> {
    if facts.own.slots.is_empty() && facts.keys == 0 {
        return Ok(());
    }
    Err(format!("its node owns {} slots and holds {} keys", facts.own.slots.len(), facts.keys))
}

/// Checks that the keys of a member belong to other nodes: neither the member nor its primary owns
/// slots.
pub fn check_obsolete(facts: &NodeFacts) -> Result<(), String> {
    let of = facts.own.primary.as_ref();
    let owner = facts.others.iter().find(|line| Some(&line.id) == of && !line.slots.is_empty());
    if let Some(owner) = owner {
        return Err(format!("its node copies {}, which owns {} slots", owner.id, owner.slots.len()));
    }
    if facts.own.slots.is_empty() {
        return Ok(());
    }
    Err(format!("its node owns {} slots", facts.own.slots.len()))
}

/// Checks that every existing Pod is in the snapshot. Certificates and passwords are withdrawn only
/// after all Pods were observed: a Pod that a lagging watch does not show yet starts with the
/// earlier files.
pub fn check_all_pods_seen<'a>(
    seen: &BTreeMap<PodName, Pod>,
    live: impl IntoIterator<Item = (&'a PodName, &'a PodUid)>,
) -> Result<(), String> {
    let unseen = live.into_iter().find(|(name, uid)| seen.get(name).is_none_or(|pod| pod.uid != **uid));
    unseen.map_or(Ok(()), |(name, _)| Err(format!("{name} was not observed yet")))
}

/// Checks that a node is a retired replica and has not taken over. Returns id and address of its
/// primary, to check that the data exists there.
pub fn check_retired(facts: &NodeFacts) -> Result<(NodeId, IpAddr), String> {
    if facts.own.primary.is_some() && !facts.own.has_flag(Flag::NoFailover) {
        return Err("its node is not retired".to_owned());
    }
    check_replica(facts)
}

/// Checks that a node is a replica and has not taken over. Returns id and address of its primary.
pub fn check_replica(facts: &NodeFacts) -> Result<(NodeId, IpAddr), String> {
    let Some(primary) = &facts.own.primary else { return Err("its node has become a primary".to_owned()) };
    let listed =
        facts.knows(primary).ok_or_else(|| format!("its node does not know its primary {primary}"))?;
    let ip = listed.ip.ok_or_else(|| format!("its node has lost the address of its primary {primary}"))?;
    Ok((primary.clone(), ip))
}

/// Checks that settings for an empty cluster (a low `cluster-node-timeout`) do not reach a node
/// that holds keys.
pub fn check_configure(facts: &NodeFacts, only_empty: bool) -> Result<(), String> {
    if only_empty && facts.keys > 0 {
        return Err(format!("it holds {} keys by now", facts.keys));
    }
    Ok(())
}

/// Checks that a node may refer clients to host names: it must know its own and those of all
/// others. It would answer `?` for a node without one.
pub fn check_refer_to_names(facts: &NodeFacts) -> Result<(), String> {
    let listed = facts.known().filter(|n| !n.has_flag(Flag::Failed)).chain([&facts.own]);
    match listed.into_iter().find(|n| n.hostname.is_none()) {
        Some(other) => Err(format!("it does not know the host name of {} yet", other.id)),
        None => Ok(()),
    }
}

/// Checks that a hand-over may start: replica and primary list each other in these roles, both have
/// the same open slots, and the cluster bus delivers without delay, both between them and from the replica to
/// the voters.
pub fn check_hand_over(replica: &NodeFacts, primary: &NodeFacts) -> Result<(), String> {
    if replica.own.primary.as_ref() != Some(&primary.own.id) {
        return Err(format!("it does not copy from {} any more", primary.own.id));
    }
    if primary.own.slots.is_empty() {
        return Err(format!("{} owns no slots", primary.own.id));
    }
    if replica.own.has_flag(Flag::NoFailover) {
        return Err("it is retired".to_owned());
    }
    if replica.knows(&primary.own.id).is_none_or(|p| !replica.reaches(p)) {
        return Err("it has lost its primary on the cluster bus".to_owned());
    }
    let (reached, lost): (Vec<_>, Vec<_>) =
        replica.known().filter(|n| !n.slots.is_empty()).partition(|n| replica.reaches(n));
    if reached.len() <= lost.len() {
        return Err("it does not reach the majority of the slot owners on the cluster bus".to_owned());
    }
    let listed = primary.knows(&replica.own.id).filter(|r| r.primary.as_ref() == Some(&primary.own.id));
    let listed = listed.ok_or_else(|| "its primary does not list it as its replica yet".to_owned())?;
    if !primary.reaches(listed) {
        return Err("its primary does not reach it on the cluster bus: its vote would be lost".to_owned());
    }
    let open = |facts: &NodeFacts| facts.own.open_slots.iter().map(|open| open.slot).collect::<Slots>();
    if open(primary) == open(replica) {
        return Ok(());
    }
    Err("its primary has open slots that differ from its own".to_owned())
}

/// Returns how many bytes the replica lacks of what its primary had written a moment before. During
/// a hand-over, writes are held until it has them.
pub fn replication_lag(primary: &Replication, replica: &Replication) -> Result<u64, String> {
    match (primary, replica) {
        (Replication::Primary { offset, .. }, Replication::Replica { link, .. }) if link.in_sync() => {
            Ok(offset.saturating_sub(link.offset))
        }
        (Replication::Primary { .. }, Replication::Replica { .. }) => {
            Err("its replication link is down".to_owned())
        }
        _ => Err("the two have changed their roles".to_owned()),
    }
}

/// Checks that enough other replicas are online to keep the shard redundant without this one.
pub fn check_enough_copies(online: usize, wanted: u16) -> Result<(), String> {
    if online >= usize::from(wanted) {
        return Ok(());
    }
    Err(format!("its primary has {online} other replicas online, and {wanted} have to stay"))
}

/// Checks that the primary replies and owns its slots, so that the replica to remove is not the
/// last copy.
pub fn check_holds_data(primary: &NodeFacts, id: &NodeId) -> Result<(), String> {
    if primary.own.id != *id {
        return Err(format!("another node answers at the address of its primary {id}"));
    }
    if primary.own.slots.is_empty() {
        return Err(format!("its primary {id} owns no slots"));
    }
    Ok(())
}

#[cfg(test)]
pub(crate) mod testing;

#[cfg(test)]
mod tests;
