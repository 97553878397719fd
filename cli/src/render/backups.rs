//! Renders a cluster's backups and its last restore.

use std::time::Duration;

use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use valkey_cluster_core::api::transfer_status::{BackupStatus, HeldBackup, LastRestore, RecentBackup};
use valkey_cluster_core::api::verification_status::VerificationStatus;
use valkey_cluster_core::api::{StatusReason, ValkeyCluster, ValkeyClusterStatus};

use super::journal::JournalView;
use super::table::{Cell, render_table};
use super::text::{Entry, format_age, format_bytes, format_count, format_duration, format_time};
use super::{Style, Tone};

/// How long damage in a backup is shown.
const RECENT_DAMAGE: Duration = Duration::from_hours(7 * 24);
/// Column headers of the backup table.
const COLUMNS: [&str; 7] = ["NAME", "AGE", "KEYS", "SIZE", "FINISHED", "CLUSTER", "KEPT"];

/// Returns the recent backups, followed by the held backups that are not among them.
pub fn listed_backups(status: &BackupStatus) -> Vec<RecentBackup> {
    let older = status.held.iter().filter(|held| status.recent.iter().all(|recent| recent.name != held.name));
    let older = older.cloned().map(|HeldBackup { name, finished_at, keys, bytes, cluster, .. }| {
        RecentBackup { name, finished_at, keys, bytes, cluster }
    });
    status.recent.iter().cloned().chain(older).collect()
}

/// Returns the table that `kubectl valkey backup list` prints.
pub fn render_backups(cluster: &ValkeyCluster, status: &BackupStatus, style: &Style) -> Vec<String> {
    let pinned = cluster.spec.backup.as_ref().map_or_default(|backup| backup.keep.pinned.as_slice());
    let retention_label = |name: &String| {
        let held =
            status.held.iter().find(|held| held.name == *name).map(|held| format!("held ({})", held.reason));
        pinned
            .contains(name)
            .then(|| "pinned".to_owned())
            .into_iter()
            .chain(held)
            .collect::<Vec<_>>()
            .join(", ")
    };
    let listed = listed_backups(status);
    let mut rows = Vec::new();
    for backup in &listed {
        let (name, finished) = (backup.name.clone(), backup.finished_at.0);
        let (age, keys) = (format_age(finished, style.now), backup.keys.to_string());
        rows.push([
            name,
            age,
            keys,
            format_size(backup),
            finished.to_string(),
            source_cluster(backup, cluster),
            retention_label(&backup.name),
        ]);
    }
    // The status has no details about older pinned backups.
    for name in pinned.iter().filter(|name| listed.iter().all(|backup| backup.name != **name)) {
        let none = || "-".to_owned();
        rows.push([name.clone(), none(), none(), none(), none(), none(), retention_label(name)]);
    }
    render_table(
        style,
        &COLUMNS,
        &rows.into_iter().map(|row| row.map(Cell::from).to_vec()).collect::<Vec<_>>(),
    )
}

/// Names the cluster that took a backup. `backup.cluster` is only set if its namespace or name differs. Clusters with
/// the same name are told apart by the backup's name, which ends with the first characters of the cluster's UID.
fn source_cluster(backup: &RecentBackup, cluster: &ValkeyCluster) -> String {
    let is_own = backup
        .name
        .split_once('-')
        .is_some_and(|(_, uid)| cluster.uid().unwrap_or_default().starts_with(uid));
    match &backup.cluster {
        Some(other) => other.clone(),
        None if is_own => cluster.name_any(),
        None if Some(&backup.finished_at) < cluster.metadata.creation_timestamp.as_ref() => {
            format!("{} (before it was recreated)", cluster.name_any())
        }
        None => format!("another {}", cluster.name_any()),
    }
}

/// Formats a backup's name, key count and size.
pub fn describe_backup(backup: &RecentBackup) -> String {
    let keys = format_count(usize::try_from(backup.keys).unwrap_or(0), "key");
    format!("{} has {keys} ({})", backup.name, format_size(backup))
}

fn format_size(backup: &RecentBackup) -> String {
    format_bytes(u64::try_from(backup.bytes).unwrap_or(0))
}

/// Formats the newest backup's age, name, key count and size.
pub fn describe_last_backup(status: &BackupStatus, now: Timestamp) -> String {
    match status.recent.first() {
        Some(newest) => format!("{} ago: {}", format_age(newest.finished_at.0, now), describe_backup(newest)),
        None => "none yet".to_owned(),
    }
}

/// Describes when the next backup is due, including the time of day if known.
pub fn describe_next_backup(status: &BackupStatus, now: Timestamp) -> String {
    match status.next_at.as_ref().filter(|_| status.running.is_none()) {
        Some(at) => format!("{} ({})", time_to_next_backup(status, now), format_time(at.0)),
        None => time_to_next_backup(status, now),
    }
}

fn time_to_next_backup(status: &BackupStatus, now: Timestamp) -> String {
    match status.next_at.as_ref().map(|at| at.0.as_second() - now.as_second()) {
        _ if status.running.is_some() => "running".to_owned(),
        Some(seconds @ 1..) => format!("in {}", format_duration(seconds)),
        None if status.last_run.is_some() => "on request".to_owned(),
        Some(_) | None => "due".to_owned(),
    }
}

/// Says when a backup last passed its verification, and when the next one is due.
pub fn describe_verification(status: &BackupStatus, now: Timestamp) -> Option<String> {
    let VerificationStatus { passed_at, next_at, .. } = &status.verification;
    let last = passed_at.as_ref().map(|at| format!("last verified {} ago", format_age(at.0, now)));
    let next = next_at.as_ref().map(|at| match at.0.as_second() - now.as_second() {
        seconds @ 1.. => format!("next verification in {}", format_duration(seconds)),
        _ => "a verification is due".to_owned(),
    });
    last.into_iter().chain(next).reduce(|last, next| format!("{last}; {next}"))
}

/// Describes damage that a verification has found in the last week.
pub fn describe_damage(status: &BackupStatus, now: Timestamp) -> Option<String> {
    let VerificationStatus { damaged, damaged_at, .. } = &status.verification;
    let (name, at) =
        damaged.as_ref().zip(damaged_at.as_ref()).filter(|(_, at)| at.0 > now - RECENT_DAMAGE)?;
    Some(format!(
        "backup {name} was found damaged {} ago: a file in the storage was changed or deleted",
        format_age(at.0, now)
    ))
}

/// Describes the last restore: when it finished, what it loaded, how that was checked, and any warning.
pub fn describe_restore(restore: &LastRestore, now: Timestamp) -> String {
    let loaded = (!restore.source.is_empty()).then(|| restore.summary());
    let parts: Vec<String> =
        [loaded, restore.comparison.clone(), restore.warning.clone()].into_iter().flatten().collect();
    format!("{} ago: {}", format_age(restore.finished_at.0, now), parts.join("; "))
}

/// Returns the `status` entries for the last restore and the last and next backups.
pub(super) fn backup_entries(status: &ValkeyClusterStatus, now: Timestamp) -> Vec<Entry> {
    let mut entries = Vec::new();
    if let Some(restore) = &status.last_restore {
        let tone = if restore.warning.is_some() { Tone::Bad } else { Tone::Good };
        entries.push(Entry::new(tone, "Restore", describe_restore(restore, now)));
    }
    if let Some(backups) = &status.backup {
        let tone = if backups.recent.is_empty() { Tone::Busy } else { Tone::Good };
        entries.push(Entry::new(tone, "Backup", describe_last_backup(backups, now)));
        entries.push(Entry::new(tone, "Backup", format!("next: {}", describe_next_backup(backups, now))));
        entries.extend(describe_verification(backups, now).map(|text| Entry::new(tone, "Backup", text)));
        entries.extend(describe_damage(backups, now).map(|text| Entry::new(Tone::Bad, "Damage", text)));
    }
    if let Some(journal) = JournalView::of(status) {
        entries.push(Entry::new(
            if journal.is_recording { Tone::Good } else { Tone::Busy },
            "Backup",
            journal.describe(),
        ));
    }
    entries
}

/// Returns the overview table's cells for the last backup, next backup and last restore.
pub(super) fn backup_cells(status: &ValkeyClusterStatus, now: Timestamp) -> [Cell; 3] {
    let ago = |time: Timestamp| format!("{} ago", format_age(time, now));
    let last = status.backup.as_ref().map(|backups| {
        let age =
            backups.recent.first().map_or_else(|| "none".to_owned(), |newest| ago(newest.finished_at.0));
        let notice_reasons =
            [StatusReason::BackupHeld, StatusReason::BackupFolderShared, StatusReason::BackupWarning];
        let notice =
            notice_reasons.iter().find(|reason| status.conditions.iter().any(|c| c.type_ == reason.as_str()));
        let mut reasons = status.conditions.iter().map(|c| StatusReason::from(c.reason.as_str()));
        match (reasons.find(StatusReason::is_backup_failure), notice) {
            (Some(reason), _) => Cell::new(Tone::Bad, format!("{age} ({reason})")),
            (None, Some(reason)) => Cell::new(Tone::Busy, format!("{age} ({reason})")),
            (None, None) => age.into(),
        }
    });
    let next = status.backup.as_ref().map(|backups| time_to_next_backup(backups, now).into());
    let restore = status.last_restore.as_ref().map(|restore| {
        let age = ago(restore.finished_at.0);
        match &restore.warning {
            None => age.into(),
            Some(_) if restore.complete => {
                Cell::new(Tone::Busy, format!("{age} ({})", StatusReason::OlderBackupRestored))
            }
            Some(_) => Cell::new(Tone::Bad, format!("{age} ({})", StatusReason::RestoreIncomplete)),
        }
    });
    [last, next, restore].map(Option::unwrap_or_default)
}
