//! Judges whether a *follower*, which is a replica or the journal Pod, keeps up with a primary.
//!
//! No single reading changes a verdict for the worse. A burst of writes, a fork or a slow command delays a follower for
//! a moment, so only time between consecutive readings counts.

use std::time::Duration;

use super::ids::Moment;
use super::offset_log::Lag;

/// A follower with less lag than this many milliseconds has caught up.
const CAUGHT_UP_MS: i64 = 1_000;
/// The least lag of a lagging follower, in milliseconds.
const LAGGING_MS: i64 = 3_000;
/// How long a follower must fail to catch up before it is lagging.
const LAGGING_AFTER: Duration = Duration::from_secs(5);
/// The most time that counts between two readings. Passes are at most 2 s apart while a follower is behind, so a longer
/// gap means that the operator or a node has stalled.
const MAX_GAP: Duration = Duration::from_millis(2500);

/// The verdict on a follower, from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum Standing {
    /// It has caught up, or did so a few seconds ago.
    #[default]
    InSync,
    /// It has not caught up since it last connected, or it is disconnected.
    Joining,
    /// It was in sync, and has fallen behind while it was connected.
    Lagging,
    /// It is not catching up, and nothing but its worker, the network or the write rate explains that.
    Stuck,
}

/// The state of a follower's connection to its primary.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Connection {
    /// It receives the stream.
    Up,
    /// It is open, but not even heartbeats arrive.
    Stalled,
    /// It is closed, or a full sync is running.
    Down,
}

/// What one pass knows about a follower.
#[derive(Clone, Copy, Debug)]
pub struct Reading {
    /// The time of the pass.
    pub at: Moment,
    /// Its connection.
    pub connection: Connection,
    /// How much of the stream it has, in bytes.
    pub offset: u64,
    /// Its lag.
    pub lag: Lag,
    /// Whether the lag may be arbitrarily larger, because the primary has not been observed for long enough.
    pub may_lag_more: bool,
    /// Whether something that passes by itself, such as a full sync, explains any lag.
    pub is_excused: bool,
    /// The number of the primary's forks since startup.
    pub forks: u64,
}

/// What is remembered about a follower.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Follower {
    /// The verdict.
    pub standing: Standing,
    /// Its connection at the last reading.
    pub connection: Connection,
    /// How much of the stream it had at the last reading, in bytes.
    pub offset: u64,
    /// Its lag at the last reading.
    pub lag: Lag,
    /// The number of the primary's forks when the follower was first seen or last caught up.
    pub forks_before: u64,
    read_at: Moment,
    /// For how long it has not caught up.
    behind_for: Duration,
    trial: Trial,
}

/// A period in which a follower that is behind has to gain on its primary.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Trial {
    elapsed: Duration,
    /// The lag at its start, in bytes.
    bytes: u64,
}

impl Follower {
    /// Returns the record of a follower that is seen for the first time, and presumed to have this standing.
    pub fn new(standing: Standing, reading: &Reading) -> Self {
        Self {
            standing,
            connection: reading.connection,
            offset: reading.offset,
            lag: reading.lag,
            forks_before: reading.forks,
            read_at: reading.at,
            behind_for: Duration::ZERO,
            trial: Trial { elapsed: Duration::ZERO, bytes: reading.lag.bytes },
        }
    }

    /// Whether it was connected and less than a second behind at the last reading.
    pub fn is_caught_up(&self) -> bool {
        self.standing == Standing::InSync && self.connection == Connection::Up && self.lag.ms < CAUGHT_UP_MS
    }

    /// Returns how long it has been behind without an excuse, or since it last gained on its primary.
    pub fn unexcused(&self) -> Duration {
        self.trial.elapsed
    }

    /// Returns the record after another reading. A follower that does not cut its lag by a tenth in `limit` is stuck.
    #[must_use]
    pub fn after(&self, reading: &Reading, limit: Duration) -> Self {
        let caught_up = Self::new(Standing::InSync, reading);
        if caught_up.is_caught_up() && (self.standing == Standing::InSync || !reading.may_lag_more) {
            return caught_up;
        }
        let gap = reading.at.duration_since(self.read_at).min(MAX_GAP);
        let elapsed = if self.is_caught_up() { Duration::ZERO } else { gap };
        let behind_for = self.behind_for + elapsed;
        let mut trial = Trial { elapsed: self.trial.elapsed + elapsed, ..self.trial };
        // The offset that a follower reports during a full sync may belong to another stream.
        if self.connection == Connection::Down && self.trial.elapsed.is_zero() {
            trial.bytes = trial.bytes.max(reading.lag.bytes);
        }
        let has_gained = trial.elapsed >= limit
            && reading.connection == Connection::Up
            && reading.lag.bytes < trial.bytes - trial.bytes / 10;
        if self.is_caught_up() || reading.is_excused || has_gained {
            trial = caught_up.trial;
        }
        let is_far_behind = reading.connection == Connection::Stalled || reading.lag.ms >= LAGGING_MS;
        let standing = if trial.elapsed >= limit {
            Standing::Stuck
        } else if reading.connection == Connection::Down {
            Standing::Joining
        } else if self.standing == Standing::InSync && behind_for >= LAGGING_AFTER && is_far_behind {
            Standing::Lagging
        } else {
            Standing::InSync
        };
        // A lag of a second or two is no reason to move a follower that still counts as in sync.
        if self.standing == Standing::InSync && standing == Standing::Stuck && !is_far_behind {
            return Self { behind_for, ..caught_up };
        }
        let standing = standing.max(self.standing);
        Self { standing, forks_before: self.forks_before, behind_for, trial, ..caught_up }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Feeds one reading per second to an in-sync follower, and returns the initial of each verdict. A reading is the
    /// lag in seconds, `-` for a closed connection, or `s` for a full sync.
    fn verdicts(readings: &str) -> String {
        let reading = |(second, word): (i64, &str)| {
            let lag_s: u32 = word.parse().unwrap_or(0);
            Reading {
                at: Moment(second * 1000),
                connection: if word.parse::<u32>().is_ok() { Connection::Up } else { Connection::Down },
                offset: 0,
                lag: Lag { ms: i64::from(lag_s) * 1000, bytes: u64::from(lag_s) * 1000 },
                may_lag_more: false,
                is_excused: word == "s",
                forks: 0,
            }
        };
        let mut follower = Follower::new(Standing::InSync, &reading((0, "0")));
        let verdict = |reading: Reading| {
            follower = follower.after(&reading, Duration::from_secs(8));
            format!("{:?}", follower.standing).remove(0)
        };
        (1..).zip(readings.split(' ')).map(reading).map(verdict).collect()
    }

    #[test]
    fn bursts_and_slow_commands_change_nothing() {
        assert_eq!(verdicts("1 2 3 4 0 9 0 1 2 3 4 0"), "IIIIIIIIIIII");
        assert_eq!(verdicts("2 2 2 2 2 2 2 2 2 2 2 2"), "IIIIIIIIIIII");
    }

    #[test]
    fn growing_lag_is_lagging_and_then_stuck_until_it_ends() {
        assert_eq!(verdicts("1 2 3 4 5 6 7 8 9 2 1 0"), "IIIIILLLSSSI");
    }

    #[test]
    fn closed_connection_gets_stuck() {
        assert_eq!(verdicts("- - - - - - - - - 0"), "JJJJJJJJSI");
    }

    #[test]
    fn long_sync_and_catching_up_are_not_stuck() {
        assert_eq!(verdicts("s s s s s s s s s s 90 80 70 60 50 40 30 20 10 5 0"), "JJJJJJJJJJJJJJJJJJJJI");
    }
}
