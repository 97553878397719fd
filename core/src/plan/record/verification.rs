//! Records the results of backup verifications.

use super::pass::FinishedPass;
use super::transfer_runs::{EndedRun, ended_run, recorded_run};
use crate::api::transfer_status::{BackupStatus, LastVerification, VerificationResult};
use crate::model::quantity::format_count;
use crate::model::transfer::{LATEST, TransferResult, VerificationRecord, Verified, Work};

/// Updates `status.backup.failedVerification`. Only a verification of the newest backup sets or clears it.
/// The result for an older backup or a mistyped name is ignored.
pub(super) fn record_failed_verification(pass: &FinishedPass<'_>, status: &mut BackupStatus) {
    let Some((ended, newest)) = ended_verification(pass).zip(status.recent.first()) else {
        return;
    };
    if ended.backup == newest.name
        || ended.request.split_whitespace().next().is_none_or(|name| name == LATEST)
    {
        status.failed_verification = (ended.result != VerificationResult::Intact).then_some(ended.message);
    }
}

/// Returns the result of a verification whose Pod has ended or could not be created.
pub(super) fn ended_verification(pass: &FinishedPass<'_>) -> Option<LastVerification> {
    let is_verification = |work: &Work| matches!(work, Work::Verify { .. });
    let ended =
        ended_run(pass, is_verification, pass.snapshot.recorded.verification.as_ref().map(|last| &last.run));
    ended.and_then(to_verification_status)
}

fn to_verification_status(EndedRun { task, result, run }: EndedRun<'_>) -> Option<LastVerification> {
    let Work::Verify { name: requested, .. } = &task.work else { return None };
    let (backup, result, message) = match result {
        TransferResult::Verified(Verified { name, keys, damage: None, journal }) => {
            let journal = journal.map(|(segments, until)| {
                format!(
                    "; its {segments} journal segments are intact and cover writes up to {}",
                    until.rfc_3339()
                )
            });
            let message = format!(
                "Backup {name} is intact and contains {}{}",
                format_count(keys, "key"),
                journal.unwrap_or_default()
            );
            (name, VerificationResult::Intact, message)
        }
        TransferResult::Verified(Verified { name, damage: Some(why), .. }) => {
            let message = format!("Backup {name} is damaged: {why}");
            (name, VerificationResult::Damaged, message)
        }
        TransferResult::Failed(why) => (
            requested.clone(),
            VerificationResult::Failed,
            format!("Backup {requested} could not be verified: {why}"),
        ),
        TransferResult::BackedUp(_)
        | TransferResult::Loaded(_)
        | TransferResult::NeedsLayout(_)
        | TransferResult::RewindChecked(_)
        | TransferResult::Stopped => {
            return None;
        }
    };
    Some(LastVerification { request: task.order.request.clone()?, backup, result, message, run })
}

/// Parses `status.lastVerification`.
pub(super) fn recorded_verification(last: &LastVerification) -> VerificationRecord {
    VerificationRecord { request: last.request.clone(), run: recorded_run(&last.run) }
}
