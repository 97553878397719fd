//! The pause of the writers of a guarded node: turns the pace into actions, and chooses how long
//! the pause lasts if the guard is never heard of again.

use super::action::{Action, Owner, Reading};
use crate::model::pacing::{
    ASSUMED_SPEED, DELAY_BUDGET_MS, ForkLimits, ForkSample, GuardFailure, LONGEST_PAUSE_MS, Pace, Pacer,
    SLOWEST_STORAGE,
};
use crate::model::valkey_config::REPLICATION_TIMEOUT_S;

/// Time between two samples while writers are free, or held, in milliseconds.
pub(super) const POLL_MS: u64 = 20;
/// Time between two releases while nothing is written, in milliseconds.
const IDLE_MS: u64 = 4;
/// The pause while no fork can begin, in milliseconds.
const SHORT_PAUSE_MS: u64 = 200;
/// The pause for one moment of all shards, in milliseconds, besides the time of the fork.
const MOMENT_MS: u64 = 1000;
/// Bytes that a node forks in a millisecond: half of the slowest measured speed.
const FORK_SPEED: u64 = 10 << 20;
/// Time by which a pause outlasts what ends the fork, in milliseconds. The timers of a node are up
/// to a second late.
const MARGIN_MS: u64 = 2000;
/// How much longer than estimated a copy may take within the operator's pause.
const SLOWDOWN: u64 = 3;
/// What a copy is assumed to take at least until it reports its progress, in milliseconds.
const UNKNOWN_COPY_MS: u64 = 20_000;
/// Time after which a child has reported its progress, in milliseconds.
const REPORTED_MS: u64 = 2500;
/// Delay beyond what a backup has earned from which it is not tried again, in milliseconds.
const BEHIND_MS: u64 = 5000;

/// The writers of one primary.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Writers {
    owner: Owner,
    pacer: Pacer,
    pace: Pace,
    /// The pause of this guard, if it holds the writers.
    pause: Option<Pause>,
    is_marked: bool,
    /// Whether a longer pause of someone else is in force, which must stay.
    has_foreign_pause: bool,
    /// Whether the admission in `pace` waits for the size of the queues.
    asks_for_queues: bool,
    /// [`ForkSample::changes`] at the last admission, and the delay since then in milliseconds.
    admitted: (u64, u64),
    /// When the running child was first seen.
    forked_at_ms: Option<u64>,
    /// [`Reading::sent`] when the guard began.
    first_sent: Option<u64>,
    delayed_ms: u64,
    /// The delay that the progress of the copy justifies, in milliseconds.
    earned_ms: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Pause {
    /// When it was last renewed.
    at_ms: u64,
    /// The longest time that it can still last from then, in milliseconds.
    ms: u64,
}

impl Writers {
    pub(super) fn new(owner: Owner, is_marked: bool) -> Self {
        Self {
            owner,
            pacer: if owner == Owner::Operator { Pacer::in_batches() } else { Pacer::default() },
            pace: Pace::Free,
            pause: is_marked.then_some(Pause { at_ms: 0, ms: u64::MAX }),
            is_marked,
            has_foreign_pause: false,
            asks_for_queues: false,
            admitted: (0, 0),
            forked_at_ms: None,
            first_sent: None,
            delayed_ms: 0,
            earned_ms: 0,
        }
    }

    pub(super) fn are_paced(&self) -> bool {
        self.pace != Pace::Free
    }

    pub(super) fn is_pausing(&self) -> bool {
        self.pause.is_some()
    }

    pub(super) fn asks_for_queues(&self) -> bool {
        self.asks_for_queues
    }

    pub(super) fn delayed_ms(&self) -> u64 {
        self.delayed_ms
    }

    pub(super) fn is_behind(&self) -> bool {
        self.delayed_ms > self.earned_ms + BEHIND_MS
    }

    /// Returns what is done to the writers until the next reading.
    ///
    /// # Errors
    /// If the copy has to end.
    pub(super) fn pace(&mut self, now: &Reading, limits: &ForkLimits) -> Result<Vec<Action>, GuardFailure> {
        let sample = &now.sample;
        self.record(now, limits);
        let is_confirmed = std::mem::take(&mut self.asks_for_queues);
        self.pace =
            if is_confirmed { self.pacer.confirm(now.queued) } else { self.pacer.pace(*sample, limits) };
        let (wait_ms, admit_ms) = match self.pace {
            Pace::Abort(failure) => return Err(failure),
            _ if self.owner == Owner::Backup && self.delayed_ms > DELAY_BUDGET_MS + self.earned_ms => {
                return Err(GuardFailure::SlowStorage);
            }
            _ if self.has_foreign_pause => return Ok(Vec::new()),
            Pace::Free => return Ok(self.lift_if_free().into_iter().collect()),
            Pace::Held => (POLL_MS, None),
            Pace::Slowed { admit_ms, .. } if is_confirmed => (0, Some(admit_ms)),
            Pace::Slowed { wait_ms, admit_ms } => (wait_ms, Some(admit_ms)),
        };
        let pause_ms = self.pause_ms(sample, limits);
        let mut actions = self.ensure_pause(sample, pause_ms, admit_ms.is_none());
        actions.extend((wait_ms > 0).then_some(Action::Sleep(wait_ms)));
        self.delayed_ms += wait_ms;
        self.admitted.1 += wait_ms;
        if let Some(admit_ms) = admit_ms {
            self.asks_for_queues = !is_confirmed && !sample.only_replicates && self.may_have_queued();
            if !self.asks_for_queues {
                actions.extend(self.admit(sample, admit_ms, pause_ms));
            }
        }
        Ok(actions)
    }

    /// Returns the pause that holds the writers until the node has forked.
    pub(super) fn hold(&mut self, at_ms: u64, limits: &ForkLimits) -> Action {
        let ms = if self.are_paced() { self.reader_pause_ms(limits) } else { MOMENT_MS + fork_ms(limits) };
        self.pause = Some(Pause { at_ms, ms });
        Action::Pause(ms)
    }

    pub(super) fn lift_if_free(&mut self) -> Option<Action> {
        if self.are_paced() { None } else { self.lift() }
    }

    /// Frees the writers, and then removes the mark.
    pub(super) fn leave(&mut self) -> impl Iterator<Item = Action> + use<> {
        self.asks_for_queues = false;
        let unmark = std::mem::take(&mut self.is_marked).then_some(Action::Mark(false));
        self.lift().into_iter().chain(unmark)
    }

    fn lift(&mut self) -> Option<Action> {
        self.pause.take().filter(|_| !self.has_foreign_pause).map(|_| Action::Lift)
    }

    fn record(&mut self, now: &Reading, limits: &ForkLimits) {
        let child = now.sample.child;
        self.forked_at_ms = child.map(|_| self.forked_at_ms.unwrap_or(now.sample.at_ms));
        let copied = child.map_or(0, |child| limits.copy / 100 * child.percent_done.min(100));
        // A child reports only after 1024 keys, which may be gigabytes.
        let sent = now.sent.saturating_sub(*self.first_sent.get_or_insert(now.sent));
        self.earned_ms = self.earned_ms.max(copied.max(sent) / SLOWEST_STORAGE);
        let usual_ms = match self.owner {
            Owner::Operator => LONGEST_PAUSE_MS,
            Owner::Backup => self.reader_pause_ms(limits),
        };
        self.has_foreign_pause = now.paused_ms > self.pause.map_or(0, |pause| pause.ms).max(usual_ms);
        self.pause = self.pause.filter(|_| !self.has_foreign_pause);
    }

    /// Pauses the writers, unless a pause is in force that lasts until their next admission.
    fn ensure_pause(&mut self, now: &ForkSample, ms: u64, is_held: bool) -> Vec<Action> {
        let marks = self.is_batched(now) && !std::mem::replace(&mut self.is_marked, true);
        // After a longer silence of the guard, the pause may have run out or have been lifted.
        let is_in_force =
            |pause: Pause| now.at_ms < pause.at_ms + MOMENT_MS && (ms / 2..u64::MAX).contains(&pause.ms);
        if !marks && !is_held && self.pause.is_some_and(is_in_force) {
            return Vec::new();
        }
        self.pause = Some(Pause { at_ms: now.at_ms, ms: self.pause.map_or(ms, |pause| pause.ms.max(ms)) });
        marks.then_some(Action::Mark(true)).into_iter().chain([Action::Pause(ms)]).collect()
    }

    /// Whether the writers have waited for so long that what they have queued is read first.
    fn may_have_queued(&self) -> bool {
        // Batches follow each other too closely to list all clients before each.
        self.admitted.1 >= if self.owner == Owner::Operator { POLL_MS } else { 5 }
    }

    fn admit(&mut self, now: &ForkSample, admit_ms: u64, pause_ms: u64) -> Vec<Action> {
        let (changes, waited_ms) = std::mem::replace(&mut self.admitted, (now.changes, 0));
        self.pause = Some(Pause { at_ms: now.at_ms, ms: pause_ms });
        if !self.is_batched(now) {
            return vec![Action::Admit { admit_ms, pause_ms }];
        }
        let rest_ms = if changes == now.changes { IDLE_MS } else { 1 };
        let rest = (waited_ms == 0).then_some(Action::Sleep(rest_ms));
        rest.into_iter().chain([Action::Release(pause_ms)]).collect()
    }

    /// Whether a fork would go on after the death of the guard, so that writers are never free.
    fn is_batched(&self, now: &ForkSample) -> bool {
        self.owner == Owner::Operator && !now.only_replicates
    }

    /// Returns how long the pause lasts unless it is renewed or lifted, in milliseconds.
    fn pause_ms(&self, now: &ForkSample, limits: &ForkLimits) -> u64 {
        if now.only_replicates {
            return SHORT_PAUSE_MS;
        }
        if self.owner == Owner::Backup {
            return self.reader_pause_ms(limits);
        }
        // Nothing ends the fork of a killed operator, so this pause outlasts the copy, and also the
        // time for which the node keeps the fork of a receiver that has stalled.
        let elapsed_ms = now.at_ms.saturating_sub(self.forked_at_ms.unwrap_or(now.at_ms));
        let remaining_ms = match now.child.map_or(0, |child| child.percent_done.min(100)) {
            0 if elapsed_ms < REPORTED_MS => (limits.copy / ASSUMED_SPEED).max(UNKNOWN_COPY_MS),
            0 => (limits.copy / ASSUMED_SPEED).max(elapsed_ms * 100),
            done => elapsed_ms.max(MOMENT_MS) * (100 - done) / done,
        };
        SLOWDOWN * remaining_ms + u64::from(REPLICATION_TIMEOUT_S) * 1000 + MARGIN_MS
    }

    /// Returns the pause of a guard whose fork ends with its process, or by the dead man's switch.
    fn reader_pause_ms(&self, limits: &ForkLimits) -> u64 {
        (self.owner.fuse_s() * 1000 + MARGIN_MS + fork_ms(limits)).min(LONGEST_PAUSE_MS)
    }
}

/// Returns for how many milliseconds a node does not reply while it forks.
fn fork_ms(limits: &ForkLimits) -> u64 {
    limits.copy / FORK_SPEED
}
