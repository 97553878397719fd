//! Samples slot load directly from the primaries, for users without access to the operator.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use serde_json::Value;
use valkey_cluster_core::api::ValkeyCluster;
use valkey_cluster_core::model::Shard;

use crate::connection::Connection;
use crate::in_pod::Nodes;

/// Time between the two readings of the slot counters from which the load is computed.
pub const SAMPLE_INTERVAL: Duration = Duration::from_secs(3);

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

/// Returns the load of all slots.
///
/// # Errors
/// If a primary cannot be queried.
pub async fn sample_slots(connection: &Connection, cluster: &ValkeyCluster) -> Result<Vec<SlotLoad>> {
    let nodes = &Nodes::as_operator(connection, cluster).await;
    let topology = cluster.status.iter().flat_map(|status| &status.topology);
    let primaries =
        topology.filter_map(|t| Some((Shard(t.shard.try_into().ok()?), &t.primary.as_ref()?.pod)));
    let sample = |(shard, pod)| sample_primary(nodes, shard, String::as_str(pod));
    let slots = try_join_all(primaries.map(sample)).await?.concat();
    ensure!(!slots.is_empty(), "the status lists no primary with slots");
    Ok(slots)
}

async fn sample_primary(nodes: &Nodes, shard: Shard, pod: &str) -> Result<Vec<SlotLoad>> {
    let command = ["-2", "--json", "cluster", "slot-stats", "slotsrange", "0", "16383"];
    let began = Instant::now();
    let before = nodes.query(pod, &command).await?;
    tokio::time::sleep(SAMPLE_INTERVAL).await;
    let elapsed = began.elapsed();
    let after = nodes.query(pod, &command).await?;
    load_between(shard, (&before, &after), elapsed).with_context(|| {
        format!(
            "{pod} rejected CLUSTER SLOT-STATS; if the default user is restricted, the plugin \
             requires permission to get secrets"
        )
    })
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
