//! Write checker options, with their defaults and validation. A lane is a writer for one key; see
//! [`LaneKind`] for the two kinds.

use std::time::Duration;

use anyhow::{Result, ensure};

use crate::resp::{Access, SLOTS, tag_for};
use crate::topology::AddressMap;

/// Returns how many client lanes a scenario should run. Two are enough to show what an application sees,
/// without taking much CPU from the plain lanes. Returns zero if `copies` replicas must confirm each write
/// (`WAIT`), because the client library does not wait for them.
pub fn client_lanes(copies: u16) -> u16 {
    if copies == 0 { 2 } else { 0 }
}

/// Write checker options. [`Options::new`] sets the defaults.
#[derive(Clone)]
pub struct Options {
    /// Seed nodes, as `host:port`. If a name resolves to several addresses, all of them are used.
    pub seeds: Vec<String>,
    /// How to connect and log in to the nodes.
    pub access: Access,
    /// Maps the endpoints that nodes announce to addresses that this process can reach. Default: no
    /// mapping.
    pub address_map: Option<AddressMap>,
    /// The number of plain lanes, spread evenly over all slots. The default of 12 gives four per
    /// shard in a cluster of three shards.
    pub lanes: u16,
    /// The number of client lanes, also spread evenly. Only their lost writes count towards the limits.
    pub client_lanes: u16,
    /// Writes per second on each lane. The default of 250 is one write every 4 ms, so gaps between
    /// acknowledged writes are measured to within 4 ms.
    pub rate: f64,
    /// How many replicas must confirm a write (`WAIT`) before it counts as acknowledged. With 0, the
    /// primary's reply is enough. With 1, an acknowledged write is on two nodes and is only lost if
    /// both fail.
    pub copies: u16,
    /// The connection and command timeout for plain lanes.
    pub timeout: Duration,
    /// The minimum length of a gap between acknowledged writes for the report to list it.
    pub min_gap: Duration,
    /// The timeout for reading the counters back at the end.
    pub read_back_timeout: Duration,
    /// Whether to leave the counters in the cluster.
    pub keep_keys: bool,
    /// A prefix for all keys, for users whose ACL restricts key patterns. It must not contain `{`,
    /// which would start a hash tag.
    pub key_prefix: String,
    /// Whether the time before a lane's first acknowledged write counts as a gap.
    pub counts_startup_gap: bool,
}

/// The limits that a run must stay within to succeed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Limits {
    /// The longest gap allowed on a plain lane.
    pub max_gap: Option<Duration>,
    /// How many acknowledged writes may be lost.
    pub max_lost: Option<u64>,
    /// How many errors plain lanes may have. Redirects do not count.
    pub max_errors: Option<u64>,
}

impl Options {
    /// Returns the defaults, with these seeds.
    pub fn new(seeds: Vec<String>) -> Self {
        Self {
            seeds,
            access: Access::default(),
            address_map: None,
            lanes: 12,
            client_lanes: 0,
            rate: 250.0,
            copies: 0,
            timeout: Duration::from_millis(250),
            min_gap: Duration::from_millis(10),
            read_back_timeout: Duration::from_secs(10),
            keep_keys: false,
            key_prefix: String::new(),
            counts_startup_gap: true,
        }
    }

    /// Validates the options.
    ///
    /// # Errors
    /// If an option is invalid. The error explains how to fix it.
    pub fn check(&self) -> Result<()> {
        ensure!(!self.seeds.is_empty(), "no seeds: specify at least one node as host:port");
        for seed in &self.seeds {
            let port = seed.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
            ensure!(port.is_some(), "the seed {seed:?} has no port: write it as host:port, e.g. {seed}:6379");
        }
        ensure!(self.lanes > 0, "no plain lanes: at least one is required to check the limits");
        for lanes in [self.lanes, self.client_lanes] {
            ensure!(lanes <= SLOTS, "{lanes} lanes exceed the number of slots ({SLOTS})");
        }
        ensure!(
            self.rate.is_finite() && (0.1..=1000.0).contains(&self.rate),
            "invalid rate of {} writes per second per lane: use 0.1 to 1000, and add lanes for more load",
            self.rate
        );
        ensure!(
            !self.key_prefix.contains('{'),
            "the key prefix must not contain a brace, which starts a hash tag"
        );
        ensure!(!self.timeout.is_zero(), "the timeout must be greater than zero");
        Ok(())
    }

    /// Returns the interval between a lane's writes.
    pub(crate) fn interval(&self) -> Duration {
        Duration::from_secs_f64(1.0 / self.rate)
    }
}

/// The kind of a lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LaneKind {
    /// Uses the write checker's own minimal cluster client. All `Limits` apply.
    Plain,
    /// Uses a client library, as an application would. Only the limit on lost writes applies.
    Client,
}

/// A lane's key and slot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Lane {
    pub kind: LaneKind,
    pub index: u16,
    pub slot: u16,
    pub key: String,
}

impl Lane {
    /// Divides the slots into `count` equal ranges and returns a lane for the middle of each. The keys
    /// contain the run ID, so they are unique per run.
    pub(crate) fn spread(kind: LaneKind, count: u16, prefix: &str, run: &str) -> Vec<Self> {
        let name = match kind {
            LaneKind::Plain => "plain",
            LaneKind::Client => "client",
        };
        (0..count)
            .map(|index| {
                let slot = middle_slot(index, count);
                let key = format!("{prefix}valkey-ledger:{run}:{name}:{index}:{{{}}}", tag_for(slot));
                Self { kind, index, slot, key }
            })
            .collect()
    }
}

fn middle_slot(index: u16, count: u16) -> u16 {
    let slot = (u32::from(index) * 2 + 1) * u32::from(SLOTS) / (u32::from(count) * 2);
    u16::try_from(slot).unwrap_or(SLOTS - 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resp::key_slot;

    #[test]
    fn spreads_lanes_evenly_across_slots() {
        let lanes = Lane::spread(LaneKind::Plain, 12, "app:", "r");
        for third in 0..3_u16 {
            let range = third * 5461..(third + 1) * 5461;
            assert_eq!(lanes.iter().filter(|lane| range.contains(&lane.slot)).count(), 4);
        }
        assert!(lanes.iter().all(|lane| key_slot(&lane.key) == lane.slot && lane.key.starts_with("app:")));
        assert_eq!((middle_slot(0, 1), middle_slot(SLOTS - 1, SLOTS)), (SLOTS / 2, SLOTS - 1));
    }

    #[test]
    fn rejects_invalid_options() {
        let check_with = |change: fn(&mut Options)| {
            let mut options = Options::new(vec!["h:1".into()]);
            change(&mut options);
            options.check().map_err(|error| error.to_string())
        };
        assert_eq!(check_with(|_| ()), Ok(()));
        assert!(check_with(|o| o.seeds.clear()).unwrap_err().contains("host:port"));
        assert!(check_with(|o| o.seeds = vec!["h".into()]).unwrap_err().contains("h:6379"));
        assert!(check_with(|o| o.lanes = 0).is_err());
        assert!(check_with(|o| o.rate = f64::NAN).is_err());
        assert!(check_with(|o| o.timeout = Duration::ZERO).is_err());
    }
}
