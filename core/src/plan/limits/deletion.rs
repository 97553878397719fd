//! A cluster that is being deleted is no longer changed or repaired.

use super::review::Review;
use crate::model::step::Halt;
use crate::view::ClusterView;

pub(super) fn stop_changes(v: &ClusterView<'_>, review: &mut Review<'_>) {
    if v.snapshot.desired.deleting {
        review.halt(v, Halt::Deleting, "Cluster is being deleted; no further changes");
    }
}
