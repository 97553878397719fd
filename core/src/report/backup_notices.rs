//! Notices about backups that succeed but need attention before they are relied on for a restore.

use std::collections::BTreeSet;

use super::types::Problem;
use crate::api::StatusReason;
use crate::api::transfer_status::{BackupStatus, LastVerification, OTHER_CLUSTER, VerificationResult};
use crate::model::transfer::LineageCause;
use crate::model::{Version, known_faults};
use crate::protocol::rdb::unknown_release_warning;
use crate::view::ClusterView;

/// Maximum number of held backups to name in a message.
const MAX_LISTED: usize = 3;

/// Returns a cluster's backup notices.
pub(super) fn backup_notices(
    v: &ClusterView<'_>,
    status: &BackupStatus,
    verification: Option<&LastVerification>,
) -> Vec<Problem> {
    // Describes the held backups of either other clusters (`is_foreign`) or this one.
    let held = |is_foreign: bool| {
        let chosen = status.held.iter().filter(|held| (held.reason == OTHER_CLUSTER) == is_foreign);
        join_sentences(chosen.take(MAX_LISTED).map(|held| held.message.clone()))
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
    let effect = if status.held.iter().any(|held| ![&rewound, &refilled, &repaired].contains(&&held.reason)) {
        "and blocks restoring from latest".to_owned()
    } else if status.held.iter().any(|held| held.reason == rewound) {
        format!("so that the rewind can be undone; {release} once you no longer need the discarded writes")
    } else {
        "but does not block restoring from latest".to_owned()
    };
    let held_notice = held(false).map(|text| format!("{text}. It is held until you release it, {effect}"));
    let shared_path_notice = held(true)
        .map(|text| format!("{text}, which uses the same path. This would block restoring from latest"));
    let failed_verification = verification.filter(|last| {
        last.result == VerificationResult::Damaged && is_restore_candidate(status, &last.backup)
    });
    let warnings =
        failed_verification.map(|last| last.message.clone()).into_iter().chain(unknown_version_warning(v));
    let all = [
        (StatusReason::BackupHeld, held_notice),
        (StatusReason::BackupFolderShared, shared_path_notice),
        (StatusReason::BackupWarning, join_sentences(warnings.chain(status.warnings.iter().cloned()))),
    ];
    all.into_iter().filter_map(|(reason, message)| Some(Problem::new(reason, message?))).collect()
}

/// Whether a restore could select this backup automatically, because it is the newest or is held.
fn is_restore_candidate(status: &BackupStatus, name: &str) -> bool {
    status.recent.first().is_some_and(|newest| newest.name == name)
        || status.held.iter().any(|held| held.name == name)
}

/// Warns if the running or desired Valkey version may write snapshots that the operator cannot read.
fn unknown_version_warning(v: &ClusterView<'_>) -> Option<String> {
    let desired_version = known_faults::oldest_image_version(&v.snapshot.desired.template.image);
    let all: BTreeSet<Version> =
        v.responding().map(|(_, node)| node.version).chain(desired_version).collect();
    unknown_release_warning(*all.last()?)
}

fn join_sentences(sentences: impl Iterator<Item = String>) -> Option<String> {
    sentences.reduce(|all, next| format!("{all}; {next}"))
}
