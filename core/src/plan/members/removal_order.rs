//! The removal order for a shard with a surplus copy. Wherever possible, the remaining members keep the data
//! on more than one worker.

use std::collections::BTreeSet;

use crate::model::follower::Standing;
use crate::model::valkey_config::CLUSTER_DATABASES;
use crate::model::{NodeReport, Phase, PodName, Reason, Shard, WorkerName};
use crate::plan::analysis::addresses::connections::is_still_redirecting;
use crate::plan::analysis::failover_candidates::{failover_candidates, last_resort_candidates};
use crate::plan::analysis::lag::{is_superseded, replicas_needed_without};
use crate::plan::analysis::shard_memory::is_too_fragmented_to_follow;
use crate::plan::analysis::{addresses, members, prestarted};
use crate::view::{ClusterView, Member};

/// The next action for a shard with a surplus copy.
pub(crate) enum Removal<'v, 'a> {
    /// Delete this member, which never joined the cluster and holds no data.
    DeleteNeverJoined(&'v Member<'a>),
    /// Run a planned failover before removing a replica.
    HandOverFirst,
    /// Keep this replica until its replacement is in sync. This is reported as a wait, not a problem.
    WaitForReplacement(&'v Member<'a>),
    /// Keep this replica, because too few other replicas are in sync.
    WouldLoseCopy { replica: &'v Member<'a>, others_in_sync: usize },
    /// Keep this replica until the pending copy is in sync. Otherwise all synced copies would be on one
    /// worker.
    WaitForSpread { replica: &'v Member<'a>, pending: &'v PodName },
    /// Delete this replica, which is already retired, provided that this many others are connected.
    Delete { replica: &'v Member<'a>, others: u16 },
    /// Retire this replica as the first step of its removal.
    Retire(&'v Member<'a>),
}

/// Decides the next action for a shard with a surplus copy. Returns `None` while the shard has no
/// primary or no replica to remove.
pub(crate) fn next_removal<'v, 'a>(v: &'v ClusterView<'a>, shard: Shard) -> Option<Removal<'v, 'a>> {
    let (primary, primary_node) = v.primary(shard)?;
    let never_joined =
        removable_members(v, shard).filter(|m| never_started(m) || m.is_unused() || cannot_join(m));
    if let Some(member) = never_joined.max_by_key(|m| m.pod.index) {
        return Some(Removal::DeleteNeverJoined(member));
    }
    let replacing = is_replacing(v, shard);
    if replacing && must_hand_over_first(v, shard, primary) {
        return Some(Removal::HandOverFirst);
    }
    let replica = next_replica_to_remove(v, shard, primary_node)?;
    let Some(others) = replicas_needed_without(v, shard, replica) else {
        let others_in_sync = v.synced_replicas(shard).iter().filter(|m| m.pod.uid != replica.pod.uid).count();
        return Some(if replacing || is_dispensable_on_flapping_worker(v, replica) {
            Removal::WaitForReplacement(replica)
        } else {
            Removal::WouldLoseCopy { replica, others_in_sync }
        });
    };
    if let Some(pending) = pending_copy_on_other_worker(v, shard, replica) {
        return Some(Removal::WaitForSpread { replica, pending });
    }
    let retired = replica.node().is_some_and(NodeReport::is_retiring);
    Some(if retired { Removal::Delete { replica, others } } else { Removal::Retire(replica) })
}

/// Whether any of the shard's members needs replacing. If so, that member is removed rather than the
/// extra member, which is its replacement.
pub(crate) fn is_replacing(v: &ClusterView<'_>, shard: Shard) -> bool {
    v.staying(shard).any(|m| v.replacement_reason(m).is_some())
}

/// Returns the members that may be removed: those that need replacement, or else those on flapping workers, or else
/// all.
fn removable_members<'v, 'a>(v: &'v ClusterView<'a>, shard: Shard) -> impl Iterator<Item = &'v Member<'a>> {
    let replacing = is_replacing(v, shard);
    let has_flapping = v.staying(shard).any(|m| is_dispensable_on_flapping_worker(v, m));
    v.staying(shard).filter(move |m| {
        if replacing {
            v.replacement_reason(m).is_some()
        } else {
            !has_flapping || is_dispensable_on_flapping_worker(v, m)
        }
    })
}

/// Whether the replica's worker keeps dropping out, and each of the shard's copies has a worker of its own without it,
/// at least one of them reliable. If it stayed, every outage would start a replacement, and every return would cancel that.
fn is_dispensable_on_flapping_worker(v: &ClusterView<'_>, replica: &Member<'_>) -> bool {
    let s = v.snapshot;
    let incidents = replica.pod.worker.as_ref().and_then(|worker| s.history.unreliable_workers.get(worker));
    if replica.link().is_none() || !incidents.is_some_and(|incidents| incidents.is_recurring(s.now)) {
        return false;
    }
    let others = v.staying(replica.pod.shard).filter(|m| m.pod.worker != replica.pod.worker);
    let workers: BTreeSet<_> = others.filter_map(|m| m.pod.worker.as_ref()).collect();
    workers.len() >= s.desired.copies() && workers.iter().any(|worker| s.unreliable_until(worker).is_none())
}

/// Whether the primary leaves before the next replica, and has a successor. A successor counts even
/// if clients cannot reach it yet, or it has only just synced. If the spread is at stake, so does one that cannot win an
/// election yet.
fn must_hand_over_first(v: &ClusterView<'_>, shard: Shard, primary: &Member<'_>) -> bool {
    let is_spread_at_stake = is_replica_needed_for_spread(v, shard, primary);
    let successors = || {
        let synced = v.synced_replicas(shard).iter().filter(|m| is_spread_at_stake || !m.is_in_service());
        last_resort_candidates(v, shard).into_iter().chain(synced)
    };
    (is_spread_at_stake || should_redirect_early(v, primary))
        && is_primary_next(v, shard, primary)
        && successors().any(|m| v.replacement_reason(m).is_none())
}

/// Whether no container of the Pod has started yet.
pub(crate) fn never_started(m: &Member<'_>) -> bool {
    m.pod.phase == Phase::Pending
}

/// Whether the member is stuck without ever having been attached to its primary.
fn cannot_join(m: &Member<'_>) -> bool {
    m.standing() == Standing::Stuck && m.node().is_some() && m.link().is_none()
}

/// Ranks replicas for removal. Fields are compared in order, and the highest rank is removed first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
#[expect(clippy::struct_excessive_bools, reason = "independent sort criteria")]
struct RemovalRank {
    is_retired: bool,
    /// The replica cannot keep up, and others have more data.
    is_superseded: bool,
    /// Removing the replica does not leave all synced copies on one worker.
    keeps_copies_apart: bool,
    is_out_of_sync: bool,
    is_on_draining_worker: bool,
    /// The replica has no clients left to redirect.
    can_exit_at_once: bool,
    /// How many members of this shard run on the replica's worker.
    members_on_worker: usize,
    index: u16,
}

fn next_replica_to_remove<'v, 'a>(
    v: &'v ClusterView<'a>,
    shard: Shard,
    primary: &NodeReport,
) -> Option<&'v Member<'a>> {
    let replicas = removable_members(v, shard)
        .filter(|m| m.node().is_some_and(|node| node.id != primary.id && node.slots().is_empty()));
    replicas.max_by_key(|replica| RemovalRank {
        is_retired: replica.node().is_some_and(NodeReport::is_retiring),
        is_superseded: is_superseded(v, replica),
        keeps_copies_apart: only_remaining_worker(v, shard, replica).is_none(),
        is_out_of_sync: !has_synced_data(v, replica),
        is_on_draining_worker: v.replacement_reason(replica) == Some(Reason::Evacuate),
        can_exit_at_once: !replica.node().is_some_and(|node| is_still_redirecting(v, node)),
        members_on_worker: v.staying(shard).filter(|m| m.pod.worker == replica.pod.worker).count(),
        index: replica.pod.index,
    })
}

/// Whether the primary should be replaced before the next replica.
fn primary_should_go_first(v: &ClusterView<'_>, shard: Shard, primary: &Member<'_>) -> bool {
    is_replica_needed_for_spread(v, shard, primary) || should_redirect_early(v, primary)
}

/// Whether removing the next replica would leave all synced copies on one worker, and removing the
/// primary would not.
fn is_replica_needed_for_spread(v: &ClusterView<'_>, shard: Shard, primary: &Member<'_>) -> bool {
    let Some(primary_node) = primary.node() else { return false };
    let Some(replica) = next_replica_to_remove(v, shard, primary_node) else { return false };
    let is_retired = replica.node().is_some_and(NodeReport::is_retiring);
    if is_retired || v.replacement_reason(replica) == Some(Reason::Evacuate) {
        return false;
    }
    has_synced_data(v, replica)
        && only_remaining_worker(v, shard, replica).is_some()
        && only_remaining_worker(v, shard, primary).is_none()
}

/// Returns the copy on another worker that must sync before this member is removed. Removing the member
/// earlier would leave all synced copies on one worker.
fn pending_copy_on_other_worker<'v>(
    v: &'v ClusterView<'_>,
    shard: Shard,
    member: &Member<'_>,
) -> Option<&'v PodName> {
    let worker = only_remaining_worker(v, shard, member)?;
    for other in members::expected_members(v, shard) {
        let will_stay = !members::is_leaving(other) && v.replacement_reason(other).is_none();
        if will_stay && !has_synced_data(v, other) && is_on_other_worker(other, worker) {
            return Some(&other.pod.name);
        }
    }
    None
}

/// Returns the worker that would hold every remaining synced copy if this member, which runs
/// elsewhere, were removed.
fn only_remaining_worker<'v>(
    v: &'v ClusterView<'_>,
    shard: Shard,
    removed: &Member<'_>,
) -> Option<&'v WorkerName> {
    let mut copies: Vec<_> = v.staying(shard).collect();
    // A terminating primary counts, too: it may serve until its replacement is in sync.
    if let Some((primary, _)) = v.primary(shard)
        && !primary.is_staying()
    {
        copies.push(primary);
    }
    copies.retain(|m| m.pod.uid != removed.pod.uid && has_synced_data(v, m));
    let worker = copies.first()?.pod.worker.as_ref()?;
    let all_share_worker = copies.len() > 1 && !copies.iter().any(|m| is_on_other_worker(m, worker));
    if all_share_worker && is_on_other_worker(removed, worker) { Some(worker) } else { None }
}

/// Whether the member is the primary of its shard or in sync with it.
fn has_synced_data(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    let is_primary = v.primary(m.pod.shard).is_some_and(|(p, _)| p.pod.uid == m.pod.uid);
    is_primary || v.synced_replicas(m.pod.shard).iter().any(|s| s.pod.uid == m.pod.uid)
}

fn is_on_other_worker(m: &Member<'_>, worker: &WorkerName) -> bool {
    m.pod.worker.as_ref().is_some_and(|w| w != worker)
}

/// Returns the replica that takes over, if the primary is the next member to replace.
pub(crate) fn primary_successor<'v, 'a>(
    v: &'v ClusterView<'a>,
    shard: Shard,
    primary: &Member<'a>,
) -> Option<&'v Member<'a>> {
    let best = failover_candidates(v, shard).first().copied()?;
    if v.replacement_reason(best).is_some() || !is_primary_next(v, shard, primary) {
        return None;
    }
    Some(best)
}

/// Whether the primary is the next member to replace.
fn is_primary_next(v: &ClusterView<'_>, shard: Shard, primary: &Member<'_>) -> bool {
    let Some(reason) = v.replacement_reason(primary) else { return false };
    if !primary.is_staying() {
        return false;
    }
    if reason == Reason::Evacuate {
        return true;
    }
    let has_spare_copy = v.synced_replicas(shard).len() >= copies_without_replacement(v, shard);
    if !has_spare_copy {
        return false;
    }
    let mut others = v.staying(shard).filter(|m| m.pod.uid != primary.pod.uid);
    let is_last_to_replace = others.all(|m| v.replacement_reason(m).is_none());
    is_last_to_replace || primary_should_go_first(v, shard, primary)
}

/// Whether the primary should fail over before its replicas are replaced. Without stable addresses, a former primary
/// must keep redirecting clients for a while before it exits. If replacement Pods cannot currently be prestarted, the
/// next Pod would have to wait for that exit. Failing over first lets the redirects overlap with the replacement of the
/// replicas. The old members must then replicate from the new primary, so all members need the same version, database
/// count and memory limit, no modules, and room for its writes.
fn should_redirect_early(v: &ClusterView<'_>, primary: &Member<'_>) -> bool {
    if addresses::are_enabled(v) || !prestarted::is_prestart_suspended(v) {
        return false;
    }
    v.staying(primary.pod.shard).all(|member| {
        let (Some(node), Some(primary_node)) = (member.node(), primary.node()) else { return false };
        node.version == primary_node.version
            && member.pod.module_paths.is_empty()
            && node.config.get(CLUSTER_DATABASES) == primary_node.config.get(CLUSTER_DATABASES)
            && member.pod.memory_limit == primary.pod.memory_limit
            && !is_too_fragmented_to_follow(v, member)
    })
}

/// Returns how many copies the shard should have, excluding any replacement. A shard that is being removed does
/// not regain lost copies, so only its members that need replacing count (at least 1, at most the usual number),
/// unless a differing replica is being replaced.
pub(crate) fn copies_without_replacement(v: &ClusterView<'_>, shard: Shard) -> usize {
    let desired = &v.snapshot.desired;
    let is_repairing = || v.staying(shard).any(|m| v.replacement_reason(m) == Some(Reason::Diverged));
    if desired.wants(shard) || is_repairing() {
        return desired.copies();
    }
    let outdated = members::expected_members(v, shard).filter(|m| v.replacement_reason(m).is_some());
    outdated.count().clamp(1, desired.copies())
}
