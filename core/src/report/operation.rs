//! Builds `status.operation`, whose progress counter only goes backwards if a member is lost or the spec changes.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::health::Health;
use crate::api::convert::{api_count, api_time};
use crate::api::{Operation, OperationBytes, OperationKind, ValkeyClusterStatus};
use crate::model::transfer::{TransferKind, TransferPhase, TransferProgress};
use crate::model::{BlockReason, Moment, Reason, SLOTS, SpecSource, Stage};
use crate::plan::analysis::addresses::endpoints::DesiredEndpoints;
use crate::plan::analysis::addresses::{external, host_names};
use crate::plan::analysis::{purge, slot_ownership, tls};
use crate::plan::record::transfer_runs::{progress_of, progress_text};
use crate::view::{ClusterView, Member};

/// Returns the current operation, if there is one. Its kind stays the same while the work
/// continues.
pub(super) fn current_operation(health: &Health<'_, '_>) -> Option<Operation> {
    if health.view.snapshot.desired.paused {
        return paused_operation(health);
    }
    let s = health.view.snapshot;
    let stage = match health.first_wait().map(|wait| wait.stage) {
        None => {
            let progress = progress_of(s, TransferKind::Backup)?;
            return Some(transfer_operation(OperationKind::BackingUp, &progress, health.previous, s.now));
        }
        Some(Stage::Restoring) => {
            let progress = progress_of(s, TransferKind::Restore).unwrap_or_default();
            return Some(transfer_operation(OperationKind::Restoring, &progress, health.previous, s.now));
        }
        Some(stage) => stage,
    };
    let before = health.previous.operation.as_ref();
    let kind = operation_kind(health, stage);
    let stage_name = format!("{stage:?}");
    // `misplaced` is a member that should move to a better worker, which means replacing it.
    let is_relocating = kind == OperationKind::Rebalancing && health.view.misplaced.is_some();
    let replacing = is_relocating || matches!(kind, OperationKind::Upgrading | OperationKind::Evacuating);
    let (remaining, current_total, unit) =
        if replacing { replacement_counts(health.view) } else { stage_counts(health, stage) };
    let same_kind = before.filter(|b| b.kind == kind);
    // Continue the previous counter if it counts the same work. Replacements are counted across stages, and any
    // other work per stage.
    let same_counter = same_kind.filter(|b| (replacing || b.stage == stage_name) && b.unit == unit);
    let total = same_counter.map_or(current_total, |b| b.total.max(current_total));
    let has_same_spec = health.previous.observed_generation == Some(s.desired.generation);
    let has_all_members = health.view.responding().count() >= s.desired.members();
    let kept_progress = same_counter.filter(|_| !replacing || (has_same_spec && has_all_members));
    let done = (total - remaining).max(kept_progress.map_or(0, |b| b.done)).clamp(0, total);
    let now = api_time(health.view.snapshot.now);
    let since = same_kind.and_then(|b| b.since.clone()).unwrap_or_else(|| now.clone());
    let same_stage = same_kind.filter(|b| b.stage == stage_name);
    let stage_since = same_stage.and_then(|b| b.stage_since.clone()).unwrap_or(now);
    let mut operation = Operation::new(kind, &stage_name, (done, total), unit, Some(since));
    if stage == Stage::MovingSlots {
        operation = operation.with_bytes(byte_progress(health.view, same_stage, done, &stage_since));
    }
    Some(Operation { stage_since: Some(stage_since), ..operation })
}

/// Returns the operation that would continue if the cluster were not paused.
fn paused_operation(health: &Health<'_, '_>) -> Option<Operation> {
    const STAGE: &str = "Paused";
    health.plan.blocked.iter().find(|b| b.code == BlockReason::Paused)?;
    let kind = operation_kind(health, Stage::AddingPods);
    let before = health.previous.operation.as_ref().filter(|b| b.kind == kind && b.stage == STAGE);
    let since = before.and_then(|b| b.since.clone()).unwrap_or_else(|| api_time(health.view.snapshot.now));
    let operation = Operation::new(kind, STAGE, (0, 0), "", Some(since));
    Some(Operation { progress: STAGE.to_owned(), ..operation })
}

/// Returns the progress in bytes. It is only recomputed when slots have moved, so client writes do not
/// change the status. `completed` is the number of slots moved so far, and `since` is when the stage began.
fn byte_progress(
    v: &ClusterView<'_>,
    before: Option<&Operation>,
    completed: i64,
    since: &Time,
) -> OperationBytes {
    let known = before.and_then(|b| Some((b.done, b.bytes?)));
    if let Some((_, bytes)) = known.filter(|(slots, _)| *slots == completed) {
        return bytes;
    }
    let last = known.map_or_default(|(_, bytes)| bytes);
    let left = i64::try_from(slot_ownership::bytes_left(v)).unwrap_or(i64::MAX);
    let total = last.total.max(left);
    let completed = (total - left).max(last.done);
    let ms = v.snapshot.now.0 - since.0.as_millisecond();
    OperationBytes { done: completed, total, per_second: completed.saturating_mul(1000) / ms.max(1000) }
}

fn operation_kind(health: &Health<'_, '_>, stage: Stage) -> OperationKind {
    let s = health.view.snapshot;
    if !s.recorded.formation_complete {
        return OperationKind::Forming;
    }
    let v = health.view;
    let previous_kind = health.previous.operation.as_ref().map(|o| o.kind);
    // An operation that began with a purge (deleting all keys) stays `Purging` until it completes, unless a shard
    // has no primary.
    if purge::is_purge_pending(v)
        || (previous_kind == Some(OperationKind::Purging) && health.without_primary.is_empty())
    {
        return OperationKind::Purging;
    }
    if stage == Stage::SwitchingTls {
        return OperationKind::SwitchingTls;
    }
    match replacement_kind(health) {
        Some(OperationKind::Evacuating) => return OperationKind::Evacuating,
        _ if s.desired.source == SpecSource::PreviousTemplate => return OperationKind::Repairing,
        Some(kind) => return kind,
        None => {}
    }
    if stage == Stage::ResizingPods {
        return OperationKind::Upgrading;
    }
    if stage == Stage::LoadingCertificates {
        return OperationKind::RotatingCertificates;
    }
    if stage == Stage::SwitchingEndpoints {
        return OperationKind::SwitchingEndpoints;
    }
    if stage == Stage::RemovingPods || v.shards().any(|(shard, m)| !s.desired.wants(shard) && !m.is_empty()) {
        return OperationKind::ScalingIn;
    }
    if !health.without_slots.is_empty() {
        return OperationKind::ScalingOut;
    }
    if health.is_rebalancing()
        && matches!(stage, Stage::MovingSlots | Stage::Agreeing | Stage::AssigningSlots)
    {
        return OperationKind::Rebalancing;
    }
    let spec_changed = health.previous.observed_generation.is_some_and(|last| last != s.desired.generation);
    // Members that are missing right after a spec change indicate a scale-out. At any other time they
    // were lost, so this is a repair.
    match previous_kind {
        _ if !health.without_primary.is_empty() => OperationKind::Repairing,
        // Slot moves continue a scale-in or a rebalancing. After a scale-in has emptied the removed shards, the
        // remaining shards may still have to be balanced.
        Some(kind @ (OperationKind::ScalingIn | OperationKind::Rebalancing))
            if stage == Stage::MovingSlots =>
        {
            kind
        }
        Some(OperationKind::Forming | OperationKind::Repairing) | None if stage == Stage::MovingSlots => {
            OperationKind::Rebalancing
        }
        Some(kind @ (OperationKind::ScalingOut | OperationKind::Repairing | OperationKind::Forming))
            if !spec_changed =>
        {
            kind
        }
        _ if spec_changed => OperationKind::ScalingOut,
        _ => OperationKind::Repairing,
    }
}

/// Returns the operation kind while members are being replaced, or while the last old members shut
/// down.
fn replacement_kind(health: &Health<'_, '_>) -> Option<OperationKind> {
    let v = health.view;
    let mut reasons = v.all_members().filter(|m| m.is_staying()).filter_map(|m| v.replacement_reason(m));
    if let Some(first) = reasons.next() {
        let most_urgent =
            reasons.chain([first]).fold(OperationKind::Rebalancing, |most_urgent, reason| {
                match (most_urgent, reason) {
                    (_, Reason::Evacuate) | (OperationKind::Evacuating, _) => OperationKind::Evacuating,
                    (_, Reason::Upgrade) => OperationKind::Upgrading,
                    (OperationKind::Rebalancing, Reason::Compact | Reason::Diverged | Reason::Lagging) => {
                        OperationKind::Repairing
                    }
                    (most_urgent, _) => most_urgent,
                }
            });
        return Some(most_urgent);
    }
    let previous_kind = health.previous.operation.as_ref().map(|o| o.kind);
    // A stopping member normally indicates an eviction, but not if the operator itself is removing it: its shard is
    // being scaled in, or it is retired.
    let is_scaled_in_or_retired = |m: &Member<'_>| {
        !v.snapshot.desired.wants(m.pod.shard) || m.node().is_some_and(crate::model::NodeReport::is_retiring)
    };
    let any_stopping =
        v.all_members().any(|m| m.is_stopping() && m.node().is_some() && !is_scaled_in_or_retired(m));
    match previous_kind {
        Some(kind @ (OperationKind::Upgrading | OperationKind::Evacuating))
            if health.without_primary.is_empty() =>
        {
            Some(kind)
        }
        Some(OperationKind::Rebalancing) if any_stopping && health.without_primary.is_empty() => {
            previous_kind
        }
        _ => (any_stopping && health.without_primary.is_empty()).then_some(OperationKind::Evacuating),
    }
}

/// Returns the number of members left to replace, resize or create, the total member count, and the unit.
fn replacement_counts(v: &ClusterView<'_>) -> (i64, i64, &'static str) {
    let count = |n: usize| i64::try_from(n).unwrap_or(i64::MAX);
    let awaits_update = |m: &&Member<'_>| {
        m.node().is_some()
            && (m.is_stopping() || v.replacement_reason(m).is_some() || v.snapshot.is_resizing(m.pod))
    };
    let total = v.snapshot.desired.members();
    let missing = total.saturating_sub(v.responding().count());
    (count(v.all_members().filter(awaits_update).count() + missing), count(total), "pods")
}

/// Returns the stage's remaining work, its total work, and the unit.
fn stage_counts(health: &Health<'_, '_>, stage: Stage) -> (i64, i64, &'static str) {
    let v = health.view;
    let count = |n: usize| i64::try_from(n).unwrap_or(i64::MAX);
    let members = count(v.snapshot.desired.members());
    let remaining = |total: i64, completed: usize| (total - count(completed)).max(0);
    match stage {
        Stage::DroppingKeys => {
            let primaries = count(usize::from(v.snapshot.desired.shards));
            (primaries, primaries, "shards")
        }
        Stage::AddingPods => {
            (remaining(members, v.responding().filter(|(m, _)| m.is_staying()).count()), members, "pods")
        }
        Stage::JoiningNodes => (remaining(members, count_joined_nodes(v)), members, "nodes"),
        Stage::AssigningSlots => {
            (i64::from(SLOTS.saturating_sub(health.known_slots)), i64::from(SLOTS), "slots")
        }
        Stage::Syncing => {
            let desired_count =
                count(usize::from(v.snapshot.desired.shards) * usize::from(v.snapshot.desired.replicas));
            let in_sync = v
                .snapshot
                .desired
                .shards()
                .map(|s| v.synced_replicas(s).len().min(v.snapshot.desired.replicas.into()))
                .sum();
            (remaining(desired_count, in_sync), desired_count, "replicas")
        }
        Stage::MovingSlots => {
            let left = i64::from(slot_ownership::slots_left(v));
            (left, left, "slots")
        }
        Stage::Agreeing => {
            (remaining(members, v.responding().filter(|(_, n)| n.state_ok).count()), members, "nodes")
        }
        Stage::LoadingCertificates => {
            (count(tls::nodes_with_old_certificates(v)), count(v.all_members().count()), "nodes")
        }
        Stage::SwitchingTls => {
            (count(tls::count_members_to_switch(v)), count(v.all_members().count()), "nodes")
        }
        Stage::SwitchingEndpoints => {
            let unexposed = v.responding().filter(|(_, n)| {
                v.snapshot.desired.access.external.is_some() && external::external_endpoint(v, n).is_none()
            });
            let in_transition = DesiredEndpoints::new(v).count_switching_members(v);
            let is_stable = v.snapshot.desired.access.has_stable_addresses();
            let with_old_address =
                v.responding().filter(|(_, n)| n.announced_ip().is_some() != is_stable).count();
            let left = host_names::count_members_to_switch(v)
                .max(in_transition)
                .max(unexposed.count())
                .max(with_old_address);
            (count(left), count(v.all_members().count()), "nodes")
        }
        Stage::ResizingPods => replacement_counts(v),
        Stage::HandingOver | Stage::Restoring => (1, 1, "shards"),
        Stage::Electing => {
            (count(health.without_primary.len()), i64::from(v.snapshot.desired.shards), "shards")
        }
        Stage::RemovingPods | Stage::Redirecting => {
            let surplus = v.shards().map(|(shard, _)| count_surplus_members(v, shard)).sum();
            (count(surplus), count(surplus), "pods")
        }
    }
}

fn count_surplus_members(v: &ClusterView<'_>, shard: crate::model::Shard) -> usize {
    let desired_count = if v.snapshot.desired.wants(shard) { v.snapshot.desired.copies() } else { 0 };
    v.staying(shard).count().saturating_sub(desired_count)
}

/// Counts the nodes that know, and are known by, all other responsive nodes.
fn count_joined_nodes(v: &ClusterView<'_>) -> usize {
    let all: Vec<_> = v.responding().filter(|(m, _)| m.is_staying()).map(|(_, n)| n).collect();
    all.iter().filter(|a| all.iter().all(|b| a.id == b.id || ClusterView::know_each_other(a, b))).count()
}

/// Builds `status.operation` from a transfer's progress.
fn transfer_operation(
    kind: OperationKind,
    progress: &TransferProgress,
    previous: &ValkeyClusterStatus,
    now: Moment,
) -> Operation {
    let stage = format!("{:?}", progress.phase);
    let before = previous.operation.as_ref().filter(|before| before.kind == kind);
    let since = before.and_then(|before| before.since.clone());
    let stage_since =
        before.filter(|before| before.stage == stage).and_then(|before| before.stage_since.clone());
    let counts = (api_count(progress.done.min(progress.total)), api_count(progress.total));
    let unit = if progress.phase == TransferPhase::Replaying { "segments" } else { "keys" };
    Operation {
        progress: progress_text(progress),
        stage_since: stage_since.or(Some(api_time(now))),
        ..Operation::new(kind, &stage, counts, unit, since.or(Some(api_time(now))))
    }
}
