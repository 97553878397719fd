//! Distinguishes busy primaries from lost ones. An unresponsive primary counts as busy if it only just
//! stopped responding or is known to be alive. It may be running a script, rejecting connections, or
//! unreachable only from the operator.

use std::time::Duration;

use super::lockout::is_locked_out;
use super::types::short_list;
use crate::model::{NodeId, Observed, Peer, Phase, ProbeFailure, Shard};
use crate::plan::analysis::paths::serves_elsewhere;
use crate::view::{ClusterView, Member};

/// How long a primary may be unreachable before it is reported as missing, unless it is known to be dead sooner.
const BUSY_GRACE: Duration = Duration::from_secs(5);

/// Returns a message about the shards with busy primaries, if there are any.
pub(super) fn busy_primaries_message(v: &ClusterView<'_>, without_primary: &[Shard]) -> Option<String> {
    let busy = without_primary.iter().filter(|shard| has_busy_primary(v, **shard));
    let names: Vec<String> = busy.map(ToString::to_string).collect();
    (!names.is_empty())
        .then(|| format!("Waiting for a response from the primary of shard {}", short_list(names)))
}

/// Whether the shard's presumed primary is unresponsive, but is either known to be alive or still
/// within the grace period.
pub(super) fn has_busy_primary(v: &ClusterView<'_>, shard: Shard) -> bool {
    v.snapshot.recorded.formation_complete
        && unresponsive_primaries(v, shard).any(|m| {
            v.is_alive(m) || serves_elsewhere(v, m) || is_locked_out(v, m) || is_briefly_unresponsive(v, m)
        })
}

/// Whether the shard's primary has only just stopped responding, serves where the operator cannot reach it, or
/// only turns new connections away.
pub(super) fn is_presumed_serving(v: &ClusterView<'_>, shard: Shard) -> bool {
    let is_full =
        |m: &Member<'_>| *m.observed == Observed::Unreachable(ProbeFailure::TooManyClients) && v.is_alive(m);
    unresponsive_primaries(v, shard)
        .any(|m| is_briefly_unresponsive(v, m) || serves_elsewhere(v, m) || is_full(m))
}

/// Returns the shard's running but unresponsive members that could be its primary.
pub(super) fn unresponsive_primaries<'v, 'a>(
    v: &'v ClusterView<'a>,
    shard: Shard,
) -> impl Iterator<Item = &'v Member<'a>> {
    let running = v.members(shard).iter().filter(|m| m.pod.phase == Phase::Running && m.node().is_none());
    running.filter(|m| missing_owner_at(v, m).is_some() || v.missing_slot_owners().is_empty())
}

/// Whether the node has only just stopped responding, and is not flagged as failing by a majority of
/// the slot owners.
fn is_briefly_unresponsive(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    let lists = v.peer_lists();
    let is_flagged_failing = |entry: Option<&Peer>| entry.is_some_and(|peer| peer.suspected || peer.failed);
    v.snapshot.timed_out_for(m.pod).is_some_and(|time| time < BUSY_GRACE)
        && missing_owner_at(v, m)
            .is_none_or(|id| lists.count_owners_if(id, is_flagged_failing) < lists.voters() / 2 + 1)
}

/// Returns the missing slot owner that peers list at this member's IP address.
fn missing_owner_at<'a>(v: &ClusterView<'a>, m: &Member<'_>) -> Option<&'a NodeId> {
    v.missing_slot_owners().iter().map(|(id, _)| *id).find(|id| v.peer_lists().address(id) == m.pod.ip)
}
