//! `spec.balance`, validated.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The number of load samples taken during `window_ms`.
pub const SAMPLES_PER_WINDOW: usize = 5;

/// The pause between rebalancing rounds, in windows.
const PAUSE_WINDOWS: i64 = 12;

/// What counts as the load of a shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Measure {
    /// The primary's main thread time, in nanoseconds per second.
    Cpu,
    /// The primary's client traffic in both directions, in bytes per second.
    Traffic,
    /// The size of the shard's keys and values, in bytes.
    Memory,
}

impl Measure {
    /// Whether this measure requires `cluster-slot-stats-enabled`.
    pub fn needs_statistics(self) -> bool {
        self != Self::Memory
    }
}

impl Measure {
    /// Returns the phrase for a single slot whose load exceeds a whole shard's share.
    pub fn overload_phrase(self) -> &'static str {
        match self {
            Self::Cpu | Self::Traffic => "too hot",
            Self::Memory => "too large",
        }
    }
}

impl fmt::Display for Measure {
    /// Writes the measure's name for use in messages.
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
    /// Whether rebalancing rounds start automatically. Otherwise the imbalance is only reported.
    pub is_automatic: bool,
    /// How far a shard may be above the mean, in percent, from 15 to 100.
    pub tolerance_percent: u16,
    /// How long a shard must stay above the tolerance to trigger rebalancing, in milliseconds, from 10 s to a day.
    pub window_ms: i64,
}

impl BalanceSettings {
    /// Returns the sampling interval, in milliseconds.
    pub fn sample_interval_ms(&self) -> i64 {
        self.window_ms / i64::try_from(SAMPLES_PER_WINDOW).unwrap_or(1)
    }

    /// Returns the pause between rebalancing rounds, in milliseconds.
    pub fn pause_ms(&self) -> i64 {
        self.window_ms * PAUSE_WINDOWS
    }
}
