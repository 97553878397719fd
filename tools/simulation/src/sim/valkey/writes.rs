//! Simulates the conditions under which a primary accepts writes, and its replication history.

use valkey_cluster_operator::model::NodeId;
use valkey_cluster_operator::model::fence::WriteCondition;
use valkey_cluster_operator::model::lost_writes::StreamPosition;

use crate::sim::ticks;
use crate::sim::valkey::{Acknowledgement, Node, Valkey};

/// Bytes of one write in the replication stream.
pub(super) const WRITE_BYTES: u64 = 50;

/// How many milliseconds Valkey may take to notice that a replica's lag exceeds `min-replicas-max-lag`. Until
/// then, the replica still counts towards `min-replicas-to-write`.
const LAG_DETECTION_MS: i64 = 1_900;

impl Valkey {
    /// Records replica acknowledgements. A primary detects a closed link immediately, but detects a
    /// partition only through the growing lag.
    pub(crate) fn record_replica_acks(&mut self, now: i64) {
        let linked = self.nodes.values().filter(|n| n.repl.up);
        let ack_from = |n: &Node| Acknowledgement { ip: n.ip, at: now, offset: n.write_history.end.offset };
        let linked: Vec<_> =
            linked.filter_map(|n| Some((n.repl.partner.clone()?, n.id.clone(), ack_from(n)))).collect();
        for (primary, replica, ack) in linked {
            if let Some(primary) = self.nodes.get_mut(&primary) {
                primary.acknowledged.insert(replica, ack);
            }
        }
        let would_notice_close = |primary: &Node, replica: &NodeId, ip| match self.nodes.get(replica) {
            Some(replica) if self.firewall_resets(&replica.worker, Some(&primary.worker)) => true,
            Some(replica) => self.can_reach(&primary.worker, Some(&replica.worker)) && !replica.is_blocked(),
            None => !self.powered_off_ips.contains(ip) && !self.partitioned.contains(&primary.worker),
        };
        let acks = self.nodes.values().flat_map(|n| n.acknowledged.iter().map(move |(id, ack)| (n, id, ack)));
        let closed =
            acks.filter(|(primary, id, ack)| ack.at < now && would_notice_close(primary, id, &ack.ip));
        for (primary, replica) in closed.map(|(n, id, _)| (n.id.clone(), id.clone())).collect::<Vec<_>>() {
            self.get_mut(&primary).acknowledged.remove(&replica);
        }
    }
}

impl Node {
    /// Whether the node rejects writes with `NOREPLICAS`.
    pub(crate) fn lacks_replicas(&self, now: i64) -> bool {
        let Some(condition) = WriteCondition::in_settings(&self.config).filter(|c| c.lag_s > 0) else {
            return false;
        };
        let max_lag_ticks = ticks(condition.lag_s.cast_signed() * 1000 + LAG_DETECTION_MS);
        let good_replicas = self.acknowledged.values().filter(|ack| now - ack.at < max_lag_ticks).count();
        (good_replicas as u64) < condition.replicas
    }

    /// Whether the node accepts writes to its slots, assuming that a client can reach it.
    pub(crate) fn accepts_writes(&self, now: i64) -> bool {
        self.owns_slots()
            && self.state_ok
            && !self.is_blocked()
            && !self.is_closed()
            && !self.lacks_replicas(now)
    }

    /// Appends a write to the node's replication stream.
    pub(crate) fn record_write(&mut self) {
        self.write_history.end.offset += WRITE_BYTES;
        self.write_history.changes += 1;
    }

    /// Switches to a new replication ID on promotion.
    pub(crate) fn branch_history(&mut self, epoch: u64) {
        let history = &mut self.write_history;
        history.branch = Some(history.end.clone());
        history.end.id = format!("{}@{epoch}", self.id);
    }

    /// Whether the node's replication stream contains this position.
    pub(crate) fn has_written_up_to(&self, position: &StreamPosition) -> bool {
        let history = &self.write_history;
        let mut ends = [&history.end].into_iter().chain(&history.branch);
        ends.any(|end| end.id == position.id && end.offset >= position.offset)
    }

    /// Adopts the primary's replication history. This is a partial sync if the primary has all of this
    /// node's writes.
    pub(crate) fn follow_history(&mut self, primary: &Node) {
        let end = &primary.write_history.end;
        if self.write_history.end == *end {
            return;
        }
        let is_partial = primary.has_written_up_to(&self.write_history.end);
        let history = &mut self.write_history;
        if is_partial {
            history.changes += (end.offset - history.end.offset) / WRITE_BYTES;
        }
        if history.end.id != end.id || !is_partial {
            history.branch = is_partial.then(|| history.end.clone());
        }
        history.end.clone_from(end);
    }
}
