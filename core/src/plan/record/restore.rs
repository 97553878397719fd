//! Maintains `status.restore`. Writing this record closes shards to clients, and removing it reopens
//! them.

use std::collections::BTreeSet;

use super::import::{import_status, recorded_findings};
use super::losses::{Loss, loss_in_load};
use super::pass::FinishedPass;
use super::transfer_runs::{EndedRun, ended_run, progress_of, progress_text, recorded_run};
use crate::api::convert::{api_count, api_time};
use crate::api::rewind_status::{RewindState, RewindStatus};
use crate::api::transfer_status::{LastRestore, RestoreStatus, ShardSlots};
use crate::model::transfer::{
    Follow, Loaded, RestoreReason, RestoreRecord, TransferKind, TransferPhase, TransferResult, Work,
};
use crate::model::{Moment, Shard, Slots};
use crate::plan::analysis::closed_layout::ClosedLayout;
use crate::plan::analysis::closed_shards::{closed_owners, closed_shards, desired_load, has_lost_its_status};
use crate::plan::analysis::rewind::is_detached_replica;
use crate::view::ClusterView;

/// The outcome of a load whose shards are being opened.
pub(super) struct EndedLoad {
    /// The new `status.lastRestore`.
    pub(super) status: LastRestore,
    /// The keys that its source had and the shards do not.
    pub(super) loss: Option<Loss>,
}

/// Returns `status.restore` after this pass, and the load that has ended in it, if any.
pub(super) fn restore_status(pass: &FinishedPass<'_>) -> (Option<RestoreStatus>, Option<EndedLoad>) {
    let (v, s) = (&pass.view, pass.snapshot);
    let Some(mut status) = pass.last.restore.clone() else {
        return (first_record(pass), None);
    };
    // Keep the record while paused, because a paused operator cannot reopen the shards to clients.
    if s.desired.paused {
        return (Some(status), None);
    }
    let closed = closed_shards(v);
    // Drop the record if no shard is closed, or if the spec stopped asking for a load before formation began.
    if closed.is_empty() || (desired_load(v).is_none() && !s.recorded.formation_started) {
        return (None, None);
    }
    if let Some(loaded) =
        record_end_of_run(pass, &mut status).filter(|_| pass.plan.shards_to_close.is_empty())
    {
        // A first deployment has nothing to report.
        if loaded.source.is_empty() && desired_load(v).is_some_and(|load| load.work.seeks_predecessor()) {
            return (None, None);
        }
        let loss = loss_in_load(&loaded);
        return (None, Some(EndedLoad { status: last_restore(v, status, loaded), loss }));
    }
    let progress = progress_of(s, TransferKind::Restore);
    status.shards = shard_indexes(&(&closed | &pass.plan.shards_to_close));
    status.progress = progress.as_ref().map(progress_text);
    let progress = progress.unwrap_or_default();
    status.lag_bytes =
        progress.lag_bytes.filter(|_| progress.phase == TransferPhase::Following).map(api_count);
    let is_import = desired_load(v).is_some_and(|load| matches!(load.work, Work::Import(_)));
    status.import = import_status(progress.import, status.import.take()).filter(|_| is_import);
    (Some(status), None)
}

/// Builds `status.lastRestore` from the `status.restore` record that is being removed and the load's result.
fn last_restore(v: &ClusterView<'_>, record: RestoreStatus, mut loaded: Loaded) -> LastRestore {
    if v.snapshot.rewind_without_backup().is_some() && !v.snapshot.is_loading_rewind() {
        loaded.is_complete = false;
        loaded.warning =
            Some("the writes since the rewind are lost, because no backup had followed it".to_owned());
    }
    LastRestore {
        finished_at: api_time(v.snapshot.now),
        source: loaded.source,
        point_in_time: loaded.replayed_until.map(Moment::rfc_3339),
        keys: api_count(loaded.keys),
        excluded_keys: (loaded.excluded_keys > 0).then(|| api_count(loaded.excluded_keys)),
        complete: loaded.is_complete && loaded.warning.is_some(),
        warning: loaded.warning,
        stopped: record.reason == RestoreReason::Create && desired_load(v).is_none(),
        rewound: v.snapshot.is_loading_rewind(),
        cluster: loaded.cluster,
        comparison: loaded.comparison,
        readiness: record.import.map(|import| import.readiness),
    }
}

/// Returns the initial record, which closes either all shards of a new cluster that may have data to load, or
/// the lost shards.
fn first_record(pass: &FinishedPass<'_>) -> Option<RestoreStatus> {
    let s = pass.snapshot;
    let is_new = !s.recorded.formation_started && !has_lost_its_status(&pass.view);
    let (reason, shards) = if s.desired.restore.is_some() && is_new {
        (RestoreReason::Create, s.desired.shards().collect())
    } else {
        (RestoreReason::ShardLost, pass.plan.shards_to_close.clone())
    };
    (!shards.is_empty()).then(|| new_record(reason, &shards, s.now))
}

/// Returns a record that closes all shards, if a rewind starts loading or is replaced by a new request in this pass.
pub(super) fn closed_for_rewind(v: &ClusterView<'_>, rewind: Option<&RewindStatus>) -> Option<RestoreStatus> {
    let s = v.snapshot;
    let rewind =
        rewind.filter(|rewind| rewind.phase == RewindState::Loading && rewind.uid == s.desired.key.uid)?;
    if s.is_loading_rewind() && s.rewind()?.request.number == rewind.number {
        return None;
    }
    Some(new_record(RestoreReason::ShardLost, &v.shards().map(|(shard, _)| shard).collect(), s.now))
}

fn new_record(reason: RestoreReason, shards: &BTreeSet<Shard>, now: Moment) -> RestoreStatus {
    RestoreStatus {
        reason,
        shards: shard_indexes(shards),
        since: api_time(now),
        progress: None,
        lag_bytes: None,
        import: None,
        layout: Vec::new(),
        last_error: None,
        last_run: None,
    }
}

fn shard_indexes(shards: &BTreeSet<Shard>) -> Vec<i32> {
    shards.iter().map(|shard| shard.0.into()).collect()
}

/// Returns the load's result if the shards can be opened, which includes a load that a spec change has cancelled.
/// Otherwise records any finished run (one attempt, in its own Pod) in `status`, so that the next one can start.
fn record_end_of_run(pass: &FinishedPass<'_>, status: &mut RestoreStatus) -> Option<Loaded> {
    let (v, s) = (&pass.view, pass.snapshot);
    let Some(load) = desired_load(v) else {
        if s.is_loading_rewind() {
            return None;
        }
        let warning =
            "a spec change stopped the load, so the shards contain only the keys loaded up to that point";
        return Some(Loaded { warning: Some(warning.to_owned()), ..Loaded::default() });
    };
    let last = s.recorded.restore.as_ref()?.run.as_ref();
    let EndedRun { task, result, run } = ended_run(pass, |work| work.kind() == TransferKind::Restore, last)
        .filter(|ended| ended.task.order.settings == load.settings)?;
    let mut layout = Vec::new();
    status.last_error = match result {
        TransferResult::Loaded(loaded) => {
            // While a closed shard's primary is unresponsive, return without recording the run: the primary may
            // still have the loaded keys. The load only counts if the slots and their primaries are still those
            // that were loaded, and no import is meant to keep following its source.
            let (slots, owners) = closed_owners(v)?;
            if slots == task.slots && owners == loaded.owners && load.follow != Follow::On {
                // After a rewind, a replica that is not in sync could still serve the discarded data.
                let must_wait =
                    s.is_loading_rewind() && v.all_members().any(|member| is_detached_replica(v, member));
                return (!must_wait).then_some(loaded);
            }
            None
        }
        TransferResult::NeedsLayout(encoded_layout) => {
            let slot_sets = encoded_layout.decode(&task.slots).unwrap_or_default();
            let entry =
                |(shard, slots): (Shard, Slots)| ShardSlots { shard: shard.0.into(), slots: slots.into() };
            layout.extend(ClosedLayout::new(v)?.assign(&slot_sets).into_iter().map(entry));
            None
        }
        TransferResult::Failed(error) => Some(error),
        TransferResult::BackedUp(_)
        | TransferResult::Verified(_)
        | TransferResult::RewindChecked(_)
        | TransferResult::Stopped => None,
    };
    (status.layout, status.last_run) = (layout, Some(run));
    None
}

/// Parses `status.restore`.
pub(super) fn recorded_restore(status: &RestoreStatus) -> RestoreRecord {
    let entry = |entry: &ShardSlots| Some((Shard(entry.shard.try_into().ok()?), entry.slots.parse().ok()?));
    RestoreRecord {
        layout: status.layout.iter().filter_map(entry).collect(),
        reason: status.reason,
        shards: status.shards.iter().filter_map(|&index| u16::try_from(index).ok()).map(Shard).collect(),
        run: status.last_run.as_ref().map(recorded_run),
        error: status.last_error.clone(),
        findings: status.import.as_ref().map(recorded_findings),
    }
}
