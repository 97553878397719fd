//! Simulates the monitors' reaction to a late reply, which shortens the ping interval without a pass.

use valkey_cluster_operator::model::NodeId;
use valkey_cluster_operator::model::ping_interval::KEEP_SHORT_FOR;
use valkey_cluster_operator::model::valkey_config::PING_INTERVAL;

use crate::sim::valkey::Node;
use crate::sim::world::World;

/// The ticks between two heartbeats to a primary. Other nodes are only polled once a second.
const HEARTBEAT_TICKS: i64 = 3;

impl World {
    /// Shortens the ping interval of the nodes that a process reaches, if another node has left it waiting.
    pub(super) fn react_to_late_replies(&mut self, index: usize, is_polling: bool) {
        let process = &self.processes[index];
        let monitored = || self.valkey.nodes.values().filter(|node| process.links.contains(&node.uid));
        let is_asked = |node: &Node| is_polling || (node.owns_slots() && self.now % HEARTBEAT_TICKS == 0);
        let is_silent = |node: &Node| node.is_blocked() || self.gets_no_response_from(process, &node.worker);
        if !monitored().any(|node| is_asked(node) && is_silent(node)) {
            return;
        }
        let is_still_short = process.pings_shortened_at.is_some_and(|at| self.moment() < at + KEEP_SHORT_FOR);
        if let Some(ms) = process.short_ping_interval_ms.filter(|_| !is_still_short) {
            let reached: Vec<NodeId> = monitored()
                .filter(|node| self.can_query(process, node))
                .map(|node| node.id.clone())
                .collect();
            for id in &reached {
                self.valkey.get_mut(id).config.insert(PING_INTERVAL.to_owned(), ms.to_string());
            }
            self.processes[index].pings_shortened_at = Some(self.moment());
        }
        self.processes[index].late_reply_at = Some(self.moment());
    }
}
