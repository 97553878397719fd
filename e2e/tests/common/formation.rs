//! Forms a test cluster from local processes, using only Valkey commands, as quickly as Valkey allows.
//!
//! It deliberately shares no code with the operator. The write checker and the cluster check verify the
//! operator, so their own tests must not depend on it.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;
use testkit::valkey::start_formation;

use super::call_node;
use super::shape::ClusterShape;
use ledger::cluster_check::{ClusterCheck, Expected};
use ledger::resp::Access;

/// Timeout for formation, which takes half a second on an idle machine plus Valkey's 2 s startup delay.
const FORMATION_TIMEOUT: Duration = Duration::from_secs(30);
/// The node timeout during formation. A new primary waits for this long before it serves, but never less than
/// 500 ms.
const INITIAL_NODE_TIMEOUT_MS: &str = "500";
/// The setting that keeps a replica from starting an election.
const NO_FAILOVER_SETTING: &str = "cluster-replica-no-failover";

/// Forms the nodes into a cluster with the given topology, and restores `cluster-node-timeout`.
pub(crate) async fn form_cluster(nodes: &[SocketAddr], shape: ClusterShape) -> Result<()> {
    let mut timeouts = Vec::new();
    for &node in nodes {
        let reply = call_node(node, &["CONFIG", "GET", "cluster-node-timeout"]).await;
        timeouts.push(reply.items().unwrap()[1].text().unwrap().to_owned());
        // Disable failover, since with such a short timeout a brief stall would demote a primary.
        call_node(
            node,
            &["CONFIG", "SET", NO_FAILOVER_SETTING, "yes", "cluster-node-timeout", INITIAL_NODE_TIMEOUT_MS],
        )
        .await;
    }
    let ranges: Vec<_> = (0..shape.shards).map(|shard| shape.slots(shard)).collect();
    start_formation(nodes, &ranges);
    let expected =
        Expected { shards: Some(shape.shards), replicas: Some(shape.replicas), node_timeout_ms: None };
    ClusterCheck::wait(&Access::default(), nodes, &expected, FORMATION_TIMEOUT).await?;
    for (&node, timeout) in nodes.iter().zip(&timeouts) {
        call_node(node, &["CONFIG", "SET", "cluster-node-timeout", timeout, NO_FAILOVER_SETTING, "no"]).await;
    }
    Ok(())
}
