//! Tests when repairs start and stop using an earlier Pod template.

use testkit::plan_world::{change_world, parse_world};
use valkey_cluster_core::model::transfer::{RestoreReason, RestoreRecord};
use valkey_cluster_core::model::{Shard, Snapshot};
use valkey_cluster_core::view::history::record_snapshot;

/// Returns how many changes back the template is after two more observations, the first of them `seconds` later.
fn depth_after(s: &mut Snapshot, seconds: i64) -> usize {
    s.now = s.now.plus_ms(seconds * 1000);
    for _ in 0..2 {
        let mut history = s.history.clone();
        record_snapshot(&mut history, s);
        s.history = history;
        s.desired.has_earlier_template = s.history.template_fallback.depth(s.desired.generation) == 0;
    }
    s.history.template_fallback.depth(s.desired.generation)
}

/// Returns a cluster that has lost shard 1, whose new Pod has this problem.
fn with_pending_pod(problem: &str) -> Snapshot {
    let pod = format!("pod 1-0 worker=w1 age=0 trouble={problem}");
    let mut s = parse_world(&["cluster 2x0 healthy", "pod 1-0 pending", &pod]).unwrap();
    s.desired.has_earlier_template = true;
    s
}

#[test]
fn slow_start_is_not_a_failing_template() {
    assert_eq!(depth_after(&mut with_pending_pod("ErrImagePull"), 20), 1);
    let mut pulling = with_pending_pod("SlowStart");
    assert_eq!(depth_after(&mut pulling, 290), 0);
    assert_eq!(depth_after(&mut pulling, 20), 1);
}

#[test]
fn failing_refill_returns_to_new_template() {
    let mut s = with_pending_pod("ErrImagePull");
    assert_eq!(depth_after(&mut s, 20), 1);
    change_world(&mut s, &["pod 1-0 fresh"]).unwrap();
    let refill = RestoreRecord {
        reason: RestoreReason::ShardLost,
        shards: [Shard(1)].into(),
        run: None,
        error: None,
        layout: [].into(),
        findings: None,
    };
    s.recorded.restore = Some(refill.clone());
    assert_eq!(depth_after(&mut s, 600), 1, "a long refill should not be disturbed");
    s.recorded.restore = Some(RestoreRecord { error: Some("it does not fit".to_owned()), ..refill });
    assert_eq!(depth_after(&mut s, 1), 0);
}
