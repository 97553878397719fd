//! Tests prestarting, which creates a replacement Pod before a rolling update needs it. If there is no capacity for
//! such a Pod, prestarting is suspended and the cluster does not become Degraded.

use testkit::plan_world::{change_world, parse_world};
use testkit::report::report;
use valkey_cluster_core::model::{Failure, FailureBackoff, Outcome, Snapshot, StepKind, StepResult};
use valkey_cluster_core::plan::plan;
use valkey_cluster_core::view::history::record_snapshot;

use super::clusters::{plan_for, report_for};

/// Returns a cluster in a rolling update, whose first replacement is syncing.
fn upgrading_cluster() -> Snapshot {
    let old = ["pod 0-0 revision=old", "pod 0-1 revision=old", "pod 1-0 revision=old"];
    parse_world(&[&["cluster 2x1 healthy", "member 0-2", "node 0-2 link=syncing"][..], &old].concat())
        .unwrap()
}

fn plans_prestart(s: &Snapshot, attempts: &FailureBackoff) -> bool {
    plan(s, attempts).steps.iter().any(|p| p.step.is_prestart())
}

fn assert_no_problem(s: &Snapshot, step_results: &[StepResult]) {
    let before = report_for(&upgrading_cluster(), None).status;
    let report = report(s, &plan_for(s), step_results, Some(&before));
    let degraded = report.status.conditions.iter().find(|c| c.type_ == "Degraded" && c.status == "True");
    assert_eq!(degraded, None);
    assert_eq!(report.events.iter().find(|event| event.warning).map(|event| &event.note), None);
}

/// Asserts that no prestart is planned now, but that one is planned five minutes later.
fn assert_prestarts_pause(mut s: Snapshot) {
    change_world(&mut s, &["pod 0-2 age=0"]).unwrap();
    assert!(!plans_prestart(&s, &FailureBackoff::default()));
    s.now = s.now.plus_ms(300_000);
    s.kubernetes.pods.values_mut().for_each(|pod| pod.created = s.now);
    assert!(plans_prestart(&s, &FailureBackoff::default()));
}

#[test]
fn quota_rejection_silently_suspends_prestarts() {
    let mut s = upgrading_cluster();
    let proposal = plan_for(&s).steps.into_iter().find(|p| p.step.is_prestart()).unwrap();
    let refused = StepResult { proposal, outcome: Outcome::Failed(Failure::from_api("exceeded quota")) };
    assert_no_problem(&s, std::slice::from_ref(&refused));
    s.history.record_outcome(&refused.proposal.step, &refused.outcome, s.now);
    assert_prestarts_pause(s);
}

#[test]
fn unschedulable_pod_silently_suspends_prestarts() {
    let (mut s, mut later) = (upgrading_cluster(), upgrading_cluster());
    change_world(
        &mut s,
        &["pod 1-2 pending", "pod 1-2 prestarted worker=none asked=w1 trouble=Unschedulable"],
    )
    .unwrap();
    assert_no_problem(&s, &[]);
    record_snapshot(&mut later.history, &s);
    assert_prestarts_pause(later);
}

#[test]
fn no_prestart_while_replacement_awaits_quota() {
    let s = parse_world(&["cluster 1x1 healthy", "pod 0-0 revision=old"]).unwrap();
    let needed = plan_for(&s).steps.into_iter().find(|p| p.step.kind() == StepKind::CreatePod).unwrap();
    let mut attempts = FailureBackoff::default();
    attempts.record_failure(&needed.step, s.now, Failure::from_api("exceeded quota"));
    assert!(!needed.step.is_prestart() && !plans_prestart(&s, &attempts));
}
