//! Describes what is wrong with a worker's link, and parses that from the command line.

use std::collections::BTreeSet;
use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};

use crate::address::Worker;

/// The lowest and highest rate, in kbit/s. Below the lowest, a single packet takes more than a second.
const RATE_RANGE_KBIT: std::ops::RangeInclusive<u32> = 16..=10_000_000;
/// The shortest time for which a flapping link is up or down. Changing the firewall takes tens of milliseconds.
const MIN_FLAP_PHASE: Duration = Duration::from_millis(100);
/// The longest period of a flapping link.
const MAX_FLAP_PERIOD: Duration = Duration::from_hours(24);

/// The faults of one worker's link. They combine freely, and each applies in both directions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LinkFaults {
    pub(crate) rate: Option<Rate>,
    pub(crate) loss: Option<Loss>,
    pub(crate) flapping: Option<Flapping>,
    /// The workers that this one cannot exchange packets with.
    pub(crate) separated_from: BTreeSet<Worker>,
    /// The Pod's end of each TCP connection whose packets are dropped.
    pub(crate) silent_connections: BTreeSet<SocketAddr>,
}

impl LinkFaults {
    /// Describes each fault in a few words.
    pub(crate) fn descriptions(&self) -> Vec<String> {
        let mut all = Vec::new();
        all.extend(self.rate.map(|rate| format!("slowed to {rate}")));
        all.extend(self.loss.map(|loss| format!("drops {loss}")));
        all.extend(self.flapping.map(|flapping| flapping.to_string()));
        all.extend(self.separated_from.iter().map(|other| format!("separated from {other}")));
        if !self.silent_connections.is_empty() {
            all.push(format!("{} silent connections", self.silent_connections.len()));
        }
        all
    }
}

/// The speed of a link, written like `500kbit`, `2mbit` or `1gbit`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rate {
    kbit: u32,
}

impl Rate {
    /// Returns a rate in Mbit/s, which is at least 1.
    pub const fn mbit(mbit: u8) -> Self {
        Self { kbit: if mbit == 0 { 1000 } else { mbit as u32 * 1000 } }
    }

    pub(crate) fn bytes_per_second(self) -> u32 {
        self.kbit * 125
    }
}

impl FromStr for Rate {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let lowercase = text.to_lowercase();
        let in_unit = |(unit, factor): (&str, u32)| {
            lowercase.strip_suffix(unit)?.parse::<u32>().ok()?.checked_mul(factor)
        };
        match [("kbit", 1), ("mbit", 1000), ("gbit", 1_000_000)].into_iter().find_map(in_unit) {
            Some(kbit) if RATE_RANGE_KBIT.contains(&kbit) => Ok(Self { kbit }),
            _ => {
                Err("write a whole number of kbit, mbit or gbit from 16kbit to 10gbit, such as 2mbit"
                    .to_owned())
            }
        }
    }
}

impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.kbit.is_multiple_of(1000) {
            write!(f, "{}mbit", self.kbit / 1000)
        } else {
            write!(f, "{}kbit", self.kbit)
        }
    }
}

/// The share of packets that a link drops, written like `10%`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    percent: u8,
}

impl Loss {
    /// Returns a share in percent, which is at most 100.
    pub const fn percent(percent: u8) -> Self {
        Self { percent: if percent > 100 { 100 } else { percent } }
    }

    pub(crate) fn probability(self) -> f64 {
        f64::from(self.percent) / 100.0
    }
}

impl FromStr for Loss {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.strip_suffix('%').unwrap_or(text).parse() {
            Ok(percent @ 1..=100) => Ok(Self { percent }),
            _ => Err("write a whole percentage from 1% to 100%, such as 10%".to_owned()),
        }
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}%", self.percent)
    }
}

/// The rhythm of a link that drops all packets at the start of each period.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Flapping {
    pub(crate) down: Duration,
    pub(crate) period: Duration,
}

impl Flapping {
    /// Returns the rhythm of a link that is down for `down` in every `period`.
    ///
    /// # Errors
    /// If the link would hardly be down or up, or the period exceeds a day.
    pub fn new(down: Duration, period: Duration) -> Result<Self> {
        ensure!(down >= MIN_FLAP_PHASE, "the link must be down for at least 0.1 s");
        ensure!(
            period.saturating_sub(down) >= MIN_FLAP_PHASE,
            "the period must be at least 0.1 s longer than the time for which the link is down"
        );
        ensure!(period <= MAX_FLAP_PERIOD, "the period must not exceed a day");
        Ok(Self { down, period })
    }
}

impl fmt::Display for Flapping {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "down for {} s in every {} s", self.down.as_secs_f64(), self.period.as_secs_f64())
    }
}

/// Parses a number of seconds, such as `2`, `0.5` or `20s`.
///
/// # Errors
/// If it is not a number, or is negative.
pub fn parse_seconds(text: &str) -> Result<Duration, String> {
    let seconds = text.strip_suffix('s').unwrap_or(text).parse().ok();
    let duration = seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    duration.ok_or_else(|| "write a number of seconds, such as 2 or 0.5".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_rates() {
        assert_eq!("2Mbit".parse(), Ok(Rate::mbit(2)));
        assert_eq!("500kbit".parse::<Rate>().unwrap().to_string(), "500kbit");
        assert_eq!("10gbit".parse::<Rate>().unwrap().bytes_per_second(), 1_250_000_000);
        for text in ["", "2", "0mbit", "-1mbit", "1.5mbit", "2mb", "15kbit", "11gbit", "5000gbit"] {
            assert!(text.parse::<Rate>().is_err(), "{text}");
        }
    }

    #[test]
    fn parses_losses() {
        assert_eq!("10%".parse(), Ok(Loss::percent(10)));
        assert_eq!("100".parse(), Ok(Loss::percent(100)));
        for text in ["", "0%", "101%", "0.1", "some"] {
            assert!(text.parse::<Loss>().is_err(), "{text}");
        }
    }

    #[test]
    fn flapping_link_is_both_down_and_up() {
        let flapping =
            |down, period| Flapping::new(parse_seconds(down).unwrap(), parse_seconds(period).unwrap());
        assert_eq!(flapping("0.5", "20s").unwrap().to_string(), "down for 0.5 s in every 20 s");
        for (down, period) in [("0", "20"), ("20", "20"), ("21", "20"), ("2", "1e9")] {
            assert!(flapping(down, period).is_err(), "{down} in {period}");
        }
        for text in ["", "-1", "inf", "NaN", "2m"] {
            assert!(parse_seconds(text).is_err(), "{text}");
        }
    }
}
