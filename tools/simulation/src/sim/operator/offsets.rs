//! Simulates how the node monitors sample each primary's replication offset, and request a pass for a replica that
//! is behind.

use valkey_cluster_operator::model::offset_log::OffsetSample;

use crate::sim::world::World;

/// The number of samples that a monitor keeps.
const MAX_SAMPLES: usize = 8;

/// A monitor requests a pass if a replica has not acknowledged a write of this age, in milliseconds.
const ACKNOWLEDGED_WITHIN_MS: i64 = 1_500;

impl World {
    /// Samples the nodes that a process has just polled.
    pub(super) fn sample_offsets(&mut self, index: usize) {
        let (at, process) = (self.moment(), &mut self.processes[index]);
        process.offsets.retain(|uid, _| self.kube.by_uid(uid).is_some());
        for node in self.valkey.nodes.values().filter(|node| process.links.contains(&node.uid)) {
            let (offset, changes) = (node.write_history.end.offset, node.write_history.changes);
            let samples = process.offsets.entry(node.uid.clone()).or_default();
            if node.replica_of.is_some() || samples.last().is_some_and(|last| offset < last.offset) {
                samples.clear();
                continue;
            }
            if samples.last().is_none_or(|last| last.changes != changes) {
                samples.push(OffsetSample { at, offset, changes });
                samples.drain(..samples.len().saturating_sub(MAX_SAMPLES));
            }
            let due = samples.iter().rfind(|sample| at.since(sample.at) >= ACKNOWLEDGED_WITHIN_MS);
            if due.is_some_and(|due| node.acknowledged.values().any(|ack| ack.offset < due.offset)) {
                let operator = &mut self.operators[index];
                operator.next_pass = operator.next_pass.min(self.now);
            }
        }
    }
}
