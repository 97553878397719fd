//! Simulates the size of the replication stream: the backlog, the output buffers of stalled replicas,
//! and whether a partial sync is possible.
//!
//! In runs without a load, the streams stay empty.

use valkey_cluster_operator::model::NodeId;
use valkey_cluster_operator::model::valkey_config::BACKLOG;

use crate::sim::state::memory::ReplicaLink;
use crate::sim::ticks;
use crate::sim::valkey::{Node, Valkey};

/// Milliseconds after which a primary disconnects an unresponsive replica (`repl-timeout`).
const TIMEOUT_MS: i64 = 20_000;

impl Node {
    /// Whether a partial sync is possible: this node still buffers every write that the replica lacks,
    /// and the replica has not diverged.
    pub(crate) fn can_partial_sync(&self, replica: &Node) -> bool {
        let (own, requested) = (&self.stream, replica.stream.at);
        let is_prefix = requested.id == own.at.id
            || (requested.id == own.previous_end.id && requested.offset <= own.previous_end.offset);
        let is_buffered = requested.offset + self.numeric_setting(BACKLOG) >= own.at.offset
            || own.replica_links.get(&replica.id).is_some_and(|link| link.sent <= requested.offset);
        requested.offset.max(own.at.offset) == 0 || (is_prefix && is_buffered)
    }
}

impl Valkey {
    /// Records how far each replica has read, and disconnects replicas that are gone or have timed out.
    pub(crate) fn update_replica_links(&mut self, now: i64) {
        let active_links = self.nodes.values().filter(|n| n.repl.up).filter_map(|n| {
            let link = ReplicaLink { ip: n.ip, sent: n.stream.at.offset, last_heard_at: now };
            Some((n.repl.partner.clone()?, n.id.clone(), link))
        });
        for (source, replica, link) in active_links.collect::<Vec<_>>() {
            if let Some(source) = self.nodes.get_mut(&source) {
                source.stream.replica_links.insert(replica, link);
            }
        }
        // A primary notices at once that a replica follows another node or has exited. If the replica has
        // only stalled or its worker has lost power, the link stays open until the timeout.
        self.close_links(|valkey, source, id, link| match valkey.nodes.get(id) {
            Some(replica) if replica.repl.partner.as_ref() == Some(&source.id) => false,
            _ if now - link.last_heard_at > ticks(TIMEOUT_MS) => true,
            Some(replica) => replica.replica_of.as_ref() != Some(&source.id),
            None => !valkey.powered_off_ips.contains(&link.ip),
        });
    }

    fn close_links(&mut self, should_close: impl Fn(&Self, &Node, &NodeId, &ReplicaLink) -> bool) {
        let links =
            self.nodes.values().flat_map(|n| n.stream.replica_links.iter().map(move |(id, f)| (n, id, f)));
        let to_close = links.filter(|(source, id, link)| should_close(self, source, id, link));
        for (source, id) in
            to_close.map(|(source, id, _)| (source.id.clone(), id.clone())).collect::<Vec<_>>()
        {
            self.get_mut(&source).stream.replica_links.remove(&id);
        }
    }

    /// Closes the links whose buffers exceed the hard limit of `client-output-buffer-limit`.
    pub(crate) fn close_overflowing_links(&mut self, source: &NodeId, now: i64) {
        let node = self.get_mut(source);
        let oldest = node.stream.at.offset.saturating_sub(node.replica_buffer_limit());
        let behind = node.stream.replica_links.iter().filter(|(_, link)| link.sent < oldest);
        for replica in behind.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.get_mut(source).stream.overflows += 1;
            self.disconnect(source, &replica, now);
        }
    }

    /// Disconnects all of a primary's replicas and overflows its backlog with writes.
    pub(crate) fn overflow_backlog(&mut self, source: &NodeId, now: i64) {
        for replica in self.nodes[source].stream.replica_links.keys().cloned().collect::<Vec<_>>() {
            self.disconnect(source, &replica, now);
        }
        let node = self.get_mut(source);
        node.stream.at.offset += 2 * node.numeric_setting(BACKLOG);
    }

    /// Closes a replication link at both ends.
    pub(crate) fn disconnect(&mut self, source: &NodeId, replica: &NodeId, now: i64) {
        self.get_mut(source).stream.replica_links.remove(replica);
        if let Some(node) = self.nodes.get_mut(replica).filter(|n| n.repl.partner.as_ref() == Some(source)) {
            node.link_lost(now);
        }
    }
}
