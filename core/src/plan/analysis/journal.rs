//! Queries about the journal, the continuous backup's log of writes. No other work waits for a broken
//! journal.

use crate::model::Shard;
use crate::model::lag::LagHistory;
use crate::model::transfer::journal::{JournalReport, REPLAY_SINCE};
use crate::model::transfer::{BackupSettings, JOURNAL_TIMEOUT_MS, TransferState, fingerprint_of};
use crate::model::{Fingerprint, Snapshot, Version};
use crate::view::{ClusterView, Member};

/// How much longer than the journal's interval a confirmation may take, as in a failover, in milliseconds.
const TOLERATED_CONFIRMATION_DELAY_MS: i64 = 15_000;

/// How long other work waits for a new journal Pod, in milliseconds.
const START_TIMEOUT_MS: i64 = 60_000;
/// The operator's version, and a revision to raise when the recorder changes between two releases. Running journal
/// Pods keep their old code until one of the two changes.
const RECORDER_VERSION: (&str, u32) = (env!("CARGO_PKG_VERSION"), 1);

/// Returns `spec.backup` if continuous backup is enabled.
pub fn journal_settings(s: &Snapshot) -> Option<&BackupSettings> {
    s.desired.backup.as_ref().filter(|backup| backup.journal_interval_ms.is_some())
}

/// Returns the journal Pod's report, unless the Pod has stopped responding.
pub fn journal_report(s: &Snapshot) -> Option<&JournalReport> {
    let contact =
        s.kubernetes.transfers.contact.as_ref().filter(|contact| contact.silent_ms < JOURNAL_TIMEOUT_MS)?;
    journal_settings(s).and(contact.report.as_ref())
}

/// Fingerprints everything whose change requires a new journal Pod, including its password and
/// [`RECORDER_VERSION`].
pub(crate) fn journal_fingerprint(s: &Snapshot, settings: &BackupSettings) -> Fingerprint {
    let password = s.secrets.system_users.as_ref().map(|accounts| &accounts.transfer);
    let template = &s.desired.template;
    let process_settings = (template.tls.is_some(), password, RECORDER_VERSION);
    let storage = storage_and_keys_fingerprint(s, settings);
    let fingerprint =
        fingerprint_of(&(storage, &settings.pod, settings.journal_interval_ms, process_settings));
    match &template.scheduling.priority_class_name {
        Some(priority) => fingerprint_of(&(fingerprint, priority)),
        None => fingerprint,
    }
}

/// Identifies the storage in the spec and the current version of its encryption keys. The kubelet takes
/// a minute or more to update a mounted Secret, during which a running Pod would encrypt with a key
/// that may have been removed.
pub(crate) fn storage_and_keys_fingerprint(s: &Snapshot, settings: &BackupSettings) -> Fingerprint {
    fingerprint_of(&(&settings.storage, &s.secrets.backup_keys_version))
}

/// Returns the fingerprint of the storage that a journal Pod must write to in order to confirm writes. No writes may be
/// confirmed while a refill could not recover them, so the result then matches no Pod. That is the case while a refill
/// would still read the previous storage, and between a rewind and the next backup.
pub(crate) fn confirming_storage(s: &Snapshot) -> Fingerprint {
    match journal_settings(s) {
        Some(settings) if !is_changing_storage(s) && s.rewind_without_backup().is_none() => {
            storage_and_keys_fingerprint(s, settings)
        }
        Some(_) | None => Fingerprint::new("none"),
    }
}

/// Whether a refill would read from a different storage than the spec names.
pub(crate) fn is_changing_storage(s: &Snapshot) -> bool {
    let (Some(refill_source), Some(settings)) = (&s.recorded.refill_from, &s.desired.backup) else {
        return false;
    };
    refill_source.storage != settings.storage
}

/// Whether a journal Pod was started with an outdated [fingerprint](journal_fingerprint).
pub(crate) fn has_outdated_journal(s: &Snapshot) -> bool {
    let Some(expected) = journal_settings(s).map(|settings| journal_fingerprint(s, settings)) else {
        return false;
    };
    let mut tasks = s.kubernetes.transfers.journals.iter().flatten().filter_map(|pod| pod.task.as_ref());
    tasks.any(|task| task.order.settings != expected)
}

/// Returns the version of a node that is too old to replay a journal, if there is one.
pub(crate) fn too_old_version(v: &ClusterView<'_>) -> Option<Version> {
    v.responding().map(|(_, node)| node.version).min().filter(|oldest| *oldest < REPLAY_SINCE)
}

/// Whether the journal is about to store its first segment, and nothing is known to prevent that.
pub(crate) fn is_journal_starting(v: &ClusterView<'_>) -> bool {
    let s = v.snapshot;
    if journal_settings(s).is_none() || s.recorded.journal.run.is_some() || too_old_version(v).is_some() {
        return false;
    }
    let Some((_, pod)) = s.kubernetes.transfers.active_journal() else { return true };
    let is_new = pod.task.as_ref().is_some_and(|task| s.now.since(task.order.at) < START_TIMEOUT_MS);
    let is_stuck = matches!(pod.state, TransferState::Pending(Some(_)));
    is_new
        && !is_stuck
        && journal_report(s).is_none_or(|report| !report.has_begun && report.problem.is_none())
}

/// Whether a new shard's primary must wait for the journal to start recording it before receiving slots.
/// Otherwise writes to those slots could not be restored until the next backup.
pub(crate) fn awaits_journal(v: &ClusterView<'_>, primary: &Member<'_>) -> bool {
    let s = v.snapshot;
    let Some(node) = primary.node().filter(|node| node.slots().is_empty()) else { return false };
    if s.recorded.restore.is_some() {
        return false;
    }
    match journal_report(s).filter(|report| report.has_begun) {
        Some(report) => report.is_whole && report.problem.is_none() && !report.followed.contains(&node.id),
        None => is_journal_starting(v),
    }
}

/// Whether a write in this shard has been unconfirmed for much longer than the journal's interval. If the journal has
/// never reported on the shard, none of its writes is confirmed.
pub fn is_confirmation_overdue(s: &Snapshot, lag: &LagHistory, shard: Shard) -> bool {
    let interval_ms = s.desired.backup.as_ref().and_then(|backup| backup.journal_interval_ms);
    let (Some(interval_ms), Some(lag)) = (interval_ms, lag.shards.get(&shard)) else { return false };
    lag.log.lag(lag.confirmed.unwrap_or(0), s.now).ms
        > i64::from(interval_ms) + TOLERATED_CONFIRMATION_DELAY_MS
}
