//! `spec.balance`, validated.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Number of looks at the load in one window.
pub const LOOKS: usize = 5;

/// Windows from the end of one round to the start of the next.
const PAUSE_WINDOWS: i64 = 12;

/// What counts as the load of a shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Measure {
    /// Time of the main thread of its primary, in nanoseconds per second.
    Cpu,
    /// Bytes per second from and to the clients of its primary.
    Traffic,
    /// Bytes of its keys and values.
    Memory,
}

impl Measure {
    /// Whether nodes count it only with `cluster-slot-stats-enabled`.
    pub fn needs_statistics(self) -> bool {
        self != Self::Memory
    }
}

impl Measure {
    /// Returns what a slot is that alone has more of this than a shard should.
    pub fn excess_of_slot(self) -> &'static str {
        match self {
            Self::Cpu | Self::Traffic => "too hot",
            Self::Memory => "too large",
        }
    }
}

impl fmt::Display for Measure {
    /// Writes the noun for a sentence.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Cpu => "CPU time",
            Self::Traffic => "traffic",
            Self::Memory => "data",
        })
    }
}

/// `spec.balance`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BalanceSettings {
    /// What is balanced.
    pub by: Measure,
    /// Whether rounds start. Otherwise they are only shown.
    pub is_automatic: bool,
    /// How far a shard may be above the mean, in percent, from 15 to 100.
    pub tolerance_percent: u16,
    /// How long a shard must be above the tolerance, in milliseconds, from 10 s to a day.
    pub window_ms: i64,
}

impl BalanceSettings {
    /// Returns the time between two looks, in milliseconds.
    pub fn look_interval_ms(&self) -> i64 {
        self.window_ms / i64::try_from(LOOKS).unwrap_or(1)
    }

    /// Returns the time from the end of one round to the start of the next, in milliseconds.
    pub fn pause_ms(&self) -> i64 {
        self.window_ms * PAUSE_WINDOWS
    }
}
