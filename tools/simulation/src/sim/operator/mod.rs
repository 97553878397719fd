//! Runs a reconcile pass in the simulated world, using the operator's real history, planner, guards and
//! status reporting. Only observation and step execution are simulated. Steps run in random order, and
//! between any two steps time can pass or the operator can crash.

mod copies;
mod execute;
mod exits;
mod fork_guard;
mod guard;
mod late_replies;
mod load_sampler;
pub mod mutant;
pub(crate) mod observe;
mod offsets;
mod processes;
mod reorder;
mod schedule;
mod spec;

use std::collections::VecDeque;
use std::sync::Arc;

use rand::RngExt as _;
use valkey_cluster_operator::execute::lanes::{PRIORITY_LANES, ends_lane, into_lanes, skip_dependents};
use valkey_cluster_operator::model::monitors::MonitorState;
use valkey_cluster_operator::model::{
    BlockReason, FailureBackoff, LeadershipState, NodeReport, Observed, Outcome, Plan, SecretState, Snapshot,
    StepResult, ValkeyState,
};
use valkey_cluster_operator::plan::analysis::fences::fast::may_renew_fences;
use valkey_cluster_operator::view::pings::interval_after_late_reply_ms;

use crate::sim::IDLE_TICKS;
use crate::sim::operator::reorder::{with_reversed_uids, without_lane_order};
use crate::sim::run::tally;
use crate::sim::state::checks::StepContext;
use crate::sim::state::operator::Operator;
use crate::sim::ticks;
use crate::sim::world::World;

/// Number of recent snapshots that are kept, so that a fault can make a pass see an outdated one.
const MAX_STALE_AGE: usize = 20;

/// Expensive checks, such as planning twice, run once in this many passes.
pub(crate) const EXPENSIVE_CHECK_INTERVAL: u64 = 8;

/// The plan and results of a finished reconcile pass.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Pass {
    pub plan: Plan,
    pub results: Vec<StepResult>,
    pub crashed: bool,
    /// Whether the pass observed the current state rather than a stale cache.
    pub fresh: bool,
}

impl World {
    /// Runs one reconcile pass on the operator with this index.
    pub(crate) fn pass(&mut self, index: usize) -> Pass {
        let mut operator = std::mem::take(&mut self.operators[index]);
        self.current_operator = index;
        operator.has_empty_caches &= self.outage_caches().is_some();
        if operator.has_empty_caches || !self.is_running(self.acting_process()) {
            operator.next_pass = self.now + IDLE_TICKS;
            self.operators[index] = operator;
            return Pass { plan: Plan::default(), results: Vec::new(), crashed: false, fresh: false };
        }
        operator.monitors = MonitorState {
            guards: self.guard_states(index),
            unacknowledged: self.unacknowledged(&operator),
            late_reply_at: self.processes[index].late_reply_at,
            last_contacts: self.last_contacts(),
            offsets: self.processes[index].offsets.clone(),
            own_worker: self.processes[index].worker.clone(),
            ..MonitorState::default()
        };
        let (mut snapshot, fresh) = self.observe(&mut operator);
        let load = self.update_load_sampler(&snapshot, &mut operator);
        if operator.load.is_some() {
            Arc::make_mut(&mut snapshot).valkey.load = load;
        }
        if let Some(sizes) = self.measure_sizes(&snapshot, &mut operator) {
            Arc::make_mut(&mut snapshot).valkey.sizes = sizes;
        }
        operator.history.record_observation(&snapshot);
        if fresh {
            self.record_unreachable_workers(&snapshot, &mut operator);
        }
        let plan = self.mutant.plan(&snapshot, &operator.history.failures);
        self.check_determinism(&snapshot, &operator.history.failures, &plan);
        if let Some(why) = self.migration_outside_layout(&snapshot, &plan) {
            self.checks.record_violation(self.now, why);
        }
        self.processes[index].short_ping_interval_ms = interval_after_late_reply_ms(&snapshot);
        self.processes[index].fence_orders.clone_from(&plan.fences);
        self.processes[index].pods_known_lost.clone_from(&snapshot.monitors.unacknowledged);
        self.processes[index].planned_without_lease_at = (!may_renew_fences(&snapshot)).then_some(self.now);
        self.disarm_unrequested_fences(index);
        // In a slow pass, time advances between the steps, so even a fresh snapshot becomes outdated.
        let has_current_snapshot = fresh && self.operator_faults.slow_passes == 0;
        let (results, crashed) =
            self.execute_plan((index, has_current_snapshot), &plan, &snapshot, &mut operator);
        self.checks.operations.current_step = None;
        if crashed {
            operator = self.restart_operator(index, operator);
        } else {
            operator.history.record_plan(&snapshot, &plan, &results);
            // Once the cluster matches its spec, the last spec change no longer justifies purging keys.
            let is_held_back = plan.blocked.iter().any(|blocked| blocked.code == BlockReason::WouldNotFit);
            let is_spec_met = plan.quiet() && fresh && !self.resource.desired.paused && !is_held_back;
            self.checks.may_purge_keys &= !is_spec_met;
            self.checks.is_replacing_purged_pods &= !is_spec_met;
            operator.next_pass =
                self.now + self.ticks_to_next_pass(&mut operator, &snapshot, &plan, &results);
        }
        self.operators[index] = operator;
        let pass = Pass { plan, results, crashed, fresh };
        if !crashed && self.outage_caches().is_none() && snapshot.leadership == LeadershipState::Leader {
            self.write_and_check_status(&snapshot, &pass, has_current_snapshot);
        }
        self.tally.increment(tally::PASSES);
        self.tally.increment_by(tally::STEPS, pass.results.len() as u64);
        let inferred = |n: &&NodeReport| n.peers.is_inferred();
        self.tally.increment_by(
            tally::SAMPLED_REPORTS,
            snapshot.valkey.nodes.values().filter_map(Observed::reported).filter(inferred).count() as u64,
        );
        self.note_pass(index, &pass);
        pass
    }

    /// Terminates an operator process and returns its replacement.
    pub(crate) fn restart_operator(&mut self, index: usize, old_operator: Operator) -> Operator {
        self.checks.operations.forget(index);
        self.checks.rounds.busy_at = self.now;
        self.checks.partitions.restarted_at = self.now;
        self.guards.retain(|(operator, _), _| *operator != index);
        self.close_fence_connections(index);
        Operator {
            old_snapshots: old_operator.old_snapshots,
            next_pass: self.now + 1,
            has_empty_caches: self.api_outage.is_some() || self.processes[index].frozen_caches.is_some(),
            ..Operator::default()
        }
    }

    /// Returns the snapshot for a pass, and whether it is current. An API server outage or an injected fault
    /// makes it stale.
    fn observe(&mut self, operator: &mut Operator) -> (Arc<Snapshot>, bool) {
        if let Some(snapshot) = self.observe_without_api(operator) {
            // Later stale reads must not return node reports from before the outage.
            operator.old_snapshots.clear();
            return (Arc::new(snapshot), false);
        }
        let fresh = Arc::new(self.snapshot(operator));
        operator.old_snapshots.push_front(Arc::clone(&fresh));
        operator.old_snapshots.truncate(MAX_STALE_AGE);
        let snapshot_at_age = |age: usize, old_snapshots: &VecDeque<Arc<Snapshot>>| {
            old_snapshots.get(age.min(old_snapshots.len() - 1)).cloned()
        };
        if let Some((age, passes_left)) = consume_stale_pass(&mut self.operator_faults.stale)
            && let Some(old) = snapshot_at_age(age, &operator.old_snapshots)
        {
            self.operator_faults.stale = (passes_left > 0).then_some((age, passes_left));
            self.tally.increment(tally::STALE_SNAPSHOTS);
            self.checks.invalidated_at = self.now;
            // A stale cache does not affect the process's own writes or its in-memory state.
            let (old, fresh) = (Snapshot::clone(&old), Arc::unwrap_or_clone(fresh));
            let old = Snapshot {
                now: fresh.now,
                leadership: fresh.leadership,
                monitors: fresh.monitors,
                history: fresh.history,
                recorded: fresh.recorded,
                valkey: ValkeyState { applied: fresh.valkey.applied, ..old.valkey },
                secrets: SecretState { system_users: fresh.secrets.system_users, ..old.secrets },
                ..old
            };
            return (Arc::new(old), false);
        }
        if let Some((age, passes_left)) = consume_stale_pass(&mut self.operator_faults.stale_pods)
            && let Some(old) = snapshot_at_age(age, &operator.old_snapshots)
        {
            self.operator_faults.stale_pods = (passes_left > 0).then_some((age, passes_left));
            self.tally.increment(tally::STALE_PODS);
            self.checks.invalidated_at = self.now;
            let pods = old.kubernetes.pods.clone();
            let snapshot = self.snapshot_with(pods, operator);
            return (Arc::new(snapshot), false);
        }
        (fresh, true)
    }

    /// Checks that planning is deterministic: the same snapshot yields the same plan, even when
    /// reordered. This doubles the cost of a pass, so only some passes are checked.
    fn check_determinism(&mut self, snapshot: &Snapshot, backoff: &FailureBackoff, plan: &Plan) {
        let is_backing_off = plan.blocked.iter().any(|blocked| blocked.code == BlockReason::BackingOff);
        match self.tally.count(tally::PASSES) % (2 * EXPENSIVE_CHECK_INTERVAL) {
            0 if self.mutant.plan(snapshot, backoff) != *plan => {
                self.checks.record_violation(self.now, "the same facts gave two plans".to_owned());
            }
            // Skip the reordering check during a backoff: reordering reassigns the Pod UIDs, so the
            // recorded failures and repeated steps would no longer match their steps.
            EXPENSIVE_CHECK_INTERVAL if *backoff == FailureBackoff::default() && !is_backing_off => {
                let reversed = with_reversed_uids(snapshot);
                let reversed_plan = self.mutant.plan(&reversed, backoff);
                let (original, reordered) =
                    (without_lane_order(plan, snapshot), without_lane_order(&reversed_plan, &reversed));
                if original != reordered {
                    let why = format!(
                        "the same facts in another order gave another plan: {original:#?} {reordered:#?}"
                    );
                    self.checks.record_violation(self.now, why);
                }
            }
            _ => {}
        }
    }

    /// Executes the plan's steps, which are grouped into lanes that each run in order. The `Urgent` and
    /// `First` lanes go first, and the others are interleaved randomly. Returns the results, and whether
    /// the operator crashed.
    fn execute_plan(
        &mut self,
        (index, has_current_snapshot): (usize, bool),
        plan: &Plan,
        snapshot: &Snapshot,
        operator: &mut Operator,
    ) -> (Vec<StepResult>, bool) {
        let mut lanes = into_lanes(&plan.steps);
        let mut step_results: Vec<StepResult> = Vec::new();
        let mut steps_until_crash = self.operator_faults.crash_after.filter(|n| *n < plan.steps.len());
        if steps_until_crash.is_some() {
            self.operator_faults.crash_after = None;
        }
        let slow = self.operator_faults.slow_passes > 0;
        if slow && !plan.steps.is_empty() {
            self.tally.increment(tally::SLOW_PASSES);
        }
        self.operator_faults.slow_passes = self.operator_faults.slow_passes.saturating_sub(1);
        while !lanes.is_empty() {
            let has_priority_lane = PRIORITY_LANES.iter().any(|lane| lanes.contains_key(lane));
            let lane_index = if has_priority_lane { 0 } else { self.rng.random_range(0..lanes.len()) };
            let lane = lanes.keys().nth(lane_index).expect("the index should be in range").clone();
            let Some(proposal) = lanes.get_mut(&lane).and_then(VecDeque::pop_front) else {
                lanes.remove(&lane);
                continue;
            };
            if steps_until_crash == Some(0) {
                self.tally.increment(tally::OPERATOR_CRASHES);
                return (step_results, true);
            }
            steps_until_crash = steps_until_crash.map(|n| n - 1);
            if slow {
                self.tick();
            }
            self.checks.operations.current_step =
                Some(StepContext { operator: index, has_current_snapshot, why: proposal.why });
            self.check_balancing_target(proposal, operator);
            let outcome = self.execute(&proposal.step, snapshot, &mut operator.applied);
            if matches!(outcome, Outcome::Failed(_)) {
                operator.backoff_until = Some(self.now + ticks(30_000));
            }
            let result = StepResult { proposal: proposal.clone(), outcome };
            skip_dependents(&mut lanes, &result);
            if ends_lane(&result) {
                lanes.remove(&lane);
            }
            operator.history.record_result(&result, self.moment());
            step_results.push(result);
        }
        (step_results, false)
    }
}

/// Takes a stale-read fault, given as (age in observations, remaining passes), and returns it with one pass
/// fewer. The caller must put it back if any passes remain.
fn consume_stale_pass(fault: &mut Option<(usize, usize)>) -> Option<(usize, usize)> {
    fault.take().map(|(age, passes)| (age, passes.saturating_sub(1)))
}
