//! Tests what is reported about Pods that have not started.

use testkit::plan_world::parse_world;
use valkey_cluster_core::api::{State, ValkeyClusterStatus};
use valkey_cluster_core::model::rollout::Resources;

use super::clusters::report_for;

fn status_of_new_cluster(pod: &str) -> ValkeyClusterStatus {
    report_for(&parse_world(&["cluster 1x0 pending", &format!("pod 0-0 {pod}")]).unwrap(), None).status
}

#[test]
fn image_pull_is_progress_for_five_minutes() {
    let pulling = status_of_new_cluster("worker=w1 age=290000 trouble=SlowStart");
    assert!(pulling.conditions.iter().all(|c| c.type_ != "Degraded"), "{pulling:?}");
    assert!(pulling.message.contains("has not started: it says why"), "{}", pulling.message);
    let overdue = status_of_new_cluster("worker=w1 age=310000 trouble=SlowStart");
    assert_eq!((overdue.state, overdue.reason.as_str()), (Some(State::Degraded), "SlowStart"));
}

#[test]
fn warning_is_reported_at_once() {
    assert_eq!(
        status_of_new_cluster("worker=w1 age=11000 trouble=ErrImagePull").state,
        Some(State::Degraded)
    );
}

#[test]
fn unschedulable_pod_names_the_limit_that_is_its_request() {
    let mut s = parse_world(&["cluster 1x0 pending", "pod 0-0 age=11000 trouble=Unschedulable"]).unwrap();
    let limits = [("memory".to_owned(), "64Gi".to_owned())].into();
    s.desired.template.resources = (&Resources { limits, ..Resources::default() }).into();
    for pod in s.kubernetes.pods.values_mut() {
        pod.worker = None;
        "0/3 nodes are available: 3 Insufficient memory"
            .clone_into(&mut pod.problem.as_mut().unwrap().message);
    }
    let message = report_for(&s, None).status.message;
    assert!(message.contains("lower spec.resources.limits.memory, which is also the request"), "{message}");
}
