//! Delays the steps that take a peer without an overdue ping to be reachable. With the idle
//! [ping interval](crate::model::ping_interval), that peer may have been cut off for seconds.
//!
//! A failover from a primary that is about to stop does not wait.

use super::review::{Review, Verdict};
use crate::model::{Proposal, Stage, StepKind, Waiting};
use crate::view::ClusterView;
use crate::view::pings::are_pings_current;

pub(super) fn wait_for_current_pings(v: &ClusterView<'_>, review: &mut Review<'_>) {
    let cannot_shorten = review
        .all_proposals()
        .any(|Proposal { step, .. }| step.kind() == StepKind::SetPingInterval && review.is_backing_off(step));
    if cannot_shorten || are_pings_current(v.snapshot) {
        return;
    }
    review.judge_steps(|proposal| {
        let stage = match proposal.step.kind() {
            StepKind::HandOver if !proposal.is_urgent => Stage::HandingOver,
            StepKind::MigrateSlots | StepKind::MigrateSlotsByKey => Stage::MovingSlots,
            StepKind::BumpEpoch => Stage::Agreeing,
            _ => return Verdict::Allow,
        };
        let shard = proposal.step.member().map(|(_, shard)| shard);
        Verdict::Wait(Waiting {
            shard,
            stage,
            message: "Checking that the nodes reach each other".to_owned(),
        })
    });
}
