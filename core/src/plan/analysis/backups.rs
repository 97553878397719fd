//! Determines when the next backup is due and which storage a backup verification reads.

use std::time::Duration;

use super::journal::journal_report;
use crate::model::transfer::{BackupRecord, PodSettings, Storage, fingerprint_of, next_scheduled};
use crate::model::{Desired, Moment, Snapshot};

/// The tolerated clock skew between two operator processes.
const MAX_CLOCK_SKEW: Duration = Duration::from_mins(1);

/// How long the journal may take to notice the latest backup, in milliseconds.
const JOURNAL_NOTICE_MS: i64 = 120_000;

/// Why a backup is taken.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum BackupCause {
    /// Any cause but the journal, with its description.
    Other(&'static str),
    /// The journal has requested it.
    Journal,
}

/// Returns when the next backup is due, which may be in the past, and why. `None` if no backup is scheduled
/// or pending.
pub fn next_backup(s: &Snapshot) -> Option<(Moment, BackupCause)> {
    let settings = s.desired.backup.as_ref()?;
    let Some(last) = current_backup_record(s) else {
        return Some((s.now, BackupCause::Other("the storage is new")));
    };
    if s.requests.backup.is_some() && s.requests.backup != last.request {
        return Some((s.now, BackupCause::Other("requested by the valkey.io/backup annotation")));
    }
    // The cluster was rewound to an earlier time, and no backup has the rewound data yet.
    if last.run.failures == 0 && s.rewind_without_backup().is_some() {
        return Some((s.now, BackupCause::Journal));
    }
    if last.run.failures == 0 && s.recorded.copies.needs_backup {
        return Some((
            s.now,
            BackupCause::Other("the last one may have been read from a replica that differed"),
        ));
    }
    // The backoff keeps a storage that damages every backup from causing one fork after another.
    if last.run.failures == 0 && last.is_damaged {
        let retry_at =
            s.recorded.verification.as_ref().and_then(|last| last.run.retry_at(s.desired.generation));
        return Some((retry_at.unwrap_or(s.now), BackupCause::Other("the last one is damaged")));
    }
    // The spec has released a held backup. Take a new backup, because a later restore can only learn of the release
    // from a backup's manifest.
    if last.run.failures == 0 && !last.held.is_disjoint(&settings.keep.released) {
        return Some((s.now, BackupCause::Other("a held backup was released")));
    }
    let planned = next_planned_backup(&s.desired, last);
    // A backup that is already due also satisfies the journal's request.
    let for_journal = next_for_journal(s, last).filter(|_| planned.is_none_or(|(at, _)| at > s.now));
    let planned = for_journal.into_iter().chain(planned).min()?;
    // If the last backup seems to have started in the future, a clock was wrong. Back up now instead of
    // suspending the schedule until that time.
    Some(if last.started.duration_since(s.now) > MAX_CLOCK_SKEW {
        (s.now, BackupCause::Other("the last backup has a timestamp in the future"))
    } else {
        planned
    })
}

/// Whether a user, `WAITAOF` or a repair is waiting for a backup, as opposed to only the schedule.
pub(crate) fn is_backup_awaited(s: &Snapshot) -> bool {
    let Some(last) = current_backup_record(s) else { return true };
    (s.requests.backup.is_some() && s.requests.backup != last.request)
        || last.is_damaged
        || s.recorded.copies.needs_backup
        || s.rewind_without_backup().is_some()
        || journal_report(s).is_some_and(|report| report.wants_backup.is_some() && !report.is_whole)
}

/// Returns the last backup run, if it used the storage in the spec.
pub(crate) fn current_backup_record(s: &Snapshot) -> Option<&BackupRecord> {
    let storage = fingerprint_of(&s.desired.backup.as_ref()?.storage);
    s.recorded.backup.as_ref().filter(|last| last.storage == storage)
}

/// Whether this value of the annotation asks for a verification that has not ended yet.
pub(crate) fn is_open_verification_request(s: &Snapshot, request: Option<&String>) -> bool {
    request
        .is_some_and(|request| s.recorded.verification.as_ref().is_none_or(|last| last.request != *request))
}

/// Returns when a backup requested by the journal is due. It is delayed by the duration of the previous backup, so
/// that storage that cannot keep up with the writes does not cause back-to-back forks. If the journal has not
/// noticed that backup yet, its request may be outdated, and the delay is `JOURNAL_NOTICE_MS` instead.
fn next_for_journal(s: &Snapshot, last: &BackupRecord) -> Option<(Moment, BackupCause)> {
    let report =
        journal_report(s).filter(|report| report.wants_backup.is_some() && last.run.failures == 0)?;
    let cooldown_ms =
        if report.newest_backup >= last.newest { report.backup_took_ms } else { JOURNAL_NOTICE_MS };
    Some((last.run.ended.plus_ms(cooldown_ms.clamp(0, 10 * JOURNAL_NOTICE_MS)), BackupCause::Journal))
}

/// Returns when the next scheduled backup or retry is due, and why.
pub(crate) fn next_planned_backup(desired: &Desired, last: &BackupRecord) -> Option<(Moment, BackupCause)> {
    let schedule = desired.backup.as_ref()?.schedule.as_ref();
    let retry =
        last.run.retry_at(desired.generation).map(|at| (at, BackupCause::Other("the last backup failed")));
    let scheduled = schedule.and_then(|text| next_scheduled(text, last.started).ok());
    retry.into_iter().chain(scheduled.map(|at| (at, BackupCause::Other("it is scheduled")))).min()
}

/// Returns the storage and Pod settings for backup verification, taken from `spec.backup` or else
/// `spec.restore`.
pub fn verified_storage(desired: &Desired) -> Option<(&Storage, &PodSettings)> {
    match (&desired.backup, &desired.restore) {
        (Some(backup), _) => Some((&backup.storage, &backup.pod)),
        (None, Some(restore)) => Some((restore.work.storage()?, &restore.pod)),
        (None, None) => None,
    }
}
