//! Applies `spec.canaryShards`, which limits a new image to that many shards (the *canary*).
//!
//! A shard outside the canary is "held": it keeps the image that it currently runs, so lowering `canaryShards`
//! never downgrades a shard.

use std::collections::BTreeMap;

use crate::model::known_faults::oldest_image_version;
use crate::model::rollout::HeldImage;
use crate::model::{Desired, Observed, Pod, Shard, Snapshot, SpecSource, Version};
use crate::resources::pod_revision;

/// The image of each shard that has had a Pod in service.
pub type ShardImages<'a> = BTreeMap<Shard, &'a str>;

/// Returns the image of each shard that must not get `spec.image`.
///
/// `last_rolled_out` is the last image that reached every shard (`status.image`). It is used for shards that are
/// missing from `running`. If `spec.image` equals it, as in a rollback, no shard is held.
pub fn held_images<'a>(
    desired: &Desired,
    running: &ShardImages<'a>,
    last_rolled_out: Option<&'a str>,
) -> ShardImages<'a> {
    let new_image = desired.template.image.as_str();
    let Some(limit) = desired.canary_shards.filter(|_| last_rolled_out != Some(new_image)) else {
        return ShardImages::new();
    };
    let mut held = running.clone();
    if let Some(last_rolled_out) = last_rolled_out {
        for shard in desired.shards() {
            held.entry(shard).or_insert(last_rolled_out);
        }
    }
    held.retain(|_, image| *image != new_image);
    let updated_count = desired.shards().filter(|shard| running.get(shard) == Some(&new_image)).count();
    // Fill the remaining places in the canary with the lowest-numbered shards.
    for _ in updated_count..usize::from(limit) {
        held.pop_first();
    }
    held
}

/// Returns the image and Pod revision of each shard that must not get `spec.image` yet.
pub(super) fn held_shards(s: &Snapshot) -> BTreeMap<Shard, HeldImage> {
    let mut held = BTreeMap::new();
    if !s.recorded.formation_complete {
        return held;
    }
    let mut images = ShardImages::new();
    if s.desired.canary_shards.is_some() {
        images = held_images(&s.desired, &running_images(s), stable_image(s));
    }
    // A lost shard needs an image that can load its backup, even during a rollback. Nor does a repair from an earlier
    // template downgrade a shard.
    for (shard, needed) in &s.recorded.data_images {
        let next = images.get(shard).copied().unwrap_or(&s.desired.template.image);
        let is_refill = || s.desired.refills_lost_shards() && awaits_refill(s, *shard);
        if is_newer_release(needed, next) && (s.desired.source == SpecSource::PreviousTemplate || is_refill())
        {
            images.insert(*shard, needed);
        }
    }
    images.retain(|_, image| *image != s.desired.template.image);
    let mut revisions = BTreeMap::new();
    for (shard, image) in images {
        let revision = revisions.entry(image).or_insert_with(|| {
            let mut desired = s.desired.clone();
            image.clone_into(&mut desired.template.image);
            pod_revision(&desired)
        });
        held.insert(shard, HeldImage { image: image.to_owned(), revision: revision.clone() });
    }
    held
}

/// Whether the shard is closed, or no member that has been in service responds.
fn awaits_refill(s: &Snapshot, shard: Shard) -> bool {
    let responds = |pod: &Pod| s.valkey.nodes.get(&pod.uid).and_then(Observed::reported).is_some();
    s.recorded.restore.as_ref().is_some_and(|record| record.shards.contains(&shard))
        || !s.kubernetes.pods.values().any(|pod| pod.shard == shard && pod.gate.is_some() && responds(pod))
}

/// Whether the tag of `image` names a newer Valkey release line than that of `other`.
pub(crate) fn is_newer_release(image: &str, other: &str) -> bool {
    let line = |image| oldest_image_version(image).map(Version::line);
    image != other && line(image).zip(line(other)).is_some_and(|(line, other_line)| line > other_line)
}

/// Returns the last image that reached every shard, for `status.image`.
pub fn stable_image(s: &Snapshot) -> Option<&str> {
    let running = running_images(s);
    let is_everywhere =
        |image: &&str| s.recorded.shards_with_slots.iter().all(|shard| running.get(shard) == Some(image));
    running.values().next().copied().filter(is_everywhere).or(s.recorded.image.as_deref())
}

/// Returns each shard's image, taken from its newest Pod that has been in service. So once one Pod with the new
/// image has been in service, the shard counts as updated and its other Pods are replaced too. A shard without such a
/// Pod has the image that wrote its data.
fn running_images(s: &Snapshot) -> ShardImages<'_> {
    // A Pod's readiness gate is first written when the Pod enters service.
    let mut pods: Vec<&Pod> =
        s.kubernetes.pods.values().filter(|pod| pod.gate.is_some() && !pod.image.is_empty()).collect();
    // Creation times are in whole seconds. On a tie, the Pod with the desired image counts as newer.
    pods.sort_by_key(|pod| (pod.created, pod.image == s.desired.template.image));
    let recorded = s.recorded.data_images.iter().map(|(shard, image)| (*shard, image.as_str()));
    recorded.chain(pods.into_iter().map(|pod| (pod.shard, pod.image.as_str()))).collect()
}
