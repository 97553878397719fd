//! Problems with backups: failures, and notices about backups that succeed but need attention before a restore.

use std::collections::BTreeSet;

use super::backup::backup_problem;
use super::journal::{interruption_problem, interruption_reason};
use super::types::Problem;
use crate::api::StatusReason;
use crate::api::transfer_status::{BackupStatus, OTHER_CLUSTER};
use crate::api::verification_status::{LastVerification, VerificationResult};
use crate::model::transfer::LineageCause;
use crate::model::{Advice, Version, known_faults};
use crate::protocol::rdb::unknown_release_warning;
use crate::view::ClusterView;

/// Maximum number of held backups to name in a message.
const MAX_LISTED: usize = 3;

/// Reports failing backups and an interrupted journal. An error that causes both is reported once.
pub(super) fn backup_failures(v: &ClusterView<'_>, status: &BackupStatus) -> Vec<Problem> {
    let failure = backup_problem(v.snapshot, status);
    let cause = status.continuous.as_ref().and_then(|journal| interruption_reason(v, journal));
    let other_cause = cause.filter(|cause| failure.as_ref().is_none_or(|failure| failure.advice != *cause));
    failure.into_iter().chain(other_cause.map(interruption_problem)).collect()
}

/// Returns a cluster's backup notices.
pub(super) fn backup_notices(
    v: &ClusterView<'_>,
    status: &BackupStatus,
    verification: Option<&LastVerification>,
) -> Vec<Problem> {
    // Describes the held backups of either other clusters (`is_foreign`) or this one.
    let held = |is_foreign: bool| {
        let chosen = status.held.iter().filter(|held| (held.reason == OTHER_CLUSTER) == is_foreign);
        chosen.take(MAX_LISTED).map(|held| held.message.clone()).reduce(|all, next| format!("{all}; {next}"))
    };
    let [rewound, refilled, repaired] =
        [LineageCause::Rewound, LineageCause::Refilled, LineageCause::CopiesRepaired]
            .map(|cause| cause.to_string());
    let key = &v.snapshot.desired.key;
    let backup = match status.held.as_slice() {
        [only] => only.name.as_str(),
        _ => "BACKUP",
    };
    let release = format!("run kubectl valkey backup release {} -n {} {backup}", key.name, key.namespace);
    let (effect, next) =
        if status.held.iter().any(|held| ![&rewound, &refilled, &repaired].contains(&&held.reason)) {
            ("and blocks restoring from latest", String::new())
        } else if status.held.iter().any(|held| held.reason == rewound) {
            (
                "so that the rewind can be undone",
                format!("{release} once you no longer need the discarded writes"),
            )
        } else {
            ("but does not block restoring from latest", String::new())
        };
    let mut all = Vec::new();
    if let Some(text) = held(false) {
        let problem = format!("{text}. It is held until you release it, {effect}");
        all.push(Problem::new(StatusReason::BackupHeld, Advice::new(problem, next)));
    }
    if let Some(text) = held(true) {
        let problem = format!("{text}, which uses the same path. This would block restoring from latest");
        all.push(Problem::new(StatusReason::BackupFolderShared, problem));
    }
    let failed_verification = verification.filter(|last| {
        last.result == VerificationResult::Damaged && is_restore_candidate(status, &last.backup)
    });
    let damage = failed_verification.map(|last| Advice::from(&last.message));
    let findings = status.warnings.iter().map(Advice::from);
    let warnings = damage.into_iter().chain(unknown_version_warning(v)).chain(findings);
    all.extend(warnings.map(|warning| Problem::new(StatusReason::BackupWarning, warning)));
    all
}

/// Whether a restore could select this backup automatically, because it is the newest or is held.
fn is_restore_candidate(status: &BackupStatus, name: &str) -> bool {
    status.recent.first().is_some_and(|newest| newest.name == name)
        || status.held.iter().any(|held| held.name == name)
}

/// Warns if the running or desired Valkey version may write snapshots that the operator cannot read.
fn unknown_version_warning(v: &ClusterView<'_>) -> Option<Advice> {
    let desired_version = known_faults::oldest_image_version(&v.snapshot.desired.template.image);
    let all: BTreeSet<Version> =
        v.responding().map(|(_, node)| node.version).chain(desired_version).collect();
    unknown_release_warning(*all.last()?)
}
