//! Tracks whether a cluster's reconciliation is making progress. The state is kept in memory only,
//! since losing it merely delays the report of a stall.
//!
//! Progress is any step or wait that recent plans did not contain. Wait messages include counters, so
//! an advancing slot migration counts as progress in every pass.

use std::collections::BTreeMap;
use std::time::Duration;

use super::ids::Moment;
use super::plan::{BlockReason, Plan};

/// How long a plan item is remembered after it last appeared. This exceeds the maximum backoff for a failed step.
const RETENTION: Duration = Duration::from_mins(1);

/// The pending items in recent plans.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Progress {
    /// When each item last appeared in a plan.
    items: BTreeMap<String, Moment>,
    /// When a new item last appeared, and the spec generation at that time.
    last: Option<(Moment, i64)>,
}

impl Progress {
    /// Records a plan for the given spec generation.
    pub fn record(&mut self, plan: &Plan, generation: i64, now: Moment) {
        let items: Vec<String> = pending_items(plan).collect();
        if items.is_empty()
            || self.last.is_some_and(|(_, recorded_generation)| recorded_generation != generation)
        {
            *self = Self::default();
        }
        self.items.retain(|_, seen| now.duration_since(*seen) < RETENTION);
        for item in items {
            if self.items.insert(item, now).is_none() {
                self.last = Some((now, generation));
            }
        }
    }

    /// Returns the time since the last progress, taking `plan` into account, or `None` if that is less than `min`.
    pub fn stalled_for(&self, plan: &Plan, generation: i64, now: Moment, min: Duration) -> Option<Duration> {
        let (at, _) = self.last.filter(|(_, recorded_generation)| *recorded_generation == generation)?;
        let stalled = now.duration_since(at);
        let is_known = |item| self.items.get(&item).is_some_and(|seen| now.duration_since(*seen) < RETENTION);
        (stalled >= min && pending_items(plan).all(is_known)).then_some(stalled)
    }
}

/// Returns a key for each of the plan's steps and waits, and for each action that is blocked by a failed step, too
/// few copies or the disruption budget. Backup and stable address steps are left out.
fn pending_items(plan: &Plan) -> impl Iterator<Item = String> {
    let blocked_items = plan.blocked.iter().filter_map(|blocked| match (&blocked.failure, blocked.code) {
        (Some(failure), _) => (!failure.is_for_address).then(|| failure.activity.clone()),
        (None, BlockReason::WouldLoseCopy | BlockReason::DisruptionBudget) => {
            Some(blocked.advice.to_string())
        }
        (None, _) => None,
    });
    let steps = plan.steps.iter().filter(|p| !p.step.is_for_backup() && !p.step.is_for_address());
    let steps = steps.map(|proposal| proposal.step.backoff_key());
    steps.chain(plan.waiting.iter().map(|waiting| waiting.message.clone())).chain(blocked_items)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Stage;

    /// Records one plan per second, each with one of these waits, or with none for an empty string. Returns how
    /// many seconds the last plan has been stalled.
    fn stall_s(waits: &[&str]) -> Option<u64> {
        let mut progress = Progress::default();
        let mut last = None;
        for (second, wait) in (0..).zip(waits) {
            let (mut plan, now) = (Plan::default(), Moment(second * 1000));
            if !wait.is_empty() {
                plan.wait(None, Stage::Syncing, (*wait).to_owned());
            }
            last = progress.stalled_for(&plan, 1, now, Duration::ZERO);
            progress.record(&plan, 1, now);
        }
        last.map(|stalled| stalled.as_secs())
    }

    #[test]
    fn only_new_items_count_as_progress() {
        assert_eq!(stall_s(&["a", "a", "a", "a"]), Some(3));
        assert_eq!(stall_s(&["a", "b", "a", "b", "a"]), Some(3), "a loop should not count as progress");
        assert_eq!(stall_s(&["3 left", "3 left", "2 left"]), None);
        assert_eq!(stall_s(&["a", "a", "", "a", "a"]), Some(1), "an idle plan should reset the timer");
    }
}
