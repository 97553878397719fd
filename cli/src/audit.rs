//! Assesses a cluster from its spec and status alone, so that one request covers a whole fleet. Does no I/O.

use std::time::Duration;

use clap::ValueEnum;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use serde::Serialize;
use valkey_cluster_core::api::history_status::HistoryEntry;
use valkey_cluster_core::api::transfer_status::BackupStatus;
use valkey_cluster_core::api::working_spec::in_effect;
use valkey_cluster_core::api::{StatusReason, ValkeyCluster, ValkeyClusterStatus, desired};
use valkey_cluster_core::model::known_faults::oldest_image_version;
use valkey_cluster_core::model::{Advice, Desired};

use crate::checks::backups::is_store_without_backup;
use crate::checks::defaults::weak_settings;
use crate::problems::cluster_problems;
use crate::render::backups::describe_damage;
use crate::render::text::format_age;

/// How long a crash counts as recent.
const RECENT_CRASH: Duration = Duration::from_hours(7 * 24);
/// How long a due backup may take, as in the `ValkeyBackupMissing` alert.
const BACKUP_GRACE: Duration = Duration::from_hours(1);
/// The greatest age of a verification. They are at most eight days apart, and may have to wait.
const MAX_VERIFICATION_AGE: Duration = Duration::from_hours(9 * 24);

/// The kinds of findings.
#[derive(ValueEnum, Serialize, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum Category {
    /// The Valkey version has a known bug or vulnerability.
    Faults,
    /// A store has no backups, or they are failing, overdue, damaged or unverified.
    Backups,
    /// A setting is weaker than the default for new clusters.
    Defaults,
    /// A crash or unplanned failover in the last week.
    Crashes,
    /// The spec is invalid or the operator has not reported on it, so the audit is incomplete.
    Unknown,
}

/// Something that needs attention.
#[derive(Serialize, Clone, Debug, PartialEq, Eq)]
pub struct AuditFinding {
    /// Its kind.
    pub category: Category,
    /// What is wrong.
    pub problem: String,
    /// What to do, if that is known.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub next: String,
}

/// The audit of one cluster.
#[derive(Serialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ClusterAudit {
    /// The cluster's namespace.
    pub namespace: String,
    /// Its name.
    pub name: String,
    /// The oldest running Valkey version.
    pub version: Option<String>,
    /// When the newest backup finished.
    pub last_backup: Option<Time>,
    /// When a backup last passed its verification.
    pub last_verification: Option<Time>,
    /// What needs attention.
    pub findings: Vec<AuditFinding>,
}

/// Audits a cluster.
pub fn audit_cluster(cluster: &ValkeyCluster, now: Timestamp) -> ClusterAudit {
    let empty = ValkeyClusterStatus::default();
    let status = cluster.status.as_ref().unwrap_or(&empty);
    let mut findings = Vec::new();
    let mut add =
        |category, Advice { problem, next, .. }| findings.push(AuditFinding { category, problem, next });
    for problem in cluster_problems(cluster) {
        match problem.reason {
            StatusReason::KnownFault => add(Category::Faults, problem.advice),
            StatusReason::InvalidSpec => add(Category::Unknown, problem.advice),
            reason if reason.is_backup_failure() => add(Category::Backups, problem.advice),
            _ => {}
        }
    }
    if status.state.is_none() {
        add(
            Category::Unknown,
            Advice::new("the operator has not reported on it", "run kubectl valkey check"),
        );
    }
    let effective = in_effect(cluster);
    if let Ok(spec) = desired(&effective) {
        for advice in backup_advice(&spec, status.backup.as_ref(), now) {
            add(Category::Backups, advice);
        }
        // Only the NetworkPolicies could show that an old cluster is not open to all namespaces.
        for advice in weak_settings(&effective, &spec, spec.defaults.is_none()) {
            add(Category::Defaults, advice);
        }
    }
    for entry in status.history.iter().filter(|entry| entry.is_failure() && entry.time.0 > now - RECENT_CRASH)
    {
        add(Category::Crashes, describe_failure(entry, now).into());
    }
    let image_version = oldest_image_version(status.image.as_ref().unwrap_or(&cluster.spec.image));
    ClusterAudit {
        namespace: cluster.namespace().unwrap_or_default(),
        name: cluster.name_any(),
        version: status.version.clone().or(image_version.map(|version| version.to_string())),
        last_backup: status
            .backup
            .as_ref()
            .and_then(|backups| Some(backups.recent.first()?.finished_at.clone())),
        last_verification: status.backup.as_ref().and_then(|backups| backups.verification.passed_at.clone()),
        findings,
    }
}

fn backup_advice(spec: &Desired, status: Option<&BackupStatus>, now: Timestamp) -> Vec<Advice> {
    if is_store_without_backup(spec) {
        return vec![Advice::new("it never evicts keys, but has no backups", "set spec.backup")];
    }
    if spec.backup.is_none() {
        return Vec::new();
    }
    let Some(status) = status.filter(|status| !status.recent.is_empty()) else {
        return vec![Advice::new("no backup has completed", "run kubectl valkey status")];
    };
    let overdue = status.next_at.as_ref().filter(|due| due.0 < now - BACKUP_GRACE).map(|due| {
        Advice::new(
            format!("a backup has been due for {}", format_age(due.0, now)),
            "run kubectl valkey status",
        )
    });
    let is_verified =
        status.verification.passed_at.as_ref().is_some_and(|at| at.0 > now - MAX_VERIFICATION_AGE);
    let unverified = (!is_verified).then(|| {
        Advice::new("no backup has been verified in the last 9 days", "run kubectl valkey backup verify")
    });
    [overdue, unverified, describe_damage(status, now).map(Advice::from)].into_iter().flatten().collect()
}

fn describe_failure(entry: &HistoryEntry, now: Timestamp) -> String {
    let HistoryEntry { time, pod, worker, reason, message, .. } = entry;
    format!("{} ago, {pod} on {worker}: {reason}, {message}", format_age(time.0, now))
}
