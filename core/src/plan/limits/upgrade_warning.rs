//! Delays an upgrade until the status warns of the known Valkey bugs that may affect it. Users then
//! have the warning even if the first new Pod crashes.

use super::review::Review;
use crate::model::{Reason, Stage};
use crate::plan::analysis::faults::upgrade_faults;
use crate::view::ClusterView;

pub(super) fn wait_for_warning(v: &ClusterView<'_>, review: &mut Review<'_>) {
    if !review.plan.steps.iter().any(|proposal| proposal.why == Reason::Upgrade) {
        return;
    }
    let Some(warning) = upgrade_faults(v) else { return };
    if v.snapshot.recorded.known_faults.contains(&warning.id) {
        return;
    }
    review.postpone_if(|proposal| proposal.why == Reason::Upgrade);
    let message = "The upgrade is on hold until its known issues are reported in the status";
    review.plan.wait(None, Stage::AddingPods, message.to_owned());
}
