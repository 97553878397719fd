//! Chooses `cluster-node-timeout` and the timeouts that depend on it.

use super::desired::Desired;

/// Lowest default `cluster-node-timeout` in milliseconds, which is how long a busy primary keeps its
/// role. It exceeds the `busy-reply-threshold` of 5 s, after which a node running a script answers
/// pings again. A higher value would prolong both the writes to a partitioned primary and a failover
/// without the operator.
pub const NODE_TIMEOUT_MS: u32 = 6000;

/// Lowest default timeout for migrating a large key, in milliseconds. It is low because a failover in another shard
/// has to wait for the migration. It is enough because a key that takes longer would not fit on a small node.
const LARGE_KEY_MS: u32 = 2000;

/// Highest default `cluster-node-timeout` in milliseconds. It equals Valkey's own default.
const MAX_DEFAULT_TIMEOUT_MS: u32 = 15_000;

/// Node timeout per GiB of node size, in milliseconds. It is about three times as long as a fork leaves the node
/// unresponsive (30 to 45 ms per GB, measured on Valkey 9.1.2).
const TIMEOUT_MS_PER_GIB: u64 = 125;

/// Node timeout per cluster member, in milliseconds. A node pings every peer at least twice per timeout, so scaling
/// the timeout keeps that at 40 pings per second in a cluster of any size.
const TIMEOUT_MS_PER_NODE: u64 = 50;

/// Returns the `cluster-node-timeout` in milliseconds for nodes of `node_size` bytes.
pub fn node_timeout_ms(spec: &Desired, node_size: u64) -> u32 {
    configured_or_default_ms(spec, node_size, NODE_TIMEOUT_MS)
}

/// Returns the shortest node timeout that the spec can result in, for use before the nodes are observed.
pub fn min_node_timeout_ms(spec: &Desired) -> u32 {
    node_timeout_ms(spec, 0)
}

/// Returns how many milliseconds the migration of a large key may block its source and target. It is computed like
/// the node timeout, but the default may be as low as `LARGE_KEY_MS` instead of `NODE_TIMEOUT_MS`.
pub fn large_key_ms(spec: &Desired, node_size: u64) -> u32 {
    configured_or_default_ms(spec, node_size, LARGE_KEY_MS)
}

/// Returns `cluster-node-timeout` from `spec.config`, or else a default of at least `min_ms` that grows with the
/// node size and the number of members.
fn configured_or_default_ms(spec: &Desired, node_size: u64, min_ms: u32) -> u32 {
    let needed = ((node_size >> 30) * TIMEOUT_MS_PER_GIB).max(spec.members() as u64 * TIMEOUT_MS_PER_NODE);
    let default = u32::try_from(needed).unwrap_or(u32::MAX).clamp(min_ms, MAX_DEFAULT_TIMEOUT_MS);
    spec.config.get("cluster-node-timeout").and_then(|v| v.parse().ok()).unwrap_or(default)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_key_timeout_has_lower_minimum() {
        let spec = Desired::default();
        assert_eq!([1, 32, 64].map(|gib| large_key_ms(&spec, gib << 30)), [2000, 4000, 8000]);
        assert_eq!([1, 32, 64].map(|gib| node_timeout_ms(&spec, gib << 30)), [6000, 6000, 8000]);
        let config = [("cluster-node-timeout".to_owned(), "6000".to_owned())].into();
        assert_eq!(large_key_ms(&Desired { config, ..spec }, 1 << 30), 6000);
    }
}
