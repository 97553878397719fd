//! Tests how failed full syncs are counted over several observations.

use testkit::plan_world::parse_world;
use valkey_cluster_core::model::{ObservationHistory, Observed};
use valkey_cluster_core::view::history::record_snapshot;

/// Records an observation of a 1×1 whose primary has forked for this many full syncs.
fn observe(history: &mut ObservationHistory, replica: &str, syncs: u64) {
    let mut snapshot = parse_world(&["cluster 1x1 healthy", "node 0-0 online=", replica]).unwrap();
    let replica_ips = snapshot.kubernetes.pods.values().map(|pod| pod.ip).skip(1);
    let receivers: Vec<_> = replica_ips.collect();
    for observed in snapshot.valkey.nodes.values_mut() {
        if let Observed::Reported(node) = observed
            && !node.slots().is_empty()
        {
            (node.syncs.requested, node.syncs.forks) = (syncs, syncs);
            node.syncs.receivers.extend(receivers.iter().copied());
        }
    }
    record_snapshot(history, &snapshot);
}

#[test]
fn retries_count_although_replica_blocks_during_each() {
    let mut history = ObservationHistory::default();
    for syncs in 1..=4 {
        observe(&mut history, "node 0-1 link=down", syncs - 1);
        observe(&mut history, "node 0-1 silent=Timeout", syncs);
    }
    let failures: Vec<u32> =
        history.copies.attempts.values().map(|attempts| attempts.failures.count).collect();
    assert_eq!(failures, [3], "every sync after the member's first should count");
}
