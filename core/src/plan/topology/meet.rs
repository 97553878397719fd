//! Introduces nodes to each other (`CLUSTER MEET`), so that every member lists every other one.
//!
//! Two nodes may be introduced in one of these cases:
//!
//! - At least one of them is isolated (knows no other node) and empty.
//! - They already list a common node.
//! - Both are taking part in formation and hold no keys.
//!
//! Otherwise a single `CLUSTER MEET` between two established clusters would merge them and destroy
//! the data of one (measured on Valkey 8.0.1 and 9.1.2). Because all pairs are introduced, a new
//! node is known after 0.1 s instead of 5 s.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use crate::model::quantity::format_count;
use crate::model::{
    BlockReason, Blocked, NodeId, NodeReport, NodeStep, Plan, PodName, Proposal, Reason, Stage, Target,
};
use crate::plan::analysis::{formation, tls};
use crate::view::{ClusterView, Member};

pub(crate) fn introduce_nodes(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    if !v.snapshot.recorded.formation_complete && !formation::may_meet(v) {
        return plan;
    }
    let all: Vec<_> =
        v.responding().filter(|(m, n)| m.takes_part() && n.replication_enabled && !n.loading).collect();
    let mode = tls::current_tls_mode(v);
    let (members, in_other_tls_mode): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|(m, n)| tls::can_talk_to_cluster(mode, m, n));
    plan.blocked.extend(members.iter().filter_map(|(m, n)| refuse_isolated_node_with_data(v, m, n)));
    // If only one node of a formed cluster is left, it knows no other node, and new nodes must meet it before
    // they meet each other. Otherwise they would form a group that has no node in common with it.
    let has_isolated_survivor = v.snapshot.recorded.formation_complete
        && members.iter().any(|(m, n)| n.is_isolated() && !m.is_unused());
    let mut meetings: BTreeMap<&PodName, (&Member<'_>, Vec<Target>)> = BTreeMap::new();
    let pairs = unlisted_pairs(v, &members);
    let pending = pairs.len() + in_other_tls_mode.iter().filter(|(m, _)| m.is_unused()).count();
    let handshakes = if pairs.is_empty() { BTreeSet::new() } else { open_handshakes(v) };
    for (a, b) in pairs {
        let must_meet_survivor_first = has_isolated_survivor && a.0.is_unused() && b.0.is_unused();
        if must_meet_survivor_first || is_handshake_in_progress(&handshakes, a, b) || !can_introduce(v, a, b)
        {
            continue;
        }
        let (on, with) = if sends_meet_to_first(v, a.1, b.1) { (a, b) } else { (b, a) };
        if let Some(with) = with.0.target() {
            meetings.entry(&on.0.pod.name).or_insert_with(|| (on.0, Vec::new())).1.push(with);
        }
    }
    let reason = if v.snapshot.recorded.formation_complete { Reason::Capacity } else { Reason::Form };
    plan.steps.extend(meetings.into_values().filter_map(|(on, with)| {
        let note = format!("{} members do not know it yet", with.len());
        Some(Proposal::new(NodeStep::Meet { on: on.target()?, with }, reason, note))
    }));
    if pending > 0 {
        let message = format!("Introducing nodes to each other: {pending} pairs left");
        plan.wait(None, Stage::JoiningNodes, message);
    }
    plan
}

type MemberNode<'v, 'a> = (&'v Member<'a>, &'a NodeReport);

/// Returns the pairs of nodes that have not completed a handshake in both directions, in member order.
///
/// Almost all nodes usually know each other, so this scans each peer list once instead of checking
/// every pair.
fn unlisted_pairs<'l, 'v, 'a>(
    v: &ClusterView<'a>,
    members: &'l [MemberNode<'v, 'a>],
) -> Vec<(&'l MemberNode<'v, 'a>, &'l MemberNode<'v, 'a>)> {
    let indexes: BTreeMap<&NodeId, usize> =
        members.iter().enumerate().map(|(i, (_, n))| (&n.id, i)).collect();
    let mut pairs: Vec<(usize, usize)> = Vec::new();
    for list in v.peer_lists().iter() {
        let unlisted = list.unlisted(indexes.iter().map(|(id, index)| (*id, index)));
        if unlisted.is_empty() {
            continue;
        }
        let reporter_indexes: Vec<usize> =
            list.reported_by.iter().filter_map(|(_, n)| indexes.get(&n.id).copied()).collect();
        for other in unlisted {
            pairs.extend(
                reporter_indexes
                    .iter()
                    .filter(|own| *own != other)
                    .map(|own| (*own.min(other), *own.max(other))),
            );
        }
    }
    pairs.sort_unstable();
    pairs.dedup();
    pairs.into_iter().filter_map(|(a, b)| Some((members.get(a)?, members.get(b)?))).collect()
}

/// The handshakes in progress, as pairs of node ID and peer address.
type Handshakes<'a> = BTreeSet<(&'a NodeId, IpAddr)>;

fn open_handshakes<'a>(v: &ClusterView<'a>) -> Handshakes<'a> {
    let mut handshakes = Handshakes::new();
    for list in v.peer_lists().iter() {
        for ip in list.lines().filter(|(_, p)| p.handshake).filter_map(|(_, p)| p.ip) {
            handshakes.extend(list.reported_by.iter().map(|(_, n)| (&n.id, ip)));
        }
    }
    handshakes
}

/// Whether a handshake between the two nodes is already in progress.
fn is_handshake_in_progress(
    handshakes: &Handshakes<'_>,
    a: &MemberNode<'_, '_>,
    b: &MemberNode<'_, '_>,
) -> bool {
    let has_handshake =
        |n: &NodeReport, other: &Member<'_>| other.pod.ip.is_some_and(|ip| handshakes.contains(&(&n.id, ip)));
    has_handshake(a.1, b.0) || has_handshake(b.1, a.0)
}

/// Whether `CLUSTER MEET` is sent to `first` rather than `second`. An isolated node is preferred, so that it
/// meets all its peers in one batch of commands. If new nodes already know each other, the command goes to the
/// established node instead.
fn sends_meet_to_first(v: &ClusterView<'_>, first: &NodeReport, second: &NodeReport) -> bool {
    if first.is_isolated() || second.is_isolated() {
        return first.is_isolated();
    }
    let in_new_group = v.snapshot.recorded.formation_complete && is_in_empty_group(v, first);
    !in_new_group
}

/// Whether the two nodes may be introduced to each other. The cases are listed at the top of this file.
fn can_introduce(v: &ClusterView<'_>, a: &MemberNode<'_, '_>, b: &MemberNode<'_, '_>) -> bool {
    let formed = v.snapshot.recorded.formation_complete;
    if have_common_peer(a.1, b.1) {
        return true;
    }
    let is_new = |(m, n): &MemberNode<'_, '_>| {
        m.is_unused() || if formed { is_in_empty_group(v, n) } else { n.is_isolated() && n.keys == 0 }
    };
    let claim_same_slots = claims_listed_slots(a.1, b.1) || claims_listed_slots(b.1, a.1);
    if !claim_same_slots && (is_new(a) || is_new(b)) {
        return true;
    }
    !formed && is_split_formation(a.1, b.1)
}

/// Whether one node lists the other, or both list a common node.
fn have_common_peer(a: &NodeReport, b: &NodeReport) -> bool {
    let mut known = a.peers.iter().filter(|(_, p)| !p.handshake);
    a.peers.get(&b.id).is_some_and(|p| !p.handshake)
        || (!b.is_isolated() && known.any(|(id, _)| b.peers.contains_key(id)))
}

/// Whether the node and all nodes that it lists are empty: new nodes that are connected only to
/// each other.
fn is_in_empty_group(v: &ClusterView<'_>, n: &NodeReport) -> bool {
    let empty = |n: &NodeReport| n.slots().is_empty() && n.keys == 0;
    let mut known = n.peers.iter().filter(|(_, p)| !p.handshake);
    empty(n)
        && known.all(|(id, p)| p.slots.is_empty() && v.by_id(id).and_then(Member::node).is_some_and(empty))
}

/// Whether the network was partitioned during formation: both sides belong to this cluster, hold no
/// keys and own disjoint slots.
fn is_split_formation(a: &NodeReport, b: &NodeReport) -> bool {
    let known_slots = |n: &NodeReport| {
        n.peers.values().filter(|p| !p.handshake).fold(n.slots().clone(), |all, p| all.or(&p.slots))
    };
    a.keys == 0 && b.keys == 0 && !known_slots(a).overlaps(&known_slots(b))
}

/// Whether `a` owns slots that `b` still lists for another node, such as a dead owner that is not
/// forgotten yet. Introducing them now would create conflicting claims.
///
/// The executor would reject such a step too, but that failure would skip the shard's remaining steps in this
/// pass.
fn claims_listed_slots(a: &NodeReport, b: &NodeReport) -> bool {
    let mut others = b.peers.iter().filter(|(id, p)| !p.handshake && **id != a.id);
    !a.slots().is_empty()
        && (b.slots().overlaps(a.slots()) || others.any(|(_, p)| p.slots.overlaps(a.slots())))
}

/// Returns a problem for an isolated node with slots or keys, which must not be merged into an
/// established cluster. This does not apply to a cluster's last remaining node, which is expected to be
/// isolated.
fn refuse_isolated_node_with_data(v: &ClusterView<'_>, m: &Member<'_>, n: &NodeReport) -> Option<Blocked> {
    let has_other_data =
        || v.responding().any(|(o, other)| o.pod.uid != m.pod.uid && !is_in_empty_group(v, other));
    let must_not_join =
        v.snapshot.recorded.formation_complete && n.is_isolated() && !m.is_unused() && has_other_data();
    must_not_join.then(|| {
let (slots, keys) = (format_count(n.slots().len(), "slot"), format_count(n.keys, "key"));
// The general remedy is the next step, because it says to save the keys first.
        let problem = format!(
            "{} is isolated but has {slots} and {keys}, so it cannot join the cluster; delete the Pod to replace it",
            m.pod.name
        );
Blocked::new(BlockReason::NotEmpty, Some(m.pod.shard), problem)
    })
}
