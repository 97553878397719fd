//! Maintains `status.backup`.

use super::journal::continuous_status;
use super::pass::FinishedPass;
use super::transfer_runs::{EndedRun, ended_run, recorded_run};
use super::verification::{record_verification, schedule_verification};
use crate::api::convert::{ROUND_UP, api_count, api_time, moment_of};
use crate::api::transfer_status::{BackupStatus, HeldBackup, OTHER_CLUSTER, RecentBackup, RefillFrom};
use crate::model::quantity::format_count;
use crate::model::transfer::{
    self, BackedUp, BackupEntry, BackupRecord, HoldReason, RefillSource, TransferKind, TransferResult, Work,
    fingerprint_of,
};
use crate::model::{Fingerprint, Snapshot};
use crate::plan::analysis::backups::next_planned_backup;
use crate::plan::analysis::journal::{is_changing_storage, journal_report};
use crate::resources::labels::transfer_pod_name;

/// Returns `status.backup` after this pass.
pub(super) fn backup_status(pass: &FinishedPass<'_>) -> Option<BackupStatus> {
    let s = pass.snapshot;
    s.desired.backup.as_ref()?;
    let mut status = pass.last.backup.clone().unwrap_or_default();
    let is_running = s.kubernetes.transfers.is_backing_up();
    status.running = is_running.then(|| transfer_pod_name(&s.desired.key.name, TransferKind::Backup));
    let refill_from = status.refill_from.take();
    let previous_backup = newest_backup(s, &status).map(str::to_owned);
    if let Some(ended) = ended_backup(pass) {
        record_finished_backup(&mut status, ended);
    }
    if let Some(newest) = newest_backup(s, &status).map(str::to_owned) {
        record_verification(pass, &mut status, &newest);
        let is_doubted = previous_backup.is_none() || status.failed_verification.is_some();
        schedule_verification(s, &mut status, is_doubted && previous_backup != Some(newest));
    }
    status.refill_from = new_refill_source(s, &status).or(refill_from);
    let next = recorded_backup(&status).and_then(|last| next_planned_backup(&s.desired, &last));
    status.next_at = next.map(|(at, _)| api_time(at));
    status.continuous = continuous_status(pass, status.oldest_finished_at.as_ref());
    Some(status)
}

/// Returns a new `status.backup.refillFrom`, from which lost shards are refilled: the spec's storage and its newest
/// backup. Returns `None`, which keeps the old value, if that storage has no backup yet. It also does so during a
/// change of storage, until the new storage's journal can replay the latest writes of all slots.
fn new_refill_source(s: &Snapshot, status: &BackupStatus) -> Option<RefillFrom> {
    let storage = &s.desired.backup.as_ref()?.storage;
    let task = s.kubernetes.transfers.active_journal().and_then(|(_, pod)| pod.task.as_ref());
    let journal_uses_storage = task.is_some_and(|task| task.work.storage() == Some(storage));
    let complete_journal = journal_report(s).filter(|report| report.is_whole && journal_uses_storage);
    if s.desired.has_journal() && is_changing_storage(s) && complete_journal.is_none() {
        return None;
    }
    let backup = newest_backup(s, status).or_else(|| complete_journal?.newest_backup.as_deref())?.to_owned();
    Some(RefillFrom { storage: serde_json::to_string(storage).ok()?, backup })
}

/// Reads the refill source for lost shards back from the status.
pub(super) fn recorded_refill_source(status: &BackupStatus) -> Option<RefillSource> {
    let RefillFrom { storage, backup } = status.refill_from.as_ref()?;
    Some(RefillSource { storage: serde_json::from_str(storage).ok()?, backup: backup.clone() })
}

fn record_finished_backup(status: &mut BackupStatus, EndedRun { task, result, run }: EndedRun<'_>) {
    let storage = task.work.storage().map(|storage| fingerprint_of(storage).to_string());
    if status.storage != storage {
        *status = BackupStatus { running: status.running.take(), storage, ..BackupStatus::default() };
    }
    status.request.clone_from(&task.order.request);
    status.last_run = Some(run);
    // An extra backup that the journal requested does not update `last_scheduled`, because that would
    // postpone a schedule such as `@every 6h`.
    if status.last_scheduled.is_none() || !task.journal.as_ref().is_some_and(|link| link.is_extra) {
        status.last_scheduled = Some(api_time(task.order.at));
    }
    match result {
        TransferResult::BackedUp(BackedUp {
            recent, oldest_finished_at, lineage, held, findings, ..
        }) => {
            // Round up, like the start of a recovery window.
            status.oldest_finished_at = oldest_finished_at.map(|at| api_time(at + ROUND_UP));
            status.recent = recent.into_iter().map(recent_backup).collect();
            status.held = held.into_iter().map(held_backup).collect();
            status.lineage = Some(lineage).filter(|lineage| !lineage.is_empty());
            (status.warnings, status.last_error) = (findings, None);
        }
        TransferResult::Failed(error) => status.last_error = Some(error),
        TransferResult::Verified(_)
        | TransferResult::Loaded(_)
        | TransferResult::NeedsLayout(_)
        | TransferResult::RewindChecked(_)
        | TransferResult::Stopped => {}
    }
}

/// Returns the backup that has ended in this pass.
pub(crate) fn ended_backup<'a>(pass: &'a FinishedPass<'_>) -> Option<EndedRun<'a>> {
    let is_backup = |work: &Work| matches!(work, Work::Backup { .. });
    ended_run(pass, is_backup, pass.snapshot.recorded.backup.as_ref().map(|last| &last.run))
}

/// Whether a backup has just completed that was started after the last data loss or restore. Each of those changes
/// `origin.mark`.
pub(super) fn has_backed_up_current_data(pass: &FinishedPass<'_>) -> bool {
    ended_backup(pass).is_some_and(|ended| {
        matches!(ended.result, TransferResult::BackedUp(_))
            && ended.task.origin.mark == pass.snapshot.recorded.origin.mark
    })
}

fn recent_backup(entry: BackupEntry) -> RecentBackup {
    let (keys, bytes) = (api_count(entry.keys), api_count(entry.bytes));
    RecentBackup {
        name: entry.name,
        finished_at: api_time(entry.finished_at),
        keys,
        bytes,
        cluster: entry.cluster,
    }
}

fn held_backup(held: transfer::HeldBackup) -> HeldBackup {
    let RecentBackup { name, finished_at, keys, bytes, cluster } = recent_backup(held.backup);
    let (reason, description) = match (held.reason, &cluster) {
        (HoldReason::Before(cause), _) => {
            (cause.to_string(), format!("is the last one before {}", cause.event()))
        }
        (HoldReason::OtherCluster, Some(other)) => {
            (OTHER_CLUSTER.to_owned(), format!("belongs to cluster {other}"))
        }
        (HoldReason::OtherCluster, None) => (
            OTHER_CLUSTER.to_owned(),
            "belongs to another cluster with the same namespace and name".to_owned(),
        ),
    };
    let message = format!("Backup {name} with {} {description}", format_count(keys, "key"));
    HeldBackup { name, finished_at, keys, bytes, cluster, reason, message }
}

/// Returns the name of the newest backup in the current storage.
pub(crate) fn newest_backup<'a>(s: &Snapshot, status: &'a BackupStatus) -> Option<&'a str> {
    let storage = fingerprint_of(&s.desired.backup.as_ref()?.storage).to_string();
    status.recent.first().filter(|_| status.storage == Some(storage)).map(|newest| newest.name.as_str())
}

/// Reads the last finished backup run back from the status.
pub(super) fn recorded_backup(status: &BackupStatus) -> Option<BackupRecord> {
    Some(BackupRecord {
        storage: Fingerprint::new(status.storage.clone()?),
        request: status.request.clone(),
        started: moment_of(status.last_scheduled.as_ref()?),
        run: recorded_run(status.last_run.as_ref()?),
        held: status.held.iter().map(|held| held.name.clone()).collect(),
        newest: status.recent.first().map(|newest| newest.name.clone()),
        is_damaged: status.is_newest_damaged(),
        last_good: status.verification.kept.clone(),
        verify_at: status.verification.next_at.as_ref().map(moment_of),
    })
}
