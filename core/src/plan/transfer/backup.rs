//! Backups and backup verification: starts the Pod when a run is due, and deletes it once its result is in
//! the status. Both use the same Pod, so a backup is never deleted while it is being verified.
//!
//! A backup waits until all slots are served and none are migrating. Migrations take priority, so a running
//! backup is stopped when slots move. The exception is the retry of a stalled migration, which waits for the
//! backup. A backup also yields to full syncs. Verification does not touch the nodes, and yields to a
//! backup that anything is waiting for. Only a scheduled backup waits for it.

use crate::model::transfer::{BackupSettings, LATEST, TransferKind, TransferPod, Work, fingerprint_of};
use crate::model::{Fingerprint, Plan, Proposal, Reason, Slots};
use crate::plan::analysis::backups::{
    BackupCause, current_backup_record, is_backup_awaited, is_open_verification_request, next_backup,
    verified_storage,
};
use crate::plan::analysis::copy_comparison::suspected_shards;
use crate::plan::analysis::in_sync::is_missing_writes;
use crate::plan::analysis::journal::{is_journal_starting, journal_report};
use crate::plan::analysis::members;
use crate::plan::analysis::memory_loans::{backup_sources, has_backup_lost_a_loan};
use crate::plan::analysis::rewind::blocks_backups;
use crate::plan::analysis::slot_ownership::is_migrating_slots;
use crate::plan::analysis::transfers::has_different_settings;
use crate::plan::steps::memory_loan::borrow_step;
use crate::plan::steps::transfers::{start_step, stop_step};
use crate::view::ClusterView;

const REWIND_REASON: &str = "the cluster is being rewound";
const CAPACITY_REASON: &str = "a member may need the capacity";

pub(crate) fn make_backups(v: &ClusterView<'_>) -> Plan {
    let step = match &v.snapshot.kubernetes.transfers.backup {
        Some(pod) if pod.is_rewind_check() => None,
        Some(pod) if pod.is_verification() => stop_verification(v, pod),
        Some(pod) => stop_backup(v, pod),
        None => start_awaited_backup(v).or_else(|| start_verification(v)).or_else(|| start_backup(v)),
    };
    let starts_backup = step.as_ref().is_some_and(|proposal| proposal.step.starts_backup());
    let loans = if starts_backup { borrow_steps(v) } else { Vec::new() };
    Plan { steps: loans.into_iter().chain(step).collect(), ..Plan::default() }
}

/// Returns the steps that borrow memory for a backup's forks.
fn borrow_steps(v: &ClusterView<'_>) -> Vec<Proposal> {
    // If the last backup Pod could not be created, the loans may have used up its quota.
    if v.snapshot
        .recorded
        .backup
        .as_ref()
        .is_some_and(|last| last.run.failures > 0 && last.run.pod.is_empty())
    {
        return Vec::new();
    }
    backup_sources(v).filter_map(|source| borrow_step(v, source, Reason::Transfer)).collect()
}

fn start_awaited_backup(v: &ClusterView<'_>) -> Option<Proposal> {
    start_backup(v).filter(|_| is_backup_awaited(v.snapshot))
}

fn start_backup(v: &ClusterView<'_>) -> Option<Proposal> {
    let s = v.snapshot;
    let (settings, (due, cause)) = (s.desired.backup.as_ref()?, next_backup(s)?);
    let serves_all_slots = s.recorded.formation_complete && v.owned_slots().is_all();
    // The journal cannot continue from a backup taken before its first segment.
    if due > s.now || !serves_all_slots || is_journal_starting(v) || backup_blocker(v).is_some() {
        return None;
    }
    let BackupSettings { storage, mut keep, consistency, .. } = settings.clone();
    keep.last_good = current_backup_record(s).and_then(|last| last.last_good.clone());
    // After a rewind, exempt the restored backup from retention. A refill needs it until the new backup is recorded.
    if s.rewind_without_backup().is_some() {
        keep.pinned.extend(s.recorded.origin.source.clone());
    }
    // A deposed primary may return with writes that are then lost. The Pod cannot learn of that, so it keeps the
    // backup that `status.lastLoss` would name.
    if v.all_members().any(|member| members::is_deposed(v, member)) {
        keep.pinned.extend(s.recorded.backup.as_ref().and_then(|last| last.newest.clone()));
    }
    let note = match cause {
        BackupCause::Journal => "the journal needs it",
        BackupCause::Other(note) => note,
    };
    let work = Work::Backup { storage, keep, consistency };
    start_step(v, work, Slots::all(), settings_fingerprint(settings), note)
}

fn stop_backup(v: &ClusterView<'_>, pod: &TransferPod) -> Option<Proposal> {
    let s = v.snapshot;
    let cancel_reason = match &s.desired.backup {
        None => Some("spec.backup was removed"),
        Some(_) if pod.result().is_some() => None,
        Some(settings) if has_different_settings(pod, &settings_fingerprint(settings)) => {
            Some("spec.backup has changed")
        }
        // The mark changes with every data loss or restore. The backup would capture the damaged data but appear
        // to predate the loss.
        Some(_) if pod.task.as_ref().is_some_and(|task| task.origin.mark != s.recorded.origin.mark) => {
            Some("data was lost after it started")
        }
        Some(_) if has_backup_lost_a_loan(v) => Some("borrowed memory is no longer available"),
        Some(_) => backup_blocker(v),
    };
    stop_step(v, TransferKind::Backup, s.recorded.backup.as_ref().map(|last| &last.run), cancel_reason)
}

/// Fingerprints the settings whose change cancels a running backup: the storage and Pod settings, since wrong
/// ones can leave the Pod stuck, and the pinned backups, which it must not delete. Other settings take effect
/// with the next backup.
fn settings_fingerprint(settings: &BackupSettings) -> Fingerprint {
    fingerprint_of(&(&settings.storage, &settings.pod, &settings.keep.pinned))
}

fn start_verification(v: &ClusterView<'_>) -> Option<Proposal> {
    let s = v.snapshot;
    let (storage, pod) = verified_storage(&s.desired)?;
    if blocks_backups(s) || members::recently_lacked_capacity(v) {
        return None;
    }
    let request =
        s.requests.verification.as_ref().filter(|request| is_open_verification_request(s, Some(request)));
    let (name, note) = match request {
        Some(request) => (request.split_whitespace().next().unwrap_or(LATEST), "requested by annotation"),
        None => (backup_due_for_verification(v)?, "it is due"),
    };
    let work = Work::Verify { storage: storage.clone(), name: name.to_owned() };
    start_step(v, work, Slots::none(), fingerprint_of(&(storage, pod)), note)
}

/// Returns the newest backup if an automatic verification should start. That waits until the cluster and its journal
/// are steady, so that writes on their way to the storage are not mistaken for damage.
fn backup_due_for_verification<'a>(v: &ClusterView<'a>) -> Option<&'a str> {
    let s = v.snapshot;
    let last = current_backup_record(s)?;
    let is_due = s.desired.backup.as_ref()?.verifies && last.verify_at? <= s.now;
    let is_journal_steady =
        !s.desired.has_journal() || journal_report(s).is_some_and(|report| report.is_whole);
    let is_steady = is_journal_steady && v.owned_slots().is_all() && backup_blocker(v).is_none();
    last.newest.as_deref().filter(|_| is_due && is_steady)
}

fn stop_verification(v: &ClusterView<'_>, pod: &TransferPod) -> Option<Proposal> {
    let s = v.snapshot;
    let is_requested =
        pod.task.as_ref().is_some_and(|task| is_open_verification_request(s, task.order.request.as_ref()));
    let cancel_reason = match verified_storage(&s.desired) {
        _ if pod.result().is_some() => None,
        None => Some("the storage has changed"),
        Some(settings) if has_different_settings(pod, &fingerprint_of(&settings)) => {
            Some("the storage has changed")
        }
        _ if blocks_backups(s) => Some(REWIND_REASON),
        _ if start_awaited_backup(v).is_some() => Some("a backup is needed"),
        _ if is_requested => members::recently_lacked_capacity(v).then_some(CAPACITY_REASON),
        _ if !s.desired.backup.as_ref().is_some_and(|backup| backup.verifies) => Some("it was turned off"),
        _ => backup_blocker(v),
    };
    stop_step(v, TransferKind::Backup, s.recorded.verification.as_ref().map(|last| &last.run), cancel_reason)
}

/// Returns why a backup should not run now.
fn backup_blocker(v: &ClusterView<'_>) -> Option<&'static str> {
    if v.snapshot.recorded.restore.is_some() {
        return Some("shards are being loaded");
    }
    if blocks_backups(v.snapshot) {
        return Some(REWIND_REASON);
    }
    // If a shard is missing confirmed writes, a new backup would lack them too. Its retention could delete the
    // files that still have them, and a refill would start from the new backup.
    if v.snapshot.recorded.in_sync.iter().any(|(shard, set)| is_missing_writes(v, *shard, set)) {
        return Some("a shard is missing confirmed writes");
    }
    // A backup is read from a replica, and its retention could delete the last backup from before the difference.
    if !v.snapshot.recorded.copies.differing.is_empty() || !suspected_shards(v).is_empty() {
        return Some("a replica differs from its primary");
    }
    if members::recently_lacked_capacity(v) {
        return Some(CAPACITY_REASON);
    }
    v.shards().any(|(shard, _)| is_migrating_slots(v, shard)).then_some("slots are moving")
}
