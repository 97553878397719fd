//! Spreading primaries over the workers is optional, so it waits for every repair and change.

use super::review::Review;
use crate::model::Reason;
use crate::view::ClusterView;

pub(super) fn wait_until_idle(_: &ClusterView<'_>, review: &mut Review<'_>) {
    if review.is_busy() {
        review.postpone_if(|proposal| proposal.why == Reason::SpreadPrimaries);
    }
}
