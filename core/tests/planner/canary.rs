//! Tests which shards `spec.canaryShards` holds back.

use testkit::{defaults, plan_world};
use valkey_cluster_core::model::{Desired, Shard};
use valkey_cluster_core::resources::rollout::add_rollout;
use valkey_cluster_core::resources::rollout::canary::held_images;

/// Returns the image that each shard should run, separated by spaces. `running` lists the current images in the same
/// format, with `-` for a shard without Pods. `limit` is `spec.canaryShards`, and the last fully rolled out image is
/// always `a`.
fn target_images(running: &str, spec_image: &str, limit: Option<u16>) -> String {
    let mut desired = Desired { canary_shards: limit, ..defaults::desired(3, 1) };
    spec_image.clone_into(&mut desired.template.image);
    let running = (0..).map(Shard).zip(running.split(' ')).filter(|(_, image)| *image != "-").collect();
    let held = held_images(&desired, &running, Some("a"));
    desired
        .shards()
        .map(|shard| held.get(&shard).copied().unwrap_or(spec_image))
        .collect::<Vec<_>>()
        .join(" ")
}

#[test]
fn lowest_shards_go_first() {
    for (limit, expected) in [(Some(0), "a a a"), (Some(1), "b a a"), (Some(9), "b b b"), (None, "b b b")] {
        assert_eq!(target_images("a a a", "b", limit), expected);
        assert_eq!(target_images(expected, "b", limit), expected);
    }
}

#[test]
fn updated_shards_count_towards_limit() {
    assert_eq!(target_images("a a b", "b", Some(1)), "a a b");
    assert_eq!(target_images("a a b", "b", Some(2)), "b a b");
}

#[test]
fn lower_limit_downgrades_nothing() {
    assert_eq!(target_images("b b a", "b", Some(0)), "b b a");
    assert_eq!(target_images("b b a", "c", Some(1)), "c b a");
}

#[test]
fn rollback_is_not_held() {
    assert_eq!(target_images("b b a", "a", Some(0)), "a a a");
}

#[test]
fn shards_without_pods_respect_limit() {
    assert_eq!(target_images("b - -", "b", Some(1)), "b a a");
    assert_eq!(target_images("- - -", "b", Some(1)), "b a a");
}

#[test]
fn lost_shard_keeps_image_that_can_load_its_data() {
    let held_after = |lines: &[&str]| {
        let mut s = plan_world::parse_world(&["cluster 2x0 healthy", "backup continuous"]).unwrap();
        plan_world::change_world(&mut s, lines).unwrap();
        "valkey:8.1".clone_into(&mut s.desired.spec.template.image);
        s.recorded.data_images =
            [(Shard(0), "valkey:9.1".to_owned()), (Shard(1), "valkey:8.1".to_owned())].into();
        add_rollout(&mut s);
        s.rollout.held.into_iter().map(|(shard, held)| (shard.0, held.image)).collect::<Vec<_>>()
    };
    assert_eq!(held_after(&[]), []);
    assert_eq!(held_after(&["pod 1-0 absent"]), []);
    assert_eq!(held_after(&["pod 0-0 absent"]), [(0, "valkey:9.1".to_owned())]);
}
