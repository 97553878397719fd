//! Tests what the status says about replicas that differ from their primaries, and what happens to the backups.

use valkey_cluster_core::model::NodeId;
use valkey_cluster_core::model::copy_comparison::KeptCopy;
use valkey_cluster_core::model::copy_sample::KeyDifference;
use valkey_cluster_core::model::transfer::LineageCause;

use super::passes::SimulatedCluster;

const BACKUP_SUCCEEDS: &str = "transfer backup succeeded";
/// Replica 0-1 has left, and 0-2 has replaced it.
const REPLACED: [&str; 4] = ["member 0-2", "pod 0-1 absent", "peer 0-0 0-1 absent", "peer 0-2 0-1 absent"];
/// Replica 0-1 is the primary, and 0-0 replicates from it.
const ROLES_SWAPPED: [&str; 3] =
    ["node 0-1 primary=0-16383 epoch=2", "node 0-0 replica=0-1", "copy 0-0 branched"];

/// Returns a cluster with one backup, in which a new operator has found that replica 0-1 differs.
fn with_differing_replica(is_primary_original: bool) -> SimulatedCluster {
    let mut c = SimulatedCluster::new(&["cluster 1x1 healthy", "backup"]);
    c.after(&[]);
    c.after(&[BACKUP_SUCCEEDS]);
    assert!(c.is_ready() && c.status.copies.is_empty());
    if !is_primary_original {
        c.change(&["copy 0-1 branched"]);
    }
    let replica = NodeId::new("n0-1");
    c.differences =
        vec![KeyDifference { replica, database: 1, primary_keys: 0, replica_keys: 7, is_primary_original }];
    c.restart_operator();
    assert_eq!(c.after(&[]), [""; 0]);
    c
}

fn recorded(c: &SimulatedCluster) -> Vec<(&str, Option<KeptCopy>)> {
    c.status.copies.differing.iter().map(|replica| (replica.node.as_str(), replica.keep)).collect()
}

#[test]
fn healthy_replicas_are_compared_once_per_operator_and_layout() {
    let mut c = SimulatedCluster::new(&["cluster 2x1 healthy"]);
    let comparisons = |c: &mut SimulatedCluster| {
        c.comparisons = 0;
        c.after(&[]);
        c.comparisons
    };
    c.after(&[]);
    assert_eq!(comparisons(&mut c), 0);
    c.restart_operator();
    assert_eq!(comparisons(&mut c), 2);
    assert!(c.is_ready() && c.status.copies.is_empty());
    c.change(&["node 0-0 primary=1-8192", "node 1-0 primary=0,8193-16383"]);
    assert_eq!(comparisons(&mut c), 2);
}

#[test]
fn repair_holds_the_last_backup_and_takes_a_new_one() {
    let mut c = with_differing_replica(true);
    assert_eq!(
        c.condition("Degraded"),
        "True CopiesDiffer: valkey-c-0-1 differs from the primary of shard 0 (keys in database 1: 7 on the replica, 0 on \
         the primary) and is being replaced"
    );
    assert_eq!(c.count_events("CopiesDiffer"), 1);
    let mark = c.snapshot.recorded.origin.mark.clone();
    c.restart_operator();
    c.differences.clear();
    assert_eq!(c.after(&[]), [""; 0]);
    assert_eq!(recorded(&c), [("n0-1", Some(KeptCopy::Primary))], "the record should outlive the operator");

    assert_eq!(c.after(&REPLACED), ["start backup of 0-16383"]);
    let origin = &c.snapshot.recorded.origin;
    assert!(origin.mark != mark && origin.cause == LineageCause::CopiesRepaired, "{origin:?}");
    assert_eq!((recorded(&c), &c.status.last_loss), (Vec::new(), &None));
    assert_eq!(c.after(&[BACKUP_SUCCEEDS]), ["stop backup"], "one new backup should be enough");
}

#[test]
fn promotion_of_a_differing_replica_is_a_loss() {
    let mut c = with_differing_replica(true);
    assert_eq!(c.after(&ROLES_SWAPPED), ["start backup of 0-16383"]);
    let loss = c.status.last_loss.clone().unwrap();
    assert!(loss.message.contains("its new primary valkey-c-0-1 differed"), "{}", loss.message);
    assert_eq!(c.count_events("WritesLost"), 1);
    assert_eq!(
        c.snapshot.recorded.origin.cause,
        LineageCause::WritesLost,
        "the repair should not hide the loss"
    );
}

#[test]
fn user_keeps_the_primary() {
    let mut c = with_differing_replica(false);
    assert_eq!((c.status.reason.as_str(), recorded(&c)), ("StaleCopy", vec![("n0-1", None)]));
    c.after(&["in-sync accept-loss 0-0"]);
    assert_eq!(
        (c.status.reason.as_str(), recorded(&c)),
        ("CopiesDiffer", vec![("n0-1", Some(KeptCopy::Primary))])
    );
}

#[test]
fn user_keeps_the_replica() {
    let mut c = with_differing_replica(false);
    c.after(&["in-sync accept-loss 0-1"]);
    assert_eq!(recorded(&c), [("n0-1", Some(KeptCopy::Replica))]);
    assert_eq!(c.after(&ROLES_SWAPPED), [""; 0], "no backup should be read from the former primary");
    assert_eq!(recorded(&c), [("n0-0", Some(KeptCopy::Primary))]);
}

#[test]
fn naming_both_copies_chooses_neither() {
    let mut c = with_differing_replica(false);
    c.after(&["in-sync accept-loss 0-0", "in-sync accept-loss 0-1"]);
    assert_eq!(recorded(&c), [("n0-1", None)]);
}
