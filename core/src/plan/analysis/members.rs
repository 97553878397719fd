//! State of the members: which stay, which leave, and which hold obsolete data.

use crate::model::history::UNREACHABLE_MS;
use crate::model::{
    Moment, NodeId, NodeReport, Observed, Peer, Phase, ProbeFailure, Reason, Role, Shard, WorkerName,
};
use crate::plan::analysis::missing_primaries::election_quorum;
use crate::plan::analysis::shards::has_slots;
use crate::plan::analysis::slot_ownership;
use crate::plan::analysis::users::UserRules;
use crate::view::peer_lists::PeerList;
use crate::view::{ClusterView, Member};

/// The most data of a shard whose members on a lost worker are replaced early, in bytes. Its full
/// sync takes a few seconds at most.
const SMALL_SHARD_BYTES: u64 = 256 << 20;

/// How long such a member has to be unreachable, in milliseconds.
const SMALL_SHARD_PATIENCE_MS: i64 = 1000;

/// How long backups give way to a member that finds no room, in milliseconds.
const ROOM_PATIENCE_MS: i64 = 60_000;

/// Returns the copies that a shard has or will have: members that stay, and are neither missing nor
/// stale.
pub(crate) fn expected_members<'v, 'a>(
    v: &'v ClusterView<'a>,
    shard: Shard,
) -> impl Iterator<Item = &'v Member<'a>> {
    v.staying(shard).filter(|m| !m.is_stale() && !is_missing(v, m))
}

/// Whether the member is stale, or retired without slots. It counts as removed: what follows its
/// removal need not wait for it.
pub(crate) fn is_leaving(m: &Member<'_>) -> bool {
    m.is_stale() || is_retired(m)
}

/// Whether the node owns no slots and is excluded from elections, as is one that is marked as
/// stale.
pub(crate) fn is_retired(m: &Member<'_>) -> bool {
    m.node().is_some_and(|n| n.is_retiring() && n.slots().is_empty())
}

/// Returns the workers with a missing member. New members are not placed there, whatever Kubernetes
/// still reports about these workers.
pub(crate) fn workers_with_missing_members<'a>(v: &ClusterView<'a>) -> impl Iterator<Item = &'a WorkerName> {
    // The Pod of a member that was given up stays until its worker returns.
    let is_left_behind =
        |m: &Member<'_>| m.pod.terminating && v.snapshot.is_unacknowledged(m.pod) && !v.is_alive(m);
    let lost = v.all_members().filter(move |m| (m.is_staying() && is_missing(v, m)) || is_left_behind(m));
    lost.filter_map(|m| m.pod.worker.as_ref())
}

/// Whether the member needs a replacement because it is unreachable, both for this operator and for
/// the majority of the slot owners. That takes long, unless its worker is lost and a needless full
/// sync would cost little.
pub(crate) fn is_missing(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    let has_no_reply = *m.observed == Observed::Unreachable(ProbeFailure::Timeout);
    if !(has_no_reply && v.snapshot.recorded.formation_complete && m.pod.phase == Phase::Running) {
        return false;
    }
    let Some((_, primary)) = v.primary(m.pod.shard) else { return false };
    let is_host_lost = v.snapshot.is_unacknowledged(m.pod);
    let is_small = primary.memory.is_some_and(|memory| memory.data <= SMALL_SHARD_BYTES);
    let patience = if is_host_lost && is_small { SMALL_SHARD_PATIENCE_MS } else { UNREACHABLE_MS };
    let counts_on = |p: &Peer| p.ip == m.pod.ip && if is_host_lost { p.is_reached() } else { !p.failed };
    let without_it = v.peer_lists().iter().filter(|list| !list.lines().any(|(_, p)| counts_on(p)));
    v.snapshot.history.silent_for_ms(&m.pod.uid, v.snapshot.now) >= patience
        && without_it.map(PeerList::witnesses).sum::<usize>() >= election_quorum(v)
}

/// Whether a quota or the scheduler has refused a new member a short while ago. A backup then gives
/// up its Pod. If that does not help in time, the room was not in its way, and backups go on.
pub(crate) fn has_just_found_no_room(v: &ClusterView<'_>) -> bool {
    let is_recent = |since: Moment| v.snapshot.now.since(since) < ROOM_PATIENCE_MS;
    let is_needed = |m: &&Member<'_>| !m.is_prestarted() && m.pod.placement.replaces.is_none();
    let mut needed = v.all_members().filter(is_needed);
    v.snapshot.history.quota_refusals.is_some_and(|refusals| is_recent(refusals.first))
        || needed.any(|m| m.pod.is_unschedulable() && is_recent(m.pod.created))
}

/// Whether the node has not replied to this operator for long.
pub(crate) fn is_silent(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    *m.observed == Observed::Unreachable(ProbeFailure::Timeout)
        && v.snapshot.history.silent_for_ms(&m.pod.uid, v.snapshot.now) >= UNREACHABLE_MS
}

/// Whether slots may still be on their way to or from the member. The partly migrated slots of a
/// replica are those of its primary, and do not count when that has no Pod.
pub(crate) fn has_migrating_slots(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    let without_primary = m.link().is_some_and(|(of, _)| v.by_id(of).is_none());
    !without_primary && m.node().is_some_and(NodeReport::is_moving_slots)
}

/// Whether this is a disconnected replica whose primary has no Pod and is listed without slots.
pub(crate) fn replicates_no_slot_owner(v: &ClusterView<'_>, role: &Role) -> bool {
    let missing = |of: &NodeId| v.by_id(of).is_none() && v.listed_slots(of).is_empty();
    matches!(role, Role::Replica { of, link } if !link.up && !link.syncing && missing(of))
}

/// Whether the data of the member is of no use any more.
pub(crate) fn holds_obsolete_data(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    let Some(node) = m.node() else { return false };
    let shard = m.pod.shard;
    let is_shard_removed = || !v.snapshot.desired.wants(shard) && !has_slots(v, shard);
    let alone = match &node.role {
        // Otherwise the member may hold all that is left of the shard, or be about to get its first
        // slots.
        Role::Primary { slots } => {
            let has_other_owner = v.primary(shard).is_some_and(|(_, n)| n.id != node.id);
            // The keys of a partly migrated slot are on its target before that owns it.
            let is_left_over = || is_shard_removed() && !v.responding().any(|(_, n)| n.is_moving_slots());
            slots.is_empty() && (has_other_owner || is_left_over())
        }
        // In a shard that has an owner, the replica is attached to that owner instead.
        role @ Role::Replica { .. } => is_shard_removed() && replicates_no_slot_owner(v, role),
    };
    // Slots that are being imported go to the current owner of the shard by now.
    let busy = if m.link().is_none() { node.is_exporting_slots() } else { has_migrating_slots(v, m) };
    let idle = node.keys > 0 && !node.loading && !node.is_isolated() && !busy;
    v.snapshot.recorded.formation_complete && alone && idle && v.owned_slots().is_all()
}

/// Returns why the member must be recreated before its shard gets slots. It holds no data, so it
/// needs no replacement first.
pub(crate) fn reason_to_recreate(v: &ClusterView<'_>, m: &Member<'_>) -> Option<&'static str> {
    let (s, shard) = (v.snapshot, m.pod.shard);
    let node = m.node().filter(|node| node.keys == 0 && s.desired.wants(shard))?;
    let is_outdated = s.recorded.formation_complete && s.is_outdated(m.pod);
    let reason = if is_outdated && slot_ownership::is_too_old(v, node) {
        "it has an outdated spec and cannot read the keys that its shard will get"
    } else if is_outdated && slot_ownership::checked_moves(v).is_err_and(|short| short.shard == shard) {
        "it has an outdated spec and no room for the keys that its shard will get"
    } else if v.replacement_reason(m) == Some(Reason::Evacuate) && s.has_schedulable_worker() {
        // A shard without slots has no Ready Pod, so its disruption budget allows no eviction.
        "it is empty, and its worker is draining"
    } else {
        return None;
    };
    let is_moving = v.staying(shard).filter_map(Member::node).any(NodeReport::is_moving_slots);
    (!has_slots(v, shard) && !is_moving).then_some(reason)
}

/// Returns whether the member serves as it should, or else what is wrong.
pub(crate) fn check_serving(
    v: &ClusterView<'_>,
    user_rules: &UserRules<'_, '_>,
    member: &Member<'_>,
    node: &NodeReport,
) -> Result<(), &'static str> {
    if node.loading {
        return Err("it is loading its data");
    }
    if !node.replication_enabled {
        return Err("replication is not enabled yet");
    }
    if user_rules.is_closed(node) {
        return Err("its shard is closed until its data is loaded");
    }
    // A member that is already in service stays in service while a user changes.
    if !member.is_in_service() && !user_rules.has_all_users(node) {
        return Err("users of the spec are missing");
    }
    if member.is_stale() {
        return Err("it is stale");
    }
    if node.is_retiring() {
        return Err("it is retired");
    }
    if !node.state_ok {
        return Err("it reports the cluster as down");
    }
    let Some((primary, owner)) = v.primary(member.pod.shard) else {
        return Err("its shard has no primary");
    };
    if primary.pod.uid != member.pod.uid && !crate::view::member::is_in_sync_with(member, owner) {
        return Err("it is not in sync with its primary");
    }
    if v.peer_lists().count_if_all_owners(&node.id, |p| p.is_some_and(|p| !p.handshake)).is_some() {
        Ok(())
    } else {
        Err("not all primaries know it")
    }
}
