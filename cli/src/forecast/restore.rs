//! Forecasts how a restore, import or refill affects a change. The restore Pod chooses the slot layout, so only it
//! knows whether the data fits. Does no I/O.

use valkey_cluster_core::api::ValkeyCluster;
use valkey_cluster_core::model::transfer::RestoreReason;

use valkey_cluster_core::model::Desired;
use valkey_cluster_core::model::transfer::{BackupChoice, Follow, LOGIN_ADVICE, RestoreSettings, Work};

const CLOSED_NOTE: &str = "clients are rejected until the data from spec.restore is loaded";
const IMPLIED_NOTE: &str = "clients are rejected until the backup path has been read: the cluster restores its own earlier \
                            data, starts empty if the path is, and stays closed if it has other data";
const ROLLBACK_NOTE: &str = "if the backup path has newer data than spec.restore selects, the cluster stays closed until \
                             spec.restore.backup.skipUpTo names the newest backup";
const UNCHECKED_PATH_NOTE: &str = "whether the backup path is reachable, and what it contains";
const FOLLOW_NOTE: &str = "clients are rejected until you finish the import with kubectl valkey import cut";
const RELOAD_NOTE: &str =
    "the settings of the load have changed: the shards are emptied, and the data is loaded again";
const CUTOVER_NOTE: &str =
    "the import finishes and the cluster opens once the source is idle and the data matches";
const FORCED_CUTOVER_NOTE: &str =
    "the import finishes even if the cutover checks fail, so writes may be left behind";
const CANCEL_NOTE: &str = "loading stops, and the cluster opens with only the keys loaded so far";
const UNCHECKED_SOURCE_NOTE: &str =
    "whether the data from spec.restore is readable and fits in any slot layout";
const NEW_LAYOUT_NOTE: &str = "shards are waiting for their data: the slot layout depends on its size, so \
                          different slots may move, possibly only after the shards open";
const UNCHECKED_FIT_NOTE: &str = "whether the data still to be loaded fits";
const IGNORED_NOTE: &str = "spec.restore has no effect: it only applies when a cluster is created";

/// The restore-related part of a forecast.
#[derive(Default)]
pub(super) struct RestoreForecast {
    /// A note for the user.
    pub(super) note: Option<String>,
    /// A precondition that only the restore Pod can check.
    pub(super) unchecked: Option<String>,
    /// Whether shards are still empty, which makes their measured sizes meaningless.
    pub(super) has_empty_shards: bool,
}

/// Forecasts the effect of `spec.restore` on a new cluster.
pub(super) fn for_creation(after: &Desired) -> RestoreForecast {
    let Some(restore) = &after.restore else { return RestoreForecast::default() };
    let (note, unchecked) = match restore.follow {
        _ if restore.is_implied() => (IMPLIED_NOTE, UNCHECKED_PATH_NOTE),
        Follow::On => (FOLLOW_NOTE, UNCHECKED_SOURCE_NOTE),
        Follow::Off | Follow::ForcedOff => (CLOSED_NOTE, UNCHECKED_SOURCE_NOTE),
    };
    RestoreForecast {
        note: Some(note.to_owned()),
        unchecked: Some(unchecked.to_owned()),
        has_empty_shards: false,
    }
}

/// Returns what would keep a new cluster closed, or expose its data. Backups do not contain users.
pub(super) fn guard_notes(after: &Desired) -> Vec<String> {
    let Some(restore) = after.restore.as_ref().filter(|restore| !restore.is_implied()) else {
        return Vec::new();
    };
    let may_roll_back =
        matches!(&restore.work, Work::Restore { choice, .. } if *choice != BackupChoice::Latest);
    let rollback = (may_roll_back && restore.guards.refuses_rollback).then(|| ROLLBACK_NOTE.to_owned());
    exposure_note(restore).into_iter().chain(rollback).collect()
}

fn exposure_note(restore: &RestoreSettings) -> Option<String> {
    if !restore.guards.refuses_protected {
        return None;
    }
    Some(match (restore.refusal(), &restore.work) {
        (Some(refusal), _) => format!("the cluster will stay closed: {refusal}"),
        (None, Work::Restore { .. }) => {
            format!("the cluster will stay closed if the backup's data is protected, {LOGIN_ADVICE}")
        }
        (None, _) => "the loaded data will be readable without a password; add spec.users".to_owned(),
    })
}

/// Forecasts a change that is made while data is loading, or that adds `spec.restore` to an already
/// formed cluster.
pub(super) fn for_change(old: &ValkeyCluster, (before, after): (&Desired, &Desired)) -> RestoreForecast {
    let Some(status) = &old.status else { return RestoreForecast::default() };
    if status.restore.is_some() && before.shards != after.shards {
        let (note, unchecked) = (Some(NEW_LAYOUT_NOTE.to_owned()), Some(UNCHECKED_FIT_NOTE.to_owned()));
        return RestoreForecast { note, unchecked, has_empty_shards: true };
    }
    if status.restore.as_ref().is_some_and(|restore| restore.reason == RestoreReason::Create) {
        return RestoreForecast {
            note: restore_change_note(before, after).map(str::to_owned),
            ..RestoreForecast::default()
        };
    }
    let is_added = old.spec.restore.is_none() && after.restore.is_some();
    let is_ignored = is_added && status.formed && !after.restores_itself();
    RestoreForecast { note: is_ignored.then(|| IGNORED_NOTE.to_owned()), ..RestoreForecast::default() }
}

/// Describes the effect of changing `spec.restore` while a restore is in progress.
fn restore_change_note(before: &Desired, after: &Desired) -> Option<&'static str> {
    let before = before.restore.as_ref()?;
    let Some(after) = &after.restore else { return Some(CANCEL_NOTE) };
    if after.is_implied() && !before.is_implied() {
        return Some(IMPLIED_NOTE);
    }
    if before.work != after.work || before.pod != after.pod || before.guards != after.guards {
        return Some(RELOAD_NOTE);
    }
    match after.follow {
        unchanged if unchanged == before.follow => None,
        Follow::On => Some(FOLLOW_NOTE),
        Follow::Off => Some(CUTOVER_NOTE),
        Follow::ForcedOff => Some(FORCED_CUTOVER_NOTE),
    }
}
