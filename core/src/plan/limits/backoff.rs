//! A step that has failed is retried after a growing delay. Until then, the status shows its error.

use super::review::{Review, Verdict};
use crate::model::{BlockReason, Blocked, StepFailure};
use crate::view::ClusterView;

pub(super) fn delay_failed_steps(v: &ClusterView<'_>, review: &mut Review<'_>) {
    let now = v.snapshot.now;
    let backoff = review.backoff;
    review.judge_steps(|proposal| {
        let Some((until, error)) = backoff.held_back(&proposal.step, now) else { return Verdict::Allow };
        let failure = StepFailure::new(&proposal.step, error);
        let seconds = (until.since(now) + 999) / 1000;
        let message = format!("{failure} (retrying in {seconds} s)");
        Verdict::Block(Blocked {
            code: BlockReason::BackingOff,
            shard: None,
            message,
            failure: Some(failure),
        })
    });
}
