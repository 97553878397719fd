//! Postpones steps that need node-to-node traffic while the nodes switch between plain text and TLS,
//! because they cannot communicate during the switch.

use super::review::Review;
use crate::model::{NodeStep, Proposal, Reason, Step};
use crate::view::ClusterView;

pub(super) fn wait_for_cluster_bus(_: &ClusterView<'_>, review: &mut Review<'_>) {
    if review.all_proposals().any(switches_tls_mode) {
        review.postpone_if(needs_connected_nodes);
    }
}

fn switches_tls_mode(proposal: &Proposal) -> bool {
    matches!(proposal.step, Step::Node(NodeStep::SwitchTlsMode { .. })) && proposal.why == Reason::Settings
}

fn needs_connected_nodes(proposal: &Proposal) -> bool {
    matches!(
        proposal.step,
        Step::Node(
            NodeStep::HandOver { .. }
                | NodeStep::MigrateSlots { .. }
                | NodeStep::MigrateSlotsByKey { .. }
                | NodeStep::Meet { .. }
                | NodeStep::Replicate { .. }
        )
    )
}
