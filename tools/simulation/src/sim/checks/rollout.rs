//! Checks that a new image respects `spec.canaryShards`, and that every Pod ends up with the desired
//! image and memory limit.

use valkey_cluster_operator::model::{Shard, Snapshot};
use valkey_cluster_operator::resources::valkey_conf::memory_limit;

use crate::sim::world::World;

impl World {
    /// Checks the `image` of a Pod that is being created in `shard`, given what the operator observed.
    ///
    /// Once `spec.canaryShards` shards run only the new image, no further shard may get it. The limit does not
    /// apply to the last image that was fully rolled out, or to an image that every shard already has.
    pub(crate) fn check_canary(&mut self, shard: Shard, image: &str, snapshot: &Snapshot) {
        let (Some(limit), Some(rolled_out_image)) =
            (snapshot.desired.canary_shards, &snapshot.recorded.image)
        else {
            return;
        };
        // The shard is held back on its old image, so this Pod cannot exceed the limit.
        if image != snapshot.desired.template.image {
            self.tally.increment("Pod created in a held shard");
            return;
        }
        // Returns, for each Pod of a shard, whether it has `image`. Pods whose readiness gate was never written
        // have not been in service yet, and are left out.
        let image_matches_per_pod = |shard: Shard| {
            let pods =
                snapshot.kubernetes.pods.values().filter(move |pod| pod.shard == shard && pod.gate.is_some());
            pods.map(|pod| pod.image == image).collect::<Vec<_>>()
        };
        let shards = snapshot.desired.shards().map(image_matches_per_pod);
        let updated_shards = shards.filter(|pods| !pods.is_empty() && !pods.contains(&false)).count();
        let is_in_every_shard = snapshot
            .recorded
            .shards_with_slots
            .iter()
            .all(|other| image_matches_per_pod(*other).contains(&true));
        if image != rolled_out_image
            && !is_in_every_shard
            && updated_shards >= usize::from(limit)
            && !image_matches_per_pod(shard).contains(&true)
        {
            self.checks.record_violation(
                self.now,
                format!("shard {shard} gets {image} beyond the canary of {limit}"),
            );
        }
    }

    /// Returns an error if a Pod lacks the desired image or memory limit, is still being resized, or has
    /// borrowed memory. Any image is accepted while `spec.canaryShards` is set.
    pub(crate) fn unfinished_rollout(&self) -> Option<String> {
        let desired = &self.resource.desired;
        let outdated = self.kube.pods.values().find(|object| {
            let has_image = object.image == desired.template.image || desired.canary_shards.is_some();
            !has_image
                || object.pod.memory_limit != memory_limit(desired)
                || object.pod.resources.attempt.is_some()
                || object.pod.resources.has_outstanding_loan()
        });
        outdated.map(|object| format!("{} differs from the spec in its image or memory", object.pod.name))
    }
}
