//! Computes the load per slot from two readings of a primary's counters. Does no I/O.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::Value;
use valkey_cluster_core::model::{SLOTS, Shard};

/// The number of slots in one query. Reading them all at once would block a node for over 10 ms.
const SLOTS_PER_QUERY: u16 = 1024;

/// The load of one slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SlotLoad {
    /// The slot number.
    pub slot: u16,
    /// The shard that owns the slot.
    pub shard: Shard,
    /// CPU time spent on the slot's commands, in nanoseconds per second.
    pub cpu: u64,
    /// Network traffic in both directions, in bytes per second.
    pub traffic: u64,
    /// Number of keys in the slot.
    pub keys: u64,
}

/// The `CLUSTER SLOT-STATS` counters, keyed by slot and counter name.
type Counters = BTreeMap<u16, BTreeMap<String, u64>>;

/// Returns the commands that read the counters of all of a node's slots.
pub fn slot_queries() -> impl Iterator<Item = String> {
    let firsts = (0..SLOTS).step_by(SLOTS_PER_QUERY.into());
    firsts.map(|first| format!("cluster slot-stats slotsrange {first} {}", first + SLOTS_PER_QUERY - 1))
}

/// Computes the load from two `CLUSTER SLOT-STATS` replies in JSON; `None` if either is an error.
pub fn load_between(shard: Shard, (before, after): (&str, &str), elapsed: Duration) -> Option<Vec<SlotLoad>> {
    let (before, after) = (parse_counters(before)?, parse_counters(after)?);
    let elapsed_ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX).max(1);
    let mut loads = Vec::new();
    for (slot, now) in &after {
        let Some(then) = before.get(slot) else { continue };
        let read = |counters: &BTreeMap<String, u64>, name: &str| counters.get(name).copied().unwrap_or(0);
        let rate = |name| read(now, name).saturating_sub(read(then, name)).saturating_mul(1000) / elapsed_ms;
        loads.push(SlotLoad {
            slot: *slot,
            shard,
            cpu: rate("cpu-usec").saturating_mul(1000),
            traffic: rate("network-bytes-in").saturating_add(rate("network-bytes-out")),
            keys: read(now, "key-count"),
        });
    }
    Some(loads)
}

fn parse_counters(reply: &str) -> Option<Counters> {
    let slots: Vec<(u16, Vec<Value>)> = serde_json::from_str(reply).ok()?;
    let counter = |pair: &[Value]| Some((pair.first()?.as_str()?.to_owned(), pair.get(1)?.as_u64()?));
    Some(
        slots
            .into_iter()
            .map(|(slot, fields)| (slot, fields.chunks(2).filter_map(counter).collect()))
            .collect(),
    )
}
