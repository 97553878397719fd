//! Maps failed steps to status reasons.

use super::health::Health;
use crate::api::StatusReason;
use crate::model::{Outcome, Step, StepFailure, StepKind, StepResult};

/// Returns the steps that have failed in this pass, except backups, optional Pods and borrowing memory.
pub(super) fn failures_in_this_pass(step_results: &[StepResult]) -> impl Iterator<Item = StepFailure> {
    let is_needed = |step: &Step| {
        !step.is_for_backup() && !step.creates_optional_pod() && step.kind() != StepKind::BorrowMemory
    };
    step_results.iter().filter(move |result| is_needed(&result.proposal.step)).filter_map(|result| {
        match &result.outcome {
            Outcome::Failed(error) => Some(StepFailure::new(&result.proposal.step, error)),
            Outcome::Done | Outcome::Stale(_) | Outcome::CopiesDiffer(_) => None,
        }
    })
}

/// Returns the steps whose last attempt failed, whether they were retried in this pass or are backing
/// off.
pub(super) fn failing_steps(health: &Health<'_, '_>) -> impl Iterator<Item = StepFailure> {
    let delayed = health.plan.blocked.iter().filter_map(|blocked| blocked.failure.clone());
    delayed.chain(failures_in_this_pass(health.step_results))
}

/// Returns the status reason for a failure that needs immediate user action, such as a rejection by a
/// quota, policy or webhook, or a key that is too large to move. Returns `None` for most Valkey
/// commands, whose failures are usually transient.
pub(super) fn actionable_reason(failure: &StepFailure) -> Option<StatusReason> {
    Some(match failure.kind {
        _ if failure.is_for_address => StatusReason::AddressUnusable,
        StepKind::CreatePod => StatusReason::PodCreateFailed,
        StepKind::DeletePod => StatusReason::PodDeleteFailed,
        StepKind::SetMetadata | StepKind::ResizePod | StepKind::CompleteResize | StepKind::ReturnMemory => {
            StatusReason::PodUpdateFailed
        }
        StepKind::Apply
        | StepKind::ApplyService
        | StepKind::RouteService
        | StepKind::PublishUnready
        | StepKind::DeleteService
        | StepKind::PublishCertificates => StatusReason::ApplyFailed,
        StepKind::MarkFormed | StepKind::RecordInSync => StatusReason::StatusFailed,
        StepKind::RotatePasswords | StepKind::DropPreviousPassword | StepKind::WriteUserSecret => {
            StatusReason::PasswordsFailed
        }
        StepKind::MigrateSlotsByKey | StepKind::RollBackSlots => StatusReason::SlotsStuck,
        StepKind::GuardFork => StatusReason::WouldNotFit,
        StepKind::SwitchTlsMode => StatusReason::SwitchFailed,
        _ => return None,
    })
}
