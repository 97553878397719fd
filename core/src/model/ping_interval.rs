//! Chooses `cluster-ping-interval`: how long after a pong a node pings that peer again.
//!
//! A node only notices a lost peer by pinging it, but pings are nearly all of an idle cluster's traffic. The interval is
//! therefore *short* during a change or a suspected fault, and *idle* otherwise. See
//! `docs/contribute/design/failover.md`.

use std::collections::BTreeMap;
use std::time::Duration;

use super::desired::Desired;
use super::failover_settings::FailoverMode;
use super::ids::Moment;
use super::node::{NodeReport, Observed, Role, one_per_peer_list};
use super::setting_values::without_quotes;
use super::snapshot::Snapshot;
use super::valkey_config::{NODE_TIMEOUT, PING_INTERVAL};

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

/// How often a node checks which pings are due, in milliseconds (`clusterCron`, Valkey 8.0 to 9.1).
const CRON_MS: i64 = 100;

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

    /// Returns the cluster's values, or `None` if the operator must leave the interval alone.
    pub fn of_cluster(s: &Snapshot) -> Option<Self> {
        let spec = &s.desired;
        let is_managed = !spec.config.contains_key(PING_INTERVAL) && !spec.paused && !spec.deleting;
        is_managed.then(|| Self::new(spec, spec.node_timeout_ms()))
    }

    /// Returns the node's current interval and the operator's values for it, which suit the low node timeout of a new
    /// node. Returns `None` if the operator must leave the interval alone.
    pub fn of_node(s: &Snapshot, node: &NodeReport) -> Option<(u32, Self)> {
        Self::of_cluster(s)?;
        let timeout_ms = milliseconds(&node.config, NODE_TIMEOUT)?.min(s.desired.node_timeout_ms());
        Some((effective_interval_ms(&node.config, timeout_ms)?, Self::new(&s.desired, timeout_ms)))
    }
}

/// Returns the interval in milliseconds that the monitors set on all nodes when one replies late, if any.
pub fn interval_after_late_reply_ms(s: &Snapshot) -> Option<u32> {
    let PingIntervals { short_ms, idle_ms } = PingIntervals::of_cluster(s)?;
    (s.recorded.formation_complete && short_ms < idle_ms).then_some(short_ms)
}

/// Returns the interval in milliseconds that these settings put into effect, if they have a valid one.
pub fn effective_interval_ms(settings: &BTreeMap<String, String>, node_timeout_ms: u32) -> Option<u32> {
    milliseconds(settings, PING_INTERVAL).map(|ms| if ms == 0 { node_timeout_ms / 2 } else { ms })
}

/// Parses a setting in milliseconds, up to 49 days.
pub(super) fn milliseconds(settings: &BTreeMap<String, String>, key: &str) -> Option<u32> {
    let ms: u64 = without_quotes(settings.get(key)?).parse().ok()?;
    Some(u32::try_from(ms).unwrap_or(u32::MAX))
}

/// Whether a node may be failing or cut off: it does not respond, a peer cannot reach it, or its replication
/// link is down or silent.
pub fn is_fault_suspected(s: &Snapshot) -> bool {
    let reports = || s.valkey.nodes.values().filter_map(Observed::reported);
    let has_broken_link = |node: &NodeReport| match &node.role {
        Role::Replica { link, .. } => !link.up || link.is_stalled(),
        Role::Primary { .. } => false,
    };
    s.valkey.nodes.values().any(|node| matches!(node, Observed::Unreachable(_)))
        || reports().any(has_broken_link)
        || one_per_peer_list(reports())
            .flat_map(|node| node.peers.lines().values())
            .any(|peer| !peer.is_reached())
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
    /// Records a pass. `is_changing` says whether its plan had work to do or to wait for.
    pub fn record(&mut self, s: &Snapshot, is_changing: bool) {
        let has_long_interval = any_interval(s, |ms, intervals| ms > intervals.short_ms);
        let is_unneeded =
            !is_changing && !is_fault_suspected(s) && any_interval(s, |ms, intervals| ms < intervals.idle_ms);
        *self = Self {
            is_changing,
            unneeded_since: is_unneeded.then(|| after_late_reply(s, self.unneeded_since.unwrap_or(s.now))),
            had_long_interval: has_long_interval,
            shortened_at: if self.had_long_interval { Some(s.now) } else { self.shortened_at },
        };
    }

    /// Returns when the idle interval is due, if nothing happens until then.
    pub fn idle_at(&self) -> Option<Moment> {
        self.unneeded_since.map(|since| since + KEEP_SHORT_FOR)
    }
}

/// Whether the short interval has not been needed for [`KEEP_SHORT_FOR`].
pub fn is_idle_interval_due(s: &Snapshot) -> bool {
    s.history.pings.unneeded_since.is_some_and(|since| s.now >= after_late_reply(s, since) + KEEP_SHORT_FOR)
}

/// Returns the time of the last late reply, if that is later than `time`. The monitors shorten the interval for it.
fn after_late_reply(s: &Snapshot, time: Moment) -> Moment {
    s.monitors.late_reply_at.map_or(time, |late| late.max(time))
}

/// Whether the nodes' peer lists are as current as they get: every node has had the short interval for long enough that
/// its ping to an unreachable peer is overdue.
pub fn are_pings_current(s: &Snapshot) -> bool {
    let history = &s.history.pings;
    !any_interval(s, |ms, intervals| ms > intervals.short_ms)
        && !history.had_long_interval
        && history.shortened_at.is_none_or(|at| s.now.since(at) >= CRON_MS + PING_OVERDUE_MS)
}

/// Whether some node's interval in milliseconds passes this test against the operator's values.
fn any_interval(s: &Snapshot, test: impl Fn(u32, PingIntervals) -> bool) -> bool {
    let reports = s.valkey.nodes.values().filter_map(Observed::reported);
    reports.filter_map(|node| PingIntervals::of_node(s, node)).any(|(ms, intervals)| test(ms, intervals))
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
