//! Finds the shards whose clients cannot write, whatever the cause. One alert is based on this.

use std::collections::BTreeMap;

use super::busy_primary::{is_presumed_serving, unresponsive_primaries};
use super::fences::has_lasting_trip;
use super::health::Health;
use super::lag::is_waitaof_stalled;
use super::lockout::is_locked_out;
use super::refused_writes::{is_out_of_memory, reported_refusal};
use crate::api::StatusReason;
use crate::model::transfer::RestoreReason;
use crate::model::writes::{Rejection, WriteRefusal};
use crate::model::{NodeReport, Observed, ProbeFailure, Shard};
use crate::view::{ClusterView, Member};

/// Returns each shard that rejects or stalls writes, with the reason. A cluster that is being created or deleted has
/// no clients to disturb.
pub(super) fn failing_writes(health: &Health<'_, '_>) -> BTreeMap<Shard, StatusReason> {
    let (v, s) = (health.view, health.view.snapshot);
    let restore = s.recorded.restore.as_ref();
    let is_first_load = restore.is_some_and(|restore| restore.reason == RestoreReason::Create);
    if !s.recorded.formation_complete || s.desired.deleting || is_first_load {
        return BTreeMap::new();
    }
    let reason = |shard: Shard| match v.primary(shard) {
        None => reason_without_primary(v, shard),
        Some(_) if restore.is_some_and(|restore| restore.shards.contains(&shard)) => {
            Some(StatusReason::Refilling)
        }
        Some((member, node)) => {
            reason_for_rejection(health, member, node).or_else(|| reason_for_stall(v, member))
        }
    };
    s.recorded.shards_with_slots.iter().filter_map(|shard| Some((*shard, reason(*shard)?))).collect()
}

fn reason_without_primary(v: &ClusterView<'_>, shard: Shard) -> Option<StatusReason> {
    // Other shards may have taken over its slots.
    if v.owned_slots().is_all() || is_presumed_serving(v, shard) {
        return None;
    }
    let specific = unresponsive_primaries(v, shard).find_map(|member| match member.observed {
        Observed::Unreachable(ProbeFailure::Busy) => Some(StatusReason::NodeBusy),
        _ => is_locked_out(v, member).then_some(StatusReason::NodeRejectsOperator),
    });
    specific.or(Some(StatusReason::PrimaryLost))
}

fn reason_for_rejection(
    health: &Health<'_, '_>,
    member: &Member<'_>,
    node: &NodeReport,
) -> Option<StatusReason> {
    let v = health.view;
    if !node.state_ok {
        return Some(StatusReason::NodeClusterDown);
    }
    if has_lasting_trip(health, member, node) {
        return Some(StatusReason::FenceTripped);
    }
    if is_out_of_memory(v, member, node) {
        return Some(StatusReason::MemoryFull);
    }
    let by_state = reported_refusal(v, member, node).map(|refusal| match refusal {
        WriteRefusal::FailingAof | WriteRefusal::FailedSnapshot => StatusReason::PersistenceFailed,
        WriteRefusal::TooFewReplicas { .. } => StatusReason::TooFewReplicas,
        WriteRefusal::Paused { .. } => StatusReason::WritesPaused,
    });
    let rejection = v.snapshot.monitors.symptoms.get(&member.pod.uid).and_then(|symptoms| symptoms.rejection);
    by_state.or(rejection.map(|rejection| match rejection {
        Rejection::OutOfMemory => StatusReason::MemoryFull,
        Rejection::NoReplicas => StatusReason::TooFewReplicas,
        Rejection::Misconfigured => StatusReason::PersistenceFailed,
        Rejection::Busy => StatusReason::NodeBusy,
    }))
}

fn reason_for_stall(v: &ClusterView<'_>, member: &Member<'_>) -> Option<StatusReason> {
    if v.snapshot.monitors.guards.get(&member.pod.uid).is_some_and(|guard| guard.stalls_writers) {
        return Some(StatusReason::WritesSlowed);
    }
    is_waitaof_stalled(v, member.pod.shard).then_some(StatusReason::WritesUnconfirmed)
}
