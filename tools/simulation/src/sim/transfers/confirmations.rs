//! Decides which stored writes `WAITAOF` confirms, using the real journal's logic.

use valkey_cluster_operator::model::fence::WriteCondition;
use valkey_cluster_operator::model::lost_writes::StreamPosition;
use valkey_cluster_operator::model::transfer::journal::{ConfirmationPolicy, Replica, Replicas};
use valkey_cluster_operator::model::valkey_config::REPLICATION_TIMEOUT_S;

use crate::sim::valkey::Node;
use crate::sim::world::World;
use crate::sim::{TICK_MS, ticks};

impl World {
    /// Returns a primary's replica information as the journal would read it.
    pub(super) fn replicas_of(&self, primary: &Node) -> Replicas {
        let timeout = ticks(i64::from(REPLICATION_TIMEOUT_S) * 1000);
        let online = primary.acknowledged.values().filter(|ack| self.now - ack.at < timeout);
        let lag_s = |at: i64| ((self.now - at) * TICK_MS / 1000).unsigned_abs();
        Replicas {
            online: online
                .map(|ack| Replica { ip: ack.ip, offset: ack.offset, lag_s: lag_s(ack.at) })
                .collect(),
            confirm_policy: ConfirmationPolicy::in_settings(&primary.config),
            condition: WriteCondition::in_settings(&primary.config).expect("every node has these settings"),
        }
    }

    /// Confirms a stream's writes up to the offset `until`. Returns whether any write was newly
    /// confirmed.
    pub(super) fn confirm_writes(&mut self, id: &str, until: u64) -> bool {
        let mut nodes = self.valkey.nodes.values();
        let Some(primary) = nodes.find(|n| n.replica_of.is_none() && n.write_history.end.id == id) else {
            return false;
        };
        // A shard that is closed to clients for a restore has no client waiting for a confirmation.
        if primary.is_closed() || !self.replicas_of(primary).allow_acknowledgement() {
            return false;
        }
        self.checks.links.confirmed_offsets.insert(id.to_owned(), until);
        let (journal, mut writes) = (&self.transfers.journal, Vec::new());
        for (slot, value) in journal.state_at(id, until).into_iter().flatten() {
            // The key may have been flushed or moved since.
            if primary.data.get(slot) < Some(value) {
                continue;
            }
            if let Some(offset) = journal.last_write_to(*slot, id, until) {
                writes.push((*slot, *value, StreamPosition { id: id.to_owned(), offset }));
            }
        }
        let mut has_new = false;
        for (slot, value, position) in writes {
            has_new |= self.record_confirmed_write(slot, value, position);
        }
        has_new
    }
}
