//! Tests the problems and typed remedies that accompany the status.

use testkit::plan_world::parse_world;
use valkey_cluster_core::api::StatusReason;
use valkey_cluster_core::model::advice::Remedy;

use super::clusters::report_for;

#[test]
fn refused_scale_in_has_remedies() {
    let lines = ["cluster 3x0 healthy", "spec shards=2", "all nodes data=500 used=700 limit=1000"];
    let report = report_for(&parse_world(&lines).unwrap(), None);
    let expected = [Remedy::RaiseMemoryLimit, Remedy::RevertShardsTo(3)];
    assert_eq!(report.problems[0].remedies, expected);
    assert_eq!(report.refusal_remedies, expected);
}

#[test]
fn crash_loop_without_message() {
    let crash = "pod 0-2 finished=500:100 failures=1 trouble=Error";
    let mut s =
        parse_world(&["cluster 3x1 healthy", "all pods revision=old", "pod 0-2 fresh", crash]).unwrap();
    for problem in s.kubernetes.pods.values_mut().filter_map(|pod| pod.problem.as_mut()) {
        problem.message.clear();
    }
    let problems = report_for(&s, None).problems;
    let crash_loop = problems.iter().find(|problem| problem.reason == StatusReason::CrashLoop).unwrap();
    assert!(crash_loop.advice.problem.ends_with(": Error"), "{crash_loop:?}");
}
