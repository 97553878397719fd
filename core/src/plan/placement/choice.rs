//! Chooses the best worker for one member.

use crate::model::follower::Standing;
use crate::model::{
    Moment, Phase, PlacementConstraints, Pod, Reason, Shard, SpreadMode, Worker, WorkerName, Zone,
};
use crate::plan::analysis::failover_candidates::failover_candidates;
use crate::plan::placement::occupancy::Occupancy;
use crate::view::{ClusterView, Member};

/// How long the scheduler may still count a Pod after its server has exited, in milliseconds. The kubelet reports the
/// Pod as failed only once it has stopped the rest of it.
const POD_TEARDOWN_MS: i64 = 10_000;

/// The score of a worker. Smaller is better, field by field.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent sort criteria")]
pub(crate) struct Score {
    /// Whether the worker has no capacity for another member of this size.
    is_full: bool,
    /// Copies of the same shard on the worker. A stuck one counts although it will leave, or it could get its
    /// replacement on the same path.
    shard_on_worker: usize,
    /// Whether the worker has the shard's primary, which stays until the replica on a draining worker has left.
    outlasts_replica: bool,
    /// If the worker is unreliable, when it will be trusted again.
    unreliable_until: Option<Moment>,
    /// Members that were recently `OOMKilled` or evicted on the worker, or that keep crashing there.
    recent_kills: usize,
    /// Copies of the same shard in the worker's zone.
    shard_in_zone: usize,
    /// Whether an autoscaler has marked the worker for removal, or a taint discourages scheduling on
    /// it.
    is_discouraged: bool,
    /// Whether the shard's current or next primary is on the worker. The primary is the last member to
    /// leave a worker.
    hosts_primary: bool,
    /// Departing copies of the same shard on the worker. Until they leave, they would fail together
    /// with the new member.
    leaving_on_worker: usize,
    /// Members of the cluster on the worker.
    members_on_worker: usize,
    /// Members of the cluster in the worker's zone.
    members_in_zone: usize,
    /// Whether no Pod of the shard has just left the worker. Reusing such a worker restores the earlier layout, so at
    /// most one failover evens out the primaries again.
    changes_layout: bool,
    /// Round-robin distance from the most recently chosen worker, so that ties do not always go to the
    /// first worker.
    round_robin_distance: usize,
}

/// Returns a new member's scheduling constraints, beyond those that the spec gives every Pod.
///
/// While a member is leaving, the new one does not get the anti-affinity label. With the label, the leaving
/// member's anti-affinity would keep it off that member's worker. Its own anti-affinity still keeps it away from
/// the remaining copies, which have the label. Zone spreading counts only labelled Pods, so the zones that it
/// must avoid are listed in `excluded_zones`. The new member also goes without the label if an existing copy does
/// not have it yet.
pub(crate) fn placement_constraints(
    v: &ClusterView<'_>,
    occupancy: &Occupancy<'_>,
    shard: Shard,
) -> PlacementConstraints {
    let scheduling = &v.snapshot.desired.template.scheduling;
    let mut constraints =
        PlacementConstraints { zone: pinned_zone(v, occupancy, shard), ..PlacementConstraints::default() };
    let is_seen_by_scheduler = |m: &&Member<'_>| match m.pod.phase {
        Phase::Finished { at, .. } => v.snapshot.now.since(at) < POD_TEARDOWN_MS,
        Phase::Pending | Phase::Running => true,
    };
    let stays = |m: &Member<'_>| m.is_staying() && v.replacement_reason(m).is_none();
    let mut members = v.members(shard).iter().filter(is_seen_by_scheduler);
    constraints.skips_anti_affinity =
        scheduling.is_strict() && members.any(|m| !stays(m) || !m.pod.placement.has_anti_affinity_label);
    if constraints.skips_anti_affinity && scheduling.zone.shard == SpreadMode::Required {
        let min_copies =
            occupancy.schedulable_zones().map(|z| occupancy.copies_in_zone(shard, z)).min().unwrap_or(0);
        let fuller_zones =
            occupancy.schedulable_zones().filter(|z| occupancy.copies_in_zone(shard, *z) > min_copies);
        constraints.excluded_zones = occupancy.names_of(fuller_zones).cloned().collect();
    }
    constraints
}

/// Returns the first pinned zone of the shard that has fewer copies than it should, or else its
/// first pinned zone.
pub(crate) fn pinned_zone(v: &ClusterView<'_>, occupancy: &Occupancy<'_>, shard: Shard) -> Option<Zone> {
    let zones = v.snapshot.desired.template.scheduling.zones_of(shard, v.snapshot.desired.copies());
    let desired = |zone: &Zone| zones.iter().filter(|z| **z == zone).count();
    let underfilled =
        zones.iter().find(|z| occupancy.copies_in_zone(shard, occupancy.zone_index_of(z)) < desired(z));
    underfilled.or(zones.first()).map(|z| (*z).clone())
}

/// Returns the best worker that the hard constraints allow.
pub(crate) fn best_worker(
    v: &ClusterView<'_>,
    occupancy: &Occupancy<'_>,
    shard: Shard,
    constraints: &PlacementConstraints,
) -> Option<WorkerName> {
    best_worker_among(v, occupancy, shard, constraints, |_| true)
}

/// Returns the best worker to relocate a member to, skipping workers that the scheduler recently rejected.
pub(crate) fn best_worker_to_move_to(
    v: &ClusterView<'_>,
    occupancy: &Occupancy<'_>,
    shard: Shard,
    constraints: &PlacementConstraints,
) -> Option<WorkerName> {
    best_worker_among(v, occupancy, shard, constraints, |worker| {
        !v.snapshot.history.is_worker_in_backoff(&worker.name, v.snapshot.now)
    })
}

fn best_worker_among(
    v: &ClusterView<'_>,
    occupancy: &Occupancy<'_>,
    shard: Shard,
    constraints: &PlacementConstraints,
    is_eligible: impl Fn(&Worker) -> bool,
) -> Option<WorkerName> {
    let candidates = occupancy.available.iter().enumerate().filter(|(_, worker)| is_eligible(worker));
    let candidates = candidates.filter(|(worker_index, worker)| {
        is_worker_allowed(v, occupancy, shard, constraints, *worker_index, worker)
    });
    let primary_worker = current_or_next_primary(v, shard).and_then(|m| m.pod.worker.as_ref());
    candidates
        .min_by_key(|(worker_index, worker)| {
            (score_worker(v, occupancy, shard, *worker_index, worker, primary_worker), &worker.name)
        })
        .map(|(_, worker)| worker.name.clone())
}

pub(crate) fn is_worker_allowed(
    v: &ClusterView<'_>,
    occupancy: &Occupancy<'_>,
    shard: Shard,
    constraints: &PlacementConstraints,
    worker_index: usize,
    worker: &Worker,
) -> bool {
    let scheduling = &v.snapshot.desired.template.scheduling;
    let zone = worker.zone.as_ref();
    let is_required = |mode: SpreadMode| mode == SpreadMode::Required;
    constraints.zone.as_ref().is_none_or(|z| zone == Some(z))
        && zone.is_none_or(|z| !constraints.excluded_zones.contains(z))
        && (!is_required(scheduling.node.shard) || occupancy.copies_on_worker(shard, worker_index) == 0)
        && (!is_required(scheduling.zone.shard)
            || is_in_emptiest_zone(occupancy, worker_index, |z| occupancy.copies_in_zone(shard, z)))
        && (!is_required(scheduling.node.pods) || is_emptiest_worker(occupancy, worker_index))
        && (!is_required(scheduling.zone.pods)
            || is_in_emptiest_zone(occupancy, worker_index, |z| occupancy.members_in(z)))
}

/// Whether no available worker has fewer members than `worker`.
fn is_emptiest_worker(occupancy: &Occupancy<'_>, worker: usize) -> bool {
    let fewest = (0..occupancy.available.len()).map(|other| occupancy.members_on(other)).min().unwrap_or(0);
    occupancy.members_on(worker) <= fewest
}

/// Whether the worker has a zone, and no zone with an available worker has a lower count.
fn is_in_emptiest_zone(occupancy: &Occupancy<'_>, worker: usize, count_in: impl Fn(usize) -> usize) -> bool {
    let fewest = occupancy.schedulable_zones().map(&count_in).min().unwrap_or(0);
    occupancy.zone_of(worker).is_some_and(|zone| count_in(zone) <= fewest)
}

/// Returns the score of a worker for a copy of this shard. `primary_worker` is the worker of the current or
/// next primary.
pub(crate) fn score_worker(
    v: &ClusterView<'_>,
    occupancy: &Occupancy<'_>,
    shard: Shard,
    worker_index: usize,
    worker: &Worker,
    primary_worker: Option<&WorkerName>,
) -> Score {
    let counts = colocation_counts(v, occupancy, shard, worker_index);
    let member_count = occupancy.members_on(worker_index) + occupancy.leaving_on(worker_index);
    let is_stuck_here =
        |m: &&Member<'_>| m.standing() == Standing::Stuck && m.pod.worker.as_ref() == Some(&worker.name);
    let hosts_primary = primary_worker == Some(&worker.name);
    let outlasts_replica = hosts_primary
        && v.snapshot.desired.template.scheduling.node.shard != SpreadMode::Disabled
        && v.staying(shard).any(|m| v.replacement_reason(m) == Some(Reason::Evacuate));
    Score {
        is_full: worker.capacity.is_some_and(|capacity| member_count >= capacity),
        shard_on_worker: counts.shard_on_worker + v.staying(shard).filter(is_stuck_here).count(),
        outlasts_replica,
        unreliable_until: v.snapshot.unreliable_until(&worker.name),
        recent_kills: occupancy.killed_on(worker_index),
        shard_in_zone: counts.shard_in_zone,
        is_discouraged: worker.avoid,
        hosts_primary,
        leaving_on_worker: occupancy.leaving_copies_on(shard, worker_index),
        members_on_worker: counts.members_on_worker,
        members_in_zone: counts.members_in_zone,
        changes_layout: departed_pods(v, shard, &worker.name).next().is_none(),
        round_robin_distance: occupancy.round_robin_distance(worker_index),
    }
}

/// Returns the shard's Pods on this worker that have exited or are terminating.
pub(crate) fn departed_pods<'v>(
    v: &'v ClusterView<'_>,
    shard: Shard,
    worker: &'v WorkerName,
) -> impl Iterator<Item = &'v Pod> {
    let has_departed = |pod: &Pod| pod.terminating || matches!(pod.phase, Phase::Finished { .. });
    let pods = v.members(shard).iter().map(|m| m.pod);
    pods.filter(move |pod| has_departed(pod) && pod.worker.as_ref() == Some(worker))
}

/// Returns the shard's primary or, if it is stopping, its likely successor. A stopping primary without a
/// successor is returned itself, unless its Pod was deleted from a healthy worker: the new member may then take
/// over on that same worker, so the result is `None`.
pub(crate) fn current_or_next_primary<'v, 'a>(
    v: &'v ClusterView<'a>,
    shard: Shard,
) -> Option<&'v Member<'a>> {
    let (primary, _) = v.primary(shard)?;
    let candidate = || failover_candidates(v, shard).first().copied();
    let last_copy = (!primary.is_deleted_in_place(v.snapshot)).then_some(primary);
    if primary.is_staying() { Some(primary) } else { candidate().or(last_copy) }
}

/// The members that share a worker or zone, counted only where the spec asks to spread them. Relocations are
/// evaluated with these counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct ColocationCounts {
    /// Copies of the same shard on the worker.
    pub shard_on_worker: usize,
    /// Copies of the same shard in the worker's zone.
    pub shard_in_zone: usize,
    /// Members of the cluster on the worker.
    pub members_on_worker: usize,
    /// Members of the cluster in the worker's zone.
    pub members_in_zone: usize,
}

/// Returns the counts for the worker with this index in `occupancy`.
pub(crate) fn colocation_counts(
    v: &ClusterView<'_>,
    occupancy: &Occupancy<'_>,
    shard: Shard,
    worker_index: usize,
) -> ColocationCounts {
    let scheduling = &v.snapshot.desired.template.scheduling;
    let if_enabled = |mode: SpreadMode, count: usize| if mode == SpreadMode::Disabled { 0 } else { count };
    let (node, zone) = (scheduling.node, scheduling.zone);
    // Zone pinning overrides zone spreading.
    let zone_index = occupancy.zone_of(worker_index).filter(|_| scheduling.pinned.is_empty());
    ColocationCounts {
        shard_on_worker: if_enabled(node.shard, occupancy.copies_on_worker(shard, worker_index)),
        shard_in_zone: if_enabled(zone.shard, zone_index.map_or(0, |z| occupancy.copies_in_zone(shard, z))),
        members_on_worker: if_enabled(node.pods, occupancy.members_on(worker_index)),
        members_in_zone: if_enabled(zone.pods, zone_index.map_or(0, |z| occupancy.members_in(z))),
    }
}
