//! Tests replication history and reporting: failed and slow syncs, primaries replaced by an unplanned failover, stale
//! replicas, overcommitted memory, and nodes on a lost worker.

use std::sync::Arc;

use valkey_cluster_core::model::pod::RoleLabel;
use valkey_cluster_core::model::{
    Memory, NodeStep, Observed, ProbeFailure, ReplicationLink, Role, Slots, Snapshot, Step, WorkerName,
};
use valkey_cluster_core::view::ClusterView;
use valkey_cluster_core::view::history::{nodes_on_returned_workers, record_snapshot};

use super::clusters::{change_node, formed, healthy_status, id, ip, plan_for, pod_name, pod_uid, report_for};

/// Records the snapshot in the history, as a reconciliation does, then advances the clock by `ms`.
fn record_and_advance(s: &mut Snapshot, ms: i64) {
    let observed = s.clone();
    record_snapshot(&mut s.history, &observed);
    s.now = s.now.plus_ms(ms);
}

/// Sets whether the replica of shard 0 is in sync.
fn link(s: &mut Snapshot, up: bool) {
    let link = ReplicationLink { up, ..ReplicationLink::default() };
    change_node(s, 0, 1, |n| n.role = Role::Replica { of: id(0, 0), link });
    change_node(s, 0, 0, |n| n.online_replicas = up.then(|| ip(0, 1)).into_iter().collect());
}

/// Returns the message of a condition, if the status has it.
fn condition(s: &Snapshot, type_: &str) -> Option<String> {
    let conditions = report_for(s, Some(&healthy_status())).status.conditions;
    conditions.into_iter().find(|c| c.type_ == type_).map(|c| c.message)
}

/// Whether the plan marks the replica of shard 0 as stale.
fn marks_as_stale(s: &Snapshot) -> bool {
    plan_for(s)
        .steps
        .iter()
        .any(|p| matches!(&p.step, Step::Node(NodeStep::MarkStale { on, .. }) if on.pod == pod_name(0, 1)))
}

#[test]
fn only_consecutive_sync_failures_degrade() {
    let mut s = formed(1);
    record_and_advance(&mut s, 1000);
    link(&mut s, false);
    let reason_after = |s: &mut Snapshot, requested: u64, forks: u64| {
        change_node(s, 0, 0, |n| (n.syncs.requested, n.syncs.forks) = (requested, forks));
        record_and_advance(s, 1000);
        report_for(s, Some(&healthy_status())).status.reason
    };
    assert_ne!(reason_after(&mut s, 1, 0), "SyncFails");
    assert_ne!(reason_after(&mut s, 2, 0), "SyncFails", "a request without a new fork should not count");
    assert_eq!(reason_after(&mut s, 3, 1), "SyncFails");
    link(&mut s, true);
    record_and_advance(&mut s, 60_000);
    assert_eq!(reason_after(&mut s, 3, 2), "ClusterHealthy");
    link(&mut s, false);
    assert_ne!(reason_after(&mut s, 4, 2), "SyncFails", "a minute in sync should reset the count");
}

#[test]
fn warns_if_sync_exceeds_grace_period() {
    let warning_after = |ms: i64| {
        let mut s = formed(1);
        s.desired.template.termination_grace_period_seconds = 60;
        link(&mut s, false);
        change_node(&mut s, 0, 0, |n| {
            n.memory = Some(Memory { data: 1 << 30, ..Memory::default() });
            (n.syncs.is_forked, n.syncs.receivers) = (true, [Some(ip(0, 1))].into());
        });
        record_and_advance(&mut s, ms);
        link(&mut s, true);
        change_node(&mut s, 0, 0, |n| (n.syncs.is_forked, n.syncs.receivers) = (false, [].into()));
        record_and_advance(&mut s, 1000);
        condition(&s, "GracePeriodTooShort")
    };
    assert_eq!(warning_after(45_000), None);
    assert!(
        warning_after(46_000).unwrap().ends_with("set spec.terminationGracePeriodSeconds to 128 or more")
    );
}

#[test]
fn warns_about_overcommitted_memory() {
    let mut s = formed(1);
    s.kubernetes.pods.values_mut().for_each(|pod| pod.memory_limit = Some(1 << 30));
    assert_eq!(condition(&s, "MemoryOvercommitted"), None);
    s.desired.config.insert("client-output-buffer-limit".into(), "replica 512mb 0 0".into());
    let message = condition(&s, "MemoryOvercommitted").unwrap();
    assert!(message.contains("limit of 1024 MiB") && message.contains("512 for replicas"), "{message}");
}

#[test]
fn former_primary_is_stale_after_unplanned_failover() {
    // The cluster after a failover: member 0-1 is the former primary. Each case reaches it with a different history.
    let mut after = formed(1);
    change_node(&mut after, 0, 0, |n| n.keys = 1);
    let mut handed_over = after.clone();
    record_and_advance(&mut handed_over, 1000);
    handed_over.kubernetes.pods.get_mut(&pod_name(0, 1)).unwrap().role_label = Some(RoleLabel::Primary);
    record_and_advance(&mut handed_over, 1000);
    assert!(!marks_as_stale(&handed_over));

    let mut while_unresponsive = after.clone();
    while_unresponsive.valkey.nodes.insert(pod_uid(0, 1), Observed::Unreachable(ProbeFailure::Busy));
    change_node(&mut while_unresponsive, 1, 0, |n| {
        n.peers.entries_mut().get_mut(&id(0, 1)).unwrap().slots = Slots::share(0, 3);
    });
    record_and_advance(&mut while_unresponsive, 1000);
    assert!(marks_as_stale(&Snapshot { history: while_unresponsive.history, ..after.clone() }));

    let label_as_deposed = |s: &mut Snapshot| {
        s.kubernetes.pods.get_mut(&pod_name(0, 1)).unwrap().role_label = Some(RoleLabel::Deposed);
        record_and_advance(s, 1000);
    };
    label_as_deposed(&mut handed_over);
    assert!(!marks_as_stale(&handed_over), "observed history should override the label");
    let mut after_restart = after.clone();
    label_as_deposed(&mut after_restart);
    assert!(marks_as_stale(&after_restart));

    let mut without_operator = after;
    without_operator.kubernetes.pods.get_mut(&pod_name(0, 1)).unwrap().role_label = Some(RoleLabel::Primary);
    record_and_advance(&mut without_operator, 1000);
    assert!(marks_as_stale(&without_operator));
}

#[test]
fn promoting_lagging_replica_reports_loss() {
    let warnings = |behind_ms: i64| {
        let mut s = formed(1);
        record_and_advance(&mut s, 1000);
        link(&mut s, false);
        record_and_advance(&mut s, behind_ms);
        record_and_advance(&mut s, 1000);
        s.valkey.nodes.insert(pod_uid(0, 0), Observed::Unreachable(ProbeFailure::Refused));
        change_node(&mut s, 0, 1, |n| n.role = Role::Primary { slots: Slots::share(0, 3) });
        report_for(&s, Some(&healthy_status()))
            .events
            .iter()
            .filter(|e| e.warning && e.reason == "WritesLost")
            .count()
    };
    assert_eq!((warnings(2_999), warnings(3_000)), (0, 1));
}

#[test]
fn probes_forgotten_node_when_worker_returns() {
    let mut s = formed(1);
    record_and_advance(&mut s, 1000);
    let worker: WorkerName = s.kubernetes.pods[&pod_name(0, 1)].worker.clone().unwrap();
    let lost_at = Some(s.now);
    Arc::make_mut(&mut s.kubernetes.workers)
        .entry(worker.clone())
        .or_insert_with(|| testkit::defaults::worker(worker.as_str(), None));
    Arc::make_mut(&mut s.kubernetes.workers).get_mut(&worker).unwrap().unreachable_since = lost_at;
    s.kubernetes.pods.remove(&pod_name(0, 1));
    s.valkey.nodes.remove(&pod_uid(0, 1));
    record_and_advance(&mut s, 1000);
    for observed in s.valkey.nodes.values_mut() {
        if let Observed::Reported(node) = observed {
            node.peers.entries_mut().remove(&id(0, 1));
        }
    }
    record_and_advance(&mut s, 86_400_000);
    let probed_addresses =
        |s: &Snapshot| nodes_on_returned_workers(&ClusterView::new(s)).map(|(_, ip)| ip).collect::<Vec<_>>();
    assert!(probed_addresses(&s).is_empty(), "a node on an unreachable worker should not be probed");
    Arc::make_mut(&mut s.kubernetes.workers).get_mut(&worker).unwrap().unreachable_since = None;
    assert_eq!(probed_addresses(&s), [ip(0, 1)]);
    s.valkey.podless_nodes.insert(id(0, 1), Observed::Unreachable(ProbeFailure::Refused));
    record_and_advance(&mut s, 1000);
    assert!(probed_addresses(&s).is_empty(), "an exited node should not be probed");
}

#[test]
fn node_timeout_scales_with_size_and_count() {
    let timeout = |shards: u16, gib: u64| {
        let desired = testkit::defaults::desired(shards, 1);
        valkey_cluster_core::model::node_timeout::node_timeout_ms(&desired, gib << 30)
    };
    assert_eq!([timeout(3, 0), timeout(20, 16), timeout(3, 64), timeout(100, 1)], [6000, 6000, 8000, 10_000]);
    assert_eq!([timeout(500, 1), timeout(1, 1 << 20)], [15_000, 15_000]);
}
