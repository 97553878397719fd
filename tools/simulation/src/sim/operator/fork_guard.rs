//! Runs the real fork guard against simulated nodes, one millisecond at a time.
//!
//! A fork guard runs as a task that dies with the operator that started it. The commands that it left
//! queued on its connections to the node are then discarded, but the node keeps its write pause and
//! settings. If the task is only frozen, its connections stay open and those commands still run.

use std::collections::{BTreeMap, VecDeque};

use valkey_cluster_operator::model::fork_guard::{
    Action, CHILD_EXIT_MS, ForkGuard, GuardRequest, Owner, Reading,
};
use valkey_cluster_operator::model::full_sync::{GuardState, SyncPermission};
use valkey_cluster_operator::model::pacing::{ASSUMED_SPEED, ForkLimits, GuardFailure};
use valkey_cluster_operator::model::valkey_config::{
    COMPRESSION, GUARD_MARKER_SETTING, GUARD_MARKER_VALUE, POSTPONE_SYNCS, SYNC_DELAY, is_marked_by_guard,
};
use valkey_cluster_operator::model::{NodeId, PodUid, Target};

use crate::sim::operator::mutant::{FORK_FAIL_SAFE, Mutant, WRITE_THROTTLING};
use crate::sim::state::fork_guard::GuardTask;
use crate::sim::world::World;

/// Milliseconds after which a guard gives up on an unresponsive node.
const REPLY_TIMEOUT_MS: i64 = 10_000;
/// `Action::Admit` lifts the write pause for a requested time. The pause resumes this many milliseconds late.
const ADMIT_OVERRUN_MS: i64 = 1;

impl World {
    /// Returns an operator's running and failed fork guards.
    pub(crate) fn guard_states(&self, operator: usize) -> BTreeMap<PodUid, GuardState> {
        let own_tasks = self.guards.iter().filter(|((owner, _), _)| *owner == operator);
        own_tasks.map(|((_, uid), task)| (uid.clone(), task.state)).collect()
    }

    /// Tells this primary's fork guard the memory limits and whether it may let a full sync start. Starts
    /// the guard if necessary.
    pub(crate) fn guard_fork(
        &mut self,
        on: &Target,
        mut limits: ForkLimits,
        sync: SyncPermission,
    ) -> Result<(), GuardFailure> {
        let key = (self.checks.operations.current_step.map_or(0, |acting| acting.operator), on.uid.clone());
        if self.mutant == Mutant::Protection(WRITE_THROTTLING) {
            // Limits this high never cause throttling.
            (limits.memory, limits.replica_buffer, limits.after_fork_failure) = (1 << 60, 1 << 60, false);
        }
        let request = GuardRequest { limits, sync };
        if let Some(task) = self.guards.get_mut(&key).filter(|task| task.state.is_running) {
            if let Some(failure) = task.guard.failure() {
                return Err(failure);
            }
            task.guard.replace_request(request);
            task.state.fork_limit = Some(limits.memory);
            return Ok(());
        }
        let failure = self.guards.get(&key).and_then(|task| task.state.failure);
        let is_marked = is_marked_by_guard(&self.valkey.nodes[&on.node].config);
        let mut task = GuardTask {
            node: on.node.clone(),
            state: GuardState {
                shard: on.shard,
                is_running: true,
                allows_sync: false,
                fork_limit: Some(limits.memory),
                slows_writers: false,
                stalls_writers: false,
                failure,
            },
            guard: ForkGuard::new(Owner::Operator, request, is_marked),
            actions: VecDeque::new(),
            acts_at: self.valkey.clock_ms,
            frozen_until: 0,
            write_window: None,
            dead_man_switch_at: None,
        };
        self.run_task(&mut task);
        let start_failure = task.guard.failure();
        self.guards.insert(key, task);
        start_failure.map_or(Ok(()), Err)
    }

    /// Whether any fork guard is running.
    pub(crate) fn has_running_guard(&self) -> bool {
        self.guards.values().any(|task| task.state.is_running)
    }

    /// Whether the operator that is reconciling runs a fork guard for this Pod.
    pub(crate) fn is_guarding(&self, pod: &PodUid) -> bool {
        self.guards.get(&(self.current_operator, pod.clone())).is_some_and(|task| task.state.is_running)
    }

    /// Freezes all fork guards for `seconds`.
    pub(crate) fn freeze_guards(&mut self, seconds: i64) {
        for task in self.guards.values_mut() {
            task.frozen_until = self.valkey.clock_ms + seconds * 1000;
        }
    }

    /// Runs all guards for the current millisecond.
    pub(crate) fn run_guards(&mut self) {
        let mut guards = std::mem::take(&mut self.guards);
        guards.values_mut().filter(|task| task.state.is_running).for_each(|task| self.run_task(task));
        guards.retain(|_, task| task.state.is_running || task.state.failure.is_some());
        self.guards = guards;
    }

    fn run_task(&mut self, task: &mut GuardTask) {
        let now = self.valkey.clock_ms;
        let Some(ip) = self.valkey.nodes.get(&task.node).map(|node| node.ip) else { return task.give_up() };
        self.run_queued_commands(task);
        if now < task.acts_at.max(task.frozen_until) {
            return;
        }
        if self.reachable_node(ip).is_none() {
            if now - task.acts_at.max(task.frozen_until) > REPLY_TIMEOUT_MS {
                task.give_up();
            }
            return;
        }
        if task.actions.is_empty() {
            task.actions = task.guard.next_actions(&self.reading_for(task)).into();
            task.state.fork_limit = task.guard.fork_limit();
            task.state.slows_writers = task.guard.delayed_ms() > 0;
            task.state.stalls_writers = task.guard.stalls_writers();
            task.state.failure = task.state.failure.filter(|_| !task.guard.has_completed_fork());
        }
        task.acts_at = now;
        while task.acts_at == now
            && let Some(action) = task.actions.pop_front()
        {
            self.run_action(task, action);
        }
        if task.guard.has_ended() && task.actions.is_empty() {
            task.end(task.guard.failure());
        }
    }

    /// Runs the commands that the guard has queued on the node, once they are due: pausing writes again, and
    /// aborting the fork if the guard has stopped responding. The node runs them even while the guard is
    /// frozen.
    fn run_queued_commands(&mut self, task: &mut GuardTask) {
        let now = self.valkey.clock_ms;
        if let Some((_, pause_ms)) = task.write_window.take_if(|(ends_at, _)| now >= *ends_at) {
            self.pause_writers(&task.node, pause_ms);
        }
        if task.dead_man_switch_at.take_if(|at| now >= *at).is_some() {
            self.allow_sync(&task.node, false);
            self.valkey.abort_fork(&task.node, self.now);
            self.valkey.get_mut(&task.node).paused_until_ms = now + CHILD_EXIT_MS.cast_signed();
        }
    }

    fn reading_for(&self, task: &GuardTask) -> Reading {
        let node = &self.valkey.nodes[&task.node];
        let sample = self.valkey.fork_sample(node);
        Reading {
            sample,
            syncs: self.valkey.full_syncs(node),
            is_primary: node.replica_of.is_none(),
            is_exporting: task.guard.needs_export_state(sample.at_ms) && self.valkey.is_exporting(&task.node),
            ..Reading::default()
        }
    }

    fn run_action(&mut self, task: &mut GuardTask, action: Action) {
        let (now, id) = (self.valkey.clock_ms, &task.node);
        match action {
            Action::Sleep(ms) => task.acts_at = now + ms.cast_signed(),
            Action::Pause(ms) => self.pause_writers(id, ms),
            Action::Lift => self.valkey.get_mut(id).paused_until_ms = 0,
            Action::Admit { admit_ms, pause_ms } => {
                self.valkey.get_mut(id).paused_until_ms = 0;
                task.acts_at = now + admit_ms.cast_signed() + ADMIT_OVERRUN_MS;
                task.write_window = Some((task.acts_at, pause_ms));
            }
            // One millisecond of writes approximates the batch that queued up during the pause.
            Action::AdmitBatch(pause_ms) => {
                self.valkey.get_mut(id).paused_until_ms = 0;
                if let Some(load) = self.valkey.load {
                    self.run_writes_for(id, load, 1);
                }
                self.pause_writers(id, pause_ms);
            }
            Action::Mark(is_guarded) => {
                let value = if is_guarded { GUARD_MARKER_VALUE } else { "0" };
                self.valkey.get_mut(id).config.insert(GUARD_MARKER_SETTING.to_owned(), value.to_owned());
            }
            Action::AllowSync(allows) => {
                self.allow_sync(id, allows);
                task.state.allows_sync = allows;
            }
            Action::Arm if self.mutant != Mutant::Protection(FORK_FAIL_SAFE) => {
                task.dead_man_switch_at = Some(now + Owner::Operator.switch_timeout_s().cast_signed() * 1000);
            }
            Action::Arm | Action::Disarm => task.dead_man_switch_at = None,
            Action::AbortFork => self.valkey.abort_fork(id, self.now),
            Action::Confirm => {}
        }
    }

    /// Simulates `CLIENT PAUSE`. If a mutation test has disabled `FORK_FAIL_SAFE`, the pause is capped at the
    /// expected duration of the full sync plus 2 s, so it can end before a slow sync does.
    fn pause_writers(&mut self, id: &NodeId, ms: u64) {
        let is_short = self.mutant == Mutant::Protection(FORK_FAIL_SAFE);
        let now = self.valkey.clock_ms;
        let node = self.valkey.get_mut(id);
        let ms = if is_short { ms.min(node.memory.data / ASSUMED_SPEED + 2000) } else { ms };
        node.paused_until_ms = node.paused_until_ms.max(now + ms.cast_signed());
    }

    /// Lets the primary start a full sync immediately, or makes it postpone full syncs. Also disables
    /// compression.
    fn allow_sync(&mut self, id: &NodeId, allows: bool) {
        for (key, value) in [(SYNC_DELAY, if allows { "0" } else { POSTPONE_SYNCS }), (COMPRESSION, "no")] {
            self.configure(id, key, value).expect("a node with a limit has these settings");
        }
    }

    /// Simulates `CONFIG SET`, unless a mutation test has disabled this setting.
    pub(crate) fn configure(&mut self, on: &NodeId, key: &str, value: &str) -> Result<(), String> {
        if self.mutant.omits_setting(key) { Ok(()) } else { self.valkey.config_set(on, key, value) }
    }
}

impl GuardTask {
    /// Ends the task because its node has exited or stopped responding. This is a failure only during a fork.
    fn give_up(&mut self) {
        self.end(self.guard.is_forked().then_some(GuardFailure::SourceLost));
    }

    fn end(&mut self, failure: Option<GuardFailure>) {
        let failure = failure.or(self.state.failure);
        self.state = GuardState {
            is_running: false,
            allows_sync: false,
            fork_limit: None,
            slows_writers: false,
            stalls_writers: false,
            failure,
            ..self.state
        };
    }
}
