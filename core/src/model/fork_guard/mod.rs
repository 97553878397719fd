//! The guard of a fork: decides from each reading of a node what is done to it next. The operator,
//! the Pod of a backup and the simulation all run this guard, and only carry out its [`Action`]s.
//!
//! Every action leaves the node in a state that is safe if no other action follows. See
//! docs/contribute/design/memory.md.

mod action;
mod writers;

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::full_sync::FullSyncs;
use super::pacing::{ForkLimits, ForkSample, GuardFailure};
use writers::{POLL_MS, Writers};

pub use action::{Action, Owner, Reading};

/// How long a guard waits for the fork of its order if nothing announces it, and how long it stays
/// after that fork, in milliseconds. A replica that was just attached asks for its sync at once.
const LINGER_MS: u64 = 700;
/// How long a guard stays after it has last delayed writers, in milliseconds. Writers that are
/// faster than the replicas would otherwise cost one replica after another.
const STAY_MS: u64 = 10_000;
/// How long a child may take to exit after its copy was ended, in milliseconds. One that lasts
/// longer was started by a client or a module.
pub const CHILD_EXIT_MS: u64 = 2000;
/// Samples before an order is in force. The second one shows what the writers cost.
const FIRST_SAMPLES: u32 = 2;
/// Time between two renewals of the dead man's switch, in milliseconds.
const RENEWAL_MS: u64 = 500;
/// Divisor of the memory limit for the data whose fork fits whatever is written meanwhile.
const HARMLESS_SHARE: u64 = 8;

/// What a guard is asked to do.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Order {
    /// What a fork has to fit into.
    pub limits: ForkLimits,
    /// Allows one full sync, unless a replica at one of these addresses asks for it, too.
    pub sync_except: Option<BTreeSet<IpAddr>>,
}

/// The guard of the forks of one node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ForkGuard {
    owner: Owner,
    order: Order,
    /// Number of samples since the order, until it is in force.
    unconfirmed: Option<u32>,
    writers: Writers,
    /// The fork of the order, until it has ended.
    fork: Option<Fork>,
    has_copied: bool,
    allows_sync: bool,
    /// When the dead man's switch was last armed.
    armed_at_ms: Option<u64>,
    /// When the guard ends if no fork is left.
    stays_until_ms: u64,
    phase: Phase,
    failure: Option<GuardFailure>,
}

/// The state of the one fork that an order covers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fork {
    /// It has not begun. The node had forked `after` times, and something announced it `at_ms` last.
    Expected {
        after: u64,
        at_ms: u64,
    },
    Running,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    Guarding,
    /// It ends the copy, and waits for the exit of the child. The time is that of the first attempt.
    Ending(Option<u64>),
    Ended,
}

impl ForkGuard {
    /// Creates a guard. If the node `is_marked`, it takes over the pause of an earlier guard.
    pub fn new(owner: Owner, order: Order, is_marked: bool) -> Self {
        Self {
            owner,
            order,
            unconfirmed: Some(0),
            writers: Writers::new(owner, is_marked),
            fork: None,
            has_copied: false,
            allows_sync: false,
            armed_at_ms: None,
            stays_until_ms: 0,
            phase: Phase::Guarding,
            failure: None,
        }
    }

    /// Replaces the order. [`Action::Confirm`] says when the new one is in force.
    pub fn renew(&mut self, order: Order) {
        (self.order, self.unconfirmed) = (order, Some(0));
    }

    /// Returns what to do before the next reading, in this order.
    pub fn next_actions(&mut self, now: &Reading) -> Vec<Action> {
        match self.phase {
            Phase::Ended => Vec::new(),
            _ if !now.is_primary => self.leave(),
            Phase::Guarding => self.guard(now),
            Phase::Ending(since_ms) => self.end_copy(now, since_ms),
        }
    }

    /// Makes the guard end because its process does. A copy that depends on paused writers ends
    /// with it, and any other goes on.
    pub fn stop(&mut self) -> Vec<Action> {
        match self.phase {
            Phase::Guarding if self.fork.is_some() && self.writers.are_paced() => {
                self.phase = Phase::Ending(None);
                self.forbid_sync().into_iter().collect()
            }
            Phase::Guarding => self.leave(),
            Phase::Ending(_) | Phase::Ended => Vec::new(),
        }
    }

    /// Ends the guard of a node that has no fork any more, and leaves it with free writers and
    /// waiting syncs.
    pub fn leave(&mut self) -> Vec<Action> {
        self.phase = Phase::Ended;
        let disarm = self.armed_at_ms.take().map(|_| Action::Disarm);
        self.forbid_sync().into_iter().chain(disarm).chain(self.writers.leave()).collect()
    }

    /// Pauses the writers until [`Self::end_hold`], so that several nodes can fork at one moment.
    pub fn hold(&mut self, at_ms: u64) -> Vec<Action> {
        let arm = self.armed_at_ms.as_mut().map(|armed_at_ms| *armed_at_ms = at_ms).map(|()| Action::Arm);
        let allow = self.allows_sync.then_some(Action::AllowSync(true));
        arm.into_iter().chain(allow).chain([self.writers.hold(at_ms, &self.order.limits)]).collect()
    }

    /// Lifts the pause of [`Self::hold`], unless the fork needs it.
    pub fn end_hold(&mut self) -> Vec<Action> {
        self.writers.lift_if_free().into_iter().collect()
    }

    /// Whether the next reading needs [`Reading::queued`], which is costly with many clients.
    pub fn asks_for_queues(&self) -> bool {
        self.writers.asks_for_queues()
    }

    /// Whether the reading at this time needs [`Reading::is_exporting`].
    pub fn asks_for_exports(&self, now_ms: u64) -> bool {
        matches!(self.fork, Some(Fork::Expected { at_ms, .. })
            if now_ms >= at_ms + LINGER_MS || self.phase != Phase::Guarding)
    }

    /// Whether it can take another order.
    pub fn takes_orders(&self) -> bool {
        self.unconfirmed.is_none() && self.phase == Phase::Guarding
    }

    /// Whether it has nothing more to do.
    pub fn has_ended(&self) -> bool {
        self.phase == Phase::Ended
    }

    /// Returns why it has ended the copy, if it has.
    pub fn failure(&self) -> Option<GuardFailure> {
        self.failure
    }

    /// Whether a fork runs or may begin.
    pub fn has_fork(&self) -> bool {
        self.fork.is_some()
    }

    /// Whether a child ran at the last reading.
    pub fn is_forked(&self) -> bool {
        self.fork == Some(Fork::Running)
    }

    /// Whether a fork has ended by itself under this guard.
    pub fn has_copied(&self) -> bool {
        self.has_copied
    }

    /// Whether the fork would not fit with free writers.
    pub fn paces_writers(&self) -> bool {
        self.writers.are_paced()
    }

    /// Returns for how many milliseconds it has delayed writers in all.
    pub fn delayed_ms(&self) -> u64 {
        self.writers.delayed_ms()
    }

    /// Whether it has delayed writers for seconds longer than the progress of its copy justifies.
    pub fn is_behind(&self) -> bool {
        self.writers.is_behind()
    }

    fn guard(&mut self, now: &Reading) -> Vec<Action> {
        let at_ms = now.sample.at_ms;
        self.track_fork(now);
        let stays = self.owner == Owner::Operator && at_ms < self.stays_until_ms;
        if self.fork.is_none() && !stays {
            // A sync that was allowed until now may still fork, which the next reading shows.
            return self.forbid_sync().map_or_else(|| self.leave(), |forbid| vec![forbid]);
        }
        let sample = ForkSample { only_replicates: self.fork.is_none(), ..now.sample };
        let delayed_ms = self.writers.delayed_ms();
        let pacing = match self.writers.pace(&Reading { sample, ..now.clone() }, &self.order.limits) {
            Ok(actions) => actions,
            Err(failure) => {
                self.failure = Some(failure);
                return self.end_copy(now, None);
            }
        };
        if self.writers.delayed_ms() > delayed_ms {
            self.stays_until_ms = at_ms + STAY_MS;
        }
        let confirms = self.count_sample();
        let is_wanted = self.allows_sync || (confirms && self.order.sync_except.is_some());
        let allows = is_wanted && self.may_sync(&now.syncs);
        let mut actions = Vec::from_iter(if allows { None } else { self.forbid_sync() });
        actions.extend(self.renew_switch(&sample));
        actions.extend(pacing);
        // After the pause, and again with each reading: someone else may have reset the setting.
        self.allows_sync = allows;
        actions.extend(allows.then_some(Action::AllowSync(true)));
        actions.extend(confirms.then_some(Action::Confirm));
        if !confirms && !self.writers.is_pausing() {
            actions.push(Action::Sleep(POLL_MS));
        }
        actions
    }

    /// Follows the fork of the order from its announcement to its end.
    fn track_fork(&mut self, now: &Reading) {
        let (syncs, now_ms) = (&now.syncs, now.sample.at_ms);
        let is_announced = self.unconfirmed.is_some() || (self.allows_sync && !syncs.waiting.is_empty());
        self.fork = match self.fork {
            _ if syncs.is_forked => Some(Fork::Running),
            _ if is_announced => Some(Fork::Expected { after: syncs.forks, at_ms: now_ms }),
            Some(Fork::Expected { after, at_ms }) if after == syncs.forks => {
                self.fork.filter(|_| now_ms < at_ms + LINGER_MS || now.is_exporting)
            }
            Some(Fork::Expected { .. } | Fork::Running) => {
                self.stays_until_ms = self.stays_until_ms.max(now_ms + LINGER_MS);
                self.has_copied = true;
                None
            }
            None => None,
        };
    }

    /// Counts a sample, and returns whether a new order comes into force with it.
    fn count_sample(&mut self) -> bool {
        let Some(samples) = self.unconfirmed.map(|samples| samples + 1) else { return false };
        let confirms = samples >= FIRST_SAMPLES || !self.writers.are_paced();
        self.unconfirmed = (!confirms).then_some(samples);
        confirms
    }

    /// Whether the allowed sync has yet to fork, and no replica without room has asked for it.
    fn may_sync(&self, syncs: &FullSyncs) -> bool {
        let has_begun = syncs.is_forked && !syncs.waiting.is_empty();
        let is_unfit = self.order.sync_except.iter().flatten().any(|ip| syncs.is_due_for(*ip));
        self.fork.is_some() && !has_begun && !is_unfit
    }

    fn forbid_sync(&mut self) -> Option<Action> {
        std::mem::take(&mut self.allows_sync).then_some(Action::AllowSync(false))
    }

    /// Keeps the dead man's switch armed for as long as a fork could exceed the memory limit.
    fn renew_switch(&mut self, now: &ForkSample) -> Option<Action> {
        let is_large = now.allocated > self.order.limits.memory / HARMLESS_SHARE;
        if self.fork.is_none() || !(is_large || self.writers.are_paced()) {
            return self.armed_at_ms.take().map(|_| Action::Disarm);
        }
        let is_due = self.armed_at_ms.is_none_or(|at_ms| now.at_ms >= at_ms + RENEWAL_MS);
        self.armed_at_ms = if is_due { Some(now.at_ms) } else { self.armed_at_ms };
        is_due.then_some(Action::Arm)
    }

    /// Ends the copy, and leaves only when its child is gone.
    fn end_copy(&mut self, now: &Reading, since_ms: Option<u64>) -> Vec<Action> {
        let at_ms = now.sample.at_ms;
        let is_abandoned = self.failure.is_none() && now.is_exporting;
        let runs = now.syncs.is_forked || is_abandoned;
        match since_ms {
            None if runs => {
                self.phase = Phase::Ending(Some(at_ms));
                // Whoever has allowed this sync, its replica must not get the next one at once.
                self.allows_sync = false;
                vec![Action::AllowSync(false), Action::EndCopy]
            }
            None if self.allows_sync => {
                self.phase = Phase::Ending(None);
                self.forbid_sync().into_iter().collect()
            }
            Some(since_ms) if runs && at_ms < since_ms + CHILD_EXIT_MS => vec![Action::Sleep(POLL_MS)],
            _ => self.leave(),
        }
    }
}

#[cfg(test)]
mod tests;
