//! Measures the size and rendering time of the metrics for many nodes.

use std::time::Instant;

use valkey_cluster_core::protocol::node_metrics::{Detail, NodeLabels, NodeMetrics};

const PRIMARY_INFO: &str = include_str!("../../src/protocol/testdata/9.1-everything-primary.txt");
const REPLICA_INFO: &str = include_str!("../../src/protocol/testdata/9.1-everything-replica.txt");
const CLUSTER_INFO: &str = include_str!("../../src/protocol/testdata/9.1-cluster-info-formed.txt");

/// Prints the size of a metrics page and its single-core rendering time: `NODES=1500 cargo test -p
/// valkey-cluster-core --test parsers node_metrics -- --nocapture`.
#[test]
#[allow(clippy::print_stdout, clippy::cast_precision_loss, reason = "a measurement")]
fn metrics_size_per_node_is_bounded() {
    let count: u32 = std::env::var("NODES").map_or(30, |n| n.parse().unwrap());
    for detail in [Detail::Basic, Detail::All] {
        let (mut page, began) = (NodeMetrics::new(detail), Instant::now());
        for node in 0..count {
            let info = if node % 3 == 0 { PRIMARY_INFO } else { REPLICA_INFO };
            page.add_node(Some(&node_labels(node)), info, CLUSTER_INFO, None);
        }
        let (text, took) = (page.text(), began.elapsed());
        let series = text.lines().filter(|line| !line.starts_with('#')).count();
        let megabytes = text.len() as f64 / 1e6;
        println!(
            "{detail:?}, {count} nodes: {series} series, {megabytes:.2} MB, {:.2} s",
            took.as_secs_f64()
        );
        // The limits in `src/node_metrics/pages.rs` assume these sizes, plus room for more commands.
        let bytes_per_node = if detail == Detail::All { 90_000 } else { 9_000 };
        assert!(text.len() < bytes_per_node * count as usize, "{megabytes} MB");
    }
}

fn node_labels(node: u32) -> NodeLabels {
    NodeLabels {
        namespace: "shop".to_owned(),
        cluster: "cache".to_owned(),
        shard: (node / 3).to_string(),
        pod: format!("valkey-cache-{}-{}", node / 3, node % 3),
        worker: "w1".to_owned(),
    }
}
