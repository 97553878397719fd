//! Tests what the status and the gauges say about lag and bad paths.

use testkit::plan_world::{change_world, parse_world};
use valkey_cluster_core::model::lost_writes::StreamPosition;
use valkey_cluster_core::model::{Observed, PodUid, Role, Snapshot, WorkerName};
use valkey_cluster_core::view::history::record_snapshot;

use super::clusters::report_for;

fn world(lines: &[&str]) -> Snapshot {
    parse_world(lines).unwrap()
}

#[test]
fn lagging_replica_is_named_with_both_workers() {
    let report = report_for(&world(&["cluster 1x1 healthy", "writes 20 slow=0-1"]), None);
    assert_eq!((report.status.reason.as_str(), report.gauges.shards["short"]), ("ReplicaLagging", 1));
    let message = &report.status.message;
    assert!(message.contains("valkey-c-0-1 on worker w2") && message.contains("valkey-c-0-0 on worker w1"));
    assert!(!report.status.topology[0].replicas[0].in_sync);
    let [replica] = &report.gauges.replica_lags[..] else { panic!("{:?}", report.gauges) };
    assert_eq!((replica.worker.as_str(), replica.lag.ms, replica.lag.bytes), ("w2", 9000, 99_900));
}

#[test]
fn slow_journal_ages_the_unconfirmed_writes() {
    let age = |writes: &str| {
        let journal = ["backup continuous", "done users", "done transfers", "transfer journal-a copying"];
        let lines = [&["cluster 1x1 healthy"], &journal[..], &["journal works", writes]].concat();
        report_for(&world(&lines), None).gauges.unconfirmed_write_age
    };
    assert_eq!([age("writes 20"), age("writes 20 slow=journal")], [Some(0), Some(9)]);
}

/// Returns the reason of the loss that is reported after the primary crashes and its replica takes over.
fn loss_after_crash(writes: &str) -> Option<String> {
    let mut s = world(&["cluster 1x1 healthy", writes, "dead 0-0 Refused", "writes 1"]);
    let Some(Observed::Reported(node)) = s.valkey.nodes.get_mut(&PodUid::new("u0-1")) else { panic!() };
    let Role::Replica { link, .. } = node.role else { panic!() };
    let end = StreamPosition { id: "new".to_owned(), offset: link.offset };
    let id = std::mem::replace(&mut node.write_history.end, end).id;
    node.write_history.branch = Some(StreamPosition { id, offset: link.offset });
    change_world(&mut s, &["node 0-1 primary=0-16383"]).unwrap();
    let observed = s.clone();
    record_snapshot(&mut s.history, &observed);
    report_for(&s, None).status.last_loss.map(|loss| loss.reason)
}

#[test]
fn promoting_a_lagging_replica_is_a_loss() {
    assert_eq!(loss_after_crash("writes 20"), None);
    assert_eq!(loss_after_crash("writes 4 slow=0-1").as_deref(), Some("WritesLost"));
}

#[test]
fn primary_that_the_cluster_reaches_is_not_lost() {
    for cluster in ["cluster 3x1 healthy", "cluster 1x1 healthy"] {
        let mut s =
            world(&[cluster, "node 0-0 silent=Timeout", "past unacknowledged 0-0", "past silent 0-0 20000"]);
        s.monitors.own_worker = Some(WorkerName::new("w3"));
        let report = report_for(&s, None);
        assert_eq!((report.status.reason.as_str(), report.gauges.shards["lost"]), ("NodeSilent", 0));
        let message = &report.status.message;
        assert!(message.contains("valkey-c-0-0 on worker w1") && message.contains("worker w3"), "{message}");
    }
}
