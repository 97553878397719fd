//! A step that has failed or keeps being undone is retried after a growing delay. Until then, the status
//! shows why.

use super::review::{Review, Verdict};
use crate::model::{BlockReason, Blocked, Step, StepFailure};
use crate::view::ClusterView;
use crate::view::history::circumstances_hash;

pub(super) fn delay_failed_steps(v: &ClusterView<'_>, review: &mut Review<'_>) {
    let now = v.snapshot.now;
    let backoff = review.backoff;
    review.judge_steps(|proposal| {
        let Some((delay, error)) = backoff.pending_retry(&proposal.step, now) else { return Verdict::Allow };
        let failure = StepFailure::new(&proposal.step, error);
        let seconds = delay.as_millis().div_ceil(1000);
        let message = format!("{failure} (retrying in {seconds} s)");
        Verdict::Block(Blocked {
            failure: Some(failure),
            ..Blocked::new(BlockReason::BackingOff, None, message)
        })
    });
}

/// Delays the steps that keep being repeated although nothing else has changed, because something reverts them.
pub(super) fn delay_undone_steps(v: &ClusterView<'_>, review: &mut Review<'_>) {
    let s = v.snapshot;
    let circumstances_hash = circumstances_hash(s);
    let plan = &mut review.plan;
    let is_prerequisite = |step: &Step| plan.steps.iter().any(|later| step.is_needed_by(&later.step));
    let repeated = plan
        .steps
        .iter()
        .filter(|proposal| s.history.repeats.is_in_backoff(proposal, circumstances_hash, s.now));
    let delayed: Vec<Step> =
        repeated.map(|proposal| &proposal.step).filter(|step| !is_prerequisite(step)).cloned().collect();
    plan.steps.retain(|proposal| !delayed.contains(&proposal.step));
    if let Some(step) = delayed.first() {
        plan.block(BlockReason::BackingOff, None, format!("{} had no lasting effect", step.activity()));
    }
}
