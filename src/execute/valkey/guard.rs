//! Guards for irreversible steps. The executor re-reads the state that a step depends on, and these
//! functions check that its preconditions still hold. Only [`NodeFacts::read`] uses the network.
//!
//! A check returns `Err(message)` if the state has changed. The step is then skipped, and the next pass plans again.

mod migration;
mod removal;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

pub use self::migration::{
    check_atomic_migration_settings, check_claim_imported_slots, check_clear_migration_state,
    check_migrate_by_key, check_migrate_slots,
};
pub use self::removal::{
    check_empty, check_enough_copies, check_holds_data, check_isolated, check_obsolete, check_replica,
    check_retired, check_unused,
};
use crate::model::quantity::format_count;
use crate::model::{NodeId, Pod, PodName, PodUid, ReplicationLink, Slots, Target};
use crate::valkey::connection::Connection;
use crate::valkey::protocol::error::ValkeyError;
use crate::valkey::protocol::{Flag, Info, NodeLine, Replication, parse_cluster_nodes};

/// The result of a successful check for a step that may already be done. Every step is idempotent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Checked<T = ()> {
    /// The step may run, and this is what it has left to do.
    Proceed(T),
    /// The step has nothing left to do.
    AlreadyDone,
}

/// A node's freshly read view of itself and its peers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeFacts {
    /// The node's own line in `CLUSTER NODES`.
    pub own: NodeLine,
    /// The node's peers, including pending handshakes.
    pub others: Vec<NodeLine>,
    /// The number of keys that the node holds, in all databases.
    pub keys: u64,
    /// The node's clock in Unix milliseconds, or 0 if it was not read.
    pub now_ms: i64,
}

impl NodeFacts {
    /// Reads the facts in one pipelined round trip.
    pub async fn read(node: &dyn Connection) -> Result<Self, ValkeyError> {
        let pipeline = [vec!["CLUSTER", "NODES"], vec!["INFO", "server", "keyspace"]];
        let replies = node.call_many(&pipeline).await;
        let [Ok(nodes), Ok(info)] = replies.as_slice() else {
            let error = replies.into_iter().find_map(Result::err);
            return Err(error.unwrap_or_else(|| ValkeyError::Protocol("a reply is missing".to_owned())));
        };
        let info = Info::parse(&info.lossy_text()?)?;
        let now_ms = info.number::<i64>("server_time_usec")? / 1000;
        Ok(Self { now_ms, ..Self::new(parse_cluster_nodes(nodes.text()?)?, info.keys()?)? })
    }

    /// Builds the facts from a complete `CLUSTER NODES` reply.
    pub fn new(view: Vec<NodeLine>, keys: u64) -> Result<Self, ValkeyError> {
        let (own, others): (Vec<NodeLine>, Vec<NodeLine>) =
            view.into_iter().partition(|node| node.has_flag(Flag::Myself));
        let own = own.into_iter().next();
        let own = own.ok_or_else(|| ValkeyError::Protocol("CLUSTER NODES has no myself line".to_owned()))?;
        Ok(Self { own, others, keys, now_ms: 0 })
    }

    /// The peers that have completed their handshake, and are therefore listed under their real IDs.
    fn known_peers(&self) -> impl Iterator<Item = &NodeLine> {
        self.others.iter().filter(|node| !node.has_flag(Flag::Handshake))
    }

    fn find_peer(&self, id: &NodeId) -> Option<&NodeLine> {
        self.known_peers().find(|node| node.id == *id)
    }

    /// The peers that this node lists as its own replicas.
    fn replicas(&self) -> impl Iterator<Item = &NodeLine> {
        self.known_peers().filter(|node| node.primary.as_ref() == Some(&self.own.id))
    }

    pub(super) fn is_replica_of(&self, primary: &NodeId) -> bool {
        self.own.primary.as_ref() == Some(primary)
    }

    /// Checks that the node is still a primary.
    pub fn check_primary(&self) -> Result<(), String> {
        match &self.own.primary {
            Some(primary) => Err(format!("it has become a replica of {primary}")),
            None => Ok(()),
        }
    }

    /// The slots that this node is importing or migrating.
    fn open_slots(&self) -> Slots {
        self.own.open_slots.iter().map(|open| open.slot).collect()
    }

    /// The slots for which this node lists an owner, including itself.
    fn assigned_slots(&self) -> Slots {
        self.own.slots.or(&self.peer_slots_except(&[&self.own.id]))
    }

    /// Whether this node is connected to `other`, does not suspect it, and gets timely replies to its
    /// pings.
    pub(super) fn reaches(&self, other: &NodeLine) -> bool {
        let suspects = other.has_flag(Flag::Failed) || other.has_flag(Flag::Suspected);
        other.connected && !suspects && other.answers_pings(self.now_ms)
    }

    /// The addresses of all listed nodes, handshakes included.
    fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.others.iter().filter_map(|node| node.ip)
    }

    /// The slots owned by peers other than `except`, in this node's view.
    fn peer_slots_except(&self, except: &[&NodeId]) -> Slots {
        let others = self.known_peers().filter(|node| !except.contains(&&node.id));
        Slots::from_ranges(others.flat_map(|node| node.slots.ranges().iter().copied()))
    }

    /// Whether this node lists no other nodes, owns no slots and holds no keys.
    fn is_unused(&self) -> bool {
        self.others.is_empty() && self.own.slots.is_empty() && self.keys == 0
    }
}

/// Checks that the node at the address is the one for which the step was planned.
pub fn check_identity(facts: &NodeFacts, target: &Target) -> Result<(), String> {
    if facts.own.id == target.node {
        return Ok(());
    }
    Err(format!(
        "a different node responds at the address of {}: {}, not {}",
        target.pod, facts.own.id, target.node
    ))
}

/// Checks that slots may be assigned to this node: it must be an empty primary that lists no other
/// owner for them. Returns the slots that are still missing.
pub fn check_assign_slots(facts: &NodeFacts, slots: &Slots) -> Result<Checked<Slots>, String> {
    let missing = slots.minus(&facts.own.slots);
    if missing.is_empty() {
        return Ok(Checked::AlreadyDone);
    }
    facts.check_primary()?;
    if facts.keys > 0 {
        return Err(format!("it holds {}, so it is not new", format_count(facts.keys, "key")));
    }
    match facts.known_peers().find(|node| node.slots.overlaps(&missing)) {
        Some(owner) => Err(format!("it lists slots {} for node {}", owner.slots.and(&missing), owner.id)),
        None => Ok(Checked::Proceed(missing)),
    }
}

/// Checks that the node can be given an initial epoch, which requires that it has no peers.
pub fn check_set_epoch(facts: &NodeFacts, epoch: u64) -> Result<Checked<u64>, String> {
    let own_epoch = facts.own.epoch;
    if own_epoch == epoch {
        return Ok(Checked::AlreadyDone);
    }
    if own_epoch != 0 {
        return Err(format!("it already has epoch {own_epoch}"));
    }
    let peer_count = facts.others.len();
    if peer_count > 0 {
        return Err(format!("it already knows {peer_count} other nodes"));
    }
    Ok(Checked::Proceed(epoch))
}

/// Checks that a primary may bump its epoch: it owns slots and can reach all its replicas, so it would
/// know if a replica had been promoted.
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
/// - Neither holds keys, and the slots that they see as assigned are disjoint, as after an interrupted
///   formation.
///
/// Otherwise `CLUSTER MEET` could merge two non-empty clusters, which destroys one cluster's data
/// (measured with Valkey 8.0.1 and 9.1.2).
///
/// `member_ips` are the addresses that this step has just verified as members. A pending handshake with
/// such an address does not count as an unknown node.
pub fn check_meet(a: &NodeFacts, b: &NodeFacts, member_ips: &BTreeSet<IpAddr>) -> Result<Checked, String> {
    let (a_knows, b_knows) = (a.find_peer(&b.own.id).is_some(), b.find_peer(&a.own.id).is_some());
    if a_knows && b_knows {
        return Ok(Checked::AlreadyDone);
    }
    if a_knows || b_knows || a.known_peers().any(|node| b.find_peer(&node.id).is_some()) {
        return Ok(Checked::Proceed(()));
    }
    if !is_new_node(a, b, member_ips) && !is_new_node(b, a, member_ips) && !are_empty_and_disjoint(a, b) {
        return Err(format!(
            "nodes {} and {} each know nodes that the other does not know: introducing them could merge two clusters",
            a.own.id, b.own.id
        ));
    }
    let ids = [&a.own.id, &b.own.id];
    let contested_for_a = a.own.slots.and(&b.peer_slots_except(&ids));
    let contested_for_b = b.own.slots.and(&a.peer_slots_except(&ids));
    let claimed_by_both = a.own.slots.and(&b.own.slots);
    let contested = contested_for_a.or(&contested_for_b).or(&claimed_by_both);
    if contested.is_empty() {
        Ok(Checked::Proceed(()))
    } else {
        Err(format!("slots {contested} would have two owners"))
    }
}

/// Whether neither node holds keys, and no slot is assigned in both views.
fn are_empty_and_disjoint(a: &NodeFacts, b: &NodeFacts) -> bool {
    a.keys == 0 && b.keys == 0 && !a.assigned_slots().overlaps(&b.assigned_slots())
}

/// Whether the node is new. It must hold no keys, and each peer that it lists must be harmless:
///
/// A pending handshake is harmless if its address is in `member_ips` or is listed by `other`. A known peer is
/// harmless if its address is in `member_ips`, and neither the node nor that peer owns slots.
fn is_new_node(node: &NodeFacts, other: &NodeFacts, member_ips: &BTreeSet<IpAddr>) -> bool {
    if node.keys > 0 {
        return false;
    }
    node.others.iter().all(|peer| {
        let Some(ip) = peer.ip else { return false };
        if peer.has_flag(Flag::Handshake) {
            member_ips.contains(&ip) || other.addresses().any(|listed| listed == ip)
        } else {
            member_ips.contains(&ip) && peer.slots.is_empty() && node.own.slots.is_empty()
        }
    })
}

/// Checks that a node may replicate from this primary, which discards its data. It must own no slots. If it
/// holds keys, it must be a replica whose current primary owns no slots; otherwise those keys may be the last
/// good copy.
pub fn check_replicate(facts: &NodeFacts, primary: &NodeId) -> Result<Checked, String> {
    if facts.is_replica_of(primary) {
        return Ok(Checked::AlreadyDone);
    }
    if !facts.own.slots.is_empty() {
        return Err(format!("it owns slots {}", facts.own.slots));
    }
    let Some(listed) = facts.find_peer(primary) else {
        return Err(format!("it does not know {primary} yet"));
    };
    if listed.has_flag(Flag::Replica) {
        return Err(format!("it lists {primary} as a replica"));
    }
    match &facts.own.primary {
        None if facts.keys > 0 => {
            Err(format!("it is a primary and holds {}", format_count(facts.keys, "key")))
        }
        Some(current_primary)
            if facts.keys > 0
                && facts.find_peer(current_primary).is_some_and(|node| !node.slots.is_empty()) =>
        {
            Err(format!("its current primary {current_primary} still owns slots"))
        }
        None | Some(_) => Ok(Checked::Proceed(())),
    }
}

/// Checks that this node's keys may be purged. It must be a primary, because replicas are purged
/// through replication.
pub fn check_purge_keys(facts: &NodeFacts) -> Result<(), String> {
    facts.check_primary()
}

/// Checks that a node may be retired. It must be a replica; a primary needs a planned failover first.
pub fn check_retire(facts: &NodeFacts) -> Result<(), String> {
    if facts.own.primary.is_some() { Ok(()) } else { Err("it has become a primary".to_owned()) }
}

/// Checks that a node may be marked as holding stale data. It must be a replica of `primary`. It must also have data that
/// its primary may lack (`has_diverged`), or hold keys while waiting for a full sync (`awaits_full_sync`).
pub fn check_mark_stale(
    facts: &NodeFacts,
    primary: &NodeId,
    has_diverged: bool,
    awaits_full_sync: bool,
) -> Result<(), String> {
    if !facts.is_replica_of(primary) {
        return Err(format!("it no longer replicates from {primary}"));
    }
    if has_diverged || (awaits_full_sync && facts.keys > 0) {
        Ok(())
    } else {
        Err("it does not need a second full sync".to_owned())
    }
}

/// Checks that a node may be detached from the new `primary` after a planned failover. If it still owned slots, its
/// stale mark would be reported as a loss.
pub fn check_detach(facts: &NodeFacts, primary: &NodeId) -> Result<(), String> {
    if facts.is_replica_of(primary) { Ok(()) } else { Err(format!("it does not replicate from {primary}")) }
}

/// Checks that a node whose Pod is gone may be shut down: it has this ID and is not a working primary. A node
/// that owns slots and reaches one of its replicas may have just been promoted. A replaced primary may still
/// claim its slots, but reaches no replica.
pub fn check_shutdown(facts: &NodeFacts, id: &NodeId) -> Result<(), String> {
    if facts.own.id != *id {
        return Err(format!("a different node responds at the address of {id}"));
    }
    if !facts.own.slots.is_empty() && facts.replicas().any(|replica| facts.reaches(replica)) {
        return Err(format!("{id} owns slots and has a replica"));
    }
    Ok(())
}

/// Checks that a node may forget this ID, which must not be its own primary. An ID that is still listed
/// with slots may only be forgotten if no node in the step holds keys (`all_empty`), so that no data is
/// lost.
pub fn check_forget(facts: &NodeFacts, id: &NodeId, all_empty: bool) -> Result<Checked, String> {
    if facts.own.id == *id {
        return Err("it is that node".to_owned());
    }
    if facts.is_replica_of(id) {
        return Err("it still replicates from that node".to_owned());
    }
    match facts.others.iter().find(|node| node.id == *id) {
        None => Ok(Checked::AlreadyDone),
        Some(listed) if !listed.slots.is_empty() && !all_empty => {
            Err(format!("it lists that node as the owner of slots {}", listed.slots))
        }
        Some(_) => Ok(Checked::Proceed(())),
    }
}

/// Checks that every Pod that exists in the API server (`live`) is in the snapshot (`observed`). Only then may
/// old certificates and passwords be revoked: a Pod that a lagging watch has not delivered yet may start with
/// the old ones.
pub fn check_all_pods_seen<'a>(
    observed: &BTreeMap<PodName, Pod>,
    live: impl IntoIterator<Item = (&'a PodName, &'a PodUid)>,
) -> Result<(), String> {
    for (name, uid) in live {
        let is_seen = observed.get(name).is_some_and(|pod| pod.uid == *uid);
        if !is_seen {
            return Err(format!("{name} has not been observed yet"));
        }
    }
    Ok(())
}

/// Checks that settings meant for an empty cluster (a low `cluster-node-timeout`) are not applied to a
/// node that holds keys.
pub fn check_configure(facts: &NodeFacts, only_empty: bool) -> Result<(), String> {
    if only_empty && facts.keys > 0 {
        return Err(format!("it now holds {}", format_count(facts.keys, "key")));
    }
    Ok(())
}

/// Checks that a node may redirect clients to hostnames. It must know the hostname of every node,
/// including itself, because it replies with `?` for an unknown hostname.
pub fn check_hostname_redirects(facts: &NodeFacts) -> Result<(), String> {
    let listed = facts.known_peers().filter(|node| !node.has_flag(Flag::Failed)).chain([&facts.own]);
    match listed.into_iter().find(|node| node.hostname.is_none()) {
        Some(other) => Err(format!("it does not know the hostname of {} yet", other.id)),
        None => Ok(()),
    }
}

/// Checks that a planned failover may start. The replica and the primary must agree on their roles and on which
/// slots are migrating, and the replica must not be retired. On the cluster bus, the two must reach each other,
/// and the replica must reach a majority of the slot owners, whose votes it needs.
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
    let reaches_primary = replica.find_peer(&primary.own.id).is_some_and(|listed| replica.reaches(listed));
    if !reaches_primary {
        return Err("it has lost contact with its primary on the cluster bus".to_owned());
    }
    let (reachable, unreachable_owners): (Vec<_>, Vec<_>) =
        replica.known_peers().filter(|node| !node.slots.is_empty()).partition(|node| replica.reaches(node));
    if reachable.len() <= unreachable_owners.len() {
        return Err("it cannot reach a majority of slot owners on the cluster bus".to_owned());
    }
    let listed = primary.find_peer(&replica.own.id).filter(|r| r.primary.as_ref() == Some(&primary.own.id));
    let listed = listed.ok_or_else(|| "its primary does not list it as its replica yet".to_owned())?;
    if !primary.reaches(listed) {
        return Err("its primary cannot reach it on the cluster bus, so its vote would be lost".to_owned());
    }
    if primary.open_slots() == replica.open_slots() {
        return Ok(());
    }
    Err("its primary has open slots that differ from its own".to_owned())
}

/// Returns how many bytes the replica lags behind a previously read primary offset. A planned failover
/// pauses writes until the replica has caught up.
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

/// Checks that a replica can replace its busy primary: it still replicates from it, and has not lost the data that it
/// had up to `offset`.
pub fn check_stop_busy_primary(
    replica: &NodeFacts,
    link: Option<ReplicationLink>,
    primary: &NodeId,
    offset: u64,
) -> Result<(), String> {
    let Some(link) = link.filter(|_| replica.own.primary.as_ref() == Some(primary)) else {
        return Err(format!("it is no longer a replica of {primary}"));
    };
    if link.syncing || link.offset < offset {
        return Err("its data is being replaced".to_owned());
    }
    Ok(())
}

#[cfg(test)]
pub(crate) mod testing;

#[cfg(test)]
mod tests;
