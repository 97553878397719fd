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
mod removal;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

pub use self::migration::{
    check_claim_imported_slots, check_clear_migration_state, check_migrate_by_key, check_migrate_slots,
};
pub use self::removal::{
    check_empty, check_enough_copies, check_holds_data, check_isolated, check_obsolete, check_replica,
    check_retired, check_unused,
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
            return Err(why.unwrap_or_else(|| ValkeyError::Protocol("a reply is missing".to_owned())));
        };
        let info = Info::parse(&info.lossy_text()?)?;
        let now_ms = info.number::<i64>("server_time_usec")? / 1000;
        Ok(Self { now_ms, ..Self::new(parse_cluster_nodes(nodes.text()?)?, info.keys()?)? })
    }

    /// Takes the facts from a complete reply to `CLUSTER NODES`.
    pub fn new(view: Vec<NodeLine>, keys: u64) -> Result<Self, ValkeyError> {
        let (own, others): (Vec<NodeLine>, Vec<NodeLine>) =
            view.into_iter().partition(|node| node.has_flag(Flag::Myself));
        let own = own.into_iter().next();
        let own = own.ok_or_else(|| ValkeyError::Protocol("CLUSTER NODES has no myself line".to_owned()))?;
        Ok(Self { own, others, keys, now_ms: 0 })
    }

    /// The other nodes that it lists by their own ids, so without handshakes.
    fn known(&self) -> impl Iterator<Item = &NodeLine> {
        self.others.iter().filter(|node| !node.has_flag(Flag::Handshake))
    }

    fn knows(&self, id: &NodeId) -> Option<&NodeLine> {
        self.known().find(|node| node.id == *id)
    }

    /// The nodes that it lists as its own replicas.
    fn replicas(&self) -> impl Iterator<Item = &NodeLine> {
        self.known().filter(|node| node.primary.as_ref() == Some(&self.own.id))
    }

    pub(super) fn is_replica_of(&self, primary: &NodeId) -> bool {
        self.own.primary.as_ref() == Some(primary)
    }

    /// The slots that it is importing or migrating.
    fn open_slots(&self) -> Slots {
        self.own.open_slots.iter().map(|open| open.slot).collect()
    }

    /// The slots for which it lists an owner, including itself.
    fn assigned_slots(&self) -> Slots {
        self.own.slots.or(&self.slots_of_others(&[&self.own.id]))
    }

    /// Whether messages to this other node arrive without delay.
    pub(super) fn reaches(&self, other: &NodeLine) -> bool {
        let suspects = other.has_flag(Flag::Failed) || other.has_flag(Flag::Suspected);
        other.connected && !suspects && other.answers_pings(self.now_ms)
    }

    /// The addresses of all listed nodes, handshakes included.
    fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.others.iter().filter_map(|node| node.ip)
    }

    /// The slots that it lists for nodes other than these.
    fn slots_of_others(&self, except: &[&NodeId]) -> Slots {
        let others = self.known().filter(|node| !except.contains(&&node.id));
        Slots::from_ranges(others.flat_map(|node| node.slots.ranges().iter().copied()))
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
    Err(format!("a different node responds at the address of {}: {}, not {}", on.pod, facts.own.id, on.node))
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
    match facts.known().find(|node| node.slots.overlaps(&missing)) {
        Some(owner) => Err(format!("it lists slots {} for node {}", owner.slots.and(&missing), owner.id)),
        None => Ok(Some(missing)),
    }
}

/// Checks that the node accepts a first epoch: it must not list any other node.
pub fn check_set_epoch(facts: &NodeFacts, epoch: u64) -> Result<Option<u64>, String> {
    let own = facts.own.epoch;
    if own == epoch {
        return Ok(None);
    }
    if own != 0 {
        return Err(format!("it already has epoch {own}"));
    }
    let known = facts.others.len();
    if known > 0 {
        return Err(format!("it already knows {known} other nodes"));
    }
    Ok(Some(epoch))
}

/// Checks that a primary may raise its epoch: it owns slots, and would have heard of a successor
/// from each of its replicas.
pub fn check_bump_epoch(facts: &NodeFacts) -> Result<(), String> {
    if facts.own.slots.is_empty() {
        return Err("it owns no slots".to_owned());
    }
    for replica in facts.replicas() {
        if !facts.reaches(replica) {
            return Err(format!("it cannot reach its replica {}", replica.id));
        }
    }
    Ok(())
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
    if a_knows || b_knows || a.known().any(|node| b.knows(&node.id).is_some()) {
        return Ok(Some(()));
    }
    if !is_new_node(a, b, ours) && !is_new_node(b, a, ours) && !are_formation_parts(a, b) {
        return Err(format!(
            "nodes {} and {} each know nodes that the other does not know: introducing them could merge two clusters",
            a.own.id, b.own.id
        ));
    }
    let ids = [&a.own.id, &b.own.id];
    let contested_for_a = a.own.slots.and(&b.slots_of_others(&ids));
    let contested_for_b = b.own.slots.and(&a.slots_of_others(&ids));
    let claimed_by_both = a.own.slots.and(&b.own.slots);
    let contested = contested_for_a.or(&contested_for_b).or(&claimed_by_both);
    if contested.is_empty() { Ok(Some(())) } else { Err(format!("slots {contested} would have two owners")) }
}

/// Whether both hold no keys, and no slot has an owner on both sides.
fn are_formation_parts(a: &NodeFacts, b: &NodeFacts) -> bool {
    a.keys == 0 && b.keys == 0 && !a.assigned_slots().overlaps(&b.assigned_slots())
}

/// Whether the node is new: it holds no keys, and has handshakes only with `ours` or with nodes
/// that `other` lists. It may list nodes of this step already if neither they nor itself own slots.
fn is_new_node(node: &NodeFacts, other: &NodeFacts, ours: &BTreeSet<IpAddr>) -> bool {
    if node.keys > 0 {
        return false;
    }
    node.others.iter().all(|peer| {
        let Some(ip) = peer.ip else { return false };
        if peer.has_flag(Flag::Handshake) {
            ours.contains(&ip) || other.addresses().any(|listed| listed == ip)
        } else {
            ours.contains(&ip) && peer.slots.is_empty() && node.own.slots.is_empty()
        }
    })
}

/// Checks that a node may replicate from this primary: neither the node nor its current primary may
/// own slots. Otherwise it may be the last good copy of those slots, unless it holds no keys.
pub fn check_replicate(facts: &NodeFacts, primary: &NodeId) -> Result<Option<()>, String> {
    if facts.is_replica_of(primary) {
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
        Some(old) if facts.keys > 0 && facts.knows(old).is_some_and(|node| !node.slots.is_empty()) => {
            Err(format!("its current primary {old} still owns slots"))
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
    if !facts.is_replica_of(primary) {
        return Err(format!("it no longer replicates from {primary}"));
    }
    if deposed || (waits && facts.keys > 0) {
        Ok(())
    } else {
        Err("it does not need a second full sync".to_owned())
    }
}

/// Checks that a podless node may be shut down: it has this id, and has not just taken over slots.
/// A former primary may still claim its slots, but no replica follows it.
pub fn check_shutdown(facts: &NodeFacts, id: &NodeId) -> Result<(), String> {
    if facts.own.id != *id {
        return Err(format!("a different node responds at the address of {id}"));
    }
    if !facts.own.slots.is_empty() && facts.replicas().any(|replica| facts.reaches(replica)) {
        return Err(format!("{id} owns slots and has a replica"));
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
    if facts.is_replica_of(id) {
        return Err("it still replicates from that node".to_owned());
    }
    match facts.others.iter().find(|node| node.id == *id) {
        None => Ok(None),
        Some(listed) if !listed.slots.is_empty() && !all_empty => {
            Err(format!("it lists that node as the owner of slots {}", listed.slots))
        }
        Some(_) => Ok(Some(())),
    }
}

/// Checks that every existing Pod is in the snapshot. Certificates and passwords are withdrawn only
/// after all Pods were observed: a Pod that a lagging watch does not show yet starts with the
/// earlier files.
pub fn check_all_pods_seen<'a>(
    seen: &BTreeMap<PodName, Pod>,
    live: impl IntoIterator<Item = (&'a PodName, &'a PodUid)>,
) -> Result<(), String> {
    for (name, uid) in live {
        let is_seen = seen.get(name).is_some_and(|pod| pod.uid == *uid);
        if !is_seen {
            return Err(format!("{name} has not been observed yet"));
        }
    }
    Ok(())
}

/// Checks that settings for an empty cluster (a low `cluster-node-timeout`) do not reach a node
/// that holds keys.
pub fn check_configure(facts: &NodeFacts, only_empty: bool) -> Result<(), String> {
    if only_empty && facts.keys > 0 {
        return Err(format!("it now holds {} keys", facts.keys));
    }
    Ok(())
}

/// Checks that a node may refer clients to host names: it must know its own and those of all
/// others. It would answer `?` for a node without one.
pub fn check_refer_to_names(facts: &NodeFacts) -> Result<(), String> {
    let listed = facts.known().filter(|node| !node.has_flag(Flag::Failed)).chain([&facts.own]);
    match listed.into_iter().find(|node| node.hostname.is_none()) {
        Some(other) => Err(format!("it does not know the hostname of {} yet", other.id)),
        None => Ok(()),
    }
}

/// Checks that a hand-over may start: replica and primary list each other in these roles, both have
/// the same open slots, and the cluster bus delivers without delay, both between them and from the replica to
/// the voters.
pub fn check_hand_over(replica: &NodeFacts, primary: &NodeFacts) -> Result<(), String> {
    if !replica.is_replica_of(&primary.own.id) {
        return Err(format!("it no longer replicates from {}", primary.own.id));
    }
    if primary.own.slots.is_empty() {
        return Err(format!("{} owns no slots", primary.own.id));
    }
    if replica.own.has_flag(Flag::NoFailover) {
        return Err("it is retired".to_owned());
    }
    let reaches_primary = replica.knows(&primary.own.id).is_some_and(|listed| replica.reaches(listed));
    if !reaches_primary {
        return Err("it has lost contact with its primary on the cluster bus".to_owned());
    }
    let (reached, lost): (Vec<_>, Vec<_>) =
        replica.known().filter(|node| !node.slots.is_empty()).partition(|node| replica.reaches(node));
    if reached.len() <= lost.len() {
        return Err("it cannot reach a majority of slot owners on the cluster bus".to_owned());
    }
    let listed = primary.knows(&replica.own.id).filter(|r| r.primary.as_ref() == Some(&primary.own.id));
    let listed = listed.ok_or_else(|| "its primary does not list it as its replica yet".to_owned())?;
    if !primary.reaches(listed) {
        return Err("its primary cannot reach it on the cluster bus, so its vote would be lost".to_owned());
    }
    if primary.open_slots() == replica.open_slots() {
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
        _ => Err("the two nodes have changed roles".to_owned()),
    }
}

#[cfg(test)]
pub(crate) mod testing;

#[cfg(test)]
mod tests;
