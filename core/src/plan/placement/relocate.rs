//! Relocation: moves one member to a better worker once the cluster has been stable for a while.
//!
//! A member is relocated if copies of a shard share a worker or zone, if it is outside its pinned zone, or if
//! a new worker has no members. It is replaced in the same way as an outdated member. A relocation in
//! progress is recognised by its replacement Pod, which refers to the member.
//!
//! Every relocation strictly improves placement in the policy's order of priority, so the process terminates.
//! The scheduler decides where the replacement runs. If that location is no better, the replacement is removed
//! and the member stays. The requested worker is then skipped with an increasing backoff (`refused_workers`). All
//! other relocations in the cluster pause too; otherwise many full workers would be tried in quick succession.

use std::time::Duration;

use super::choice::{best_worker_to_move_to, colocation_counts, pinned_zone, placement_constraints};
use super::occupancy::{Occupancy, actual_or_requested_worker};
use crate::model::{Phase, Shard, Snapshot, SpreadMode, Worker, WorkerName};
use crate::plan::analysis::{shards, slot_ownership};
use crate::view::member::MisplacedMember;
use crate::view::{ClusterView, Member};

/// How long the cluster must be stable before a member is relocated. This allows at most one relocation per minute.
pub const STABLE_BEFORE_RELOCATION: Duration = Duration::from_mins(1);

/// Returns the view of the snapshot that the rules use.
pub fn cluster_view(snapshot: &Snapshot) -> ClusterView<'_> {
    let mut view = ClusterView::new(snapshot);
    view.misplaced = misplaced_member(&view);
    view
}

/// Returns the member to relocate now, if any.
pub(crate) fn misplaced_member(v: &ClusterView<'_>) -> Option<MisplacedMember> {
    if !v.snapshot.recorded.formation_complete || v.snapshot.desired.deleting {
        return None;
    }
    // Do not start a relocation during a restore or import: it may need a planned failover, which would
    // restart the load.
    let is_loading = v.snapshot.recorded.restore.is_some();
    let may_begin =
        || !is_loading && is_cluster_stable(v) && !v.snapshot.history.is_in_move_backoff(v.snapshot.now);
    relocation_in_progress(v).or_else(|| if may_begin() { best_relocation(v) } else { None })
}

/// Returns the relocation in progress: a Pod whose `placement.replaces` names another member of its shard. It is
/// abandoned if the replacement does not start or lands on a worker that is no better. It also ends if the shard
/// has since lost another member: the new Pod then replaces the lost member instead.
fn relocation_in_progress(v: &ClusterView<'_>) -> Option<MisplacedMember> {
    let can_start = |m: &&Member<'_>| !m.pod.is_unschedulable() && !v.snapshot.is_failed_move(m.pod);
    v.all_members().filter(|m| m.is_staying()).filter(can_start).find_map(|m| {
        let uid = m.pod.placement.replaces.as_ref().filter(|_| has_surplus_member(v, m.pod.shard))?;
        let old = v.staying(m.pod.shard).find(|old| old.pod.uid == *uid)?;
        let to = actual_or_requested_worker(m)?;
        let continues = !m.pod.missed_its_worker() || is_better_placed(v, m, old);
        continues.then(|| MisplacedMember { uid: uid.clone(), to: to.clone() })
    })
}

/// Whether the replacement runs on a better worker than the member that it replaces. A member that is
/// also outdated is replaced regardless.
fn is_better_placed(v: &ClusterView<'_>, replacement: &Member<'_>, old: &Member<'_>) -> bool {
    let worker = |m: &Member<'_>| m.pod.worker.clone().filter(|_| v.replacement_reason(m).is_none());
    let Some((to, from)) = worker(replacement).zip(worker(old)) else { return true };
    let Some(current_worker) = v.snapshot.kubernetes.workers.get(&from) else { return true };
    let mut occupancy = Occupancy::new(v);
    occupancy.remove(old.pod.shard, &to);
    occupancy.remove(old.pod.shard, &from);
    spread_improvement(v, &occupancy, old.pod.shard, current_worker, &to) > SpreadImprovement::default()
}

fn has_surplus_member(v: &ClusterView<'_>, shard: Shard) -> bool {
    v.staying(shard).count() > v.snapshot.desired.copies()
}

fn is_cluster_stable(v: &ClusterView<'_>) -> bool {
    let copies = v.snapshot.desired.copies();
    let is_fully_replicated = |shard: Shard, members: &[Member<'_>]| {
        members.len() == copies
            && shards::has_slots(v, shard)
            && v.synced_replicas(shard).len() + 1 >= copies
            && !slot_ownership::is_migrating_slots(v, shard)
    };
    let settled =
        |m: &Member<'_>| m.is_staying() && m.pod.phase == Phase::Running && v.replacement_reason(m).is_none();
    v.all_members().all(|m| settled(m) && v.snapshot.now >= m.pod.created + STABLE_BEFORE_RELOCATION)
        && v.shards()
            .all(|(shard, members)| v.snapshot.desired.wants(shard) && is_fully_replicated(shard, members))
}

/// Returns the member whose relocation helps most. Ties go to replicas.
fn best_relocation(v: &ClusterView<'_>) -> Option<MisplacedMember> {
    let mut occupancy = Occupancy::new(v);
    let lowest = LowestOccupancy::of(&occupancy);
    let can_even_out = can_even_out_pods(v);
    let mut best_so_far: Option<Relocation> = None;
    for m in v.all_members() {
        let Some(current_worker) = m.pod.worker.as_ref() else { continue };
        occupancy.remove(m.pod.shard, current_worker);
        if let Some(relocation) = relocation_of(v, &occupancy, &lowest, m)
            && (can_even_out || relocation.gain.improves_shard_spread())
            && best_so_far.as_ref().is_none_or(|best| relocation.rank() > best.rank())
        {
            best_so_far = Some(relocation);
        }
        occupancy.add(m.pod.shard, Some(current_worker), None);
    }
    best_so_far.map(|relocation| relocation.misplaced)
}

/// Whether a new Pod can be steered to an emptier worker or zone. With Karpenter, Pods have no preferred
/// worker, so only a required spread can do that.
fn can_even_out_pods(v: &ClusterView<'_>) -> bool {
    let scheduling = &v.snapshot.desired.template.scheduling;
    !v.snapshot.kubernetes.has_karpenter()
        || [scheduling.node.pods, scheduling.zone.pods].contains(&SpreadMode::Required)
}

/// The lowest member counts on any worker and in any zone. A member whose location is already at these
/// minimums gains nothing from relocation.
struct LowestOccupancy {
    worker: usize,
    zone: usize,
}

impl LowestOccupancy {
    fn of(occupancy: &Occupancy<'_>) -> Self {
        Self {
            worker: (0..occupancy.available.len())
                .map(|worker| occupancy.members_on(worker))
                .min()
                .unwrap_or(0),
            zone: occupancy.schedulable_zones().map(|z| occupancy.members_in(z)).min().unwrap_or(0),
        }
    }
}

/// The reduction in each count of colocated members. The field order defines the policy.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
struct SpreadImprovement {
    /// Whether the member is now outside its pinned zone, which the relocation corrects.
    in_wrong_zone: bool,
    shard_on_worker: i64,
    shard_in_zone: i64,
    members_on_worker: i64,
    members_in_zone: i64,
}

impl SpreadImprovement {
    /// Whether the member moves into its pinned zone, or away from other copies of its shard.
    fn improves_shard_spread(&self) -> bool {
        self.in_wrong_zone || self.shard_on_worker > 0 || self.shard_in_zone > 0
    }
}

/// A relocation that strictly improves placement.
struct Relocation {
    gain: SpreadImprovement,
    moves_primary: bool,
    /// How many fewer primaries the new worker has than the worker of the shard's primary. If it has too few, one
    /// failover to the relocated member evens them out, instead of a chain through other shards.
    primaries_gain: i64,
    misplaced: MisplacedMember,
}

impl Relocation {
    /// Returns this relocation's rank. Separating a shard's copies justifies a planned failover, but evening
    /// out Pod counts does not if a replica could move instead.
    fn rank(&self) -> (bool, i64, i64, bool, i64, i64, i64) {
        let gain = &self.gain;
        (
            gain.in_wrong_zone,
            gain.shard_on_worker,
            gain.shard_in_zone,
            !self.moves_primary,
            gain.members_on_worker,
            gain.members_in_zone,
            self.primaries_gain,
        )
    }
}

/// Returns the relocation of this member to its best worker, if that improves placement. `occupancy`
/// must exclude the member.
fn relocation_of(
    v: &ClusterView<'_>,
    occupancy: &Occupancy<'_>,
    lowest: &LowestOccupancy,
    m: &Member<'_>,
) -> Option<Relocation> {
    let shard = m.pod.shard;
    let current_worker = v.snapshot.worker_of(m.pod)?;
    let constraints = placement_constraints(v, occupancy, shard);
    let in_wrong_zone = constraints.zone.is_some() && current_worker.zone != constraints.zone;
    let before = colocation_counts(v, occupancy, shard, occupancy.worker_index_of(&current_worker.name));
    let min_copies =
        occupancy.schedulable_zones().map(|z| occupancy.copies_in_zone(shard, z)).min().unwrap_or(0);
    let is_well_placed = before.shard_on_worker == 0
        && before.shard_in_zone <= min_copies
        && before.members_on_worker <= lowest.worker
        && before.members_in_zone <= lowest.zone;
    if is_well_placed && !in_wrong_zone {
        return None;
    }
    let to = best_worker_to_move_to(v, occupancy, shard, &constraints)
        .filter(|w| *w != current_worker.name && has_been_ready_long_enough(v, w))?;
    let gain = spread_improvement(v, occupancy, shard, current_worker, &to);
    if v.snapshot.unreliable_until(&to).is_some() && !gain.improves_shard_spread() {
        return None;
    }
    let primary_worker = v.primary(shard).and_then(|(primary, _)| primary.pod.worker.as_ref());
    let primaries_gain =
        reduction(primary_worker.map_or(0, |worker| v.primaries_on(worker)), v.primaries_on(&to));
    let misplaced = MisplacedMember { uid: m.pod.uid.clone(), to };
    // Only replicas have a replication link.
    let moves_primary = m.link().is_none();
    (gain > SpreadImprovement::default()).then_some(Relocation {
        gain,
        moves_primary,
        primaries_gain,
        misplaced,
    })
}

/// Whether the worker has been Ready for a while. After a partition, a kubelet reports Ready before its
/// watches have recovered, so it does not see new Pods yet.
fn has_been_ready_long_enough(v: &ClusterView<'_>, worker: &WorkerName) -> bool {
    let ready_since = v.snapshot.kubernetes.workers.get(worker).and_then(|worker| worker.ready_since);
    ready_since.is_none_or(|since| v.snapshot.now.duration_since(since) >= STABLE_BEFORE_RELOCATION)
}

/// Returns the improvement from moving one of the shard's copies from `current_worker` to `to`.
/// `occupancy` must exclude that copy.
fn spread_improvement(
    v: &ClusterView<'_>,
    occupancy: &Occupancy<'_>,
    shard: Shard,
    current_worker: &Worker,
    to: &WorkerName,
) -> SpreadImprovement {
    let pinned = pinned_zone(v, occupancy, shard);
    let before = colocation_counts(v, occupancy, shard, occupancy.worker_index_of(&current_worker.name));
    let after = colocation_counts(v, occupancy, shard, occupancy.worker_index_of(to));
    SpreadImprovement {
        in_wrong_zone: pinned.is_some() && current_worker.zone != pinned,
        shard_on_worker: reduction(before.shard_on_worker, after.shard_on_worker),
        shard_in_zone: reduction(before.shard_in_zone, after.shard_in_zone),
        members_on_worker: reduction(before.members_on_worker, after.members_on_worker),
        members_in_zone: reduction(before.members_in_zone, after.members_in_zone),
    }
}

fn reduction(before: usize, after: usize) -> i64 {
    i64::try_from(before).unwrap_or(0) - i64::try_from(after).unwrap_or(0)
}
