//! Restore, import and refill: starts the Pod that loads the closed shards, as often as it takes.
//!
//! Each Pod begins with empty shards, so that nothing has to be continued. The report opens the
//! shards when a Pod has loaded the very primaries that they have then. A Pod may ask for another
//! slot layout instead, and the next one starts when the slots have moved.

use std::collections::BTreeSet;

use crate::model::balance::Layout;
use crate::model::transfer::{Follow, RestoreReason, RestoreRecord, TransferKind, TransferState, Work};
use crate::model::valkey_config::is_in_effect;
use crate::model::{ApiStep, BlockReason, Plan, Proposal, Reason, Shard, Stage};
use crate::plan::algorithms::slot_moves::moves_between;
use crate::plan::analysis::closed_layout::{ClosedLayout, all_slots, shards_joining_refill};
use crate::plan::analysis::closed_shards::{
    WantedLoad, admits_restore, closed_owners, closed_shards, wanted_load,
};
use crate::plan::analysis::transfers::has_other_settings;
use crate::plan::analysis::users::UserRules;
use crate::plan::analysis::{purge, settings, slot_ownership};
use crate::plan::slots::migrate;
use crate::plan::steps::transfers::{start_step, stop_step};
use crate::view::ClusterView;

pub(crate) fn load_closed_shards(v: &ClusterView<'_>) -> Plan {
    let (s, mut plan) = (v.snapshot, Plan::default());
    let closed = closed_shards(v);
    let (Some(record), Some(load), false) = (&s.recorded.restore, wanted_load(v), closed.is_empty()) else {
        plan.steps.extend(stop_step(v, TransferKind::Restore, None, Some("nothing is to be loaded")));
        if s.recorded.restore.is_some() {
            plan.wait(None, Stage::Restoring, "Opening the shards".to_owned());
        }
        return plan;
    };
    plan.wait(None, Stage::Restoring, waiting_message(v, record, &load));
    if let Some(failure) = last_failure(v, record) {
        plan.block(BlockReason::RestoreFailed, None, failure);
    }
    if let Some(pod) = &s.kubernetes.transfers.restore {
        let obsolete = if has_other_settings(pod, &load.settings) {
            Some("what is to be loaded has changed")
        } else {
            // It may have taken a snapshot without the writes that come after it.
            let cannot_follow = pod.follow != Follow::On && !pod.checks_cut_over();
            (load.follow == Follow::On && cannot_follow).then_some("it is to follow its source")
        };
        plan.steps.extend(stop_step(v, TransferKind::Restore, record.run.as_ref(), obsolete));
        let runs = plan.steps.is_empty() && pod.result().is_none() && !pod.terminating;
        // A Pod without checks does not know the value that overrides them.
        let follow = if load.follow == Follow::ForcedOff && !pod.checks_cut_over() {
            Follow::Off
        } else {
            load.follow
        };
        if runs && pod.follow != follow {
            let step = ApiStep::CutOver { uid: pod.uid.clone(), follow };
            plan.steps.push(Proposal::new(step, Reason::Transfer, "spec.restore.server.follow has changed"));
        }
    } else if let Some(layout) = ClosedLayout::new(v) {
        if layout.can_reach(&record.layout) && layout.owners != record.layout {
            move_empty_slots(v, &record.layout, &mut plan);
        } else if let Some((slots, _)) = closed_owners(v).filter(|_| may_start(v, record, &closed, &layout)) {
            plan.steps.extend(start_step(v, load.work, slots, load.settings, "the shards are closed"));
        }
    }
    plan
}

/// Moves slots towards the layout that a Pod has asked for. A shard is either a source or a target
/// at a time, and a source that stays keeps a slot, because Valkey would make it a replica.
fn move_empty_slots(v: &ClusterView<'_>, layout: &Layout, plan: &mut Plan) {
    let mut owners = slot_ownership::owners_after_migration(v).unwrap_or_default();
    let all = all_slots(layout);
    owners.retain(|_, slots| slots.is_subset(&all));
    let running = slot_ownership::running_migrations(v).into_iter().map(|(from, to, _)| (from, to));
    let (mut sources, mut targets): (BTreeSet<Shard>, BTreeSet<Shard>) = running.unzip();
    let mut moves = moves_between(&owners, layout);
    let left: u16 = moves.iter().map(|m| m.slots.len()).sum();
    moves.retain_mut(|m| {
        if layout.contains_key(&m.from) {
            let own = owners.get(&m.from).cloned().unwrap_or_default();
            let keeps_some = layout.get(&m.from).is_some_and(|wanted| wanted.overlaps(&own));
            m.slots = m.slots.minus(&own.iter().take(usize::from(!keeps_some)).collect());
        }
        let may_begin = !m.slots.is_empty() && !sources.contains(&m.to) && !targets.contains(&m.from);
        if may_begin {
            sources.insert(m.from);
            targets.insert(m.to);
        }
        may_begin
    });
    plan.wait(None, Stage::MovingSlots, format!("Moving empty slots so that the data fits: {left} left"));
    migrate::propose_moves(v, &moves, "the data that is to be loaded needs this layout", plan);
}

fn waiting_message(v: &ClusterView<'_>, record: &RestoreRecord, load: &WantedLoad<'_>) -> String {
    match (&load.work, record.reason) {
        (Work::Import(server), _) if load.follow == Follow::On => {
            format!("Importing {}; the cluster is closed to users until the cut-over", server.address)
        }
        (Work::Import(server), _) => match cut_over_refusal(v) {
            Some(why) => format!("Importing {}; the cut-over waits, because {why}", server.address),
            None => format!("Importing {}; the cluster is closed to users", server.address),
        },
        (Work::LoadFiles(_), _) => "Loading RDB files; the cluster is closed to users".to_owned(),
        (_, RestoreReason::Create) => "Restoring a backup; the cluster is closed to users".to_owned(),
        (_, RestoreReason::ShardLost) => "Refilling lost shards from the newest backup".to_owned(),
    }
}

fn cut_over_refusal<'a>(v: &ClusterView<'a>) -> Option<&'a str> {
    match &v.snapshot.kubernetes.transfers.restore.as_ref()?.state {
        TransferState::Running(progress) => progress.import.as_ref()?.refusal.as_deref(),
        TransferState::Pending(_) | TransferState::Ended(_) => None,
    }
}

/// Returns why the shards are not loaded yet. A Pod that has got as far as the data shows that
/// the last failure is over.
fn last_failure(v: &ClusterView<'_>, record: &RestoreRecord) -> Option<String> {
    match v.snapshot.kubernetes.transfers.restore.as_ref().map(|pod| &pod.state) {
        Some(TransferState::Pending(Some(problem))) => Some(problem.clone()),
        Some(TransferState::Running(progress)) if progress.is_loading() => None,
        _ => record.error.clone(),
    }
}

/// Whether the closed shards are prepared, and a failed run has waited long enough.
fn may_start(
    v: &ClusterView<'_>,
    record: &RestoreRecord,
    closed: &BTreeSet<Shard>,
    layout: &ClosedLayout,
) -> bool {
    let s = v.snapshot;
    let users = UserRules::new(v);
    let members = || v.responding().filter(|(member, _)| closed.contains(&member.pod.shard));
    let are_prepared = members().all(|(member, node)| {
        let is_set = |(key, value): (String, String)| {
            !node.config.contains_key(&key) || is_in_effect(node, &key, &value, &s.valkey.applied)
        };
        admits_restore(node) == Some(true)
            && users.has_all_users(node)
            && settings::restore_settings(v, member, node, true).into_iter().all(is_set)
    });
    let is_moving = members().any(|(_, node)| node.is_moving_slots());
    let is_upgrading = layout.owners.keys().any(|shard| v.staying(*shard).any(|m| s.is_outdated(m.pod)));
    let has_final_shape = match record.reason {
        // A new cluster is loaded only with the Pods and the shards of its spec.
        RestoreReason::Create => {
            let has_shards = layout.reshard_to().is_some() || purge::has_wanted_layout(v);
            v.owned_slots().is_all() && has_shards && !is_upgrading && !is_moving
        }
        // A refill does not wait for a migration that the loss has interrupted.
        RestoreReason::ShardLost => {
            shards_joining_refill(v).is_empty() && (record.layout.is_empty() || !is_moving)
        }
    };
    // New Pods may be the remedy for the failure.
    let again = record.run.as_ref().and_then(|run| {
        if is_upgrading { run.repeated_at_the_latest() } else { run.repeated_at(s.desired.generation) }
    });
    s.recorded.formation_complete
        && are_prepared
        && has_final_shape
        && !s.kubernetes.transfers.is_backing_up()
        && again.is_none_or(|at| at <= s.now)
}
