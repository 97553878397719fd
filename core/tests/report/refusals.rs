//! Tests that a primary that rejects writes is reported as unhealthy.

use valkey_cluster_core::api::State;
use valkey_cluster_core::model::NodeReport;

use super::clusters::{change_node, formed, healthy_status, report_for};

#[test]
fn rejected_writes_quote_server_error() {
    type Change = fn(&mut NodeReport);
    let cases: [(Change, &str, &str); 4] = [
        (|n| n.writes.is_aof_failing = true, "PersistenceFailed", "MISCONF Errors writing to the AOF file"),
        (
            |n| {
                n.writes.has_failed_snapshot = true;
                n.config.insert("save".to_owned(), "60 1".to_owned());
            },
            "PersistenceFailed",
            "unable to persist to disk",
        ),
        (
            |n| {
                n.writes.good_replicas = Some(1);
                n.config.insert("min-replicas-to-write".to_owned(), "2".to_owned());
            },
            "TooFewReplicas",
            "min-replicas-to-write is 2, but spec.replicas is 1",
        ),
        (
            |n| n.writes.paused_ms = 45_000,
            "WritesPaused",
            "kubectl valkey cli c -n ns --pod valkey-c-1-0 -- client unpause",
        ),
    ];
    for (refuse, reason, expected) in cases {
        let mut s = formed(1);
        change_node(&mut s, 1, 0, refuse);
        let status = report_for(&s, Some(&healthy_status())).status;
        assert_eq!(status.reason, reason);
        assert_ne!(status.state, Some(State::Ready), "{reason}");
        assert!(
            status.message.contains(expected) && status.message.contains("valkey-c-1-0"),
            "{}",
            status.message
        );
    }
}

#[test]
fn harmless_write_states_stay_healthy() {
    let mut s = formed(1);
    change_node(&mut s, 0, 0, |n| n.writes.has_failed_snapshot = true);
    change_node(&mut s, 1, 0, |n| n.writes.paused_ms = 500);
    change_node(&mut s, 2, 1, |n| n.writes.paused_ms = 45_000);
    assert_eq!(report_for(&s, Some(&healthy_status())).status.reason, "ClusterHealthy");
}
