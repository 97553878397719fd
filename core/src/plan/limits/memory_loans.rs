//! Coordinates forks with the [memory loans](crate::model::memory_loan) of their Pods.
//!
//! A fork waits only for a loan step that is really taken, or for a few seconds for the kubelet. If such a step fails
//! or is blocked, the fork goes ahead and is throttled.

use std::collections::BTreeSet;

use super::review::{Review, Verdict};
use crate::model::memory_loan::{LoanState, LoanWrite};
use crate::model::{
    ApiStep, NodeStep, Plan, PodUid, Proposal, Reason, Stage, Step, StepKind, Target, Waiting,
};
use crate::plan::analysis::forks;
use crate::plan::analysis::memory_loans::{awaits_kubelet, is_recalled};
use crate::view::{ClusterView, Member};

/// The maximum number of loan steps in one pass. A backup borrows for every shard, and a long pass would delay a
/// failover.
const MAX_STEPS: usize = 10;
/// A backup stops waiting for further loans once one has been open for this many milliseconds.
const BACKUP_WAIT_MS: i64 = 30_000;

pub(super) fn coordinate_forks_and_loans(v: &ClusterView<'_>, review: &mut Review<'_>) {
    let due = DueForks::in_plan(&review.plan);
    let borrowers = || v.all_members().filter(|m| m.pod.resources.loan.is_some());
    let recalled: BTreeSet<&PodUid> = borrowers().filter(|m| is_recalled(v, m)).map(|m| &m.pod.uid).collect();
    // Open a loan only for a fork that the other limits allow, and keep it open for that fork.
    review.postpone_if(|proposal| match &proposal.step {
        Step::Api(ApiStep::BorrowMemory { pod, write: LoanWrite::Record(_) }) => !due.include(&pod.uid),
        Step::Api(ApiStep::ReturnMemory { pod, write: LoanWrite::Record(loan) }) => {
            loan.state == LoanState::Closed && due.include(&pod.uid) && !recalled.contains(&pod.uid)
        }
        _ => false,
    });

    let mut changing: BTreeSet<PodUid> =
        review.plan.steps.iter().filter_map(loan_step_pod).cloned().collect();
    for member in borrowers() {
        let must_go_idle = recalled.contains(&member.pod.uid) && forks_on_loan(v, member);
        if must_go_idle || awaits_kubelet(v, member) {
            changing.insert(member.pod.uid.clone());
        }
    }
    let mut loans = borrowers().filter_map(|m| m.pod.resources.loan);
    let is_overdue =
        loans.any(|loan| loan.state == LoanState::Open && loan.age_ms(v.snapshot.now) >= BACKUP_WAIT_MS);
    let backup_waits = !changing.is_empty() && !is_overdue;
    let mut loan_steps = 0;
    review.judge_steps(|proposal| {
        if loan_step_pod(proposal).is_some() {
            loan_steps += 1;
            return if loan_steps > MAX_STEPS { Verdict::Postpone } else { Verdict::Allow };
        }
        match forking_member(proposal).filter(|on| changing.contains(&on.uid)) {
            Some(_) if is_migration_guard(proposal) => Verdict::Postpone,
            Some(on) => Verdict::Wait(waiting_for_resize(on, proposal)),
            None if proposal.step.starts_backup() && backup_waits => Verdict::Postpone,
            None => Verdict::Allow,
        }
    });
}

fn waiting_for_resize(on: &Target, fork: &Proposal) -> Waiting {
    let stage = if fork.step.kind() == StepKind::MigrateSlots { Stage::MovingSlots } else { Stage::Syncing };
    Waiting { shard: Some(on.shard), stage, message: format!("Resizing {} for its next fork", on.pod) }
}

/// The forks that a plan starts.
struct DueForks {
    members: BTreeSet<PodUid>,
    /// Whether a backup starts, which may fork any member.
    has_backup: bool,
}

impl DueForks {
    fn in_plan(plan: &Plan) -> Self {
        // The guard for a slot migration stays in the plan if the migration itself is rejected.
        let forks = plan.steps.iter().filter(|proposal| !is_migration_guard(proposal));
        Self {
            members: forks.filter_map(forking_member).map(|on| on.uid.clone()).collect(),
            has_backup: plan.steps.iter().any(|proposal| proposal.step.starts_backup()),
        }
    }

    fn include(&self, uid: &PodUid) -> bool {
        self.has_backup || self.members.contains(uid)
    }
}

/// Returns the member that this step makes fork, or prepares for a fork.
fn forking_member(proposal: &Proposal) -> Option<&Target> {
    match &proposal.step {
        Step::Node(NodeStep::GuardFork { on, sync, .. })
            if sync.allows_one() || is_migration_guard(proposal) =>
        {
            Some(on)
        }
        Step::Node(NodeStep::MigrateSlots { on, .. }) => Some(on),
        _ => None,
    }
}

fn is_migration_guard(proposal: &Proposal) -> bool {
    matches!(proposal.step, Step::Node(NodeStep::GuardFork { .. })) && proposal.why == Reason::Scale
}

fn loan_step_pod(proposal: &Proposal) -> Option<&PodUid> {
    match &proposal.step {
        Step::Api(ApiStep::BorrowMemory { pod, .. } | ApiStep::ReturnMemory { pod, .. }) => Some(&pod.uid),
        _ => None,
    }
}

/// Whether the member's guard has a fork that counts on more than the Pod's own limit.
fn forks_on_loan(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    forks::running_guard(v, m).is_some_and(|guard| guard.fork_limit > m.pod.memory_limit)
}
