//! Tests what the status says about a change that has stopped halfway.

use testkit::plan_world::{change_world, parse_world};
use valkey_cluster_core::model::rollout::Resize;
use valkey_cluster_core::model::{PodUid, Snapshot};

use super::clusters::report_for;

/// Returns a 3×1 in which the members of shard 0 are the last to be updated.
fn last_shard_is_outdated() -> Snapshot {
    parse_world(&["cluster 3x1 healthy", "pod 0-0 revision=old", "pod 0-1 revision=old"]).unwrap()
}

#[test]
fn progress_only_falls_after_loss_or_spec_change() {
    let mut s = last_shard_is_outdated();
    let earlier = report_for(&s, None).status;
    let done = |s: &Snapshot| report_for(s, Some(&earlier)).status.operation.unwrap().done;
    assert_eq!(done(&s), 4);

    change_world(&mut s, &["pod 1-1 revision=old"]).unwrap();
    assert_eq!(done(&s), 4, "the counter should not fall while nothing is lost");
    s.desired.generation += 1;
    assert_eq!(done(&s), 3, "a new spec should be counted afresh");

    let mut s = last_shard_is_outdated();
    change_world(&mut s, &["dead 1-1 Refused"]).unwrap();
    assert_eq!(done(&s), 3, "a lost member should not count as updated");
}

#[test]
fn failed_resize_says_whether_replacement_is_stuck() {
    let mut s = last_shard_is_outdated();
    s.rollout.resizes.insert(PodUid::new("u0-1"), Resize::Failed("exceeded quota".to_owned()));
    let message = |s: &Snapshot| {
        let conditions = report_for(s, None).status.conditions;
        conditions.into_iter().find(|c| c.reason == "ResizeFailed").unwrap().message
    };
    assert_eq!(
        message(&s),
        "valkey-c-0-1 gets a rolling update instead of an in-place resize: exceeded quota"
    );

    change_world(&mut s, &["pod 0-2 pending", "pod 0-2 worker=none age=60000 trouble=Unschedulable"])
        .unwrap();
    let stuck = message(&s);
    assert!(
        stuck.contains("neither resized nor replaced: exceeded quota; set spec.resources back"),
        "{stuck}"
    );
}
