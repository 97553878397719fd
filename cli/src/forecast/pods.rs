//! Forecasts which Pods a change replaces, resizes in place or holds back for a canary. A shard is *held* if
//! `spec.canaryShards` keeps it on its old image. Does no I/O.

use valkey_cluster_core::api::{ValkeyCluster, desired, working_spec};
use valkey_cluster_core::model::valkey_config::{DATABASES, is_live_on};
use valkey_cluster_core::model::{Desired, Version};
use valkey_cluster_core::resources::pod_revision;
use valkey_cluster_core::resources::rollout::amounts::resize_obstacle;
use valkey_cluster_core::resources::rollout::canary::{ShardImages, held_images};

use super::slots::Measurements;

/// The effect of a change on the Pods that exist both before and after it.
#[derive(Default)]
pub(super) struct PodChanges {
    pub(super) replaced: usize,
    pub(super) resized: usize,
    pub(super) notes: Vec<String>,
}

/// Compares each shard's Pod template before and after the change. `running_version` is the version of the nodes.
pub(super) fn pod_changes(
    old: &ValkeyCluster,
    before: &Desired,
    after: &Desired,
    measured: &Measurements,
    running_version: Option<Version>,
) -> PodChanges {
    let stable_image = old.status.as_ref().and_then(|status| status.image.as_deref());
    // Use the images that the shards actually run: if `canaryShards` was lowered, more shards may already be updated
    // than the spec suggests.
    let observed = measured.images.iter().map(|(shard, image)| (*shard, image.as_str())).collect();
    let previously_held = held_images(before, &observed, stable_image);
    let stable_image =
        if previously_held.is_empty() { Some(before.template.image.as_str()) } else { stable_image };
    let image_of = |shard| previously_held.get(&shard).copied().unwrap_or(&before.template.image);
    let images: ShardImages<'_> = before.shards().map(|shard| (shard, image_of(shard))).collect();
    let mut held = held_images(after, &images, stable_image);
    held.retain(|shard, _| after.wants(*shard));

    let (mut changes, copies) = (PodChanges::default(), before.copies().min(after.copies()));
    let mut replaces_held = false;
    for (shard, image) in images.iter().filter(|(shard, _)| after.wants(**shard)) {
        let mut old_spec = with_image(before, image, running_version);
        let new_spec =
            with_image(after, held.get(shard).copied().unwrap_or(&after.template.image), running_version);
        if pod_revision(&old_spec) == pod_revision(&new_spec) {
            continue;
        }
        let obstacle = resize_obstacle(&(&old_spec.template.resources).into(), &new_spec);
        old_spec.template.resources.clone_from(&new_spec.template.resources);
        if pod_revision(&old_spec) != pod_revision(&new_spec) {
            changes.replaced += copies;
            replaces_held |= held.contains_key(shard);
        } else if let Some(why) = obstacle {
            changes.replaced += copies;
            changes.notes = vec![format!("the Pods cannot be resized in place: {why}")];
        } else {
            changes.resized += copies;
        }
    }
    if let Some(image) = held.values().next() {
        changes.notes.push(format!(
            "canaryShards holds {} of {} shards at {image}",
            held.len(),
            after.shards
        ));
    }
    if replaces_held {
        changes.notes.push(
            "canaryShards holds only the image, so the other changes must work with the old one".to_owned(),
        );
    }
    changes
}

/// Returns the changes if `after` takes back an unfinished resize.
pub(super) fn undone_resize(
    old: &ValkeyCluster,
    after: &Desired,
    measured: &Measurements,
) -> Option<PodChanges> {
    let spec = working_spec::parse(old.status.as_ref()?.last_working_spec.as_deref())?;
    let working = desired(&ValkeyCluster { spec, ..old.clone() }).ok()?;
    (measured.resizing_pods > 0 && pod_revision(&working) == pod_revision(after)).then(|| PodChanges {
        replaced: 0,
        resized: measured.resizing_pods,
        notes: vec![
            "the unfinished resize is undone in place, but a Pod that cannot shrink is replaced".to_owned(),
        ],
    })
}

/// Returns the spec with this image, and without the config settings that never require a new Pod: those that Valkey
/// can change at runtime, and `databases`, which it ignores.
fn with_image(desired: &Desired, image: &str, running_version: Option<Version>) -> Desired {
    let mut desired = desired.clone();
    image.clone_into(&mut desired.template.image);
    desired.config.retain(|key, _| {
        key != DATABASES && !running_version.is_some_and(|version| is_live_on(key, version))
    });
    desired
}
