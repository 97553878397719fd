//! Decides which Pods may [borrow memory](crate::model::memory_loan) for a fork, and when a loan has to end.

use super::forks;
use crate::model::memory_loan::{LoanStage, LoanState, RESIZE_TIMEOUT_MS};
use crate::model::snapshot::API_UNRESPONSIVE_MS;
use crate::model::transfer::TransferState;
use crate::model::{NodeId, Phase};
use crate::view::{ClusterView, Member};

/// No further fork starts on a loan that is this old, in milliseconds. A series of slot migrations would otherwise
/// keep the memory from other workloads for hours.
const LONGEST_LOAN_MS: i64 = 60_000;

/// Returns how many bytes the member borrows before its next fork; `None` if it needs no loan or can get none.
pub(crate) fn bytes_to_borrow(v: &ClusterView<'_>, m: &Member<'_>) -> Option<u64> {
    let allowance = v.snapshot.desired.max_borrowed_memory?;
    let budget = forks::member_budget(m, &v.snapshot.desired)?;
    // In a large cluster, the last report of a replica's memory usage may be old.
    let primary = v.primary(m.pod.shard).map(|(_, node)| node);
    let usage = m.node().into_iter().chain(primary).filter_map(|node| node.memory);
    let shortfall = usage.map(|memory| budget.fork_shortfall(&memory.resident)).max()?;
    let bytes = shortfall.min(allowance.bytes_for(budget.limit) >> 20 << 20);
    (bytes > 0 && can_borrow(v, m) && !is_capacity_needed(v)).then_some(bytes)
}

/// Whether the Pod has a settled size, and can be expected to grow and shrink again.
fn can_borrow(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    let (s, resources) = (v.snapshot, &m.pod.resources);
    let has_settled_size = resources.loan.is_none()
        && resources.attempt.is_none()
        && resources.condition.is_none()
        && !s.is_resizing(m.pod)
        && resources.applied_limit() == m.pod.memory_limit
        && resources.requested.memory().map(|size| size.limit) == m.pod.memory_limit;
    let has_able_kubelet =
        s.worker_of(m.pod).is_some_and(|worker| worker.can_shrink_pods && !worker.is_given_up());
    has_settled_size && has_able_kubelet && !is_stopping(m) && s.api_silence_ms < API_UNRESPONSIVE_MS
}

/// Whether the Pod has stopped or is about to. Its kubelet then ignores a resize.
pub(crate) fn is_stopping(m: &Member<'_>) -> bool {
    m.pod.terminating || m.pod.disrupted || m.pod.phase != Phase::Running
}

/// Whether a Pod that the cluster needs is waiting for what may be the borrowed capacity or quota.
pub(crate) fn is_capacity_needed(v: &ClusterView<'_>) -> bool {
    let s = v.snapshot;
    let mut transfers = s.kubernetes.transfers.all();
    s.history.quota_refusals.is_some_and(|refusals| refusals.is_ongoing(s.now))
        || v.all_members().any(|m| m.pod.is_unschedulable() && !m.is_optional())
        || transfers.any(|pod| matches!(pod.state, TransferState::Pending(Some(_))))
}

/// Whether the member's loan must end after the running fork, even if another fork is due.
pub(crate) fn is_recalled(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    let s = v.snapshot;
    m.pod.resources.loan.is_some_and(|loan| {
        let allowed_bytes = s.desired.max_borrowed_memory.map_or(0, |limit| limit.bytes_for(loan.own.limit));
        loan.state != LoanState::Open
            || loan.bytes > allowed_bytes
            || loan.age_ms(s.now) >= LONGEST_LOAN_MS
            || s.is_resizing(m.pod)
            || is_capacity_needed(v)
    })
}

/// Whether the member's next fork waits for its kubelet: to apply a loan, or to take back the previous one so that it
/// can borrow again.
pub(crate) fn awaits_kubelet(v: &ClusterView<'_>, m: &Member<'_>) -> bool {
    m.pod.resources.loan_stage().is_some_and(|(loan, stage)| {
        let is_in_progress =
            stage == LoanStage::Growing || (stage == LoanStage::Shrinking && loan.state == LoanState::Closed);
        is_in_progress && !is_stopping(m) && loan.age_ms(v.snapshot.now) < RESIZE_TIMEOUT_MS
    })
}

/// Returns the members that borrow for a backup: in each shard an in-sync replica, or else the primary. The backup Pod
/// prefers a replica that has a loan.
pub(crate) fn backup_sources<'v, 'a>(v: &'v ClusterView<'a>) -> impl Iterator<Item = &'v Member<'a>> {
    v.shards().filter_map(|(shard, _)| v.connected_replicas(shard).first().or(Some(v.primary(shard)?.0)))
}

/// Returns the loans, as memory limits by node, that the backup Pod may still fork on.
pub(crate) fn held_by_backup<'v>(v: &'v ClusterView<'_>) -> impl Iterator<Item = (&'v NodeId, u64)> {
    let pod = v.snapshot.kubernetes.transfers.backup.as_ref();
    let loans = pod.and_then(|pod| pod.task.as_ref()).into_iter().flat_map(|task| &task.loans);
    let is_held = move |id: &NodeId| match pod.map(|pod| &pod.state) {
        Some(TransferState::Pending(_)) => true,
        Some(TransferState::Running(progress)) => !progress.released_loans.contains(id),
        Some(TransferState::Ended(_)) | None => false,
    };
    loans.filter(move |(id, _)| is_held(id)).map(|(id, limit)| (id, *limit))
}

/// Whether the backup Pod counts on a loan that was withdrawn, or that a resize by someone else has reduced. A closed
/// loan is one that the Pod had released, although this operator process may not have heard that from it.
pub(crate) fn has_backup_lost_a_loan(v: &ClusterView<'_>) -> bool {
    held_by_backup(v).any(|(id, limit)| {
        let Some(resources) = v.by_id(id).map(|m| &m.pod.resources) else { return false };
        resources.loan.is_some_and(|loan| loan.state != LoanState::Closed)
            && resources.borrowed_limit() < Some(limit)
    })
}
