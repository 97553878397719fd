//! A `spec.balance` round is optional, so it only starts when the cluster has no other work.
//!
//! A round is not a step. It starts when its slot layout is recorded in the status, so this limit
//! rejects that record.

use super::review::Review;
use crate::model::{BlockReason, Blocked};
use crate::view::ClusterView;

pub(super) fn postpone_round(_: &ClusterView<'_>, review: &mut Review<'_>) {
    let Some(record) = &review.plan.balance_record else { return };
    if !record.is_running_round() {
        return;
    }
    if review.is_busy() || review.plan.blocked.iter().any(prevents_round) {
        review.plan.balance_record = None;
    }
}

/// Whether this problem keeps a round from starting. A configuration mistake or a missing stable address can
/// last indefinitely and does not affect slot migration, so a round does not wait for those.
fn prevents_round(blocked: &Blocked) -> bool {
    if blocked.failure.as_ref().is_some_and(|failure| failure.is_for_address) {
        return false;
    }
    !matches!(
        blocked.code,
        BlockReason::SettingRefused
            | BlockReason::UserRefused
            | BlockReason::ExternalRefused
            | BlockReason::AddressUnusable
    )
}
