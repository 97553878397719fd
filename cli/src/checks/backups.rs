//! Checks a cluster's backups and its last restore. Does no I/O.

use std::time::Duration;

use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use valkey_cluster_core::api::backup::ShardLossSpec;
use valkey_cluster_core::api::transfer_status::LastRestore;
use valkey_cluster_core::api::{StatusReason, ValkeyCluster, ValkeyClusterStatus};
use valkey_cluster_core::model::Desired;

use super::facts::ClusterFacts;
use super::needs::prerequisite_finding;
use super::{Finding, Level};
use crate::check_result::CheckResult;
use crate::problems::{cluster_problems, remedy_for};
use crate::render::backups::{
    describe_damage, describe_last_backup, describe_next_backup, describe_restore, describe_verification,
};
use crate::render::journal::JournalView;
use crate::render::text::{cluster_arguments, format_time};

/// How long a restore warning is reported at warning level. After that, it is only informational.
const RECENT_RESTORE: Duration = Duration::from_hours(7 * 24);

/// Returns the backup findings that the listed problems do not already cover.
pub(super) fn check_backups(
    facts: &ClusterFacts,
    status: &ValkeyClusterStatus,
    now: Timestamp,
) -> Vec<Finding> {
    let name = facts.cluster.name_any();
    let mut findings = Vec::new();
    findings.extend(status.last_restore.as_ref().map(|restore| check_restore(&facts.cluster, restore, now)));
    // A backup failure is already reported as a problem, and the findings below would repeat or
    // contradict it.
    if cluster_problems(&facts.cluster).iter().any(|problem| problem.reason.is_backup_failure()) {
        return findings;
    }
    if let Some(backups) = &status.backup {
        let (last, next) = (describe_last_backup(backups, now), describe_next_backup(backups, now));
        let text = format!("last backup: {last}; next backup: {next}");
        if let Some(newest) = backups.recent.first() {
            findings.push(Finding::new(&name, Level::Ok, text));
            findings
                .extend(describe_verification(backups, now).map(|text| Finding::new(&name, Level::Ok, text)));
            findings.extend(describe_damage(backups, now).map(|text| {
                let next = remedy_for(&facts.cluster, StatusReason::BackupDamaged.as_str());
                Finding::new(&name, Level::Warning, text).with_next_step(next.unwrap_or_default())
            }));
            findings.push(unchecked_storage_finding(&facts.cluster, &newest.name));
            findings.extend(check_changed_secrets(facts, newest.finished_at.0));
        } else if status.restore.is_none() {
            let next = "see what the first backup is waiting for: kubectl valkey status";
            findings.push(Finding::new(&name, Level::Warning, text).with_next_step(next));
        }
    }
    if let Some(journal) = JournalView::of(status) {
        let level = if journal.is_recording { Level::Ok } else { Level::Warning };
        findings.push(Finding::new(&name, level, journal.describe()));
        if facts
            .cluster
            .spec
            .backup
            .as_ref()
            .is_some_and(|spec| spec.on_shard_loss == ShardLossSpec::StartEmpty)
        {
            findings.push(
                Finding::new(
                    &name,
                    Level::Warning,
                    "a lost shard would start empty, even though its writes are backed up",
                )
                .with_next_step("set spec.backup.onShardLoss to Refill"),
            );
        }
    }
    findings.extend(check_next_backup(facts));
    findings
}

/// Checks the prerequisites for the next backup.
fn check_next_backup(facts: &ClusterFacts) -> Vec<Finding> {
    let name = facts.cluster.name_any();
    let mut findings = Vec::new();
    for outcome in &facts.backup_needs {
        match outcome {
            CheckResult::Refused(_) => {
                findings.extend(prerequisite_finding(&name, "the next backup will fail", outcome));
            }
            _ => findings.extend(prerequisite_finding(&name, "needed for backups", outcome)),
        }
    }
    if findings.is_empty() && !facts.backup_needs.is_empty() {
        let text = "the objects required for the next backup exist, and its Pod can be created";
        findings.push(Finding::new(&name, Level::Ok, text));
    }
    findings
}

/// Notes that the backup may no longer be in the storage: the status only proves that it was complete when it was
/// taken.
fn unchecked_storage_finding(cluster: &ValkeyCluster, backup: &str) -> Finding {
    let (name, cluster_args) = (cluster.name_any(), cluster_arguments(cluster));
    Finding::new(&name, Level::Unchecked, "whether the storage is reachable and still has that backup")
        .with_next_step(format!("kubectl valkey backup verify {cluster_args} {backup}"))
}

/// Warns about backup Secrets that were updated after the last backup. Only a backup Pod can test them, so a mistake
/// would go unnoticed until the next backup.
fn check_changed_secrets(facts: &ClusterFacts, last_backup: Timestamp) -> Vec<Finding> {
    let (name, cluster_args) = (facts.cluster.name_any(), cluster_arguments(&facts.cluster));
    let encryption = facts.cluster.spec.backup.as_ref().and_then(|backup| backup.storage.encryption.as_ref());
    let mut findings = Vec::new();
    for (secret, updated_at) in
        facts.backup_secrets.iter().filter(|(_, updated_at)| **updated_at >= last_backup)
    {
        let text = format!(
            "the Secret {secret} was updated at {}, and no backup has succeeded with it since",
            format_time(*updated_at)
        );
        let mut next = format!("test it: kubectl valkey backup now {cluster_args}");
        if encryption.is_some_and(|encryption| encryption.secret_name == *secret) {
            next.insert_str(
                0,
                "keep any previous key in the Secret under another name, because older backups \
                 need it; then ",
            );
        }
        findings.push(Finding::new(&name, Level::Warning, text).with_next_step(next));
    }
    findings
}

/// Whether a cluster has no backups even though it is not a cache (it never evicts keys).
pub(crate) fn is_store_without_backup(desired: &Desired) -> bool {
    let evicts = desired.config.get("maxmemory-policy").is_some_and(|policy| !policy.contains("noeviction"));
    !evicts && desired.backup.is_none()
}

/// Warns if a cluster that is not a cache has no backups.
pub(super) fn check_missing_backup(name: &str, desired: &Desired) -> Option<Finding> {
    is_store_without_backup(desired).then(|| {
        Finding::new(
            name,
            Level::Warning,
            "there are no backups: if all Pods of a shard are lost, so is its data",
        )
        .with_next_step("set spec.backup or, for a cache, an evicting maxmemory-policy in spec.config")
    })
}

/// Warns if `spec.restore` would take precedence over a continuous backup when the cluster is created again.
pub(super) fn check_self_restore(name: &str, desired: &Desired) -> Option<Finding> {
    (desired.has_journal() && !desired.restores_from_own_path()).then(|| {
        let text = "if the ValkeyCluster is created again, as by Velero or GitOps, it loads the source in spec.restore \
                    instead of its own latest data";
        Finding::new(name, Level::Warning, text).with_next_step("remove spec.restore once the data is loaded")
    })
}

fn check_restore(cluster: &ValkeyCluster, restore: &LastRestore, now: Timestamp) -> Finding {
    let (name, text) = (cluster.name_any(), format!("last restore: {}", describe_restore(restore, now)));
    let is_recent = restore.finished_at.0.as_second() > (now - RECENT_RESTORE).as_second();
    if restore.warning.is_none() || !is_recent {
        return Finding::new(&name, Level::Ok, text);
    }
    let reason =
        if restore.complete { StatusReason::OlderBackupRestored } else { StatusReason::RestoreIncomplete };
    Finding::new(&name, Level::Warning, text)
        .with_next_step(remedy_for(cluster, reason.as_str()).unwrap_or_default())
}
