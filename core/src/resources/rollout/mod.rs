//! Decides which shards keep their image and which Pods are resized in place.

pub mod amounts;
pub mod canary;
mod loan;
pub mod resize;

use super::pod::template_hash;
use crate::model::{Phase, Pod, Snapshot, SpecSource};

/// Fills in the snapshot's rollout state. The spec, Pods and recorded state must already be set.
pub fn add_rollout(s: &mut Snapshot) {
    s.rollout.held = canary::held_shards(s);
    s.rollout.resizes = resize::resizes(s);
    let has_failed = |pod: &Pod| pod.phase != Phase::Running && pod.gate.is_none() && pod.problem.is_some();
    let is_in_doubt = s.desired.source != SpecSource::Current || s.kubernetes.pods.values().any(has_failed);
    s.rollout.template = is_in_doubt.then(|| template_hash(&s.desired));
}
