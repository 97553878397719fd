//! Tests that a rolling update is not delayed while a former primary stays up to redirect its clients.

use testkit::plan_world::{change_world, parse_world};
use testkit::report::report;
use valkey_cluster_core::api::State;
use valkey_cluster_core::model::{FailureBackoff, Snapshot, StepKind};
use valkey_cluster_core::plan::plan;

fn plans_failover(snapshot: &Snapshot) -> bool {
    plan(snapshot, &FailureBackoff::default())
        .steps
        .iter()
        .any(|proposal| proposal.step.kind() == StepKind::HandOver)
}

#[test]
fn ready_while_former_primary_redirects() {
    let clients = "clients 0-1 led=20000 redirected=1000 closed=19000";
    let snapshot = parse_world(&[
        "cluster 1x1 healthy",
        "member 0-2",
        "pod 0-1 terminating",
        "node 0-1 keys=5",
        clients,
    ])
    .unwrap();
    let plan = plan(&snapshot, &FailureBackoff::default());
    let status = report(&snapshot, &plan, &[], None).status;
    assert!(plan.steps.is_empty(), "{plan}");
    assert_eq!((status.state, status.waiting.len()), (Some(State::Ready), 1));
}

#[test]
fn early_failover_requires_shortage_and_same_version() {
    let mut snapshot = parse_world(&[
        "cluster 1x1 healthy",
        "member 0-2",
        "pod 0-0 revision=old",
        "pod 0-1 revision=old",
        "pod 0-2 worker=w3",
    ])
    .unwrap();
    assert!(!plans_failover(&snapshot));
    // The shortage: there was no capacity to create a replacement Pod ahead of time.
    snapshot.history.prestart_failed_at = Some(snapshot.now);
    assert!(plans_failover(&snapshot));
    change_world(&mut snapshot, &["node 0-2 version=9.9.0"]).unwrap();
    assert!(!plans_failover(&snapshot));
}
