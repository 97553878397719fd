//! Builds `status.waiting` and `status.refused`, which list the steps that have not run yet.
//!
//! Messages omit durations and slot counts, which change on every pass and would cause constant status
//! updates.

use super::failed_steps::failures_in_this_pass;
use super::health::Health;
use super::problems::persistent_problem;
use crate::api::StatusReason;
use crate::api::status::DelayedStep;
use crate::model::advice::Remedy;
use crate::model::{BlockReason, Blocked, Plan, Shard, Stage, StepFailure, Waiting};

/// Maximum number of entries in each of the two lists.
const MAX_ENTRIES: usize = 8;

/// Returns what the plan is waiting for: elections first, then the rest in execution order.
pub(super) fn waiting_steps(plan: &Plan) -> Vec<DelayedStep> {
    let mut all: Vec<&Waiting> = plan.waiting.iter().collect();
    all.sort_by_key(|w| (w.stage != Stage::Electing, w.stage));
    let mut entries: Vec<DelayedStep> = Vec::new();
    for w in all {
        let message = match (w.stage, w.shard) {
            // The slot count is in `status.operation` instead.
            (Stage::MovingSlots, None) => "Slots are moving between shards".to_owned(),
            _ => w.message.clone(),
        };
        let entry = status_entry(w.shard, format!("{:?}", w.stage), message);
        if entries.len() < MAX_ENTRIES && !entries.contains(&entry) {
            entries.push(entry);
        }
    }
    entries
}

/// Returns the refused steps, starting with those that need user action. A step that just failed is
/// listed as backing off, as it will be in the next pass, so that the list stays the same.
///
/// Also returns the fixes that these entries suggest.
pub(super) fn refused_steps(health: &Health<'_, '_>) -> (Vec<DelayedStep>, Vec<Remedy>) {
    let scheduling = &health.view.snapshot.desired.template.scheduling;
    let failed = failures_in_this_pass(health.step_results).map(backoff_entry);
    // Each tuple starts with a sort key: `false` if the entry needs user action, `true` if it is only delayed.
    let all = health.plan.blocked.iter().cloned().chain(failed).map(|b| {
        if let Some(problem) = persistent_problem(scheduling, &b) {
            return (
                false,
                status_entry(b.shard, problem.reason.to_string(), problem.advice.to_string()),
                problem.remedies,
            );
        }
        let message = b.failure.as_ref().map_or_else(|| b.advice.to_string(), ToString::to_string);
        (true, status_entry(b.shard, StatusReason::from(b.code).to_string(), message), b.remedies)
    });
    let mut all: Vec<(bool, DelayedStep, Vec<Remedy>)> = all.collect();
    all.sort();
    all.dedup();
    let (entries, remedies): (Vec<_>, Vec<_>) =
        all.into_iter().take(MAX_ENTRIES).map(|(_, entry, remedies)| (entry, remedies)).unzip();
    (entries, remedies.concat())
}

fn backoff_entry(failure: StepFailure) -> Blocked {
    Blocked { failure: Some(failure), ..Blocked::new(BlockReason::BackingOff, None, String::new()) }
}

fn status_entry(shard: Option<Shard>, reason: String, message: String) -> DelayedStep {
    DelayedStep { shard: shard.map(|s| i32::from(s.0)), reason, message }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wait(stage: Stage, shard: Option<u16>, message: &str) -> Waiting {
        Waiting { shard: shard.map(Shard), stage, message: message.to_owned() }
    }

    #[test]
    fn lists_election_first_and_omits_slot_count() {
        let waits = vec![
            wait(Stage::AddingPods, None, "Missing Pods: 1"),
            wait(Stage::MovingSlots, None, "Migrating slots: 4096 left"),
            wait(Stage::Electing, Some(1), "Shard 1 has no available primary"),
        ];
        let plan = Plan { waiting: waits, ..Plan::default() };
        let entries = waiting_steps(&plan);
        let reasons: Vec<&str> = entries.iter().map(|w| w.reason.as_str()).collect();
        assert_eq!(reasons, ["Electing", "AddingPods", "MovingSlots"]);
        assert_eq!(entries[0].shard, Some(1));
        assert!(!entries[2].message.contains("4096"), "{}", entries[2].message);
    }

    #[test]
    fn truncates_long_lists() {
        let waits = (0..20).map(|shard| wait(Stage::Syncing, Some(shard), "Waiting for a replica")).collect();
        assert_eq!(waiting_steps(&Plan { waiting: waits, ..Plan::default() }).len(), MAX_ENTRIES);
    }
}
