//! Chooses `cluster-ping-interval`: how long after a pong a node pings that peer again.
//!
//! A node only notices a lost peer by pinging it, but pings are nearly all of an idle cluster's traffic. The interval
//! is therefore *short* during a change or a suspected fault, and *idle* otherwise. See
//! `docs/contribute/design/failover.md`.

use std::collections::BTreeMap;
use std::time::Duration;

use super::desired::Desired;
use super::failover_settings::FailoverMode;
use super::ids::Moment;
use super::setting_values::without_quotes;
use super::valkey_config::PING_INTERVAL;

/// The shortest interval in milliseconds. At this rate, peers already have an unanswered ping to a lost primary by the
/// time the operator notices the loss.
const SHORTEST_MS: u32 = 250;

/// The short interval grows by this many milliseconds per node, so that each node sends at most 40 pings per second.
const SHORT_MS_PER_NODE: u32 = 25;

/// The longest interval with `Safe`, in milliseconds. Valkey's own election can end this long, and two runs of
/// `clusterCron`, before an isolated primary stops.
const LONGEST_SAFE_MS: u32 = 800;

/// A ping is overdue after this many milliseconds; a reply normally takes less than 1 ms. TCP retransmits with
/// exponential backoff, so a message that has waited this long may wait as long again after the network recovers.
pub const PING_OVERDUE_MS: i64 = 250;

/// How long the interval stays short after it was last needed.
pub const KEEP_SHORT_FOR: Duration = Duration::from_secs(10);

/// The operator's two values for the interval, in milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PingIntervals {
    /// During a change or a suspected fault. Nodes start with this value.
    pub short_ms: u32,
    /// In a settled cluster. It is at most Valkey's own default, half the node timeout.
    pub idle_ms: u32,
}

impl PingIntervals {
    /// Returns the values for nodes with this `cluster-node-timeout`.
    pub fn new(spec: &Desired, node_timeout_ms: u32) -> Self {
        let limit_ms = if spec.failover.mode == FailoverMode::Safe { LONGEST_SAFE_MS } else { u32::MAX };
        let idle_ms = limit_ms.min(node_timeout_ms / 2);
        let members = u32::try_from(spec.members()).unwrap_or(u32::MAX);
        Self { short_ms: members.saturating_mul(SHORT_MS_PER_NODE).max(SHORTEST_MS).min(idle_ms), idle_ms }
    }
}

/// Returns the interval in milliseconds that these settings put into effect, if they have a valid one.
pub fn effective_interval_ms(settings: &BTreeMap<String, String>, node_timeout_ms: u32) -> Option<u32> {
    milliseconds(settings, PING_INTERVAL).map(|ms| if ms == 0 { node_timeout_ms / 2 } else { ms })
}

/// Parses a setting in milliseconds, up to 49 days.
pub(crate) fn milliseconds(settings: &BTreeMap<String, String>, key: &str) -> Option<u32> {
    let ms: u64 = without_quotes(settings.get(key)?).parse().ok()?;
    Some(u32::try_from(ms).unwrap_or(u32::MAX))
}

/// What earlier passes have seen of the nodes' intervals.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PingHistory {
    /// Whether the last plan had work to do or to wait for.
    pub is_changing: bool,
    /// Since when some node has pinged more often than needed.
    pub unneeded_since: Option<Moment>,
    /// Whether some node's interval was longer than the short one.
    pub had_long_interval: bool,
    /// When the last such node was first seen with the short interval.
    pub shortened_at: Option<Moment>,
}

impl PingHistory {
    /// Returns when the idle interval is due, if nothing happens until then.
    pub fn idle_at(&self) -> Option<Moment> {
        self.unneeded_since.map(|since| since + KEEP_SHORT_FOR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn intervals_ms(mode: FailoverMode, shards: u16, node_timeout_ms: u32) -> (u32, u32) {
        let mut spec = Desired { shards, replicas: 1, ..Desired::default() };
        spec.failover.mode = mode;
        let PingIntervals { short_ms, idle_ms } = PingIntervals::new(&spec, node_timeout_ms);
        (short_ms, idle_ms)
    }

    #[test]
    fn short_interval_grows_with_the_cluster_up_to_the_idle_one() {
        let sizes = [(3, 6000), (15, 6000), (15, 500), (500, 15_000)];
        assert_eq!(
            sizes.map(|(shards, timeout_ms)| intervals_ms(FailoverMode::Fast, shards, timeout_ms)),
            [(250, 3000), (750, 3000), (250, 250), (7500, 7500)]
        );
    }

    #[test]
    fn safe_never_exceeds_800_ms() {
        let sizes = [(3, 6000), (500, 15_000)];
        assert_eq!(
            sizes.map(|(shards, timeout_ms)| intervals_ms(FailoverMode::Safe, shards, timeout_ms)),
            [(250, 800), (800, 800)]
        );
    }
}
