//! Compares the nodes' [ping intervals](crate::model::ping_interval) with what the cluster needs, and tracks since
//! when.

use crate::model::node::one_per_peer_list;
use crate::model::ping_interval::{
    KEEP_SHORT_FOR, PING_OVERDUE_MS, PingHistory, PingIntervals, effective_interval_ms, milliseconds,
};
use crate::model::valkey_config::{NODE_TIMEOUT, PING_INTERVAL};
use crate::model::{Desired, Moment, NodeReport, Observed, Role, Snapshot};

/// How often a node checks which pings are due, in milliseconds (`clusterCron`, Valkey 8.0 to 9.1).
const CRON_MS: i64 = 100;

/// Whether the operator may change the interval.
fn is_managed(spec: &Desired) -> bool {
    !spec.config.contains_key(PING_INTERVAL) && !spec.paused && !spec.deleting
}

/// Returns the node's current interval in milliseconds and the operator's values for it, which suit the low node
/// timeout of a new node. Returns `None` if the operator must leave the interval alone.
pub fn node_intervals(s: &Snapshot, node: &NodeReport) -> Option<(u32, PingIntervals)> {
    if !is_managed(&s.desired) {
        return None;
    }
    let timeout_ms = milliseconds(&node.config, NODE_TIMEOUT)?.min(s.desired.node_timeout_ms());
    Some((effective_interval_ms(&node.config, timeout_ms)?, PingIntervals::new(&s.desired, timeout_ms)))
}

/// Returns the interval in milliseconds that the monitors set on all nodes when one replies late, if any.
pub fn interval_after_late_reply_ms(s: &Snapshot) -> Option<u32> {
    let PingIntervals { short_ms, idle_ms } = PingIntervals::new(&s.desired, s.desired.node_timeout_ms());
    (is_managed(&s.desired) && s.recorded.formation_complete && short_ms < idle_ms).then_some(short_ms)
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

/// Records a pass. `is_changing` says whether its plan had work to do or to wait for.
pub fn record_pings(history: &mut PingHistory, s: &Snapshot, is_changing: bool) {
    let is_unneeded =
        !is_changing && !is_fault_suspected(s) && any_interval(s, |ms, intervals| ms < intervals.idle_ms);
    *history = PingHistory {
        is_changing,
        unneeded_since: is_unneeded.then(|| after_late_reply(s, history.unneeded_since.unwrap_or(s.now))),
        had_long_interval: any_interval(s, |ms, intervals| ms > intervals.short_ms),
        shortened_at: if history.had_long_interval { Some(s.now) } else { history.shortened_at },
    };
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
    reports.filter_map(|node| node_intervals(s, node)).any(|(ms, intervals)| test(ms, intervals))
}
