//! Unschedulable members: explains why no worker can take a member, which spec field is responsible, and how
//! to fix it.
//!
//! A member that must leave waits for its replacement, which in turn waits for a worker. A constraint added
//! by a spec change is also reported if no relocation can satisfy it; the members keep serving where they
//! are.

use std::collections::{BTreeMap, BTreeSet};

use super::choice::{best_worker_to_move_to, placement_constraints};
use super::occupancy::Occupancy;
use crate::model::advice::{Advice, Remedy};
use crate::model::{
    BlockReason, Blocked, Phase, PlacementConstraints, Scheduling, Shard, SpreadMode, WorkerName, Zone,
};
use crate::view::{ClusterView, Member};

/// Returns the spec fields that exclude workers, and how many each one excludes.
fn excluding_fields(v: &ClusterView<'_>) -> Vec<String> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for field in v.snapshot.kubernetes.workers.values().filter_map(|w| w.excluded_by.as_deref()) {
        *counts.entry(field).or_default() += 1;
    }
    let describe = |(field, count)| {
        format!("{field}, which excludes {count} of {} workers", v.snapshot.kubernetes.workers.len())
    };
    counts.into_iter().map(describe).collect()
}

/// Explains why no worker can accept a replacement for this shard, and how to fix it.
pub(crate) fn no_worker_problem(
    v: &ClusterView<'_>,
    shard: Shard,
    constraints: &PlacementConstraints,
) -> Blocked {
    let exclusions = excluding_fields(v).join("; ");
    let (cause, remedy) = match (v.snapshot.has_schedulable_worker(), exclusions.is_empty()) {
        (true, _) => explain_no_match(v, constraints, &exclusions),
        (false, true) => ("all are cordoned, tainted or not Ready".to_owned(), "uncordon or add a worker"),
        (false, false) => {
            let others = v.snapshot.kubernetes.workers.values().any(|w| w.excluded_by.is_none());
            let others = if others { "; the others are cordoned, tainted or not Ready" } else { "" };
            (format!("{exclusions}{others}"), "correct the spec, or add or label a matching worker")
        }
    };
    let problem = format!("Shard {shard} is waiting for a worker: {cause}");
    let next = format!("{remedy} (a member is removed only after its replacement is in sync)");
    let blocked = Blocked::new(BlockReason::NoWorker, Some(shard), Advice::new(problem, next));
    if !v.snapshot.has_schedulable_worker() && !exclusions.is_empty() {
        // Do not suggest adding a worker, because the spec may exclude that one too.
        return blocked;
    }
    blocked.with_remedies([Remedy::AddWorker, Remedy::UncordonWorker])
}

/// Returns the cause and the remedy if workers are available but none matches the shard's constraints.
fn explain_no_match(
    v: &ClusterView<'_>,
    constraints: &PlacementConstraints,
    exclusions: &str,
) -> (String, &'static str) {
    let (rules, remedy) = match &constraints.zone {
        Some(zone) => (
            format!("it is pinned to zone {zone}"),
            "add or uncordon a worker in that zone, or change spec.scheduling.zone.pinning",
        ),
        None => (
            format!(
                "spec.scheduling sets {} to Required",
                required_spread_fields(&v.snapshot.desired.template.scheduling).join(" and ")
            ),
            "add or uncordon a worker that matches, or use Preferred",
        ),
    };
    let suffix = if exclusions.is_empty() { String::new() } else { format!("; {exclusions}") };
    (format!("no available worker matches ({rules}{suffix})"), remedy)
}

/// Returns the names of the spread fields that are set to `Required`.
fn required_spread_fields(scheduling: &Scheduling) -> Vec<&'static str> {
    let rules = [
        (scheduling.node.shard, "node.spread.shard"),
        (scheduling.zone.shard, "zone.spread.shard"),
        (scheduling.node.pods, "node.spread.pods"),
        (scheduling.zone.pods, "zone.spread.pods"),
    ];
    rules.into_iter().filter(|(mode, _)| *mode == SpreadMode::Required).map(|(_, name)| name).collect()
}

/// A constraint that a member violates on its current worker.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Violation {
    /// The member is pinned to a zone with no available worker.
    NoWorkerInZone,
    /// The member is pinned to this zone, whose workers cannot accept it.
    ZoneFull(Zone),
    /// The member shares a worker or zone with other copies, which this field forbids.
    Colocated(&'static str),
}

/// Returns the violated constraints that no available worker could satisfy.
pub(crate) fn violated_constraints(v: &ClusterView<'_>) -> Vec<Blocked> {
    let scheduling = &v.snapshot.desired.template.scheduling;
    if !v.snapshot.recorded.formation_complete
        || v.snapshot.desired.deleting
        || (scheduling.pinned.is_empty() && required_spread_fields(scheduling).is_empty())
    {
        return Vec::new();
    }
    let mut occupancy = Occupancy::new(v);
    let mut violations: BTreeMap<Violation, BTreeSet<Shard>> = BTreeMap::new();
    // Only shards with exactly the desired members, all running and none due for replacement, are checked.
    // During a replacement, both the old and the new member would be counted.
    let copies = v.snapshot.desired.copies();
    let settled =
        |m: &Member<'_>| m.is_staying() && m.pod.phase == Phase::Running && v.replacement_reason(m).is_none();
    let settled_shards = v.shards().filter(|(_, all)| all.len() == copies && all.iter().all(settled));
    for m in settled_shards.flat_map(|(_, members)| members) {
        let Some(current_worker) = m.pod.worker.as_ref() else { continue };
        // Leave the member out of the counts, as if it were being placed anew.
        occupancy.remove(m.pod.shard, current_worker);
        if let Some(violation) = unsatisfiable_violation(v, &occupancy, m, current_worker) {
            violations.entry(violation).or_default().insert(m.pod.shard);
        }
        occupancy.add(m.pod.shard, Some(current_worker), None);
    }
    violations.into_iter().map(|(violation, shards)| explain_violation(v, &violation, &shards)).collect()
}

/// Returns the constraint that this member violates, if no worker can take the member and satisfy
/// it.
fn unsatisfiable_violation(
    v: &ClusterView<'_>,
    occupancy: &Occupancy<'_>,
    m: &Member<'_>,
    current_worker: &WorkerName,
) -> Option<Violation> {
    let (scheduling, shard) = (&v.snapshot.desired.template.scheduling, m.pod.shard);
    let constraints = placement_constraints(v, occupancy, shard);
    let current_zone = v.snapshot.kubernetes.workers.get(current_worker)?.zone.as_ref();
    let violation = match &constraints.zone {
        Some(zone) if current_zone != Some(zone) => {
            if schedulable_zones(v).contains(zone) {
                Violation::ZoneFull(zone.clone())
            } else {
                Violation::NoWorkerInZone
            }
        }
        _ if scheduling.node.shard == SpreadMode::Required
            && occupancy.copies_on_worker(shard, occupancy.worker_index_of(current_worker)) > 0 =>
        {
            Violation::Colocated("node.spread.shard")
        }
        _ if scheduling.zone.shard == SpreadMode::Required => {
            let zone_index = current_zone.map(|zone| occupancy.zone_index_of(zone))?;
            let min_copies =
                occupancy.schedulable_zones().map(|zone| occupancy.copies_in_zone(shard, zone)).min()?;
            (occupancy.copies_in_zone(shard, zone_index) > min_copies)
                .then_some(Violation::Colocated("zone.spread.shard"))?
        }
        _ => return None,
    };
    best_worker_to_move_to(v, occupancy, shard, &constraints).is_none().then_some(violation)
}

fn schedulable_zones<'a>(v: &ClusterView<'a>) -> BTreeSet<&'a Zone> {
    v.snapshot.kubernetes.workers.values().filter(|w| w.schedulable).filter_map(|w| w.zone.as_ref()).collect()
}

fn explain_violation(v: &ClusterView<'_>, violation: &Violation, shards: &BTreeSet<Shard>) -> Blocked {
    let numbers: Vec<String> = shards.iter().take(10).map(ToString::to_string).collect();
    let noun = if shards.len() == 1 { "shard" } else { "shards" };
    let shard_list =
        format!("{noun} {}{}", numbers.join(", "), if shards.len() > 10 { " and others" } else { "" });
    let advice = match violation {
        Violation::NoWorkerInZone => {
            let schedulable = schedulable_zones(v);
            let names = |zones: &[&Zone]| zones.iter().map(|z| z.as_str()).collect::<Vec<_>>().join(", ");
            let pinned = v.snapshot.desired.template.scheduling.pinned.iter();
            let missing: Vec<&Zone> = pinned.filter(|zone| !schedulable.contains(zone)).collect();
            let available_zones: Vec<&Zone> = schedulable.into_iter().collect();
            let available_zones =
                if available_zones.is_empty() { "no zone".to_owned() } else { names(&available_zones) };
            let problem = format!(
                "spec.scheduling.zone.pinning lists {}, but the available workers are in {available_zones}",
                names(&missing)
            );
            let next = format!(
                "correct the zones, or add a worker there (members of {shard_list} keep serving where they are)"
            );
            Advice::new(problem, next)
        }
        Violation::ZoneFull(zone) => Advice::new(
            format!(
                "spec.scheduling.zone.pinning requires a member of {shard_list} in {zone}, but no worker there \
                 has capacity for it"
            ),
            "add a worker there, or correct the zones (the member keeps serving where it is)",
        ),
        Violation::Colocated(field) => Advice::new(
            format!(
                "spec.scheduling.{field} is Required, but copies of {shard_list} are co-located, and no \
                 available worker can take one of them"
            ),
            format!("add a worker, or set {field} to Preferred (the members keep serving where they are)"),
        ),
    };
    Blocked::new(BlockReason::NoWorker, None, advice).with_remedies([Remedy::AddWorker])
}
