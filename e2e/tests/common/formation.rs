//! Forms a cluster of local processes for a test, by commands to the nodes only, as fast as
//! Valkey's own rules allow.
//!
//! It shares no code with the operator on purpose: the tests of the write checker and of the
//! cluster check must not depend on what those judge.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;
use testkit::valkey::start_formation;

use super::call_node;
use super::shape::Shape;
use ledger::cluster_check::{ClusterCheck, Expected};
use ledger::resp::Access;

/// Limit for the whole formation: half a second on an idle machine, plus the 2 s that Valkey waits
/// after a start.
const WHOLE: Duration = Duration::from_secs(30);
/// A low node timeout shortens the time until a new primary serves; Valkey waits 500 ms at least.
const FORMING_TIMEOUT: &str = "500";
/// The setting that keeps a replica from starting an election.
const NO_FAILOVER: &str = "cluster-replica-no-failover";

/// Forms the nodes into a cluster of this shape, and restores `cluster-node-timeout`.
pub(crate) async fn form_cluster(nodes: &[SocketAddr], shape: Shape) -> Result<()> {
    let mut timeouts = Vec::new();
    for &node in nodes {
        let reply = call_node(node, &["CONFIG", "GET", "cluster-node-timeout"]).await;
        timeouts.push(reply.items().unwrap()[1].text().unwrap().to_owned());
        // With so short a timeout, a primary that stalls would lose its role.
        call_node(node, &["CONFIG", "SET", NO_FAILOVER, "yes", "cluster-node-timeout", FORMING_TIMEOUT])
            .await;
    }
    let ranges: Vec<_> = (0..shape.shards).map(|shard| shape.slots(shard)).collect();
    start_formation(nodes, &ranges);
    let expected =
        Expected { shards: Some(shape.shards), replicas: Some(shape.replicas), node_timeout_ms: None };
    ClusterCheck::wait(&Access::default(), nodes, &expected, WHOLE).await?;
    for (&node, timeout) in nodes.iter().zip(&timeouts) {
        call_node(node, &["CONFIG", "SET", "cluster-node-timeout", timeout, NO_FAILOVER, "no"]).await;
    }
    Ok(())
}
