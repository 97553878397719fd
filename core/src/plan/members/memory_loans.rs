//! Takes each recorded [memory loan](crate::model::memory_loan) through its remaining steps: grows the Pod, closes
//! the loan, shrinks the Pod and removes the record.

use crate::model::memory_loan::{Loan, LoanStage, LoanState, LoanWrite, RESIZE_TIMEOUT_MS};
use crate::model::valkey_config::{POSTPONE_SYNCS, SYNC_DELAY};
use crate::model::{ApiStep, MigrationState, NodeReport, Phase, Plan, Proposal, Reason};
use crate::plan::analysis::forks;
use crate::plan::analysis::memory_loans::{held_by_backup, is_capacity_needed, is_recalled, is_stopping};
use crate::plan::analysis::settings::awaits_lower_maxmemory;
use crate::view::{ClusterView, Member};

/// How long a Pod does not borrow again after a loan was withdrawn, in milliseconds. Each attempt may delay a fork.
const RETRY_DELAY_MS: i64 = 60_000;
/// How long a loan waits for its first fork, or for the next slot migration, in milliseconds.
const IDLE_MS: i64 = 5000;

pub(crate) fn settle_loans(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    for member in v.all_members().filter(|m| m.pod.phase == Phase::Running) {
        let Some((loan, stage)) = member.pod.resources.loan_stage() else { continue };
        let step = match stage {
            LoanStage::Recorded | LoanStage::Growing => grow_or_withdraw(v, member, loan, stage),
            LoanStage::Usable => close(v, member, loan),
            LoanStage::Owed => shrink(v, member, loan),
            LoanStage::Shrinking => None,
            LoanStage::Repaid => (!delays_next_loan(v, member, loan)).then(|| forget(member)),
            LoanStage::RequestOwed => return_request(v, member, loan),
            LoanStage::Superseded => (!may_concern_backup(v, member)).then(|| forget(member)),
        };
        plan.steps.extend(step);
    }
    plan
}

fn grow_or_withdraw(v: &ClusterView<'_>, m: &Member<'_>, loan: Loan, stage: LoanStage) -> Option<Proposal> {
    let now = v.snapshot.now;
    let is_infeasible = m.pod.resources.condition.as_ref().is_some_and(|condition| condition.is_infeasible);
    if is_infeasible || loan.age_ms(now) >= RESIZE_TIMEOUT_MS || is_stopping(m) || is_recalled(v, m) {
        let withdrawn = loan.entering(LoanState::Withdrawn, now);
        return Some(return_step(m, LoanWrite::Record(withdrawn), "the memory was not granted"));
    }
    (stage == LoanStage::Recorded).then(|| {
        let step = ApiStep::BorrowMemory { pod: m.pod.reference(), write: LoanWrite::Resize(loan.grown()) };
        Proposal::new(step, Reason::Settings, "its loan is recorded")
    })
}

/// Closes a loan that no fork is using. If another fork is due, a limit keeps the loan open unless it is recalled.
fn close(v: &ClusterView<'_>, m: &Member<'_>, loan: Loan) -> Option<Proposal> {
    let (now, node) = (v.snapshot.now, m.node()?);
    if may_be_forked(v, m, node) {
        return None;
    }
    // Withdrawing a loan also stops the backup that counts on it.
    if is_capacity_needed(v) {
        let withdrawn = loan.entering(LoanState::Withdrawn, now);
        return Some(return_step(m, LoanWrite::Record(withdrawn), "another Pod needs the capacity"));
    }
    let has_just_migrated = node.slot_migrations.iter().any(|job| !job.incoming && job.age_ms < IDLE_MS);
    let expects_fork = (loan.age_ms(now) < IDLE_MS || has_just_migrated) && !is_recalled(v, m);
    if expects_fork || is_held_by_backup(v, node) {
        return None;
    }
    Some(return_step(m, LoanWrite::Record(loan.entering(LoanState::Closed, now)), "its fork has ended"))
}

/// Shrinks the Pod once nothing can be using the memory.
fn shrink(v: &ClusterView<'_>, m: &Member<'_>, loan: Loan) -> Option<Proposal> {
    let was_never_applied = m.pod.resources.applied_limit() <= Some(loan.own.limit);
    let is_unused = m.node().is_some_and(|node| !may_be_forked(v, m, node) && !is_held_by_backup(v, node))
        && v.snapshot.fits_own_limit(m.pod) == Some(true)
        && !is_sized_for_undone_resize(v, m);
    let size = loan.repayment(&m.pod.resources.requested);
    (was_never_applied || is_unused).then(|| return_step(m, LoanWrite::Resize(size), "its loan has ended"))
}

/// Returns the borrowed part of the request once no fork needs the worker to reserve it.
fn return_request(v: &ClusterView<'_>, m: &Member<'_>, loan: Loan) -> Option<Proposal> {
    let node = m.node()?;
    if may_be_forked(v, m, node) || is_held_by_backup(v, node) {
        return None;
    }
    Some(return_step(m, LoanWrite::LowerRequest(loan.own.request), "someone else has set its limit"))
}

/// Whether the loan undoes a resize, and something still counts on the larger limit. Unlike borrowed memory, that
/// limit determined the shard's `maxmemory`, and a running backup was told of it.
fn is_sized_for_undone_resize(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    m.pod.resources.attempt.is_some()
        && (v.snapshot.kubernetes.transfers.is_backing_up()
            || v.members(m.pod.shard).iter().any(|member| awaits_lower_maxmemory(v, member)))
}

/// Whether the record of a repaid loan has to stay, because it keeps the Pod from borrowing again too soon.
fn delays_next_loan(v: &ClusterView<'_>, m: &Member<'_>, loan: Loan) -> bool {
    let s = v.snapshot;
    loan.state == LoanState::Withdrawn && loan.age_ms(s.now) < RETRY_DELAY_MS && !s.is_resizing(m.pod)
}

/// Whether a running backup may count on the member's loan. The record then shows that it has lost that loan.
fn may_concern_backup(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    m.node().is_none_or(|node| is_held_by_backup(v, node)) && v.snapshot.kubernetes.transfers.is_backing_up()
}

fn forget(m: &Member<'_>) -> Proposal {
    return_step(m, LoanWrite::Forget, "it has no borrowed memory")
}

/// Whether the node has forked, or can fork without a further step of this operator.
fn may_be_forked(v: &ClusterView<'_>, m: &Member<'_>, node: &NodeReport) -> bool {
    let is_exporting = node.slot_migrations.iter().any(|j| !j.incoming && j.state == MigrationState::Running);
    node.syncs.is_forked
        || is_exporting
        || node.config.get(SYNC_DELAY).is_none_or(|delay| delay != POSTPONE_SYNCS)
        || forks::running_guard(v, m).is_some_and(|guard| guard.fork_limit.is_some())
}

fn is_held_by_backup(v: &ClusterView<'_>, node: &NodeReport) -> bool {
    held_by_backup(v).any(|(id, _)| *id == node.id)
}

fn return_step(m: &Member<'_>, write: LoanWrite, note: &str) -> Proposal {
    Proposal::new(ApiStep::ReturnMemory { pod: m.pod.reference(), write }, Reason::Settings, note)
}
