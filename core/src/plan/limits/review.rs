//! Tracks a plan as the limits are applied, and provides the ways to reject a step.

use crate::model::plan::FailureBackoff;
use crate::model::{ApiStep, BlockReason, Blocked, Moment, Plan, Proposal, Reason, Step, StepKind, Waiting};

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
    /// Steps that only keep a node serving, or that record in-sync sets, are allowed without a
    /// verdict, because clients depend on them even while reconciliation is paused. This exemption ends while such
    /// a step is backing off after a failure.
    pub(super) fn judge_steps(&mut self, mut verdict_on: impl FnMut(&Proposal) -> Verdict) {
        let mut allowed = Vec::with_capacity(self.plan.steps.len());
        for proposal in std::mem::take(&mut self.plan.steps) {
            let is_urgent =
                proposal.step.only_keeps_serving() || proposal.step.kind() == StepKind::RecordInSync;
            let is_exempt = is_urgent && !self.is_backing_off(&proposal.step);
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
    pub(super) fn block_if(&mut self, code: BlockReason, message: &str, matches: impl Fn(&Proposal) -> bool) {
        self.judge_steps(|proposal| {
            if matches(proposal) {
                Verdict::Block(Blocked::new(code, None, message.to_owned()))
            } else {
                Verdict::Allow
            }
        });
    }

    /// Stops work on the cluster by blocking every step that neither matches `is_exception` nor is
    /// exempt from [`Self::judge_steps`]. Since nothing can make progress, it also clears the waits and
    /// any new slot layout.
    pub(super) fn block_all_except(
        &mut self,
        code: BlockReason,
        message: &str,
        is_exception: impl Fn(&Proposal) -> bool,
    ) {
        self.block_if(code, message, |proposal| !is_exception(proposal));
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

/// Whether a rejection of this step is shown in the status. Backups have a condition of their own. A
/// prestart (creating a replacement Pod ahead of its turn) is only an optimization, and so are defragmentation and
/// borrowing memory.
fn is_rejection_reported(step: &Step) -> bool {
    !step.is_for_backup()
        && !step.is_prestart()
        && !matches!(step.kind(), StepKind::EnableDefrag | StepKind::BorrowMemory)
}

/// Whether optional work can run alongside this step.
fn is_background_work(proposal: &Proposal) -> bool {
    let step = &proposal.step;
    proposal.why == Reason::SpreadPrimaries
        || step.is_background()
        || matches!(
            step,
            Step::Api(ApiStep::SetGate { .. } | ApiStep::SetMetadata { .. } | ApiStep::Apply(_))
        )
}
