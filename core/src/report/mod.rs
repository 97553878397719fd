//! Builds the status, events and gauges for a reconciliation pass. Does no I/O, and takes the time from
//! the snapshot.
//!
//! The report is derived from the observed state and the plan, never from a stored phase. Messages only
//! change when the state does, so a stable cluster causes no status updates.

mod backup;
mod backup_problems;
mod balance;
mod blocked_drain;
mod busy_primary;
mod by_hand;
mod conditions;
mod copy_comparison;
mod delayed_steps;
mod event_notes;
mod events;
mod failed_steps;
mod fences;
mod health;
mod import;
mod in_sync;
mod journal;
mod lag;
mod lockout;
mod losses;
mod member_problems;
mod memory_pressure;
mod modules;
pub mod names;
mod nodes;
mod notices;
mod operation;
mod origin;
mod problem_list;
mod problems;
mod recorded;
mod refused_writes;
mod restore;
mod restrictions;
mod rewind;
mod rollout;
mod scheduler_messages;
mod stalls;
mod step_events;
mod topology;
mod transfer_runs;
pub mod types;
mod verification;

use crate::api::reported_status::Reported;
use crate::api::status::{GoneNode, GoneState, HandOver, HandOverState};
use crate::api::transfer_status::BackupStatus;
use crate::api::{State, StatusReason, ValkeyCluster, ValkeyClusterStatus};
use crate::model::event::EventNote;
use crate::model::{ApiStep, DataLayout, Moment, Outcome, Plan, Snapshot, Step, StepResult};
use crate::plan::analysis::addresses::endpoints;
use crate::plan::analysis::liveness::declared_dead;
use crate::plan::analysis::requested_hand_over::{HandOverProgress, request_progress};
use crate::plan::analysis::{generated_secrets, purge};
use crate::report::types::{Gauges, Report};
use crate::resources::labels::primary_selector;
use crate::resources::rollout::canary::stable_image;
use crate::view::ClusterView;
use health::Health;

pub use in_sync::{in_sync_status, recorded_in_sync};
pub use origin::origin_of;
pub use recorded::{hand_over_request, recorded_state};
pub use refused_writes::reason_for_error_reply;
pub use restrictions::restrictions;
pub use scheduler_messages::explain_unscheduled_transfer;

/// Builds the report for a pass. `previous` is the last written status, which supplies values such as
/// condition transition times and `status.formed`.
pub fn report(
    snapshot: &Snapshot,
    plan: &Plan,
    step_results: &[StepResult],
    previous: Option<&ValkeyClusterStatus>,
) -> Report {
    let view = crate::plan::cluster_view(snapshot);
    let mut health = Health::new(&view, plan, step_results);
    health.known_faults = notices::known_faults(&health);
    let backup = backup_and_journal_status(snapshot, step_results, previous);
    let (restore, ended_load) = restore::restore_status(&health, previous);
    let (last_restore, load_loss) = match ended_load {
        Some(ended) => (Some(ended.status), ended.loss),
        None => (previous.and_then(|previous| previous.last_restore.clone()), None),
    };
    let last_rewind = previous.and_then(|previous| previous.rewind.as_ref());
    let rewind = rewind::rewind_status(&health, restore.is_none(), last_rewind);
    let restore = restore::closed_for_rewind(&view, rewind.as_ref()).or(restore);
    let last_verification = verification::last_verification(snapshot, step_results, previous);
    let unbalanced = balance::unbalanced(&health, previous);
    let reported = reported_subjects(&health, unbalanced.as_ref());
    health.problems =
        problems::all_problems(&health, backup.as_ref(), last_verification.as_ref(), unbalanced.as_ref());
    let conditions = conditions::all_conditions(&health, backup.as_ref(), unbalanced.as_ref(), previous);
    let (state, reason, message) = conditions::summarize_state(&health, &conditions);
    let last_loss = previous.and_then(|p| p.last_loss.as_ref());
    let mut losses = losses::new_losses(&view, step_results, last_loss);
    losses.extend(load_loss);
    let newest_backup = backup.as_ref().and_then(|status| backup::newest_backup(snapshot, status));
    let last_loss = losses::last_loss(last_loss, &losses, newest_backup, snapshot.now);
    let last_loss = losses::with_refill_result(last_loss, last_restore.as_ref(), previous);
    let copies = copy_comparison::copies_status(&view, newest_backup, previous);
    let (refused, refusal_remedies) = delayed_steps::refused_steps(&health);
    let status = ValkeyClusterStatus {
        observed_generation: Some(snapshot.desired.generation),
        state: Some(state),
        reason,
        message,
        problems: problem_list::problem_list(&health),
        shards: count(health.serving_shards),
        ready_shards: count(health.ready.len()),
        replicas: count(snapshot.kubernetes.pods.len()),
        selector: Some(primary_selector(&snapshot.desired.key)),
        addresses: snapshot.desired.access.addresses.map(Into::into),
        defaults: snapshot.desired.defaults,
        restrictions: restrictions(&snapshot.desired),
        endpoints: external_endpoints(&view, previous),
        formed: snapshot.recorded.formation_started
            || has_marked_formed(step_results)
            || previous.is_some_and(|p| p.formed),
        shape: purged_layout(step_results).or_else(|| purge::layout_to_record(&view)).map(|s| s.to_string()),
        image: stable_image(snapshot).map(str::to_owned),
        operation: operation::current_operation(&health, previous),
        waiting: delayed_steps::waiting_steps(plan),
        refused,
        last_loss,
        // Only the `RecordInSync` step changes this field.
        in_sync: previous.map_or_default(|previous| previous.in_sync.clone()),
        copies,
        balance: balance::balance_status(&health),
        backup,
        restore,
        last_restore,
        rewind,
        last_verification,
        hand_over: hand_over_status(&view),
        gone: declared_dead_nodes(&view),
        functions: snapshot.valkey.functions.common_state(),
        generated_secrets: generated_secrets::rotations_to_record(snapshot),
        last_working_spec: previous.and_then(|previous| previous.last_working_spec.clone()),
        earlier_specs: previous.map_or_default(|previous| previous.earlier_specs.clone()),
        reported,
        nodes: nodes::node_records(&view),
        topology: topology::cluster_topology(&health, previous),
        conditions,
    };
    let events = all_events(&health, &status, step_results, &losses, previous);
    let gauges = all_gauges(&health, &status);
    let unwanted_losses = losses.iter().filter(|loss| loss.reason != StatusReason::KeysPurged).count();
    let problems = conditions::listed_problems(&health).into_iter().cloned().collect();
    Report { status, events, gauges, unwanted_losses, load: health.load, problems, refusal_remedies }
}

fn all_events(
    health: &Health<'_, '_>,
    status: &ValkeyClusterStatus,
    step_results: &[StepResult],
    losses: &[losses::Loss],
    previous: Option<&ValkeyClusterStatus>,
) -> Vec<EventNote> {
    let mut events = events::pass_events(health, status, step_results, losses, previous);
    events.extend(balance::rebalancing_event(health, status, previous));
    events.extend(verification::verification_event(status, previous));
    events.extend(journal::journal_event(status, previous));
    events
}

fn all_gauges(health: &Health<'_, '_>, status: &ValkeyClusterStatus) -> Gauges {
    let snapshot = health.view.snapshot;
    Gauges {
        backup: backup::backup_gauges(snapshot, status.backup.as_ref()),
        journal_lag: journal::journal_lag(snapshot, status),
        tripped_fences: count(fences::tripped_primaries(health).len()).into(),
        ..health.gauges()
    }
}

fn count(number: usize) -> i32 {
    i32::try_from(number).unwrap_or(i32::MAX)
}

fn backup_and_journal_status(
    snapshot: &Snapshot,
    step_results: &[StepResult],
    previous: Option<&ValkeyClusterStatus>,
) -> Option<BackupStatus> {
    let status = backup::backup_status(snapshot, step_results, previous)?;
    let oldest_backup = status.oldest_finished_at.as_ref();
    Some(BackupStatus {
        continuous: journal::continuous_status(snapshot, step_results, oldest_backup, previous),
        ..status
    })
}

/// Whether it is safe to write the status after these steps. False after a failed `PurgeKeys` step (which deletes
/// all keys), because it may have recorded the purge in the status before failing. Writing this pass's status could
/// erase that record before the next pass reads it.
pub fn can_write_status(step_results: &[StepResult]) -> bool {
    !step_results.iter().any(|result| {
        matches!(
            (&result.proposal.step, &result.outcome),
            (Step::Api(ApiStep::PurgeKeys { .. }), Outcome::Failed(_))
        )
    })
}

/// Returns the endpoints for external clients. Keeps the previous value while members are being
/// replaced or a spec change is in progress.
fn external_endpoints(view: &ClusterView<'_>, previous: Option<&ValkeyClusterStatus>) -> Vec<String> {
    let retained = previous.filter(|_| view.snapshot.desired.access.external.is_some());
    match endpoints::seed_endpoint(view) {
        Some(endpoint) => vec![endpoint.to_string()],
        None => retained.map_or_default(|status| status.endpoints.clone()),
    }
}

/// Returns the state of the user-requested failover, if any.
fn hand_over_status(view: &ClusterView<'_>) -> Option<HandOver> {
    let request = view.snapshot.requests.hand_over.as_ref()?;
    let from = request.from.clone();
    let (state, from, message) = match request_progress(view)? {
        HandOverProgress::Refused(why) => (HandOverState::Refused, from, why),
        HandOverProgress::New { current_primary } => {
            let message = format!("requested while {current_primary} is the primary");
            (HandOverState::Pending, Some(current_primary), message)
        }
        HandOverProgress::Pending(message) => (HandOverState::Pending, from, message),
        HandOverProgress::Done(message) => (HandOverState::Done, from, message),
    };
    Some(HandOver { request: request.wanted.clone(), state, from: from.map(|f| f.to_string()), message })
}

/// Returns the state of each node that a user has declared dead.
fn declared_dead_nodes(view: &ClusterView<'_>) -> Vec<GoneNode> {
    let nodes = declared_dead::death_confirmations(view).map(|(id, verdict)| {
        let (state, message) = match verdict {
            declared_dead::DeathConfirmation::Believed => (GoneState::Believed, String::new()),
            declared_dead::DeathConfirmation::Refused(why) => (GoneState::Refused, why),
            declared_dead::DeathConfirmation::Unknown => {
                let why = "unknown node ID: already forgotten, or mistyped (expected 40 hexadecimal digits)";
                (GoneState::Unknown, why.to_owned())
            }
        };
        GoneNode { node: id.to_string(), state, message }
    });
    nodes.collect()
}

/// Returns the status for an invalid spec when there is no last working spec to fall back on.
/// `error` explains the fix. Unrelated status fields are carried over.
pub fn invalid_spec_status(cr: &ValkeyCluster, error: &str, now: Moment) -> ValkeyClusterStatus {
    let previous = cr.status.as_ref();
    let generation = cr.metadata.generation.unwrap_or_default();
    ValkeyClusterStatus {
        observed_generation: Some(generation),
        state: Some(State::Failed),
        reason: StatusReason::InvalidSpec.to_string(),
        message: error.to_owned(),
        problems: problem_list::invalid_spec_list(cr, error),
        conditions: conditions::invalid_spec_conditions(error, generation, now, previous),
        operation: None,
        waiting: Vec::new(),
        refused: Vec::new(),
        ..previous.cloned().unwrap_or_default()
    }
}

/// Returns the new value for `status.shape` if this pass deleted all keys (`spec.purgeKeysOnRebalance`).
fn purged_layout(step_results: &[StepResult]) -> Option<DataLayout> {
    let steps = step_results
        .iter()
        .filter(|result| result.outcome == Outcome::Done)
        .map(|result| &result.proposal.step);
    steps
        .filter_map(|s| {
            if let Step::Api(ApiStep::PurgeKeys { shape, .. }) = s { Some(shape.clone()) } else { None }
        })
        .next_back()
}

fn has_marked_formed(step_results: &[StepResult]) -> bool {
    step_results.iter().any(|result| {
        result.proposal.step == Step::Api(ApiStep::MarkFormed) && result.outcome == Outcome::Done
    })
}

/// Returns `status.reported`, which lists what has been warned about, so that the next pass only emits
/// events for what is new.
fn reported_subjects(health: &Health<'_, '_>, unbalanced: Option<&balance::Unbalanced>) -> Reported {
    let password_warnings = &health.view.snapshot.secrets.password_warnings;
    Reported {
        lost_primaries: problems::shards_with_lost_primary(health)
            .iter()
            .map(|shard| shard.0.into())
            .collect(),
        known_faults: health.known_faults.iter().map(|fault| fault.id.clone()).collect(),
        user_warnings: password_warnings.iter().map(|warning| warning.id.clone()).collect(),
        busiest_shard: unbalanced.and_then(|condition| condition.shard),
        hot_slot: unbalanced.and_then(|condition| condition.slot),
    }
}
