//! Builds the backup condition, events and gauges.

use std::time::Duration;

use super::event_notes::event_note;
use super::names::{condition_reason, event_reason};
use super::types::{BackupGauges, Problem};
use crate::api::convert::moment_of;
use crate::api::transfer_status::{BackupStatus, RecentBackup};
use crate::api::verification_status::VerificationResult;
use crate::api::{StatusReason, ValkeyClusterStatus};
use crate::model::event::EventNote;
use crate::model::quantity::format_count;
use crate::model::transfer::{BackedUp, TransferResult, TransferState, fingerprint_of, next_scheduled};
use crate::model::{Advice, Snapshot};
use crate::plan::analysis::backups::next_backup;
use crate::plan::record::FinishedPass;
use crate::plan::record::backup::{ended_backup, newest_backup};
use crate::resources::needs::missing_storage_secret;

/// How long damage stays in the metrics. A new backup may replace the damaged one between two scrapes.
const DAMAGE_SHOWN_FOR: Duration = Duration::from_hours(1);

/// Returns the `BackupReady` condition's status, reason and message.
pub(super) fn backup_readiness(s: &Snapshot, status: &BackupStatus) -> (bool, String, String) {
    if let Some(problem) = backup_problem(s, status) {
        return (false, problem.reason.to_string(), problem.advice.to_string());
    }
    if let Some(newest) = newest_backup(s, status).and(status.recent.first()) {
        return (true, condition_reason::BACKUP_COMPLETED.to_owned(), describe_backup(newest));
    }
    let message = "The first backup to this storage has not completed yet";
    (false, condition_reason::NO_BACKUP_YET.to_owned(), message.to_owned())
}

/// Reports backups that fail, or else a newest backup that has failed its verification.
pub(super) fn backup_problem(s: &Snapshot, status: &BackupStatus) -> Option<Problem> {
    if let Some(error) = backup_error(s, status) {
        return Some(Problem::new(StatusReason::BackupFailed, error));
    }
    let error = newest_backup(s, status).and(status.failed_verification.as_ref())?;
    Some(Problem::new(StatusReason::VerificationFailed, error))
}

/// Returns why the last backup failed, or why the next one will.
fn backup_error(s: &Snapshot, status: &BackupStatus) -> Option<Advice> {
    let settings = s.desired.backup.as_ref()?;
    let is_current_storage = status.storage == Some(fingerprint_of(&settings.storage).to_string());
    let pending_problem = match s.kubernetes.transfers.backup.as_ref().map(|pod| &pod.state) {
        Some(TransferState::Pending(problem)) => problem.as_ref(),
        _ => None,
    };
    let last_error = status.last_error.as_ref().filter(|_| is_current_storage);
    let error = missing_secret(s).or_else(|| pending_problem.or(last_error).map(Advice::from));
    error.or_else(|| next_scheduled(settings.schedule.as_ref()?, s.now).err())
}

fn missing_secret(s: &Snapshot) -> Option<Advice> {
    let required_secrets = s.desired.backup.as_ref()?.storage.secrets();
    let missing = required_secrets.iter().filter(|secret| s.secrets.missing_for_backup.contains(secret.name));
    missing.map(missing_storage_secret).reduce(Advice::followed_by)
}

fn describe_backup(backup: &RecentBackup) -> String {
    format!("Backup {} contains {} ({} bytes)", backup.name, format_count(backup.keys, "key"), backup.bytes)
}

/// Returns the events for a backup that has just finished.
pub(super) fn backup_events(pass: &FinishedPass<'_>, status: &ValkeyClusterStatus) -> Vec<EventNote> {
    let (Some(ended), Some(status)) = (ended_backup(pass), &status.backup) else {
        return Vec::new();
    };
    match ended.result {
        TransferResult::BackedUp(BackedUp { warning, .. }) => {
            let completed = status
                .recent
                .first()
                .map(|newest| event_note(false, event_reason::BACKUP_COMPLETED, describe_backup(newest)));
            let retention_warning =
                warning.map(|why| event_note(true, StatusReason::RetentionFailed.as_str(), why));
            completed.into_iter().chain(retention_warning).collect()
        }
        TransferResult::Failed(error) => vec![event_note(true, StatusReason::BackupFailed.as_str(), error)],
        TransferResult::Verified(_)
        | TransferResult::Loaded(_)
        | TransferResult::NeedsLayout(_)
        | TransferResult::RewindChecked(_)
        | TransferResult::Stopped => Vec::new(),
    }
}

/// Returns the backup gauges; `None` if backups are not configured.
pub(super) fn backup_gauges(s: &Snapshot, status: Option<&BackupStatus>) -> Option<BackupGauges> {
    let status = status?;
    let is_ready = backup_error(s, status).is_none() && newest_backup(s, status).is_some();
    // No backup is due while shards are closed for loading, even if that takes days, as when an import follows its
    // source. The source still has the data then.
    let has_no_closed_shards = s.recorded.restore.is_none();
    let damaged_at = status.verification.damaged_at.as_ref().map(moment_of);
    Some(BackupGauges {
        last_verification: status.verification.passed_at.as_ref().map(|time| time.0.as_second()),
        is_damaged: status.failed_verification.is_some()
            || damaged_at.is_some_and(|at| s.now < at + DAMAGE_SHOWN_FOR),
        last_success: status.recent.first().map(|newest| newest.finished_at.0.as_second()),
        is_due: has_no_closed_shards && (!is_ready || next_backup(s).is_some_and(|(due, _)| due <= s.now)),
    })
}

/// Returns the event for a verification that finished in this pass.
pub(super) fn verification_event(
    status: &ValkeyClusterStatus,
    previous: &ValkeyClusterStatus,
) -> Option<EventNote> {
    let before = previous.last_verification.as_ref();
    let last = status.last_verification.as_ref().filter(|current| before != Some(current))?;
    let (warning, reason) = match last.result {
        VerificationResult::Intact => (false, event_reason::BACKUP_VERIFIED.to_owned()),
        VerificationResult::Damaged => (true, StatusReason::BackupDamaged.to_string()),
        VerificationResult::Failed => (true, StatusReason::VerificationFailed.to_string()),
    };
    Some(EventNote { warning, reason, note: last.message.clone(), pod: None })
}
