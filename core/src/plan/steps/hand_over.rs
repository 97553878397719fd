//! Builds the planned failover step.

use crate::model::{NodeStep, Proposal, Reason};
use crate::view::Member;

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
