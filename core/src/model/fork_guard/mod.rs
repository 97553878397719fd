//! The fork guard keeps a node from being killed for exceeding its memory limit while it forks.
//!
//! A node forks for a full sync, a slot migration or a backup. While the child process runs, writes
//! duplicate memory pages, which can double the node's memory. The guard throttles them to fit.
//!
//! This is a pure state machine. The operator, the backup Pod and the simulation each call
//! [`ForkGuard::next_actions`] in a loop with a fresh [`Reading`], and execute the [`Action`]s.
//! [`pacing`](super::pacing) computes the affordable write rate, and `writers` turns it into pauses.
//!
//! # When a full sync may start
//!
//! Under a memory limit, nodes postpone full syncs indefinitely. A guard allows one sync if:
//!
//! 1. its [`GuardRequest`] asks for one,
//! 2. the fork fits into the memory limit, at least without writes,
//! 3. the request is *confirmed*: the guard has started any throttling that the fork needs, and
//! 4. no replica that the request excludes is waiting for the same fork.
//!
//! # States
//!
//! ```text
//! Guarding ---- the fork is over, or never started ----> Ended
//!    | failure, or stop() while writes are throttled       ^
//!    v                                                     |
//! Aborting ---- receivers disconnected ----> AwaitingChildExit
//! ```
//!
//! An abort skips the states that have nothing to do. The guard also goes straight to `Ended` when
//! the node is no longer a primary.
//!
//! # When the guard itself fails
//!
//! A fork that needs throttling is allowed only after writes are paused. That fork stays protected if
//! the guard fails:
//!
//! * **Its process freezes or is partitioned.** The *dead man's switch* aborts the fork. It is a
//!   blocked connection with the abort commands queued behind it, which a healthy guard keeps
//!   replacing before they run.
//! * **The operator is killed.** Its sockets close, which discards the switch, and the fork continues.
//!   The write pause is therefore sized to outlast the fork. A *mark* in the node's configuration
//!   tells the next operator that it may take over that pause.
//! * **The backup Pod is killed.** The child exits with its reader, and the pause expires.
//!
//! The protection has gaps, which `docs/reference/guarantees.md` lists.
//! In particular, `AllowSync(true)` does not expire. If the guard is killed before it withdraws the
//! permission, later syncs fork unguarded until an operator resets the setting.

mod action;
mod writers;

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::full_sync::{FullSyncs, SyncPermission};
use super::pacing::{ForkLimits, ForkSample, GuardFailure};
use writers::{POLL_MS, WriteThrottle};

pub use action::{Action, Owner, Reading};

/// How long a guard waits for an expected fork to start, and keeps running after the fork, in
/// milliseconds. A newly attached replica requests its sync immediately.
const LINGER_MS: u64 = 700;
/// How long a guard keeps running after it last delayed writes, in milliseconds. Without throttling, writes that
/// outpace replication would overflow the replicas' buffers and disconnect them one after another.
const THROTTLED_LINGER_MS: u64 = 10_000;
/// How long a child may take to exit after an abort, in milliseconds. A child that runs longer must
/// have been started by a client or a module.
pub const CHILD_EXIT_MS: u64 = 2000;
/// The number of samples taken before confirming a request that needs throttling. Measuring the write
/// rate takes two.
const SAMPLES_TO_CONFIRM: u32 = 2;
/// The renewal interval for the dead man's switch, in milliseconds.
const RENEWAL_MS: u64 = 500;

/// A request to guard a fork.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GuardRequest {
    /// The memory limits that the fork must stay within.
    pub limits: ForkLimits,
    /// Whether the guard also allows a full sync.
    pub sync: SyncPermission,
}

/// The state machine that guards one node's forks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ForkGuard {
    owner: Owner,
    request: GuardRequest,
    /// Number of samples since the request arrived; `None` once it is confirmed.
    unconfirmed_samples: Option<u32>,
    writers: WriteThrottle,
    /// `None` if no fork is running or expected.
    fork: Option<Fork>,
    has_completed_fork: bool,
    allows_sync: bool,
    /// Replicas that must not join the allowed sync, from the last [`SyncPermission::AllowOne`]. Stored separately
    /// because an unused permission remains when the request is replaced.
    excluded: BTreeSet<IpAddr>,
    /// When the dead man's switch was last armed.
    armed_at_ms: Option<u64>,
    /// Until when the operator's guard keeps running without a fork, so that replicas can catch up.
    linger_until_ms: u64,
    phase: Phase,
    failure: Option<GuardFailure>,
}

/// The state of the one fork that a request covers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fork {
    /// The child has not been seen yet.
    Expected {
        /// The node's fork counter. It reveals a fork that starts and finishes between two readings.
        forks_before: u64,
        /// When a new request or a waiting replica last gave reason to expect the fork.
        announced_at_ms: u64,
    },
    Running,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    /// Watching the node, and throttling writes as needed.
    Guarding,
    /// The next reading shows whether there is a fork to abort.
    Aborting,
    /// The fork was aborted. Any pause stays until the child exits, for at most [`CHILD_EXIT_MS`].
    AwaitingChildExit { since_ms: u64 },
    /// The guard's pause is lifted, and full syncs are postponed again.
    Ended,
}

impl ForkGuard {
    /// Creates a guard. `is_marked` is whether a setting on the node shows that an earlier guard started its write
    /// pause. If so, the new guard takes over that pause.
    pub fn new(owner: Owner, request: GuardRequest, is_marked: bool) -> Self {
        Self {
            owner,
            request,
            unconfirmed_samples: Some(0),
            writers: WriteThrottle::new(owner, is_marked),
            fork: None,
            has_completed_fork: false,
            allows_sync: false,
            excluded: BTreeSet::new(),
            armed_at_ms: None,
            linger_until_ms: 0,
            phase: Phase::Guarding,
            failure: None,
        }
    }

    /// Replaces the request. [`Action::Confirm`] signals that the new request has taken effect.
    pub fn replace_request(&mut self, request: GuardRequest) {
        self.request = request;
        self.unconfirmed_samples = Some(0);
    }

    /// Returns the actions to execute in sequence before the next reading.
    pub fn next_actions(&mut self, reading: &Reading) -> Vec<Action> {
        match self.phase {
            Phase::Ended => Vec::new(),
            _ if !reading.is_primary => self.end_now(),
            Phase::Guarding => self.guard(reading),
            Phase::Aborting => self.abort_fork(reading),
            Phase::AwaitingChildExit { since_ms } => self.await_child_exit(reading, since_ms),
        }
    }

    /// Stops the guard because its process is shutting down. A fork that depends on throttling is
    /// aborted, and any other fork continues.
    pub fn stop(&mut self) -> Vec<Action> {
        match self.phase {
            Phase::Guarding if self.fork.is_some() && self.writers.is_active() => self.begin_abort(),
            Phase::Guarding => self.end_now(),
            Phase::Aborting | Phase::AwaitingChildExit { .. } | Phase::Ended => Vec::new(),
        }
    }

    /// Stops guarding immediately: postpones full syncs again, and unpauses writes.
    pub fn end_now(&mut self) -> Vec<Action> {
        self.phase = Phase::Ended;
        let mut actions = Vec::new();
        actions.extend(self.forbid_sync());
        actions.extend(self.disarm_switch());
        actions.extend(self.writers.end_now());
        actions
    }

    /// Pauses writes until [`Self::end_snapshot_pause`], so that several nodes can fork at the same
    /// point in time.
    pub fn pause_for_snapshot(&mut self, at_ms: u64) -> Vec<Action> {
        let mut actions = Vec::new();
        if self.armed_at_ms.is_some() {
            self.armed_at_ms = Some(at_ms);
            actions.push(Action::Arm);
        }
        if self.allows_sync {
            actions.push(Action::AllowSync(true));
        }
        actions.push(self.writers.pause_for_snapshot(at_ms, &self.request.limits));
        actions
    }

    /// Lifts the pause of [`Self::pause_for_snapshot`], unless the fork needs it.
    pub fn end_snapshot_pause(&mut self) -> Vec<Action> {
        self.writers.lift_if_unthrottled().into_iter().collect()
    }

    /// Whether the next reading needs [`Reading::queued`], which is costly with many clients.
    pub fn needs_queued_bytes(&self) -> bool {
        self.writers.needs_queued_bytes()
    }

    /// Whether the reading at this time needs [`Reading::is_exporting`].
    pub fn needs_export_state(&self, now_ms: u64) -> bool {
        let Some(Fork::Expected { announced_at_ms, .. }) = self.fork else { return false };
        now_ms >= announced_at_ms + LINGER_MS || self.phase != Phase::Guarding
    }

    /// Whether the guard can accept another request.
    pub fn accepts_requests(&self) -> bool {
        self.unconfirmed_samples.is_none() && self.phase == Phase::Guarding
    }

    /// Whether the guard has finished.
    pub fn has_ended(&self) -> bool {
        self.phase == Phase::Ended
    }

    /// Returns why the guard aborted or prevented the fork, if it did.
    pub fn failure(&self) -> Option<GuardFailure> {
        self.failure
    }

    /// Whether a fork is running or expected.
    pub fn has_fork(&self) -> bool {
        self.fork.is_some()
    }

    /// Returns the memory limit for the fork that is running or expected, in bytes.
    pub fn fork_limit(&self) -> Option<u64> {
        (self.has_fork() && !self.has_ended()).then_some(self.request.limits.memory)
    }

    /// Whether a child process was running at the last reading.
    pub fn is_forked(&self) -> bool {
        self.fork == Some(Fork::Running)
    }

    /// Whether a fork has finished without being aborted by this guard.
    pub fn has_completed_fork(&self) -> bool {
        self.has_completed_fork
    }

    /// Whether writes are being throttled.
    pub fn is_throttling(&self) -> bool {
        self.writers.is_active()
    }

    /// Returns the total time for which writes were delayed, in milliseconds.
    pub fn delayed_ms(&self) -> u64 {
        self.writers.delayed_ms()
    }

    /// Whether writes have recently waited for a second or more.
    pub fn stalls_writers(&self) -> bool {
        self.writers.are_stalled()
    }

    /// Whether writes were delayed for several seconds longer than the slowest supported storage would need for the
    /// data copied so far.
    pub fn has_excess_delay(&self) -> bool {
        self.writers.has_excess_delay()
    }

    /// Handles one reading in [`Phase::Guarding`].
    fn guard(&mut self, reading: &Reading) -> Vec<Action> {
        self.track_fork(reading);
        if !self.is_needed(reading.sample.at_ms) {
            return match self.forbid_sync() {
                // A sync was allowed until now and may have just forked, so take one more reading before leaving.
                Some(forbid) => vec![forbid],
                None => self.end_now(),
            };
        }
        let throttling = match self.throttle_writes(reading) {
            Ok(actions) => actions,
            Err(failure) => {
                self.failure = Some(failure);
                return if reading.syncs.is_forked { self.abort_fork(reading) } else { self.begin_abort() };
            }
        };
        if let SyncPermission::AllowOne { excluded } = &self.request.sync {
            self.excluded.clone_from(excluded);
        }
        let is_newly_confirmed = self.advance_confirmation();
        // A request grants its sync once. After that, the permission can only be kept or withdrawn.
        let grants_sync = is_newly_confirmed && self.request.sync.allows_one();
        let may_sync = (grants_sync || self.allows_sync) && !self.must_forbid_sync(&reading.syncs);

        // The order matters: a sync is forbidden first, but allowed only after the switch and the pause.
        let mut actions = Vec::new();
        if !may_sync {
            actions.extend(self.forbid_sync());
        }
        actions.extend(self.renew_switch(&reading.sample));
        actions.extend(throttling);
        if may_sync {
            // Repeated with each reading, because someone else may have reset the setting.
            self.allows_sync = true;
            actions.push(Action::AllowSync(true));
        }
        if is_newly_confirmed {
            actions.push(Action::Confirm);
        } else if !self.writers.is_pausing() {
            actions.push(Action::Sleep(POLL_MS));
        }
        actions
    }

    /// Whether there is a fork to guard, or replicas may still be catching up after one.
    fn is_needed(&self, now_ms: u64) -> bool {
        self.fork.is_some() || (self.owner == Owner::Operator && now_ms < self.linger_until_ms)
    }

    /// Returns the actions that throttle writes. If they delay any writes, the guard keeps running for
    /// longer.
    fn throttle_writes(&mut self, reading: &Reading) -> Result<Vec<Action>, GuardFailure> {
        let mut adjusted = reading.clone();
        adjusted.sample.is_replication_only = self.fork.is_none();
        let delayed_before_ms = self.writers.delayed_ms();
        let actions = self.writers.pace(&adjusted, &self.request.limits)?;
        if self.writers.delayed_ms() > delayed_before_ms {
            self.linger_until_ms = reading.sample.at_ms + THROTTLED_LINGER_MS;
        }
        Ok(actions)
    }

    /// Updates whether the fork is expected, running or over.
    fn track_fork(&mut self, reading: &Reading) {
        let now_ms = reading.sample.at_ms;
        if reading.syncs.is_forked {
            self.fork = Some(Fork::Running);
            return;
        }
        let has_new_request = self.unconfirmed_samples.is_some();
        let is_sync_imminent = self.allows_sync && !reading.syncs.receivers.is_empty();
        if has_new_request || is_sync_imminent {
            self.fork = Some(Fork::Expected { forks_before: reading.syncs.forks, announced_at_ms: now_ms });
            return;
        }
        match self.fork {
            // The node has not forked yet. Give up after a while, unless a slot migration is pending.
            Some(Fork::Expected { forks_before, announced_at_ms }) if forks_before == reading.syncs.forks => {
                let is_overdue = now_ms >= announced_at_ms + LINGER_MS;
                if is_overdue && !reading.is_exporting {
                    self.fork = None;
                }
            }
            // The node has forked, and the child has exited.
            Some(Fork::Expected { .. } | Fork::Running) => {
                self.linger_until_ms = self.linger_until_ms.max(now_ms + LINGER_MS);
                self.has_completed_fork = true;
                self.fork = None;
            }
            None => {}
        }
    }

    /// Counts a sample towards a new request, and returns whether this sample confirms the request.
    fn advance_confirmation(&mut self) -> bool {
        let Some(samples) = &mut self.unconfirmed_samples else { return false };
        *samples += 1;
        if self.writers.is_active() && *samples < SAMPLES_TO_CONFIRM {
            return false;
        }
        self.unconfirmed_samples = None;
        true
    }

    /// Whether the permission for one sync has expired, is used up, or would serve an excluded replica.
    fn must_forbid_sync(&self, syncs: &FullSyncs) -> bool {
        if self.fork.is_none() || syncs.has_started() {
            return true;
        }
        self.excluded.iter().any(|ip| syncs.is_due_for(*ip))
    }

    fn forbid_sync(&mut self) -> Option<Action> {
        if !self.allows_sync {
            return None;
        }
        self.allows_sync = false;
        Some(Action::AllowSync(false))
    }

    /// Keeps the dead man's switch armed while a fork is running or expected, even an unthrottled one: new writes
    /// can still exhaust the node's memory.
    fn renew_switch(&mut self, sample: &ForkSample) -> Option<Action> {
        if self.fork.is_none() {
            return self.disarm_switch();
        }
        if let Some(armed_at_ms) = self.armed_at_ms
            && sample.at_ms < armed_at_ms + RENEWAL_MS
        {
            return None;
        }
        self.armed_at_ms = Some(sample.at_ms);
        Some(Action::Arm)
    }

    fn disarm_switch(&mut self) -> Option<Action> {
        let was_armed = self.armed_at_ms.take().is_some();
        if was_armed { Some(Action::Disarm) } else { None }
    }

    /// Starts an abort by forbidding syncs. The next reading then shows whether there is anything to abort: a sync
    /// that forked in the meantime, or a slot migration that is waiting to fork.
    fn begin_abort(&mut self) -> Vec<Action> {
        self.phase = Phase::Aborting;
        self.forbid_sync().into_iter().collect()
    }

    /// Aborts the fork, or makes sure that it does not start.
    fn abort_fork(&mut self, reading: &Reading) -> Vec<Action> {
        if !has_work_to_abort(reading) {
            return self.end_now();
        }
        self.phase = Phase::AwaitingChildExit { since_ms: reading.sample.at_ms };
        // Forbid syncs even if someone else allowed this one, or the replica would start another.
        self.allows_sync = false;
        vec![Action::AllowSync(false), Action::AbortFork]
    }

    fn await_child_exit(&mut self, reading: &Reading, since_ms: u64) -> Vec<Action> {
        if has_work_to_abort(reading) && reading.sample.at_ms < since_ms + CHILD_EXIT_MS {
            return vec![Action::Sleep(POLL_MS)];
        }
        self.end_now()
    }
}

/// Whether a child is running, or a slot migration could fork after the guard has ended.
fn has_work_to_abort(reading: &Reading) -> bool {
    reading.syncs.is_forked || reading.is_exporting
}

#[cfg(test)]
mod tests;
