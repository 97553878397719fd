//! Chooses the successor of a deleted primary, so that its shard hands over only once.
//!
//! A replica could take over immediately, but its worker often has its share of primaries already, so primary
//! balancing would trigger a second failover. The primary therefore waits for its replacement if that
//! preserves the spread and there is ample time to sync.

use std::collections::BTreeMap;

use super::occupancy::actual_or_requested_worker;
use crate::model::{Shard, WorkerName};
use crate::plan::algorithms::even_spread::{Location, even_out};
use crate::plan::analysis::failover_candidates::failover_candidates;
use crate::plan::analysis::initial_primaries::{balance_scope, location_of};
use crate::plan::analysis::members;
use crate::view::{ClusterView, Member};

/// A full sync rate that even slow networks achieve, in bytes per second.
const SLOW_SYNC_BYTES_PER_S: u64 = 30_000_000;

/// How long the replacement's node may take to start, in milliseconds.
const START_TIMEOUT_MS: i64 = 15_000;

/// Returns the replica that a stopping primary hands over to now; `None` if it has to wait.
pub(crate) fn successor<'v, 'a>(v: &'v ClusterView<'a>, primary: &'v Member<'a>) -> Option<&'v Member<'a>> {
    let shard = primary.pod.shard;
    let all_candidates = failover_candidates(v, shard);
    let first = all_candidates.first().copied()?;
    if !primary.is_deleted_in_place(v.snapshot) {
        return Some(first);
    }
    let is_candidate = |m: &Member<'_>| all_candidates.iter().any(|candidate| candidate.pod.uid == m.pod.uid);
    let replacement =
        members::expected_members(v, shard).find(|m| !is_candidate(m) && !members::is_leaving(m));
    let is_missing = members::expected_members(v, shard).count() < v.snapshot.desired.copies();
    // If the replacement has no Pod yet, assume that it will run on the same worker as the primary.
    let future_location = replacement.or(is_missing.then_some(primary));
    let future_worker = future_location.and_then(actual_or_requested_worker);
    let future_location = future_worker
        .filter(|worker| v.snapshot.unreliable_until(worker).is_none())
        .map(|worker| location_on(v, worker));
    let mut candidates = all_candidates;
    candidates.retain(|m| !v.snapshot.has_unreliable_worker(m.pod));
    let options: Vec<Location<'_>> =
        candidates.iter().map(|m| location_of(v, m)).chain(future_location).collect();
    let best = (0..options.len()).find(|chosen| is_balanced(v, shard, &options, *chosen)).unwrap_or(0);
    // An index past the candidates means that the replacement's location is the best one.
    match candidates.get(best) {
        Some(candidate) => Some(candidate),
        None if future_location.is_some() && can_wait_for_replacement(v, primary, replacement) => None,
        None => Some(first),
    }
}

fn location_on<'a>(v: &ClusterView<'a>, worker: &'a WorkerName) -> Location<'a> {
    let zone = v.snapshot.kubernetes.workers.get(worker).and_then(|worker| worker.zone.as_ref());
    Location { worker: worker.as_str(), zone: zone.map(crate::model::Zone::as_str) }
}

/// Whether primary balancing (spreading primaries evenly by planned failovers) would change nothing if the
/// shard's primary were at `options[chosen]`.
fn is_balanced(v: &ClusterView<'_>, shard: Shard, options: &[Location<'_>], chosen: usize) -> bool {
    let shard_locations = |(other, _): (Shard, _)| {
        let replicas = v.synced_replicas(other).iter().filter(|m| !v.snapshot.has_unreliable_worker(m.pod));
        let members = [v.primary(other)?.0].into_iter().chain(replicas);
        Some((other, members.map(|m| location_of(v, m)).collect()))
    };
    let mut choices: BTreeMap<Shard, Vec<Location<'_>>> = v.shards().filter_map(shard_locations).collect();
    choices.insert(shard, options.to_vec());
    let current = choices.keys().map(|other| (*other, if *other == shard { chosen } else { 0 })).collect();
    even_out(&choices, &current, balance_scope(v)) == current
}

/// Whether the replacement can be expected to be in sync within half of the grace period.
fn can_wait_for_replacement(
    v: &ClusterView<'_>,
    primary: &Member<'_>,
    replacement: Option<&Member<'_>>,
) -> bool {
    let s = v.snapshot;
    let grace_ms = s.desired.template.grace_seconds().saturating_mul(1000);
    let left_ms = primary.pod.grace_ends.map_or(0, |end| end.since(s.now));
    let data = primary.node().and_then(|node| node.memory).map_or(0, |memory| memory.data);
    let sync_ms = i64::try_from(data / (SLOW_SYNC_BYTES_PER_S / 1000)).unwrap_or(i64::MAX);
    let has_started = replacement.is_some_and(|m| m.node().is_some());
    left_ms > grace_ms / 2 && sync_ms < grace_ms / 2 && (has_started || grace_ms - left_ms < START_TIMEOUT_MS)
}
