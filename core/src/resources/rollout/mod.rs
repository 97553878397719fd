//! Decides which shards keep their image and which Pods are resized in place.

pub mod amounts;
pub mod canary;
mod loan;
pub mod resize;

use crate::model::Snapshot;

/// Fills in the snapshot's rollout state. The spec, Pods and recorded state must already be set.
pub fn add_rollout(s: &mut Snapshot) {
    s.rollout.held = canary::held_shards(s);
    s.rollout.resizes = resize::resizes(s);
}
