//! Finished runs and progress of transfers. A run is one attempt at a transfer, in its own Pod.

use super::pass::FinishedPass;
use crate::api::convert::{api_time, moment_of};
use crate::api::transfer_status::TransferRun;
use crate::model::quantity::format_count;
use crate::model::transfer::{
    LastRun, Task, TransferKind, TransferPhase, TransferProgress, TransferResult, TransferState, Verified,
    Work,
};
use crate::model::{ApiStep, FailureKind, Outcome, Snapshot, Step};
use crate::plan::analysis::transfers::is_result_recorded;

/// A finished run that is not recorded in the status yet.
pub(crate) struct EndedRun<'a> {
    pub(super) task: &'a Task,
    pub(crate) result: TransferResult,
    /// The entry to write to the status.
    pub(super) run: TransferRun,
}

/// Returns a matching run that has ended since `last`: either a finished Pod or a failed attempt to create one,
/// which is recorded with an empty Pod UID. A Pod that fails while it is being deleted does not count, and is
/// simply recreated.
pub(super) fn ended_run<'a>(
    pass: &'a FinishedPass<'_>,
    is_relevant: fn(&Work) -> bool,
    last: Option<&LastRun>,
) -> Option<EndedRun<'a>> {
    let s = pass.snapshot;
    let creation_failure =
        pass.results.iter().find_map(|result| match (&result.proposal.step, &result.outcome) {
            (Step::Api(ApiStep::StartTransfer(task)), Outcome::Failed(error)) if is_relevant(&task.work) => {
                let why = format!(
                    "its Pod cannot be created: {error}{}",
                    refusal_hint(error.kind, task.work.kind())
                );
                Some((&**task, "", TransferResult::Failed(why)))
            }
            _ => None,
        });
    let (task, uid, result) = creation_failure.or_else(|| {
        s.kubernetes.transfers.all().filter(|pod| !is_result_recorded(pod, last)).find_map(|pod| {
            let task = pod.task.as_ref().filter(|task| is_relevant(&task.work))?;
            let result = pod.result().filter(|result| !pod.terminating || !has_failed(result))?;
            Some((task, pod.uid.as_str(), result.clone()))
        })
    })?;
    let run = task.order.to_last_run(uid, has_failed(&result), last, s.now);
    let run = TransferRun {
        pod_uid: run.pod,
        ended_at: api_time(run.ended),
        failures: run.failures.into(),
        generation: run.generation,
    };
    Some(EndedRun { task, result, run })
}

/// Suggests a fix if the API server rejected a Pod because of a quota, its service account, or its CPU
/// or memory.
fn refusal_hint(cause: FailureKind, kind: TransferKind) -> &'static str {
    match (cause, kind) {
        (FailureKind::QuotaExceeded, _) => "; raise that ResourceQuota",
        (FailureKind::MissingServiceAccount, _) => "; create it, or remove serviceAccountName",
        (FailureKind::ResourcesRejected, TransferKind::Backup | TransferKind::Journal(_)) => {
            "; set its CPU and memory in spec.backup.resources"
        }
        (FailureKind::ResourcesRejected, TransferKind::Restore) => {
            "; set its CPU and memory in spec.restore.resources or spec.backup.resources"
        }
        (FailureKind::Other, _) => "",
    }
}

fn has_failed(result: &TransferResult) -> bool {
    matches!(result, TransferResult::Failed(_) | TransferResult::Verified(Verified { damage: Some(_), .. }))
}

/// Reads a run back from the status.
pub(super) fn recorded_run(run: &TransferRun) -> LastRun {
    LastRun {
        pod: run.pod_uid.clone(),
        ended: moment_of(&run.ended_at),
        failures: u32::try_from(run.failures).unwrap_or(u32::MAX),
        generation: run.generation,
    }
}

/// Returns a transfer Pod's progress; `None` if the Pod does not exist or has finished.
pub(crate) fn progress_of(s: &Snapshot, kind: TransferKind) -> Option<TransferProgress> {
    match &s.kubernetes.transfers.of(kind)?.state {
        TransferState::Pending(_) => Some(TransferProgress::default()),
        TransferState::Running(progress) => Some(progress.clone()),
        TransferState::Ended(_) => None,
    }
}

/// Returns the progress as text, such as `Copying 12000/50000 keys`.
pub(crate) fn progress_text(progress: &TransferProgress) -> String {
    let TransferProgress { phase, done, total, lag_bytes, .. } = progress;
    match phase {
        TransferPhase::Preparing => format!("{phase:?}"),
        // RDB files do not say how many keys they have.
        TransferPhase::Verifying if *total == 0 => format!("{phase:?} {}", format_count(done, "key")),
        TransferPhase::Verifying | TransferPhase::Copying => {
            format!("{phase:?} {}/{total} keys", done.min(total))
        }
        TransferPhase::Replaying => format!("{phase:?} {}/{total} segments", done.min(total)),
        TransferPhase::Following => match lag_bytes {
            Some(bytes) => format!("{phase:?}, {bytes} bytes behind"),
            None => format!("{phase:?}, lag unknown"),
        },
    }
}
