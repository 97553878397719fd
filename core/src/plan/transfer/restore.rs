//! Restore, import and refill: starts the Pod that loads the closed shards, and retries until it succeeds.
//!
//! Each Pod starts with empty shards, so there is never anything to resume. The shards stay closed to clients
//! until a Pod has loaded the data and the nodes that it loaded are still the shards' primaries. The operator
//! then opens them by updating the status. A Pod may instead request a different slot layout, in which case the
//! next Pod starts after the slots have moved.

use std::collections::BTreeSet;

use crate::model::balance::Layout;
use crate::model::transfer::{
    Follow, RestoreReason, RestoreRecord, RestoreSettings, TransferKind, TransferPod, TransferState, Work,
};
use crate::model::valkey_config::KEYSPACE_EVENTS;
use crate::model::{Advice, ApiStep, BlockReason, Plan, Proposal, Reason, Shard, Stage};
use crate::plan::algorithms::slot_moves::moves_between;
use crate::plan::analysis::closed_layout::{ClosedLayout, all_slots, shards_joining_refill};
use crate::plan::analysis::closed_shards::{
    DesiredLoad, closed_owners, closed_shards, desired_load, initial_load, is_closing, restore_user_enabled,
};
use crate::plan::analysis::settings::{NodeSettings, Resolver, Source};
use crate::plan::analysis::transfers::has_different_settings;
use crate::plan::analysis::users::UserRules;
use crate::plan::analysis::{purge, rewind, slot_ownership};
use crate::plan::slots::migrate;
use crate::plan::steps::transfers::{start_step, stop_step};
use crate::view::ClusterView;

pub(crate) fn load_closed_shards(v: &ClusterView<'_>) -> Plan {
    let Some(record) = &v.snapshot.recorded.restore else { return stop_loading(v) };
    let Some(load) = desired_load(v) else { return stop_loading(v) };
    if closed_shards(v).is_empty() {
        return stop_loading(v);
    }
    let mut plan = Plan::default();
    plan.wait(None, Stage::Restoring, waiting_message(v, record, &load));
    if let Some(refusal) = initial_load(v.snapshot).and_then(RestoreSettings::refusal) {
        plan.block(BlockReason::RestoreFailed, None, refusal);
        plan.steps.extend(stop_step(v, TransferKind::Restore, None, Some("the load is refused")));
        return plan;
    }
    if let Some(failure) = last_failure(v, record) {
        plan.block(BlockReason::RestoreFailed, None, failure);
    }
    match &v.snapshot.kubernetes.transfers.restore {
        Some(pod) => plan.steps.extend(step_for_existing_pod(v, record, &load, pod)),
        None => start_loading(v, record, load, &mut plan),
    }
    plan
}

fn stop_loading(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    plan.steps.extend(stop_step(v, TransferKind::Restore, None, Some("there is nothing to load")));
    if v.snapshot.is_loading_rewind() {
        let advice = Advice::new("The rewind cannot finish without spec.backup", "add it back");
        plan.block(BlockReason::RestoreFailed, None, advice);
    } else if v.snapshot.recorded.restore.is_some() {
        plan.wait(None, Stage::Restoring, "Opening the shards".to_owned());
    }
    plan
}

/// Starts the next Pod, after moving the slots to the layout that the previous one asked for.
fn start_loading(v: &ClusterView<'_>, record: &RestoreRecord, load: DesiredLoad<'_>, plan: &mut Plan) {
    let Some(layout) = ClosedLayout::new(v) else { return };
    if layout.has_same_shards_and_slots(&record.layout) && layout.owners != record.layout {
        move_empty_slots(v, &record.layout, plan);
    } else if let Some((slots, _)) = closed_owners(v)
        && may_start(v, record, &layout)
    {
        plan.steps.extend(start_step(v, load.work, slots, load.settings, "the shards are closed"));
    }
}

/// Deletes a Pod that is finished or obsolete, or tells a running import whether to follow its source.
fn step_for_existing_pod(
    v: &ClusterView<'_>,
    record: &RestoreRecord,
    load: &DesiredLoad<'_>,
    pod: &TransferPod,
) -> Option<Proposal> {
    if let Some(stop) = stop_step(v, TransferKind::Restore, record.run.as_ref(), why_obsolete(pod, load)) {
        return Some(stop);
    }
    if pod.result().is_some() || pod.terminating {
        return None;
    }
    if pod.follow == load.follow {
        return None;
    }
    let step = ApiStep::CutOver { uid: pod.uid.clone(), follow: load.follow };
    Some(Proposal::new(step, Reason::Transfer, "spec.restore.server.follow has changed"))
}

/// Returns why the restore Pod no longer matches the requested load, if it does not.
fn why_obsolete(pod: &TransferPod, load: &DesiredLoad<'_>) -> Option<&'static str> {
    if has_different_settings(pod, &load.settings) {
        return Some("its source, settings or slots have changed");
    }
    // A Pod that was started without following may have taken a snapshot and missed later writes.
    let cannot_follow = pod.follow != Follow::On && !pod.checks_cut_over();
    if load.follow == Follow::On && cannot_follow {
        return Some("it must now follow its source");
    }
    None
}

/// Moves slots towards the layout that a Pod requested. A shard is never a source and a target at once.
/// A source that stays in the layout always keeps a slot, or Valkey would make it a replica.
fn move_empty_slots(v: &ClusterView<'_>, layout: &Layout, plan: &mut Plan) {
    let mut owners = slot_ownership::owners_after_migration(v).unwrap_or_default();
    let all = all_slots(layout);
    owners.retain(|_, slots| slots.is_subset(&all));
    let running = slot_ownership::running_migrations(v).into_iter().map(|(from, to, _)| (from, to));
    let (mut sources, mut targets): (BTreeSet<Shard>, BTreeSet<Shard>) = running.unzip();
    let mut moves = moves_between(&owners, layout);
    let remaining_slots: u16 = moves.iter().map(|m| m.slots.len()).sum();
    moves.retain_mut(|m| {
        if layout.contains_key(&m.from) {
            let owned = owners.get(&m.from).cloned().unwrap_or_default();
            let keeps_a_slot = layout.get(&m.from).is_some_and(|desired| desired.overlaps(&owned));
            // If the source would lose all its current slots, hold one back until it has received others.
            m.slots = m.slots.minus(&owned.iter().take(usize::from(!keeps_a_slot)).collect());
        }
        let may_begin = !m.slots.is_empty() && !sources.contains(&m.to) && !targets.contains(&m.from);
        if may_begin {
            sources.insert(m.from);
            targets.insert(m.to);
        }
        may_begin
    });
    plan.wait(
        None,
        Stage::MovingSlots,
        format!("Moving empty slots so that the data fits: {remaining_slots} left"),
    );
    migrate::propose_moves(v, &moves, "the data to be loaded requires this layout", plan);
}

fn waiting_message(v: &ClusterView<'_>, record: &RestoreRecord, load: &DesiredLoad<'_>) -> String {
    match (&load.work, record.reason) {
        (Work::Import(server), _) if load.follow == Follow::On => {
            format!("Importing {}; the cluster is closed to clients until the cutover", server.address)
        }
        (Work::Import(server), _) => match cut_over_refusal(v) {
            Some(why) => format!("Importing {}; the cutover is on hold because {why}", server.address),
            None => format!("Importing {}; the cluster is closed to clients", server.address),
        },
        (Work::LoadFiles(_), _) => "Loading RDB files; the cluster is closed to clients".to_owned(),
        (work, _) if work.seeks_predecessor() => {
            "Restoring any earlier data in the backup path; the cluster is closed to clients".to_owned()
        }
        (_, RestoreReason::Create) => "Restoring a backup; the cluster is closed to clients".to_owned(),
        (_, RestoreReason::ShardLost) if v.snapshot.is_loading_rewind() => {
            "Rewinding; the cluster is closed to clients".to_owned()
        }
        (_, RestoreReason::ShardLost) => "Refilling lost shards from the latest backup".to_owned(),
    }
}

/// Returns the reason that the running import Pod gives for refusing the cutover.
fn cut_over_refusal<'a>(v: &ClusterView<'a>) -> Option<&'a str> {
    match &v.snapshot.kubernetes.transfers.restore.as_ref()?.state {
        TransferState::Running(progress) => progress.import.as_ref()?.refusal.as_deref(),
        TransferState::Pending(_) | TransferState::Ended(_) => None,
    }
}

/// Returns why the shards are not loaded yet: the problem that keeps the Pod pending or stalls it, or else the last
/// recorded error. That error no longer applies once a Pod is loading data.
fn last_failure(v: &ClusterView<'_>, record: &RestoreRecord) -> Option<String> {
    match v.snapshot.kubernetes.transfers.restore.as_ref().map(|pod| &pod.state) {
        Some(TransferState::Pending(Some(problem))) => Some(problem.clone()),
        Some(TransferState::Running(progress)) if progress.is_loading() || progress.problem.is_some() => {
            progress.problem.clone()
        }
        _ => record.error.clone(),
    }
}

/// Whether the closed shards are prepared and any retry backoff has expired.
fn may_start(v: &ClusterView<'_>, record: &RestoreRecord, layout: &ClosedLayout) -> bool {
    let s = v.snapshot;
    if !s.recorded.formation_complete
        || s.kubernetes.transfers.is_backing_up()
        || record.shards.iter().any(|shard| is_closing(v, *shard))
        || is_backing_off(v, record, layout)
        || (s.is_loading_rewind() && !rewind::is_journal_locked_out(v))
    {
        return false;
    }
    let (users, resolver) = (UserRules::new(v), Resolver::new(v));
    let members: Vec<_> =
        v.responding().filter(|(member, _)| users.closed.contains(&member.pod.shard)).collect();
    if !members.iter().all(|(member, node)| is_prepared(&users, &resolver.resolve(member, node))) {
        return false;
    }
    let is_moving = members.iter().any(|(_, node)| node.is_moving_slots());
    match record.reason {
        // A new cluster is loaded only once its Pods and shards match the spec.
        RestoreReason::Create => {
            let has_shards = layout.reshard_to().is_some() || purge::has_desired_layout(v);
            v.owned_slots().is_all() && has_shards && !has_outdated_pods(v, layout) && !is_moving
        }
        // A refill does not wait for a migration that the loss has interrupted.
        RestoreReason::ShardLost => {
            shards_joining_refill(v).is_empty() && (record.layout.is_empty() || !is_moving)
        }
    }
}

/// Whether the node has the users and settings needed to load data.
fn is_prepared(users: &UserRules<'_, '_>, settings: &NodeSettings<'_>) -> bool {
    let node = settings.node;
    let publishes_events = node.config.get(KEYSPACE_EVENTS).is_some_and(|events| !events.is_empty());
    restore_user_enabled(node) == Some(true)
        && users.has_all_users(node)
        && !publishes_events
        && settings.values_to_set(&[Source::Restore]).is_empty()
}

fn is_backing_off(v: &ClusterView<'_>, record: &RestoreRecord, layout: &ClosedLayout) -> bool {
    let Some(run) = &record.run else { return false };
    let retry_at = if has_outdated_pods(v, layout) {
        // The new Pods may fix the failure, so the spec change does not reset the backoff until they
        // are in place.
        run.retry_deadline()
    } else {
        run.retry_at(v.snapshot.desired.generation)
    };
    retry_at.is_some_and(|at| v.snapshot.now < at)
}

fn has_outdated_pods(v: &ClusterView<'_>, layout: &ClosedLayout) -> bool {
    let mut members = layout.owners.keys().flat_map(|shard| v.staying(*shard));
    members.any(|member| v.snapshot.is_outdated(member.pod) || v.snapshot.is_resizing(member.pod))
}
