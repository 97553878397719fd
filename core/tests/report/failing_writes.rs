//! Tests the gauge behind `ValkeyWritesFailing`.

use testkit::plan_world::parse_world;
use valkey_cluster_core::model::writes::{ClientSymptoms, Rejection};
use valkey_cluster_core::model::{Memory, Observed, ProbeFailure, Snapshot};

use super::clusters::{change_node, formed, lose_member, pod_uid, report_for};

fn failing(s: &Snapshot) -> String {
    let gauges = report_for(s, None).gauges;
    gauges
        .failing_writes
        .iter()
        .map(|(shard, reason)| format!("{shard} {reason}"))
        .collect::<Vec<_>>()
        .join(", ")
}

/// Returns what is failing after a change to a healthy cluster.
fn failing_after(change: impl Fn(&mut Snapshot)) -> String {
    let mut s = formed(1);
    s.recorded.shards_with_slots = s.desired.shards().collect();
    change(&mut s);
    failing(&s)
}

#[test]
fn names_the_shard_and_the_reason() {
    assert_eq!(failing_after(|_| {}), "");
    assert_eq!(failing_after(|s| lose_member(s, 1, 1)), "");
    assert_eq!(failing_after(|s| lose_member(s, 1, 0)), "1 PrimaryLost");
    let busy = |s: &mut Snapshot| {
        s.valkey.nodes.insert(pod_uid(2, 0), Observed::Unreachable(ProbeFailure::Busy));
    };
    assert_eq!(failing_after(busy), "2 NodeBusy");
    assert_eq!(failing_after(|s| change_node(s, 0, 0, |n| n.writes.paused_ms = 60_000)), "0 WritesPaused");
    assert_eq!(failing_after(|s| change_node(s, 0, 0, |n| n.writes.paused_ms = 500)), "");
    assert_eq!(failing_after(|s| change_node(s, 0, 0, |n| n.state_ok = false)), "0 NodeClusterDown");
}

#[test]
fn full_memory_counts_only_if_writes_are_rejected() {
    let full = |evicts, rejection| {
        failing_after(|s| {
            let memory =
                Memory { used: 100, limit: 100, evicts, evicts_only_expiring: true, ..Memory::default() };
            change_node(s, 1, 0, |n| n.memory = Some(memory));
            s.monitors.symptoms.insert(pod_uid(1, 0), ClientSymptoms { rejection, uses_waitaof: false });
        })
    };
    assert_eq!(full(true, None), "");
    assert_eq!(full(false, None), "1 MemoryFull");
    assert_eq!(full(true, Some(Rejection::OutOfMemory)), "1 MemoryFull");
}

#[test]
fn throttling_counts_only_if_writes_wait_for_seconds() {
    let throttled =
        |state| failing(&parse_world(&["cluster 3x1 healthy", &format!("past guard 1-0 {state}")]).unwrap());
    assert_eq!([throttled("slows"), throttled("stalls")], ["", "1 WritesSlowed"]);
}

#[test]
fn deleted_cluster_is_not_failing() {
    let deleted = |s: &mut Snapshot| {
        lose_member(s, 1, 0);
        s.desired.deleting = true;
    };
    assert_eq!(failing_after(deleted), "");
}
