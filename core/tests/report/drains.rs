//! Tests what the disruption budgets protect, and how the status reports a blocked drain.

use testkit::plan_world::parse_world;
use testkit::report::report;
use valkey_cluster_core::model::{Failure, Object, Outcome, Snapshot, StepKind, StepResult};
use valkey_cluster_core::resources::disruption_budgets::{min_available, protected_shards};

use super::clusters::{plan_for, successful_results};

const QUOTA_ERROR: &str = "pods \"valkey-c-0-1\" is forbidden: exceeded quota: pods";

fn world(lines: &[&str]) -> Snapshot {
    parse_world(lines).unwrap()
}

/// Returns the `DrainBlocked` message, if any, after a pass in which creating a Pod has the outcome `creation`.
fn drain_notice(s: &Snapshot, creation: &Outcome) -> Option<String> {
    let plan = plan_for(s);
    let outcome = |kind| if kind == StepKind::CreatePod { creation.clone() } else { Outcome::Done };
    let mut results: Vec<StepResult> = successful_results(&plan);
    for result in &mut results {
        result.outcome = outcome(result.proposal.step.kind());
    }
    let status = report(s, &plan, &results, None).status;
    status.conditions.into_iter().find(|c| c.type_ == "DrainBlocked").map(|c| c.message)
}

#[test]
fn budgets_protect_last_copy() {
    // Returns (shard, `minAvailable`) for each disruption budget.
    let budgets = |lines: &[&str]| -> Vec<(u16, u16)> {
        let s = world(lines);
        protected_shards(&s).into_iter().map(|shard| (shard.0, min_available(&s.desired, shard))).collect()
    };
    assert_eq!(budgets(&["cluster 1x0 healthy"]), [(0, 1)]);
    assert_eq!(budgets(&["cluster 2x1 healthy"]), [(1, 1), (0, 1)]);
    assert_eq!(budgets(&["cluster 2x1 healthy", "member 0-2", "pod 1-1 absent"]), [(1, 1), (0, 1)]);
    assert_eq!(budgets(&["cluster 2x2 new"]), [(1, 2), (0, 2)]);
    assert_eq!(budgets(&["cluster 3x2 healthy", "spec shards=2"]), [(1, 2), (2, 1), (0, 2)]);
}

#[test]
fn blocked_drain_reports_remedy() {
    let drained = ["cluster 1x0 healthy", "pod 0-0 worker=w1", "worker w1 cordoned"];
    let draining_with = |extra_lines: &[&str]| world(&[&drained, extra_lines].concat());
    assert_eq!(
        drain_notice(&draining_with(&[]), &Outcome::Done),
        None,
        "a drain should not be blocked while its replacement starts"
    );
    for (extra_lines, creation, remedy) in [
        (&["worker w2 cordoned", "worker w3 cordoned"][..], Outcome::Done, "add or uncordon a worker"),
        (&["spec paused=true"], Outcome::Done, "resume reconciliation"),
        (&[], Outcome::Failed(Failure::from_api(QUOTA_ERROR)), "raise the quota"),
    ] {
        let message = drain_notice(&draining_with(extra_lines), &creation).unwrap();
        assert!(message.starts_with("The drain of w1 is waiting for valkey-c-0-0, "), "{message}");
        assert!(message.contains(remedy), "{message}");
    }
    let mut without_budgets = draining_with(&["spec paused=true"]);
    without_budgets.desired.budget = false;
    assert_eq!(drain_notice(&without_budgets, &Outcome::Done), None);
}

#[test]
fn evictable_member_does_not_block_drain() {
    let lines = ["cluster 1x1 healthy", "pod 0-0 worker=w1", "pod 0-1 worker=w2", "worker w1 cordoned"];
    let s = world(&[&lines[..], &["spec paused=true"]].concat());
    assert_eq!(drain_notice(&s, &Outcome::Done), None);
}

#[test]
fn applies_budgets_while_paused() {
    let mut s = world(&["cluster 2x1 healthy", "spec paused=true"]);
    s.kubernetes.outdated_objects = [Object::Budget].into();
    let steps = plan_for(&s).steps;
    assert_eq!(steps.iter().map(|p| p.step.kind()).collect::<Vec<_>>(), [StepKind::Apply]);
}

#[test]
fn tracks_consecutive_quota_rejections() {
    let mut s = world(&["cluster 1x1 healthy", "pod 0-1 absent"]);
    let steps = plan_for(&s).steps;
    let create = &steps.iter().find(|p| p.step.kind() == StepKind::CreatePod).unwrap().step;
    let (start, refused) = (s.now, Outcome::Failed(Failure::from_api(QUOTA_ERROR)));
    // Records an outcome at `ms`, and returns when the current run of quota rejections began. Both are in milliseconds
    // since `start`.
    let mut series_start_after = |outcome: &Outcome, ms: i64| {
        s.history.record_outcome(create, outcome, start.plus_ms(ms));
        s.history.quota_refusals.map(|series| series.first.since(start))
    };
    assert_eq!(series_start_after(&Outcome::Failed("timeout".into()), 0), None);
    assert_eq!(series_start_after(&refused, 1_000), Some(1_000));
    assert_eq!(series_start_after(&refused, 31_000), Some(1_000));
    assert_eq!(series_start_after(&refused, 600_000), Some(600_000));
    assert_eq!(series_start_after(&Outcome::Done, 601_000), None);
}
