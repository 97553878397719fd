//! Simulates operator processes that exit cleanly: they reset tripped fences, close their connections and
//! release the Lease.

use std::sync::Arc;

use valkey_cluster_operator::controller::last_pass::plan_resets;
use valkey_cluster_operator::model::reach::COMPARISON_INTERVAL_MS;

use crate::sim::state::operator::Operator;
use crate::sim::ticks;
use crate::sim::world::World;

/// Milliseconds until a standby notices that the Lease is free.
const LEASE_RETRY_MS: i64 = 2_000;

/// Milliseconds until a replacement operator process has started.
const RESTART_MS: i64 = 5_000;

impl World {
    /// Scales the operator to zero.
    pub(crate) fn stop_operators(&mut self) {
        self.checks.guarantees.must_serve_without_operator = self.is_protected_by_majority();
        for index in 0..self.processes.len() {
            self.exit(index);
            self.processes[index].is_stopped = true;
        }
    }

    /// Starts the stopped processes.
    pub(crate) fn start_operators(&mut self) {
        self.checks.guarantees.must_serve_without_operator = false;
        for (process, operator) in self.processes.iter_mut().zip(&mut self.operators) {
            if process.is_stopped {
                process.is_stopped = false;
                operator.has_empty_caches = self.api_outage.is_some() || process.frozen_caches.is_some();
            }
        }
        self.wake();
    }

    /// Replaces the leader with a new process, as an upgrade does.
    pub(crate) fn exit_leader(&mut self) {
        let Some(index) = self.processes.iter().position(|process| !process.is_standby) else { return };
        self.exit(index);
        self.processes[index].frozen_until = self.now + ticks(RESTART_MS);
        for process in &mut self.processes {
            process.lease_retry_at = self.now + ticks(LEASE_RETRY_MS);
        }
    }

    /// Lets a standby delete the Pod of a leader that reaches fewer nodes. Both need the API server for that.
    pub(super) fn replace_cut_off_leader(&mut self) {
        if self.now % ticks(COMPARISON_INTERVAL_MS.cast_signed()) != 0 {
            return;
        }
        let reach_of = |is_standby: bool| {
            let mut processes = self.processes.iter().zip(&self.operators);
            let found = processes.find(|(p, _)| p.is_standby == is_standby && p.api_contact_at == self.now);
            found.map(|(_, operator)| &operator.history.reach)
        };
        if let (Some(leader), Some(standby)) = (reach_of(false), reach_of(true))
            && standby.is_better_than_leader(&leader.cut_off)
        {
            self.note("the standby deletes the leader's Pod");
            self.exit_leader();
            // The new leader has its own backoff.
            self.restart_pod_count();
        }
    }

    /// Resets the tripped fences, as an operator process does just before it exits.
    fn last_pass(&mut self, index: usize, operator: &mut Operator) {
        self.current_operator = index;
        let mut snapshot = Arc::unwrap_or_clone(self.observe(operator).0);
        for proposal in plan_resets(&mut snapshot).steps {
            self.execute(&proposal.step, &snapshot, &mut operator.applied);
        }
    }

    fn exit(&mut self, index: usize) {
        self.require_fence_resets_on_exit(index);
        let mut old_operator = std::mem::take(&mut self.operators[index]);
        if self.is_running(&self.processes[index]) && !old_operator.has_empty_caches {
            self.last_pass(index, &mut old_operator);
        }
        self.operators[index] = self.restart_operator(index, old_operator);
        let process = &mut self.processes[index];
        // The Lease can only be released if the API server is reachable.
        if process.api_contact_at == self.now {
            process.is_standby = true;
        }
    }
}
