//! Reports restores, refills and rewinds.

use super::names::event_reason;
use super::types::{Problem, short_list};
use crate::api::annotations::REWIND;
use crate::api::{StatusReason, ValkeyClusterStatus};
use crate::model::event::EventNote;
use crate::model::transfer::{RestoreReason, RewindPhase};
use crate::model::{Advice, Snapshot};
use crate::plan::analysis::rewind::new_request;
use crate::view::ClusterView;

/// Reports shards that are closed for a refill or a rewind.
pub(super) fn refilling_problem(v: &ClusterView<'_>) -> Option<Problem> {
    if let Some(rewind) = v.snapshot.rewind().filter(|_| v.snapshot.is_closed_for_rewind()) {
        let message =
            format!("All shards are closed to clients for the rewind to {}", rewind.request.to.rfc_3339());
        return Some(Problem::new(StatusReason::Refilling, message));
    }
    let record =
        v.snapshot.recorded.restore.as_ref().filter(|record| record.reason == RestoreReason::ShardLost)?;
    let shards = short_list(record.shards.iter().map(ToString::to_string).collect());
    let message = format!("Shard {shards} is closed to clients until it is loaded from the latest backup");
    Some(Problem::new(StatusReason::Refilling, message))
}

/// Returns a message if the spec asks for a restore that will not happen.
pub(super) fn ignored_restore(s: &Snapshot) -> Option<Advice> {
    let recorded = &s.recorded;
    let is_ignored = recorded.formation_started && recorded.restore.is_none() && !recorded.was_restored;
    (s.desired.restore.is_some() && !s.desired.restores_itself() && is_ignored).then(|| {
        Advice::new(
            "spec.restore applies only when a cluster is created and never overwrites existing data",
            "create a new cluster with it, or remove it and use kubectl valkey rewind",
        )
    })
}

/// Returns a message while the rewind annotation is ignored or its request has been rejected.
pub(super) fn ignored_rewind(s: &Snapshot) -> Option<Advice> {
    let key = &s.desired.key;
    let remove =
        format!("remove the annotation: kubectl annotate vkc {} -n {} {REWIND}-", key.name, key.namespace);
    match new_request(s.requests.rewind.as_ref()?, &key.uid, s.rewind()) {
        Err(why) => Some(Advice::new(format!("The {REWIND} annotation is ignored because {why}"), remove)),
        Ok(Some(_)) => None,
        Ok(None) => match &s.rewind()?.phase {
            RewindPhase::Refused(why) => {
                Some(Advice::new(format!("The rewind was refused and changed no data: {why}"), remove))
            }
            _ => None,
        },
    }
}

/// Returns the event for a restore that finished in this pass.
pub(super) fn restore_finished_event(
    status: &ValkeyClusterStatus,
    previous: &ValkeyClusterStatus,
) -> Option<EventNote> {
    let before = previous.last_restore.as_ref();
    let last = status.last_restore.as_ref().filter(|current| before != Some(current))?;
    let (reason, note) = match &last.warning {
        None => (event_reason::RESTORE_COMPLETED.to_owned(), format!("Loaded {}", last.summary())),
        Some(why) if last.complete => {
            (StatusReason::OlderBackupRestored.to_string(), format!("Loaded {}; {why}", last.summary()))
        }
        Some(why) => (StatusReason::RestoreIncomplete.to_string(), format!("Opened the shards: {why}")),
    };
    Some(EventNote { warning: last.warning.is_some(), reason, note, pod: None })
}
