//! Reports tripped [fences](crate::model::fence) that this pass could not reset.

use super::health::Health;
use super::types::short_list;
use crate::model::failover_settings::FailoverMode;
use crate::model::writes::{MIN_REPLICAS, WriteRefusal};
use crate::model::{ApiStep, NodeReport, NodeStep, Outcome, Step};
use crate::plan::analysis::fences::fast::is_tripped;
use crate::plan::analysis::fences::safe::recorded_fence;
use crate::view::Member;

/// Returns the names of the primaries whose fence is still tripped.
pub(super) fn tripped_primaries(health: &Health<'_, '_>) -> Vec<String> {
    let v = health.view;
    let primaries = v.shards().filter_map(|(shard, _)| v.primary(shard));
    let tripped = primaries.filter(|(member, node)| has_lasting_trip(health, member, node));
    tripped.map(|(member, _)| member.pod.name.to_string()).collect()
}

/// Whether the primary's fence is still tripped after this pass.
pub(super) fn has_lasting_trip(health: &Health<'_, '_>, member: &Member<'_>, node: &NodeReport) -> bool {
    has_tripped(health, member, node) && !was_reset(health, member)
}

/// Returns the `FenceTripped` message, if any fence is still tripped.
pub(super) fn tripped_fences(health: &Health<'_, '_>) -> Option<String> {
    let pods = tripped_primaries(health);
    (!pods.is_empty()).then(|| {
        format!(
            "The fence of {} has tripped: writes fail with NOREPLICAS while its replicas are unreachable, because \
             one of them could take over",
            short_list(pods)
        )
    })
}

/// Whether the member's fence has tripped in a way that is worth reporting.
fn has_tripped(health: &Health<'_, '_>, member: &Member<'_>, node: &NodeReport) -> bool {
    let v = health.view;
    if !is_tripped(v, node) {
        return false;
    }
    // A fence of the `Safe` failover policy (recorded in `status.inSync`) requires replicas at all times, so it
    // always looks tripped. It even rejects writes briefly after a planned failover, which is normal. So only
    // report it if it rejects writes while another member that the Service includes is unresponsive.
    if v.snapshot.desired.failover.mode == FailoverMode::Safe || recorded_fence(v.snapshot, member) > 0 {
        return matches!(node.write_refusal(), Some(WriteRefusal::TooFewReplicas { .. }))
            && v.members(member.pod.shard)
                .iter()
                .any(|other| other.is_in_service() && other.node().is_none());
    }
    true
}

/// Whether a step in this pass has rewritten the member's fence settings or its shard's in-sync set.
fn was_reset(health: &Health<'_, '_>, member: &Member<'_>) -> bool {
    let mut succeeded = health.step_results.iter().filter(|result| result.outcome == Outcome::Done);
    succeeded.any(|result| match &result.proposal.step {
        Step::Node(NodeStep::KeepServing { on, settings }) => {
            on.uid == member.pod.uid && settings.contains_key(MIN_REPLICAS)
        }
        Step::Api(ApiStep::RecordInSync(changes)) => changes.contains_key(&member.pod.shard),
        _ => false,
    })
}
