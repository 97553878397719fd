//! Member state: which members are staying, which are leaving, and which hold obsolete data.

use std::time::Duration;

use crate::model::follower::Standing;
use crate::model::history::UNREACHABLE;
use crate::model::{NodeReport, Observed, Peer, Phase, ProbeFailure, Reason, Role, Shard, WorkerName};
use crate::plan::analysis::quorum::{election_quorum, has_responding_majority};
use crate::plan::analysis::shards::has_slots;
use crate::plan::analysis::slot_ownership;
use crate::plan::analysis::users::UserRules;
use crate::view::{ClusterView, Member};

/// The maximum size of a shard whose members on a lost worker are replaced early, in bytes. Its full
/// sync takes a few seconds at most.
const SMALL_SHARD_BYTES: u64 = 256 << 20;

/// How long a small shard's member must be unreachable before it is replaced early.
const SMALL_SHARD_TIMEOUT: Duration = Duration::from_secs(1);

/// The number of outages in a row for which a worker's members are replaced early.
const MAX_EARLY_REPLACEMENTS: u32 = 3;

/// How long a replica must be unreachable if most slot owners still reach it.
const CUT_OFF: Duration = Duration::from_secs(30);

/// How long backups are suspended to free capacity for a member that a quota or the scheduler rejects.
const BACKUP_YIELD: Duration = Duration::from_mins(1);

/// Returns a shard's current and future copies: members that are not stopping, exited, missing or stale.
pub(crate) fn expected_members<'v, 'a>(
    v: &'v ClusterView<'a>,
    shard: Shard,
) -> impl Iterator<Item = &'v Member<'a>> {
    v.staying(shard).filter(|m| !m.is_stale() && !is_missing(v, m))
}

/// Whether the member is stale or retired (see `is_retired`). It counts as already removed, so later steps need not
/// wait for its deletion.
pub(crate) fn is_leaving(m: &Member<'_>) -> bool {
    m.is_stale() || is_retired(m)
}

/// Whether the node owns no slots and is excluded from elections. This includes nodes marked as stale.
pub(crate) fn is_retired(m: &Member<'_>) -> bool {
    m.node().is_some_and(|n| n.is_retiring() && n.slots().is_empty())
}

/// Returns the workers with a missing member. New members are not placed there, whatever Kubernetes
/// still reports about these workers.
pub(crate) fn workers_with_missing_members<'a>(v: &ClusterView<'a>) -> impl Iterator<Item = &'a WorkerName> {
    let lost = v
        .all_members()
        .filter(move |m| (m.is_staying() && is_missing(v, m)) || is_terminating_on_lost_worker(v, m));
    lost.filter_map(|m| m.pod.worker.as_ref())
}

/// Whether the Pod was deleted on a lost worker. It stays terminating until the worker returns.
fn is_terminating_on_lost_worker(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    m.pod.terminating && v.snapshot.is_unacknowledged(m.pod) && !v.is_alive(m)
}

/// Whether the member needs a replacement because neither the operator nor a majority of the slot owners can
/// reach it. This normally takes `UNREACHABLE`, but only `SMALL_SHARD_TIMEOUT` if its worker is lost
/// and the shard is so small that replacing it needlessly costs little. A replica that only the operator and its
/// primary have lost is missing too, after `CUT_OFF`.
pub(crate) fn is_missing(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    let has_no_reply = *m.observed == Observed::Unreachable(ProbeFailure::Timeout);
    if !(has_no_reply && v.snapshot.recorded.formation_complete && m.pod.phase == Phase::Running) {
        return false;
    }
    let Some((_, primary)) = v.primary(m.pod.shard) else { return false };
    // On a slow link, a node that loads a sync can be silent for long. The primary notices if it has died.
    if primary.syncs.is_forked && primary.syncs.receivers.contains(&m.pod.ip) {
        return false;
    }
    let is_host_lost = v.snapshot.is_unacknowledged(m.pod);
    let is_small = primary.memory.is_some_and(|memory| memory.data <= SMALL_SHARD_BYTES);
    let is_replaced_early = is_host_lost && is_small && !have_replacements_failed(v, m);
    let timeout = if is_replaced_early { SMALL_SHARD_TIMEOUT } else { UNREACHABLE };
    let unreachable_for = v.snapshot.history.unreachable_for(&m.pod.uid, v.snapshot.now);
    if unreachable_for < timeout {
        return false;
    }
    if unreachable_for >= CUT_OFF && is_cut_off_from(m, primary) && has_responding_majority(v) {
        return true;
    }
    let mut witnesses = 0;
    for list in v.peer_lists().iter() {
        let mut entries = list.lines().map(|(_, peer)| peer).filter(|peer| peer.ip == m.pod.ip);
        // If its host is lost, the peers need not have marked it as failed yet.
        let has_lost_contact =
            if is_host_lost { !entries.any(Peer::is_reached) } else { entries.all(|peer| peer.failed) };
        if has_lost_contact {
            witnesses += list.witnesses();
        }
    }
    witnesses >= election_quorum(v)
}

/// Whether early replacements have not helped: the member has outlasted several outages of its worker, or a copy
/// there is stuck, and so its shard follows the backoff for stuck replicas.
fn have_replacements_failed(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    let incidents =
        m.pod.worker.as_ref().and_then(|worker| v.snapshot.history.unreliable_workers.get(worker));
    let mut on_worker = v.staying(m.pod.shard).filter(|other| other.pod.worker == m.pod.worker);
    incidents.is_some_and(|incidents| incidents.count > MAX_EARLY_REPLACEMENTS)
        || on_worker.any(|other| other.standing() == Standing::Stuck)
}

/// Whether the primary neither sends this member its writes nor reaches it on the cluster bus.
fn is_cut_off_from(m: &Member<'_>, primary: &NodeReport) -> bool {
    !m.pod.ip.is_some_and(|ip| primary.online_replicas.contains(&ip))
        && !primary.peers.values().any(|peer| peer.ip == m.pod.ip && peer.is_reached())
}

/// Whether a quota or the scheduler recently rejected a new member. A running backup's Pod is then deleted to free
/// capacity. If the member is still rejected after `BACKUP_YIELD`, the backup was not the cause, and backups
/// resume.
pub(crate) fn recently_lacked_capacity(v: &ClusterView<'_>) -> bool {
    let s = v.snapshot;
    if s.history.quota_refusals.is_some_and(|refusals| s.now.duration_since(refusals.first) < BACKUP_YIELD) {
        return true;
    }
    let mut required_members = v.all_members().filter(|m| !m.is_optional());
    required_members.any(|m| m.pod.is_unschedulable() && s.now.duration_since(m.pod.created) < BACKUP_YIELD)
}

/// Whether the node has not responded to this operator for a long time.
pub(crate) fn is_long_unresponsive(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    v.snapshot.timed_out_for(m.pod).is_some_and(|time| time >= UNREACHABLE)
}

/// Whether slots may still be migrating to or from the member. A replica only mirrors its primary's partly migrated
/// slots, so they are ignored if that primary is not a responsive member.
pub(crate) fn has_migrating_slots(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    let without_primary = m.link().is_some_and(|(of, _)| v.by_id(of).is_none());
    !without_primary && m.node().is_some_and(NodeReport::is_moving_slots)
}

/// Whether this is a disconnected replica whose primary is not a responsive member and, according to the peer
/// lists, has no slots.
pub(crate) fn replicates_no_slot_owner(v: &ClusterView<'_>, role: &Role) -> bool {
    let Role::Replica { of: primary, link } = role else { return false };
    !link.up && !link.syncing && v.by_id(primary).is_none() && v.listed_slots(primary).is_empty()
}

/// Whether the member's data is no longer needed.
pub(crate) fn holds_obsolete_data(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    let Some(node) = m.node() else { return false };
    if !v.snapshot.recorded.formation_complete || node.keys == 0 || node.loading || node.is_isolated() {
        return false;
    }
    let is_leftover = match &node.role {
        Role::Primary { .. } => is_left_over_primary(v, m.pod.shard, node),
        // If its shard still has a primary, the replica is kept and attached to that primary.
        Role::Replica { .. } => {
            is_shard_removed(v, m.pod.shard)
                && replicates_no_slot_owner(v, &node.role)
                && !has_migrating_slots(v, m)
        }
    };
    is_leftover && v.owned_slots().is_all()
}

/// Whether a primary has no slots, and its shard has another owner or was removed. Having no slots is not enough:
/// such a primary may hold the shard's only remaining data, or be about to get its first slots.
fn is_left_over_primary(v: &ClusterView<'_>, shard: Shard, node: &NodeReport) -> bool {
    // Ignore incoming migrations: those slots now go to the shard's current primary.
    if !node.slots().is_empty() || node.is_exporting_slots() {
        return false;
    }
    if v.primary(shard).is_some_and(|(_, owner)| owner.id != node.id) {
        return true;
    }
    // The keys of a partly migrated slot reach the target before it owns the slot.
    is_shard_removed(v, shard) && !v.responding().any(|(_, other)| other.is_moving_slots())
}

fn is_shard_removed(v: &ClusterView<'_>, shard: Shard) -> bool {
    !v.snapshot.desired.wants(shard) && !has_slots(v, shard)
}

/// Returns why the member must be recreated before its shard gets slots. It holds no data, so it
/// needs no replacement first.
pub(crate) fn reason_to_recreate(v: &ClusterView<'_>, m: &Member<'_>) -> Option<&'static str> {
    let (s, shard) = (v.snapshot, m.pod.shard);
    let node = m.node()?;
    if node.keys > 0 || !s.desired.wants(shard) {
        return None;
    }
    let is_outdated = s.recorded.formation_complete && s.is_outdated(m.pod);
    let reason = if is_outdated && slot_ownership::cannot_read_existing_keys(v, node) {
        "it has an outdated spec and cannot read the keys that its shard will receive"
    } else if is_outdated && slot_ownership::checked_moves(v).is_err_and(|shortage| shortage.shard == shard) {
        "it has an outdated spec and too little memory for the keys that its shard will receive"
    } else if v.replacement_reason(m) == Some(Reason::Evacuate) && s.has_schedulable_worker() {
        // A shard without slots has no Ready Pod, so its disruption budget allows no eviction.
        "it is empty, and its worker is draining"
    } else {
        return None;
    };
    let is_moving = v.staying(shard).filter_map(Member::node).any(NodeReport::is_moving_slots);
    // During formation, the status does not list the slots of an unresponsive primary yet.
    let has_primary = m.link().is_some_and(|(primary, _)| !v.listed_slots(primary).is_empty());
    if has_slots(v, shard) || has_primary || is_moving {
        return None;
    }
    Some(reason)
}

/// Checks that the member is fit to serve clients, and returns the reason if it is not.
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
        return Err("it is missing users from the spec");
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

/// Whether this member was the primary until it became unresponsive, and has not since been marked as
/// stale or started a full sync.
pub(crate) fn is_deposed(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    match m.node() {
        Some(node) => v.snapshot.history.copies.unresponsive_owners.contains(&node.id),
        None if matches!(m.pod.phase, Phase::Finished { .. }) => false,
        // Without a reply, rely on the label: both `primary` and `deposed` mean that it was the primary.
        None => m.pod.role_label.is_some(),
    }
}
