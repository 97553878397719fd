//! Tests that a repeatedly failing step or a stalled wait makes the cluster `Degraded`.

use testkit::report::report;
use valkey_cluster_core::api::ValkeyClusterStatus;
use valkey_cluster_core::model::{Outcome, Snapshot, StepResult};

use super::clusters::{change_node, formed, healthy_status, id, plan_for};

/// Runs one pass per second, giving every step this outcome, and returns the final status.
fn status_after(mut s: Snapshot, seconds: i64, outcome: &Outcome) -> ValkeyClusterStatus {
    let mut status = healthy_status();
    for _ in 0..seconds {
        let plan = plan_for(&s);
        let results = plan.steps.iter().map(|p| StepResult { proposal: p.clone(), outcome: outcome.clone() });
        status = report(&s, &plan, &results.collect::<Vec<_>>(), Some(&status)).status;
        s.history.progress.record(&plan, s.desired.generation, s.now);
        s.now = s.now.plus_ms(1000);
    }
    status
}

fn with_changed_setting() -> Snapshot {
    let mut s = formed(1);
    change_node(&mut s, 1, 1, |n| drop(n.config.insert("cluster-node-timeout".to_owned(), "9".to_owned())));
    s
}

fn degraded_condition(status: &ValkeyClusterStatus) -> Option<(&str, &str)> {
    let condition = status.conditions.iter().find(|c| c.type_ == "Degraded" && c.status == "True");
    condition.map(|c| (c.reason.as_str(), c.message.as_str()))
}

#[test]
fn reports_repeatedly_failing_step() {
    let failed = Outcome::Failed("ERR no".into());
    assert_eq!(degraded_condition(&status_after(with_changed_setting(), 10, &failed)), None);
    let status = status_after(with_changed_setting(), 20, &failed);
    let (reason, message) = degraded_condition(&status).unwrap();
    assert!(
        reason == "StepFails" && message.contains("valkey-c-1-1") && message.contains("ERR no"),
        "{message}"
    );
}

#[test]
fn reports_step_without_lasting_effect() {
    assert_eq!(degraded_condition(&status_after(with_changed_setting(), 50, &Outcome::Done)), None);
    let status = status_after(with_changed_setting(), 70, &Outcome::Done);
    let (reason, message) = degraded_condition(&status).unwrap();
    assert!(reason == "NoProgress" && message.contains("valkey-c-1-1"), "{message}");
}

#[test]
fn names_separated_workers_as_cause() {
    let mut s = with_changed_setting();
    change_node(&mut s, 0, 0, |n| n.peers.entries_mut().get_mut(&id(1, 0)).unwrap().suspected = true);
    let status = status_after(s, 70, &Outcome::Done);
    let (reason, message) = degraded_condition(&status).unwrap();
    assert!(reason == "NoProgress" && message.contains("worker w0 cannot reach worker w1"), "{message}");
}
