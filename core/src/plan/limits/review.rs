//! Tracks a plan as the limits are applied, and provides the ways to reject a step.

use crate::model::FailureBackoff;
use crate::model::step::{Halt, Importance, Purpose};
use crate::model::{Advice, BlockReason, Blocked, Moment, Plan, Proposal, Reason, Step, Waiting};
use crate::view::ClusterView;

/// A limit's decision about one step.
pub(super) enum Verdict {
    /// This limit has no objection.
    Allow,
    /// The step is rejected silently, because the status already shows what it is waiting for.
    Postpone,
    /// The step is rejected, and the status shows a wait that will finish without the user's help.
    Wait(Waiting),
    /// The step is rejected, and the status shows it as blocked.
    Block(Blocked),
}

/// The plan after the limits applied so far.
pub(super) struct Review<'a> {
    /// Contains the steps that are still allowed. A step that a limit removes directly is treated as if
    /// it had never been proposed.
    pub(super) plan: Plan,
    /// The steps that have failed recently.
    pub(super) backoff: &'a FailureBackoff,
    rejected: Vec<Proposal>,
    now: Moment,
}

impl<'a> Review<'a> {
    pub(super) fn new(plan: Plan, backoff: &'a FailureBackoff, now: Moment) -> Self {
        Self { plan, backoff, rejected: Vec::new(), now }
    }

    /// Asks for a verdict on each remaining step, in the order of the rules, and applies it.
    ///
    /// Steps that [bypass the limits](Purpose::bypasses_limits) are allowed without a verdict.
    pub(super) fn judge_steps(&mut self, mut verdict_on: impl FnMut(&Proposal) -> Verdict) {
        let mut allowed = Vec::with_capacity(self.plan.steps.len());
        for proposal in std::mem::take(&mut self.plan.steps) {
            let is_exempt =
                proposal.step.policy().purpose.bypasses_limits() && !self.is_backing_off(&proposal.step);
            let verdict = if is_exempt { Verdict::Allow } else { verdict_on(&proposal) };
            match verdict {
                Verdict::Allow => {
                    allowed.push(proposal);
                    continue;
                }
                Verdict::Wait(waiting) if is_rejection_reported(&proposal.step) => {
                    self.plan.waiting.push(waiting);
                }
                Verdict::Block(blocked) if is_rejection_reported(&proposal.step) => {
                    self.plan.blocked.push(blocked);
                }
                Verdict::Postpone | Verdict::Wait(_) | Verdict::Block(_) => {}
            }
            self.rejected.push(proposal);
        }
        self.plan.steps = allowed;
    }

    /// Gives the matching steps the verdict [`Verdict::Postpone`].
    pub(super) fn postpone_if(&mut self, matches: impl Fn(&Proposal) -> bool) {
        self.judge_steps(|proposal| if matches(proposal) { Verdict::Postpone } else { Verdict::Allow });
    }

    /// Gives the matching steps the verdict [`Verdict::Block`].
    pub(super) fn block_if(
        &mut self,
        code: BlockReason,
        advice: &Advice,
        matches: impl Fn(&Proposal) -> bool,
    ) {
        self.judge_steps(|proposal| {
            if matches(proposal) {
                Verdict::Block(Blocked::new(code, None, advice.clone()))
            } else {
                Verdict::Allow
            }
        });
    }

    /// Stops work on the cluster by blocking every step that does not continue during this halt. Since nothing can
    /// make progress, it also clears the waits and any new slot layout.
    pub(super) fn halt(&mut self, v: &ClusterView<'_>, halt: Halt, advice: impl Into<Advice>) {
        let code = match halt {
            Halt::Paused => BlockReason::Paused,
            Halt::Unreadable => BlockReason::Unreadable,
            Halt::PartialSpec => BlockReason::InvalidSpec,
            Halt::Deleting => BlockReason::Deleting,
            Halt::ForeignOwner => BlockReason::ForeignOperator,
        };
        self.block_if(code, &advice.into(), |proposal| !continues_during(v, proposal, halt));
        self.plan.waiting.clear();
        self.plan.lost_slots.clear();
        self.plan.balance_record = None;
    }

    /// Returns all proposed steps, including those that a verdict has rejected.
    pub(super) fn all_proposals(&self) -> impl Iterator<Item = &Proposal> {
        self.plan.steps.iter().chain(&self.rejected)
    }

    /// Whether the step failed so recently that it is not retried yet.
    pub(super) fn is_backing_off(&self, step: &Step) -> bool {
        self.backoff.pending_retry(step, self.now).is_some()
    }

    /// Whether anything is in progress that optional work must wait for.
    pub(super) fn is_busy(&self) -> bool {
        self.plan.unfinished_waits().next().is_some() || !self.all_proposals().all(is_background_work)
    }
}

fn continues_during(v: &ClusterView<'_>, proposal: &Proposal, halt: Halt) -> bool {
    let purpose = proposal.step.policy().purpose;
    let is_due = match purpose {
        Purpose::ProtectionIfUrgent => proposal.is_urgent,
        Purpose::DisruptionBudget => v.snapshot.recorded.formation_complete,
        _ => true,
    };
    is_due && purpose.continues_during().contains(&halt)
}

/// Whether a rejection of this step is shown in the status. A prestart is only an optimization.
fn is_rejection_reported(step: &Step) -> bool {
    step.policy().importance > Importance::Optional && !step.is_prestart()
}

/// Whether optional work can run alongside this step.
fn is_background_work(proposal: &Proposal) -> bool {
    proposal.why == Reason::SpreadPrimaries || proposal.step.policy().importance < Importance::Required
}
