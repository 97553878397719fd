//! Builds the planned failover step.

use crate::model::{NodeStep, Proposal, Reason};
use crate::plan::analysis::failover_candidates::failover_candidates;
use crate::plan::analysis::failure_domains::FailureDomains;
use crate::plan::analysis::fences::safe::recorded_fence;
use crate::view::{ClusterView, Member};

/// Returns the step that hands over a shard, with its reason.
pub(crate) fn hand_over_step(
    from: &Member<'_>,
    to: &Member<'_>,
    reason: Reason,
    note: impl Into<String>,
) -> Option<Proposal> {
    let (on, from) = (to.target()?, from.target()?);
    Some(Proposal::new(NodeStep::HandOver { on, from }, reason, note))
}

/// Returns the failover to run before `joining` joins its shard, if it is in the failure domain of a fenced primary.
/// While it syncs, the fence cannot require it, but it could satisfy that fence behind a partition. No replica could
/// then take over if the domain failed.
pub(crate) fn hand_over_before_join<'a>(v: &ClusterView<'a>, joining: &Member<'a>) -> Option<Proposal> {
    let shard = joining.pod.shard;
    let (primary, node) = v.primary(shard).filter(|(primary, _)| recorded_fence(v.snapshot, primary) > 0)?;
    let domains = FailureDomains::new(v);
    if domains.of(joining) != domains.of(primary) {
        return None;
    }
    let is_suitable = |candidate: &&Member<'a>| {
        domains.of(candidate) != domains.of(primary)
            && v.replacement_reason(candidate) != Some(Reason::Evacuate)
            && candidate.node().is_some_and(|other| other.version.line() >= node.version.line())
    };
    let successor = failover_candidates(v, shard).into_iter().find(is_suitable)?;
    let explanation = format!("{} is about to join in the primary's failure domain", joining.pod.name);
    hand_over_step(primary, successor, Reason::Placement, explanation)
}
