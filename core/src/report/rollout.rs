//! Messages about canaries and in-place resizes.

use std::collections::BTreeSet;

use super::blocked_drain::advice_for;
use super::types::{Problem, short_list};
use crate::model::rollout::Resize;
use crate::model::{Advice, Snapshot};
use crate::view::ClusterView;

/// Returns a message while `spec.canaryShards` is holding back an update.
pub(super) fn canary_hold_message(s: &Snapshot) -> Option<String> {
    let held: Vec<_> = s.desired.shards().filter_map(|shard| s.rollout.held.get(&shard)).collect();
    if held.is_empty() || s.desired.canary_shards.is_none() {
        return None;
    }
    let images: BTreeSet<String> = held.iter().map(|held| held.image.clone()).collect();
    let images = short_list(images.into_iter().collect());
    Some(format!("spec.canaryShards holds {} of {} shards at {images}", held.len(), s.desired.shards))
}

/// Warns while Pods are replaced because they could not be resized. One of the `problems` may prevent that too.
pub(super) fn failed_resize(v: &ClusterView<'_>, problems: &[Problem]) -> Option<Advice> {
    let is_stuck = problems.iter().any(|problem| advice_for(&problem.reason).is_some());
    for pod in v.all_members().filter(|member| member.is_staying()).map(|member| member.pod) {
        let Some(Resize::Failed(why)) = v.snapshot.rollout.resizes.get(&pod.uid) else { continue };
        return Some(if is_stuck {
            let next = "set spec.resources back, or remove what keeps the new Pod from starting";
            Advice::new(format!("{} can be neither resized nor replaced: {why}", pod.name), next)
        } else {
            format!("{} gets a rolling update instead of an in-place resize: {why}", pod.name).into()
        });
    }
    None
}
