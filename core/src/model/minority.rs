//! How long a primary that has lost the majority can keep accepting writes.
//!
//! Its node timeout starts at its own first unanswered ping, up to one ping interval after the partition
//! (`clusterCron`, Valkey 8.0 to 9.1). The operator cannot shorten the interval of a node that it does not reach.

use super::desired::Desired;
use super::fence::SUSPENDED_TIMEOUT_MS;
use super::node::{NodeReport, Observed};
use super::node_timeout::min_node_timeout_ms;
use super::ping_interval::{PingIntervals, effective_interval_ms, milliseconds};
use super::snapshot::{RecordedState, Snapshot};
use super::valkey_config::NODE_TIMEOUT;

/// Milliseconds for two runs of `clusterCron` on a busy node: one sends the ping, and one notices the timeout.
const MARGIN_MS: i64 = 750;

/// With `Safe`, a lost primary's replicas pause writes from this many milliseconds before the node timeout, in case
/// Valkey elects one. An earlier pause would delay replication if the primary returned.
const PAUSE_LEAD_MS: i64 = 3_500;

/// Returns the milliseconds after which a primary that has lost the majority rejects writes, with the longest node
/// timeout and ping interval that it can have.
pub fn stops_after_ms(s: &Snapshot) -> i64 {
    stop_ms_for_spec(&s.desired, s.desired.node_timeout_ms()).max(s.recorded.minority_timeout_ms)
}

/// Returns that time for the spec and for the settings of the responding nodes, which is what gets recorded. A node
/// whose timeout is suspended is fenced instead.
pub fn current_stop_ms(s: &Snapshot) -> i64 {
    let for_spec = stop_ms_for_spec(&s.desired, s.desired.node_timeout_ms());
    let for_node = |node: &NodeReport| {
        let timeout_ms = milliseconds(&node.config, NODE_TIMEOUT).filter(|ms| *ms != SUSPENDED_TIMEOUT_MS)?;
        Some(stop_ms(timeout_ms, effective_interval_ms(&node.config, timeout_ms)?))
    };
    s.valkey.nodes.values().filter_map(Observed::reported).filter_map(for_node).fold(for_spec, i64::max)
}

/// Like [`stops_after_ms`], for use before the nodes are observed.
pub fn expected_stop_ms(spec: &Desired, recorded: &RecordedState) -> i64 {
    stop_ms_for_spec(spec, min_node_timeout_ms(spec)).max(recorded.minority_timeout_ms)
}

/// Returns how many milliseconds after the loss of a primary its replicas start to pause writes.
pub fn pause_after_ms(s: &Snapshot) -> i64 {
    i64::from(s.desired.node_timeout_ms()) - PAUSE_LEAD_MS
}

/// Returns the length in milliseconds of a pause that lasts from then until the primary has stopped.
pub fn longest_pause_ms(s: &Snapshot) -> i64 {
    stops_after_ms(s) - pause_after_ms(s)
}

fn stop_ms_for_spec(spec: &Desired, node_timeout_ms: u32) -> i64 {
    let idle_ms = PingIntervals::new(spec, node_timeout_ms).idle_ms;
    stop_ms(node_timeout_ms, effective_interval_ms(&spec.config, node_timeout_ms).unwrap_or(idle_ms))
}

fn stop_ms(node_timeout_ms: u32, ping_interval_ms: u32) -> i64 {
    i64::from(ping_interval_ms) + i64::from(node_timeout_ms) + MARGIN_MS
}
