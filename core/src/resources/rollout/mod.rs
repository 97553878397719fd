//! Decides which shards keep their image and which Pods are resized in place. Pure.

pub mod amounts;
pub mod canary;
pub mod resize;

use crate::model::Snapshot;

/// Completes a snapshot that has its spec, Pods and recorded state.
pub fn add_rollout(s: &mut Snapshot) {
    s.rollout.held = canary::held_shards(s);
    s.rollout.resizes = resize::resizes(s);
}
