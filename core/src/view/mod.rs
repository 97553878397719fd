//! Combines Pods and Valkey nodes into shards, and answers the questions that the planner's rules ask about them.
//!
//! This is the only module that correlates Kubernetes state with Valkey state.

mod addresses;
pub(crate) mod comparison_history;
mod copy_history;
pub mod history;
mod isolation_history;
mod lag;
mod loss_history;
pub mod member;
mod memory_history;
pub(crate) mod outage_history;
pub mod peer_lists;
pub mod pings;
mod template_history;
mod worker_history;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use crate::model::follower::Standing;
use crate::model::ids::{NodeId, Shard, WorkerName};
use crate::model::lag::LagHistory;
use crate::model::node::{NodeReport, Observed, ProbeFailure, Role};
use crate::model::peers::Peer;
use crate::model::plan::Reason;
use crate::model::pod::Pod;
use crate::model::slots::Slots;
use crate::model::snapshot::Snapshot;
use member::{MisplacedMember, is_in_sync_with, is_working_replica_of, may_skip_writes, primary_of};
use peer_lists::{PeerList, PeerLists, missing_from};

pub use member::Member;

/// The cluster as the rules see it: the members of every shard that is in the spec or has Pods.
#[derive(Debug)]
pub struct ClusterView<'a> {
    /// The snapshot that this view was built from.
    pub snapshot: &'a Snapshot,
    shards: BTreeMap<Shard, Vec<Member<'a>>>,
    primaries: BTreeMap<Shard, (Member<'a>, &'a NodeReport)>,
    /// Each shard's in-sync replicas, as observed in this pass.
    in_sync: BTreeMap<Shard, Vec<Member<'a>>>,
    /// Those, and the connected replicas that are behind.
    connected: BTreeMap<Shard, Vec<Member<'a>>>,
    /// The replication lag, including this pass's observation.
    pub lag: LagHistory,
    /// The responsive members, by node ID.
    ids: BTreeMap<&'a NodeId, Member<'a>>,
    /// The member that should move to a better worker, if there is one. `new` leaves it unset, and it is filled in
    /// once per pass.
    pub misplaced: Option<MisplacedMember>,
    addresses: BTreeMap<IpAddr, Vec<Member<'a>>>,
    /// The responsive replicas, by their primary's node ID.
    replicas: BTreeMap<&'a NodeId, Vec<Member<'a>>>,
    lists: PeerLists<'a>,
    /// The slots that responsive nodes claim.
    owned: Slots,
    /// The names of the modules that any responsive node has loaded.
    modules: BTreeSet<&'a str>,
    primaries_by_worker: BTreeMap<&'a WorkerName, usize>,
    /// The node IDs in peer lists that belong to no responsive member.
    ids_without_reply: BTreeSet<&'a NodeId>,
    /// Those of `ids_without_reply` that are listed with slots that no responsive node claims, and those slots.
    missing_owners: Vec<(&'a NodeId, Slots)>,
    /// The unresponsive nodes listed as replicas, by primary.
    unresponsive_copies: BTreeMap<&'a NodeId, BTreeSet<&'a NodeId>>,
}

impl<'a> ClusterView<'a> {
    /// Combines the Pods of a snapshot with the reports of their nodes.
    pub fn new(s: &'a Snapshot) -> Self {
        let modules = loaded_modules(s);
        let mut shards = members_by_shard(s, &modules);
        let lag = lag::measure_lag(&s.history.lag, s, &shards);
        for member in shards.values_mut().flatten() {
            member.progress = lag.replica(member.pod.shard, &member.pod.uid).copied();
            let is_stuck = member.standing() == Standing::Stuck;
            member.outdated_reason = member.outdated_reason.or(is_stuck.then_some(Reason::Lagging));
        }
        // Iterate in shard order, so that results do not depend on Pod names.
        let responsive = || shards.values().flatten().filter_map(|m| m.node().map(|n| (*m, n)));
        let mut replicas: BTreeMap<&NodeId, Vec<Member<'a>>> = BTreeMap::new();
        for (member, _) in responsive() {
            if let Some((of, _)) = member.link() {
                replicas.entry(of).or_default().push(member);
            }
        }
        let mut addresses: BTreeMap<IpAddr, Vec<Member<'a>>> = BTreeMap::new();
        for member in shards.values().flatten() {
            if let Some(ip) = member.pod.ip {
                addresses.entry(ip).or_default().push(*member);
            }
        }
        let lists = PeerLists::new(responsive());
        let ids = members_by_id(responsive(), &lists);
        let owned = Slots::from_ranges(responsive().flat_map(|(_, n)| n.slots().ranges().iter().copied()));
        let unknown: Vec<_> = lists.iter().flat_map(|list| entries_without_member(list, &ids)).collect();
        let ids_without_reply: BTreeSet<&NodeId> = unknown.iter().map(|(id, _)| *id).collect();
        let mut unresponsive_copies: BTreeMap<&NodeId, BTreeSet<&NodeId>> = BTreeMap::new();
        for (id, of) in unknown.into_iter().filter_map(|(id, p)| Some((id, p.replica_of.as_ref()?))) {
            unresponsive_copies.entry(of).or_default().insert(id);
        }
        let missing_owners = ids_without_reply.iter().map(|id| (*id, lists.slots(id).minus(&owned)));
        let missing_owners = missing_owners.filter(|(_, slots)| !slots.is_empty()).collect();
        let primaries: BTreeMap<Shard, (Member<'a>, &NodeReport)> =
            shards.iter().filter_map(|(shard, members)| Some((*shard, primary_of(members)?))).collect();
        let mut primaries_by_worker: BTreeMap<&WorkerName, usize> = BTreeMap::new();
        for worker in primaries.values().filter_map(|(m, _)| m.pod.worker.as_ref()) {
            *primaries_by_worker.entry(worker).or_default() += 1;
        }
        let replicas_where = |matches: fn(&Member<'_>, &NodeReport) -> bool| {
            let of_shard = |(shard, (_, primary)): (&Shard, &(Member<'_>, &NodeReport))| {
                let members = shards.get(shard).into_iter().flatten();
                (*shard, members.filter(|m| m.is_staying() && matches(m, primary)).copied().collect())
            };
            primaries.iter().map(of_shard).collect()
        };
        let (in_sync, connected) = (replicas_where(is_in_sync_with), replicas_where(is_working_replica_of));
        let misplaced = None;
        Self {
            snapshot: s,
            shards,
            primaries,
            in_sync,
            connected,
            lag,
            ids,
            misplaced,
            addresses,
            replicas,
            lists,
            owned,
            modules,
            primaries_by_worker,
            ids_without_reply,
            missing_owners,
            unresponsive_copies,
        }
    }

    /// Returns the number of shards whose primary is on this worker.
    pub fn primaries_on(&self, worker: &WorkerName) -> usize {
        self.primaries_by_worker.get(worker).copied().unwrap_or(0)
    }

    /// Returns the nodes' peer lists.
    pub fn peer_lists(&self) -> &PeerLists<'a> {
        &self.lists
    }

    /// Returns the members whose Pods have this address, or had it until they exited.
    pub fn members_at(&self, ip: IpAddr) -> &[Member<'a>] {
        self.addresses.get(&ip).map_or(&[], Vec::as_slice)
    }

    /// Returns this node's responsive replicas.
    pub fn replicas_of(&self, id: &NodeId) -> &[Member<'a>] {
        self.replicas.get(id).map_or(&[], Vec::as_slice)
    }

    /// Returns the shards with their members, in ascending order.
    pub fn shards(&self) -> impl Iterator<Item = (Shard, &[Member<'a>])> {
        self.shards.iter().map(|(shard, members)| (*shard, members.as_slice()))
    }

    /// Returns the members of one shard.
    pub fn members(&self, shard: Shard) -> &[Member<'a>] {
        self.shards.get(&shard).map_or(&[], Vec::as_slice)
    }

    /// Returns all members.
    pub fn all_members(&self) -> impl Iterator<Item = &Member<'a>> {
        self.shards.values().flatten()
    }

    /// Returns the members whose node replied.
    pub fn responding(&self) -> impl Iterator<Item = (&Member<'a>, &'a NodeReport)> {
        self.all_members().filter_map(|m| m.node().map(|n| (m, n)))
    }

    /// Returns the responsive slot owners.
    pub fn responding_owners(&self) -> impl Iterator<Item = &'a NodeReport> {
        self.responding().map(|(_, node)| node).filter(|node| !node.slots().is_empty())
    }

    /// Returns the member whose node has this id.
    pub fn by_id(&self, id: &NodeId) -> Option<&Member<'a>> {
        self.ids.get(id)
    }

    /// Returns why a working member needs a replacement: it is stale, its worker is draining, it is
    /// fragmented or outdated, it differs from its primary or is stuck, or it would be better placed elsewhere.
    pub fn replacement_reason(&self, member: &Member<'_>) -> Option<Reason> {
        if member.is_stale {
            return Some(Reason::Repair);
        }
        let is_misplaced = || self.misplaced.as_ref().is_some_and(|m| m.uid == member.pod.uid);
        member.outdated_reason.or_else(|| is_misplaced().then_some(Reason::Placement))
    }

    /// Returns the members that count towards a shard's copies. Excludes stopping and exited Pods, and prestarted Pods
    /// that have not joined yet.
    pub fn staying(&self, shard: Shard) -> impl Iterator<Item = &Member<'a>> {
        self.members(shard).iter().filter(|m| m.is_staying() && !m.is_prestarted())
    }

    /// Returns the primary of a shard, if it replied. If several members own slots, it is the one
    /// with the highest config epoch.
    pub fn primary(&self, shard: Shard) -> Option<(&Member<'a>, &'a NodeReport)> {
        self.primaries.get(&shard).map(|(member, node)| (member, *node))
    }

    /// Returns the shard's replicas that are in sync, online according to the primary, and not
    /// stopping.
    pub fn synced_replicas(&self, shard: Shard) -> &[Member<'a>] {
        self.in_sync.get(&shard).map_or(&[], Vec::as_slice)
    }

    /// Returns the [`Self::synced_replicas`], and the replicas that would be among them if they caught up.
    pub fn connected_replicas(&self, shard: Shard) -> &[Member<'a>] {
        self.connected.get(&shard).map_or(&[], Vec::as_slice)
    }

    /// Returns the slots that the nodes report as their own.
    pub fn owned_slots(&self) -> &Slots {
        &self.owned
    }

    /// Whether the node lacks a module that another member has.
    pub fn lacks_a_module(&self, node: &NodeReport) -> bool {
        lacks_any(node, &self.modules)
    }

    /// Whether a member without a report is known to be running: it replies with an error, or its probe timed out but
    /// every peer that lists it can reach it. Always false on a lost worker, because another server may have reused
    /// the member's address.
    pub fn is_alive(&self, member: &Member<'_>) -> bool {
        let mut entries =
            self.lists.lines().filter(|(_, peer)| peer.ip.is_some() && peer.ip == member.pod.ip).peekable();
        let has_timed_out = *member.observed == Observed::Unreachable(ProbeFailure::Timeout);
        let is_reached =
            has_timed_out && entries.peek().is_some() && entries.all(|(_, peer)| peer.is_reached());
        let has_worker = self.snapshot.worker_of(member.pod).is_some_and(|worker| !worker.is_given_up());
        has_worker && (member.replies_with_error() || is_reached)
    }

    /// Returns the slots that other nodes list for this node.
    pub fn listed_slots(&self, id: &NodeId) -> Slots {
        self.lists.slots(id)
    }

    /// Whether both nodes list each other and their handshake is complete.
    pub fn know_each_other(a: &NodeReport, b: &NodeReport) -> bool {
        let knows = |x: &NodeReport, y: &NodeReport| x.peers.get(&y.id).is_some_and(|p| !p.handshake);
        knows(a, b) && knows(b, a)
    }

    /// Returns the listed node IDs that do not belong to a responsive member. Handshakes are excluded,
    /// because their IDs are placeholders.
    pub fn listed_ids_without_reply(&self) -> &BTreeSet<&'a NodeId> {
        &self.ids_without_reply
    }

    /// Returns the unresponsive nodes that peers list as slot owners, with their slots. Slots that a
    /// responsive node claims are excluded, because the peer lists are then outdated.
    pub fn missing_slot_owners(&self) -> &[(&'a NodeId, Slots)] {
        &self.missing_owners
    }

    /// Returns the unresponsive nodes that are listed as this node's replicas.
    pub fn unresponsive_copies(&self, id: &NodeId) -> impl Iterator<Item = &'a NodeId> {
        self.unresponsive_copies.get(id).into_iter().flatten().copied()
    }
}

/// Returns the names of the modules that any responsive node has loaded.
fn loaded_modules(s: &Snapshot) -> BTreeSet<&str> {
    s.valkey.nodes.values().filter_map(Observed::reported).flat_map(|node| node.modules.names()).collect()
}

/// Returns the members of every shard that is in the spec or has Pods, without their lag.
fn members_by_shard<'a>(s: &'a Snapshot, modules: &BTreeSet<&str>) -> BTreeMap<Shard, Vec<Member<'a>>> {
    const NOT_PROBED: &Observed<NodeReport> = &Observed::NotProbed;
    let mut shards: BTreeMap<Shard, Vec<Member<'a>>> =
        s.desired.shards().map(|sh| (sh, Vec::new())).collect();
    for pod in s.kubernetes.pods.values() {
        let observed = s.valkey.nodes.get(&pod.uid).unwrap_or(NOT_PROBED);
        let is_stale = observed.reported().is_some_and(|node| is_stale(s, pod, node, modules));
        let has_diverged =
            observed.reported().is_some_and(|node| s.recorded.copies.is_replaced_now(&node.id));
        let outdated_reason = outdated_reason(s, pod).or(has_diverged.then_some(Reason::Diverged));
        let member = Member { pod, observed, is_stale, progress: None, outdated_reason };
        shards.entry(pod.shard).or_default().push(member);
    }
    shards
}

/// Returns the members by node id. If two members report the same id, the one at the listed address
/// is used.
fn members_by_id<'a>(
    responsive: impl Iterator<Item = (Member<'a>, &'a NodeReport)>,
    lists: &PeerLists<'_>,
) -> BTreeMap<&'a NodeId, Member<'a>> {
    let mut ids: BTreeMap<&NodeId, Member<'_>> = BTreeMap::new();
    for (member, node) in responsive {
        let first = ids.entry(&node.id).or_insert(member);
        if first.pod.uid != member.pod.uid && member.pod.ip == lists.address(&node.id) {
            *first = member;
        }
    }
    ids
}

/// Returns why a Pod needs a replacement, regardless of where the other members run.
pub(crate) fn outdated_reason(s: &Snapshot, pod: &Pod) -> Option<Reason> {
    let worker = s.worker_of(pod);
    if worker.is_some_and(|w| w.draining) {
        return Some(Reason::Evacuate);
    }
    if s.history.memory.is_compacting(pod) {
        return Some(Reason::Compact);
    }
    s.is_outdated(pod).then_some(Reason::Upgrade)
}

/// Whether the node is a replica whose data cannot be trusted: it is marked as stale, it may have diverged because a
/// failover replaced it as primary while it was running, or it may have skipped writes for lack of a module.
/// `modules` contains every module loaded by any member.
fn is_stale(s: &Snapshot, pod: &Pod, node: &NodeReport, modules: &BTreeSet<&str>) -> bool {
    let Role::Replica { of, .. } = &node.role else { return false };
    let primary = || s.valkey.nodes.values().filter_map(Observed::reported).find(|other| other.id == *of);
    let may_have_diverged =
        || primary().is_none_or(|successor| copy_history::may_have_diverged(pod, node, successor));
    node.is_marked_stale()
        || (s.history.copies.unresponsive_owners.contains(&node.id) && may_have_diverged())
        || (lacks_any(node, modules) && primary().is_some_and(|primary| may_skip_writes(node, primary)))
}

fn lacks_any(node: &NodeReport, modules: &BTreeSet<&str>) -> bool {
    modules.iter().any(|name| !node.modules.has(name))
}

/// Returns the peer list entries that do not belong to a responsive member.
fn entries_without_member<'a>(
    list: &PeerList<'a>,
    ids: &BTreeMap<&'a NodeId, Member<'a>>,
) -> Vec<(&'a NodeId, &'a Peer)> {
    missing_from(ids.keys().copied(), list.lines().filter(|(_, p)| !p.handshake))
}
