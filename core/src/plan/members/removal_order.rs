//! Removal order for a shard with a copy too many. The remaining members hold the data on more than
//! one worker wherever that is possible.

use crate::model::{NodeReport, Phase, PodName, Reason, Shard, WorkerName};
use crate::plan::analysis::failover_candidates::{failover_candidates, last_resort_candidates};
use crate::plan::analysis::members;
use crate::view::{ClusterView, Member};

/// What happens next in a shard with a copy too many.
pub(crate) enum Removal<'v, 'a> {
    /// This member is deleted: it never joined the cluster and holds nothing.
    DeleteNeverJoined(&'v Member<'a>),
    /// The primary hands over before a replica is removed.
    HandOverFirst,
    /// This replica stays until its replacement is in sync: a delay, not a refusal.
    WaitForReplacement(&'v Member<'a>),
    /// This replica stays, because too few other replicas are in sync.
    WouldLoseCopy { replica: &'v Member<'a>, others_in_sync: usize },
    /// This replica stays until the pending copy is in sync. Otherwise all synced copies would be
    /// on one worker.
    WaitForSpread { replica: &'v Member<'a>, pending: &'v PodName },
    /// This replica is deleted: it is retired already.
    Delete(&'v Member<'a>),
    /// This replica is retired, which is the first step of its removal.
    Retire(&'v Member<'a>),
}

/// Decides what happens next in a shard with a copy too many. Returns `None` while the shard has no
/// primary or no replica to remove.
pub(crate) fn next_removal<'v, 'a>(v: &'v ClusterView<'a>, shard: Shard) -> Option<Removal<'v, 'a>> {
    let (primary, primary_node) = v.primary(shard)?;
    let replacing = is_replacing(v, shard);
    let may_leave = |m: &&Member<'_>| !replacing || v.replacement_reason(m).is_some();
    let never_joined = v.staying(shard).filter(may_leave).filter(|m| never_started(m) || m.is_unused());
    if let Some(member) = never_joined.max_by_key(|m| m.pod.index) {
        return Some(Removal::DeleteNeverJoined(member));
    }
    // A successor counts even if clients cannot reach it yet.
    let has_successor = || last_resort_candidates(v, shard).iter().any(|m| v.replacement_reason(m).is_none());
    if replacing && primary_should_go_first(v, shard, primary) && is_due(v, shard, primary) && has_successor()
    {
        return Some(Removal::HandOverFirst);
    }
    let replica = next_replica_to_remove(v, shard, primary_node, replacing)?;
    let others_in_sync = v.synced_replicas(shard).iter().filter(|m| m.pod.uid != replica.pod.uid).count();
    if others_in_sync < usize::from(v.snapshot.desired.replicas) {
        return Some(if replacing {
            Removal::WaitForReplacement(replica)
        } else {
            Removal::WouldLoseCopy { replica, others_in_sync }
        });
    }
    if let Some(pending) = pending_copy_on_other_worker(v, shard, replica) {
        return Some(Removal::WaitForSpread { replica, pending });
    }
    let retired = replica.node().is_some_and(NodeReport::is_retiring);
    Some(if retired { Removal::Delete(replica) } else { Removal::Retire(replica) })
}

/// Whether members of the shard are to be replaced. Then one of them leaves, and not the surplus
/// member, which is their replacement.
pub(crate) fn is_replacing(v: &ClusterView<'_>, shard: Shard) -> bool {
    v.staying(shard).any(|m| v.replacement_reason(m).is_some())
}

/// Whether no container of the Pod has started yet.
pub(crate) fn never_started(m: &Member<'_>) -> bool {
    m.pod.phase == Phase::Pending
}

/// Returns the replica to remove next. In order of preference:
///
/// - It is already retired.
/// - Its removal does not leave all synced copies on one worker.
/// - It is not in sync.
/// - It is on a draining worker.
/// - It is on the worker with the most members of this shard.
/// - It has the highest index.
fn next_replica_to_remove<'v, 'a>(
    v: &'v ClusterView<'a>,
    shard: Shard,
    primary: &NodeReport,
    replacing: bool,
) -> Option<&'v Member<'a>> {
    let colocated = |m: &Member<'_>| v.staying(shard).filter(|o| o.pod.worker == m.pod.worker).count();
    v.staying(shard)
        .filter(|m| m.node().is_some_and(|n| n.id != primary.id && n.slots().is_empty()))
        .filter(|m| !replacing || v.replacement_reason(m).is_some())
        .max_by_key(|m| {
            let retiring = m.node().is_some_and(NodeReport::is_retiring);
            let leaving = v.replacement_reason(m) == Some(Reason::Evacuate);
            let apart = only_remaining_worker(v, shard, m).is_none();
            (retiring, apart, !has_synced_data(v, m), leaving, colocated(m), m.pod.index)
        })
}

/// Whether the primary should be replaced before the next replica: removing that replica would
/// leave all synced copies on one worker, and removing the primary would not.
fn primary_should_go_first(v: &ClusterView<'_>, shard: Shard, primary: &Member<'_>) -> bool {
    let next = primary.node().and_then(|p| next_replica_to_remove(v, shard, p, true));
    next.is_some_and(|m| {
        let settled =
            m.node().is_none_or(|n| !n.is_retiring()) && v.replacement_reason(m) != Some(Reason::Evacuate);
        settled
            && has_synced_data(v, m)
            && only_remaining_worker(v, shard, m).is_some()
            && only_remaining_worker(v, shard, primary).is_none()
    })
}

/// Returns the copy on another worker that has to be in sync before this member is removed. Without
/// the member all synced copies would share a worker until then.
fn pending_copy_on_other_worker<'v>(
    v: &'v ClusterView<'_>,
    shard: Shard,
    member: &Member<'_>,
) -> Option<&'v PodName> {
    let place = only_remaining_worker(v, shard, member)?;
    let pending = |m: &&Member<'_>| {
        !has_synced_data(v, m)
            && !members::is_leaving(m)
            && v.replacement_reason(m).is_none()
            && is_elsewhere(m, place)
    };
    members::expected_members(v, shard).find(pending).map(|m| &m.pod.name)
}

/// Returns the worker that would hold every remaining synced copy if this member, which runs
/// elsewhere, were removed.
fn only_remaining_worker<'v>(
    v: &'v ClusterView<'_>,
    shard: Shard,
    without: &Member<'_>,
) -> Option<&'v WorkerName> {
    let stays = |m: &&Member<'_>| m.pod.uid != without.pod.uid && has_synced_data(v, m);
    // A terminating primary counts, too: it may serve until its replacement is in sync.
    let terminating = v.primary(shard).map(|(primary, _)| primary).filter(|primary| !primary.is_staying());
    let left: Vec<_> = v.staying(shard).chain(terminating).filter(stays).collect();
    let place = left.first()?.pod.worker.as_ref()?;
    let all_there = left.len() > 1 && !left.iter().any(|m| is_elsewhere(m, place));
    (all_there && is_elsewhere(without, place)).then_some(place)
}

/// Whether the member is the primary of its shard or in sync with it.
fn has_synced_data(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    let leads = v.primary(m.pod.shard).is_some_and(|(p, _)| p.pod.uid == m.pod.uid);
    leads || v.synced_replicas(m.pod.shard).iter().any(|s| s.pod.uid == m.pod.uid)
}

fn is_elsewhere(m: &Member<'_>, place: &WorkerName) -> bool {
    m.pod.worker.as_ref().is_some_and(|w| w != place)
}

/// Returns the replica that takes over, if the primary is the next member to replace.
pub(crate) fn successor_of_primary<'v, 'a>(
    v: &'v ClusterView<'a>,
    shard: Shard,
    primary: &Member<'a>,
) -> Option<&'v Member<'a>> {
    let first = failover_candidates(v, shard).first().copied();
    first.filter(|m| v.replacement_reason(m).is_none() && is_due(v, shard, primary))
}

/// Whether the primary is the next member to replace.
fn is_due(v: &ClusterView<'_>, shard: Shard, primary: &Member<'_>) -> bool {
    let Some(why) = v.replacement_reason(primary).filter(|_| primary.is_staying()) else { return false };
    let others = v.staying(shard).filter(|m| m.pod.uid != primary.pod.uid);
    let spare = v.synced_replicas(shard).len() >= copies_without_replacement(v, shard);
    let last = || others.into_iter().all(|m| v.replacement_reason(m).is_none());
    why == Reason::Evacuate || (spare && (last() || primary_should_go_first(v, shard, primary)))
}

/// Returns how many copies the shard has without an additional replacement. A shard that gives its
/// slots away gets no more copies, but those that need replacement are replaced.
pub(crate) fn copies_without_replacement(v: &ClusterView<'_>, shard: Shard) -> usize {
    let outdated =
        || members::expected_members(v, shard).filter(|m| v.replacement_reason(m).is_some()).count();
    if v.snapshot.desired.wants(shard) {
        v.snapshot.desired.copies()
    } else {
        outdated().clamp(1, v.snapshot.desired.copies())
    }
}
