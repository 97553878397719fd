//! Primary balancing: when there is no other work, uses planned failovers to spread the primaries evenly
//! across workers and zones.
//!
//! Failovers leave some workers with more primaries than others, so losing one worker could cost the quorum for
//! elections. Each planned failover disconnects clients, so they run one at a time, and only as many as the most
//! even spread requires. If the spec requires a spread that failovers cannot achieve, the rule reports a problem.

use std::collections::BTreeMap;

use crate::model::{Advice, BlockReason, Blocked, Plan, Reason, Shard, SpreadMode, Stage};
use crate::plan::algorithms::even_spread::{Location, even_out};
use crate::plan::analysis::addresses::reach;
use crate::plan::analysis::failover_candidates::{failover_candidates, has_stalled_link};
use crate::plan::analysis::initial_primaries::{balance_scope, location_of};
use crate::plan::analysis::{requested_hand_over, shards};
use crate::plan::steps::hand_over::hand_over_step;
use crate::view::{ClusterView, Member};

pub(crate) fn spread_primaries(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    if !v.snapshot.recorded.formation_complete {
        return plan;
    }
    let Some(choices) = possible_primaries(v, |shard| failover_candidates(v, shard)) else { return plan };
    // Wait until clients can reach every replica. Choosing among only the reachable ones could take more
    // failovers to achieve the same spread.
    let awaits_clients = has_replica(v, |m| !reach::can_take_clients(v, m));
    let is_delayed = awaits_clients || has_replica(v, has_stalled_link);
    if !awaits_clients && let Some((from, to)) = next_hand_over(v, &choices) {
        let (source, target) = (location_of(v, from), location_of(v, to));
        let note = format!("balance primaries: from worker {} to {}", source.worker, target.worker);
        plan.steps.extend(hand_over_step(v, from, to, Reason::SpreadPrimaries, note));
    } else if is_delayed && let Some((from, to)) = delayed_hand_over(v) {
        let (shard, from, to) = (from.pod.shard, &from.pod.name, &to.pod.name);
        let until = if awaits_clients {
            "clients can reach all replicas".to_owned()
        } else {
            format!("replication to {to} resumes")
        };
        let message = format!("Failover of shard {shard} from {from} to {to} is waiting until {until}");
        plan.wait(Some(shard), Stage::HandingOver, message);
    } else {
        plan.blocked.extend(uneven_spread_problem(v));
    }
    plan
}

fn has_replica(v: &ClusterView<'_>, predicate: impl Fn(&Member<'_>) -> bool) -> bool {
    v.shards().any(|(shard, _)| v.synced_replicas(shard).iter().any(&predicate))
}

/// The possible primaries of each shard that has slots, starting with the current primary.
type PrimaryChoices<'v, 'a> = BTreeMap<Shard, Vec<&'v Member<'a>>>;

/// Returns each shard's primary, followed by those of `replicas(shard)` that are not due to be replaced and whose
/// workers are reliable. Returns `None` while any shard with slots has no responsive primary.
fn possible_primaries<'v, 'a>(
    v: &'v ClusterView<'a>,
    replicas: impl Fn(Shard) -> Vec<&'v Member<'a>>,
) -> Option<PrimaryChoices<'v, 'a>> {
    let mut choices = PrimaryChoices::new();
    for (shard, _) in v.shards().filter(|(shard, _)| shards::has_slots(v, *shard)) {
        let (primary, _) = v.primary(shard)?;
        let mut members = vec![primary];
        // Keep a primary that the user has requested.
        if requested_hand_over::requested_shard(v) != Some(shard) {
            let is_suitable = |m: &&Member<'_>| {
                v.replacement_reason(m).is_none() && !v.snapshot.has_unreliable_worker(m.pod)
            };
            members.extend(replicas(shard).into_iter().filter(is_suitable));
        }
        choices.insert(shard, members);
    }
    Some(choices)
}

/// Finds the fewest failovers that achieve the most even spread, and returns the current and new primary for
/// the first of them.
fn next_hand_over<'v, 'a>(
    v: &ClusterView<'a>,
    choices: &PrimaryChoices<'v, 'a>,
) -> Option<(&'v Member<'a>, &'v Member<'a>)> {
    let locations: BTreeMap<Shard, Vec<Location<'_>>> = choices
        .iter()
        .map(|(shard, members)| (*shard, members.iter().map(|m| location_of(v, m)).collect()))
        .collect();
    let current: BTreeMap<Shard, usize> = choices.keys().map(|shard| (*shard, 0)).collect();
    let (shard, chosen) =
        even_out(&locations, &current, balance_scope(v)).into_iter().find(|(_, chosen)| *chosen > 0)?;
    let members = choices.get(&shard)?;
    Some((members.first()?, members.get(chosen)?))
}

/// Returns the failover that will be possible once stalled replication links recover and clients can
/// reach all replicas.
fn delayed_hand_over<'v, 'a>(v: &'v ClusterView<'a>) -> Option<(&'v Member<'a>, &'v Member<'a>)> {
    next_hand_over(v, &possible_primaries(v, |shard| v.synced_replicas(shard).iter().collect())?)
}

/// Returns a problem if the spec requires an even spread of primaries and a fully replicated cluster
/// does not have it. Avoiding an unreliable worker matters more, and ends by itself.
fn uneven_spread_problem(v: &ClusterView<'_>) -> Option<Blocked> {
    let desired = usize::from(v.snapshot.desired.replicas);
    if v.snapshot.desired.shards().any(|s| v.synced_replicas(s).len() < desired)
        || has_replica(v, |m| v.snapshot.has_unreliable_worker(m.pod))
    {
        return None;
    }
    let scheduling = &v.snapshot.desired.template.scheduling;
    if scheduling.node.primaries == SpreadMode::Required {
        let per_worker = primaries_by_domain(v, |location| Some(location.worker));
        if let Some(problem) = imbalance_problem("worker", "node", &per_worker) {
            return Some(problem);
        }
    }
    if scheduling.zone.primaries == SpreadMode::Required {
        return imbalance_problem("zone", "zone", &primaries_by_domain(v, |location| location.zone));
    }
    None
}

/// Returns a problem if the primary counts differ by more than one. `domain_kind` is "worker" or "zone", and
/// `field` is the matching field in `spec.scheduling`.
fn imbalance_problem(domain_kind: &str, field: &str, loads: &BTreeMap<&str, usize>) -> Option<Blocked> {
    let (busiest, max_count) = loads.iter().max_by_key(|(_, n)| **n)?;
    let (emptiest, min_count) = loads.iter().min_by_key(|(_, n)| **n)?;
    if max_count - min_count <= 1 {
        return None;
    }
    let problem = format!(
        "Primaries are not balanced: {domain_kind} {busiest} has {max_count} and {domain_kind} {emptiest} has {min_count}, \
         spec.scheduling.{field}.spread.primaries is Required, and no replica is suitably placed to take over"
    );
    let next = format!(
        "raise spec.replicas, spread the copies with {field}.spread.shard, or set spread.primaries to Preferred"
    );
    Some(Blocked::new(BlockReason::PrimariesUneven, None, Advice::new(problem, next)))
}

/// Counts the primaries on each worker or in each zone that hosts a copy.
fn primaries_by_domain<'a>(
    v: &ClusterView<'a>,
    place: impl Fn(&Location<'a>) -> Option<&'a str>,
) -> BTreeMap<&'a str, usize> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for (shard, members) in v.shards().filter(|(s, _)| shards::has_slots(v, *s)) {
        let primary_name = v.primary(shard).map(|(m, _)| &m.pod.name);
        for m in members.iter().filter(|m| m.is_staying()) {
            if let Some(place) = place(&location_of(v, m)) {
                *counts.entry(place).or_default() += usize::from(primary_name == Some(&m.pod.name));
            }
        }
    }
    counts
}
