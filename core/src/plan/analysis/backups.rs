//! When the next backup is due, and where one is verified.

use crate::model::transfer::{BackupRecord, PodSettings, Storage, fingerprint_of, next_scheduled};
use crate::model::{Desired, Moment, Snapshot};

/// The milliseconds by which the clocks of two operators may differ without being wrong.
const SKEW_MS: i64 = 60_000;

/// Returns when the next backup is due, which may be in the past, and why. `None` if there is no
/// schedule and nothing is left to do.
pub fn next_backup(s: &Snapshot) -> Option<(Moment, &'static str)> {
    let settings = s.desired.backup.as_ref()?;
    let storage = fingerprint_of(&settings.storage);
    let Some(last) = s.recorded.backup.as_ref().filter(|last| last.storage == storage) else {
        return Some((s.now, "the storage is new"));
    };
    if s.requests.backup.is_some() && s.requests.backup != last.request {
        return Some((s.now, "the annotation valkey.io/backup requests it"));
    }
    // Only a manifest can tell a later restore of the release.
    if last.run.failures == 0 && !last.held.is_disjoint(&settings.keep.released) {
        return Some((s.now, "a held backup was released"));
    }
    let planned = next_planned_backup(&s.desired, last)?;
    // Otherwise one wrong clock would stop the schedule until its time has come.
    Some(if last.started.since(s.now) > SKEW_MS {
        (s.now, "the last one has a time in the future")
    } else {
        planned
    })
}

/// Returns when the schedule or a failure calls for the backup after this one, and why.
pub(crate) fn next_planned_backup(desired: &Desired, last: &BackupRecord) -> Option<(Moment, &'static str)> {
    let schedule = desired.backup.as_ref()?.schedule.as_ref();
    let again = last.run.repeated_at(desired.generation).map(|at| (at, "the last one has failed"));
    let scheduled = schedule.and_then(|text| next_scheduled(text, last.started).ok());
    again.into_iter().chain(scheduled.map(|at| (at, "it is scheduled"))).min()
}

/// Returns the storage whose backups a cluster verifies, and the settings of that Pod: those of
/// `spec.backup`, or else those of `spec.restore`.
pub fn verified_storage(desired: &Desired) -> Option<(&Storage, &PodSettings)> {
    match (&desired.backup, &desired.restore) {
        (Some(backup), _) => Some((&backup.storage, &backup.pod)),
        (None, Some(restore)) => Some((restore.work.storage()?, &restore.pod)),
        (None, None) => None,
    }
}
