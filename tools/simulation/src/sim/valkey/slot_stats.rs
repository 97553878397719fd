//! Simulates `CLUSTER SLOT-STATS` and the main thread's CPU time.

use valkey_cluster_operator::model::balance::{CommandTime, Reading, SlotStats, mul_div};
use valkey_cluster_operator::model::valkey_config::SLOT_STATISTICS;

use crate::sim::TICK_MS;
use crate::sim::state::demand::WORK;
use crate::sim::valkey::{Node, Valkey};

/// The combined CPU time of all main threads per tick, in microseconds. Equivalent to two CPUs.
const BUSY_US: u64 = 200_000;

/// The part of [`BUSY_US`] that appears in slot statistics, which exclude I/O, in microseconds.
const COMMANDS_US: u64 = BUSY_US / 4;

/// The total client traffic per tick, in bytes.
const NETWORK_BYTES: u64 = 7_000_000;

impl Valkey {
    /// Adds one tick of client demand to each serving primary's counters.
    pub(crate) fn serve_demand(&mut self) {
        let Some(demand) = &self.demand else { return };
        for node in self.nodes.values_mut() {
            node.counters.set_owned_slots(&node.slots);
            if node.owns_slots() && node.state_ok && !node.is_blocked() {
                let has_statistics = node.has_statistics();
                node.counters.count_work(demand, has_statistics);
            }
        }
    }

    /// Returns the counters that a node reports.
    pub(crate) fn reading(&self, node: &Node, now: i64) -> Reading {
        let (has_statistics, load) = (node.has_statistics(), self.load.unwrap_or_default());
        let value_count = self.load.map_or(0, |load| node.memory.data / load.value_bytes);
        let (total_share, mut cumulative_share, mut cumulative_keys) = (load.data_share(&node.slots), 0, 0);
        // Spread the load's keys over the slots by data share. Differences of running totals avoid losing
        // keys to rounding.
        let slot_stats = |slot| {
            cumulative_share += load.data_share_of_slot(slot);
            let previous_keys =
                std::mem::replace(&mut cumulative_keys, value_count * cumulative_share / total_share);
            let work = has_statistics.then(|| node.counters.of(slot));
            SlotStats {
                slot,
                keys: cumulative_keys - previous_keys + u64::from(node.data.contains_key(&slot)),
                cpu_us: work.map(|work| work * COMMANDS_US / WORK),
                network_bytes: work.map(|work| mul_div(work, NETWORK_BYTES, WORK)),
            }
        };
        Reading {
            node: node.id.clone(),
            at_us: (now * TICK_MS * 1000).unsigned_abs(),
            busy_us: Some(mul_div(node.counters.busy, BUSY_US, WORK)),
            commands: CommandTime::default(),
            data: node.reported_memory(self.load).data,
            slots: node.slots.iter().map(slot_stats).collect(),
        }
    }
}

impl Node {
    /// Whether slot statistics are enabled.
    pub(crate) fn has_statistics(&self) -> bool {
        self.has_setting(SLOT_STATISTICS, "yes")
    }

    /// Whether this Valkey version crashes after a failover if slot statistics are enabled.
    pub(crate) fn crashes_with_statistics(&self) -> bool {
        matches!((self.version.major, self.version.minor, self.version.patch), (8, 0, ..=2) | (8, 1, 0))
    }
}
