//! A paused cluster's members are left alone. Only steps that protect data or clients continue. Fences are not
//! steps, so the fence rule handles the pause itself.

use super::review::Review;
use crate::model::step::Halt;
use crate::view::ClusterView;

pub(super) fn stop_changes(v: &ClusterView<'_>, review: &mut Review<'_>) {
    let desired = &v.snapshot.desired;
    if desired.paused {
        review.halt(v, Halt::Paused, desired.pause_message());
    }
}
