//! If the spec is only partly usable or a Kubernetes object could not be read, the planner could mistake a
//! member for missing or outdated. It is then limited to failovers and keeping clients connected, which rely
//! on node reports.

use super::pause::{protects_clients, protects_data};
use super::review::Review;
use crate::model::step::FailoverBasis;
use crate::model::{ApiStep, BlockReason, NodeStep, SpecSource, Step};
use crate::view::ClusterView;

pub(super) fn allow_only_failovers(v: &ClusterView<'_>, review: &mut Review<'_>) {
    let s = v.snapshot;
    // In a new cluster, any unreadable object may belong to another manager.
    let essential_failure =
        s.kubernetes.failed_reads.iter().find(|read| read.is_essential || !s.recorded.formation_started);
    let (code, message) = match (&s.desired.source, essential_failure) {
        (SpecSource::Partial(_), _) => {
            (BlockReason::InvalidSpec, "No earlier spec is stored, so lost Pods are not replaced")
        }
        (_, Some(read)) => (BlockReason::Unreadable, read.message.as_str()),
        (_, None) => return,
    };
    // The journal Pod uses the members' scheduling settings, which a partial spec does not include.
    let keeps_journal = code == BlockReason::InvalidSpec;
    review.block_all_except(code, message, |proposal| {
        if keeps_journal && proposal.step.is_for_backup() {
            return false;
        }
        is_part_of_failover(&proposal.step) || protects_clients(proposal) || protects_data(v, proposal)
    });
}

fn is_part_of_failover(step: &Step) -> bool {
    match step {
        Step::Node(NodeStep::ForceFailover { by, .. }) => !matches!(by, FailoverBasis::WithoutData(_)),
        Step::Node(NodeStep::RaiseEpochs { .. } | NodeStep::MarkStale { .. })
        | Step::Api(ApiStep::SetRole { .. }) => true,
        _ => false,
    }
}
