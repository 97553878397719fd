//! Runs the guards of forks like `valkey::fork_guard`, with the real pacer, millisecond by
//! millisecond. They end with the operator that has started them, and leave the node as it is.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use valkey_cluster_operator::model::full_sync::GuardState;
use valkey_cluster_operator::model::pacing::GuardFailure;
use valkey_cluster_operator::model::pacing::{ForkLimits, Pace, Pacer};
use valkey_cluster_operator::model::valkey_config::{COMPRESSION, SYNC_DELAY, SYNCS_WAIT};
use valkey_cluster_operator::model::{NodeId, PodUid, Target};

use crate::sim::operator::mutant::{Mutant, PACING};
use crate::sim::state::fork_guard::ForkGuard;
use crate::sim::world::World;

/// Milliseconds between two samples while writers are free, or held.
const POLL_MS: i64 = 20;
/// Milliseconds for which a guard stays after its last order or fork.
const LINGER_MS: i64 = 700;
/// Milliseconds for which replicas may hold a guard after the fork, while they are far behind.
const CATCH_UP_MS: i64 = 10_000;
/// Milliseconds after which a guard gives up a node that does not reply.
const REPLY_MS: i64 = 10_000;
/// Milliseconds that an admission lasts longer than asked.
const LATE_MS: i64 = 1;

impl World {
    /// Returns the guards of an operator that run or have failed.
    pub(crate) fn guard_states(&self, operator: usize) -> BTreeMap<PodUid, GuardState> {
        let own = self.guards.iter().filter(|((number, _), _)| *number == operator);
        own.map(|((_, uid), guard)| (uid.clone(), guard.state)).collect()
    }

    /// Gives an order to the guard of this primary, and starts one if none runs.
    pub(crate) fn guard_fork(
        &mut self,
        on: &Target,
        limits: ForkLimits,
        sync_except: Option<BTreeSet<IpAddr>>,
    ) -> Result<(), GuardFailure> {
        let key = (self.watch.turns.acting.map_or(0, |acting| acting.operator), on.uid.clone());
        let now = self.valkey.clock_ms;
        if let Some(guard) = self.guards.get_mut(&key).filter(|guard| guard.state.is_running) {
            (guard.limits, guard.sync_except) = (limits, sync_except);
            guard.unconfirmed = guard.unconfirmed.max(1);
            return Ok(());
        }
        let failure = self.guards.get(&key).and_then(|guard| guard.state.failure);
        let mut guard = ForkGuard {
            node: on.node.clone(),
            state: GuardState {
                shard: on.shard,
                is_running: true,
                allows_sync: false,
                slows_writers: false,
                failure,
            },
            limits,
            sync_except,
            pacer: Pacer::default(),
            unconfirmed: 2,
            admits_at: None,
            samples_at: now,
            pauses: false,
            is_forked: false,
            busy_at: now,
        };
        self.run_guard(&mut guard);
        let refusal = guard.state.failure.filter(|_| !guard.state.is_running);
        self.guards.insert(key, guard);
        refusal.map_or(Ok(()), Err)
    }

    /// Whether an operator guards a fork.
    pub(crate) fn has_running_guard(&self) -> bool {
        self.guards.values().any(|guard| guard.state.is_running)
    }

    /// Runs all guards for the present millisecond.
    pub(crate) fn run_guards(&mut self) {
        let mut guards = std::mem::take(&mut self.guards);
        guards.values_mut().filter(|guard| guard.state.is_running).for_each(|guard| self.run_guard(guard));
        guards.retain(|_, guard| guard.state.is_running || guard.state.failure.is_some());
        self.guards = guards;
    }

    fn run_guard(&mut self, guard: &mut ForkGuard) {
        let now = self.valkey.clock_ms;
        if now < guard.admits_at.unwrap_or(guard.samples_at) {
            return;
        }
        let node = self.valkey.nodes.get(&guard.node);
        if node.is_none_or(|node| self.heard(node.ip).is_none()) {
            if node.is_none() || now - guard.samples_at > REPLY_MS {
                guard.end(guard.is_forked.then_some(GuardFailure::SourceLost));
            }
        } else if guard.admits_at.take().is_some() {
            self.valkey.get_mut(&guard.node).paused_until_ms = 0;
        } else {
            if guard.pauses {
                let until = &mut self.valkey.get_mut(&guard.node).paused_until_ms;
                *until = (*until).max(now + guard.limits.pause_ms().cast_signed());
            }
            self.sample(guard);
        }
    }

    /// Reads the state of the node, and decides what happens until the next sample.
    fn sample(&mut self, guard: &mut ForkGuard) {
        let (now, node) = (self.valkey.clock_ms, &self.valkey.nodes[&guard.node]);
        if node.of.is_some() {
            return self.leave(guard, None);
        }
        let (sample, syncs) = (self.valkey.fork_sample(node), self.valkey.full_syncs(node));
        let is_paced = self.mutant != Mutant::Protection(PACING);
        let pace = if is_paced { guard.pacer.pace(sample, &guard.limits) } else { Pace::Free };
        if let Pace::Abort(failure) = pace {
            self.valkey.end_copy(&guard.node, self.now);
            return self.leave(guard, Some(failure));
        }
        if guard.is_forked && !syncs.is_forked {
            guard.state.failure = None;
        }
        guard.is_forked = syncs.is_forked;
        let is_confirmed = guard.unconfirmed == 1 || (guard.unconfirmed > 1 && pace == Pace::Free);
        if is_confirmed && guard.sync_except.is_some() {
            self.allow_sync(guard, true);
        }
        let has_waiting = !syncs.waiting.is_empty();
        let is_unfit = guard.sync_except.iter().flatten().any(|ip| syncs.is_due_for(*ip));
        if guard.state.allows_sync && ((syncs.is_forked && has_waiting) || is_unfit) {
            self.allow_sync(guard, false);
        }
        let is_due = (guard.state.allows_sync && has_waiting) || self.valkey.is_exporting(&guard.node);
        if syncs.is_forked || is_due || guard.unconfirmed > 0 {
            guard.busy_at = now;
        }
        guard.unconfirmed = if is_confirmed { 0 } else { guard.unconfirmed.saturating_sub(1) };
        let is_behind = sample.unread > guard.limits.replica_buffer / 3;
        if now - guard.busy_at >= if is_behind { CATCH_UP_MS } else { LINGER_MS } {
            return self.leave(guard, None);
        }
        guard.follow(pace, now);
    }

    fn allow_sync(&mut self, guard: &mut ForkGuard, allows: bool) {
        guard.state.allows_sync = allows;
        for (key, value) in [(SYNC_DELAY, if allows { "0" } else { SYNCS_WAIT }), (COMPRESSION, "no")] {
            self.configure(&guard.node, key, value).expect("a node with a limit has these settings");
        }
    }

    /// Ends a guard, and leaves the node with free writers and waiting syncs.
    fn leave(&mut self, guard: &mut ForkGuard, failure: Option<GuardFailure>) {
        if guard.state.allows_sync {
            self.allow_sync(guard, false);
        }
        if guard.pauses {
            self.valkey.get_mut(&guard.node).paused_until_ms = 0;
        }
        guard.end(failure);
    }

    /// `CONFIG SET`. A mutant leaves out the setting of the protection that it lacks.
    pub(crate) fn configure(&mut self, on: &NodeId, key: &str, value: &str) -> Result<(), String> {
        if self.mutant.omits_setting(key) { Ok(()) } else { self.valkey.config_set(on, key, value) }
    }
}

impl ForkGuard {
    /// Schedules the admission of the writers and the next sample.
    fn follow(&mut self, pace: Pace, now: i64) {
        let was_paused = std::mem::replace(&mut self.pauses, pace != Pace::Free);
        let (wait_ms, admit_ms) = match pace {
            Pace::Free => (0, Some(POLL_MS)),
            Pace::Slowed { wait_ms, admit_ms } => {
                (wait_ms.cast_signed(), Some(admit_ms.cast_signed() + LATE_MS))
            }
            Pace::Held | Pace::Abort(_) => (POLL_MS, None),
        };
        self.state.slows_writers |= was_paused && wait_ms > 0;
        // Each command takes a millisecond.
        let next = now + if was_paused { wait_ms.max(1) } else { 1 };
        self.admits_at = admit_ms.filter(|_| was_paused || self.pauses).map(|_| next);
        self.samples_at = next + admit_ms.unwrap_or(0);
    }

    fn end(&mut self, failure: Option<GuardFailure>) {
        let failure = failure.or(self.state.failure);
        self.state =
            GuardState { is_running: false, allows_sync: false, slows_writers: false, failure, ..self.state };
    }
}
