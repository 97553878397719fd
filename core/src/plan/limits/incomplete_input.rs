//! If the spec is only partly usable or a Kubernetes object could not be read, the planner could mistake a
//! member for missing or outdated. It is then limited to failovers and keeping clients connected, which rely
//! on node reports.

use super::review::Review;
use crate::model::SpecSource;
use crate::model::step::Halt;
use crate::view::ClusterView;

pub(super) fn allow_only_failovers(v: &ClusterView<'_>, review: &mut Review<'_>) {
    let s = v.snapshot;
    // In a new cluster, any unreadable object may belong to another manager.
    let essential_failure =
        s.kubernetes.failed_reads.iter().find(|read| read.is_essential || !s.recorded.formation_started);
    if matches!(s.desired.source, SpecSource::Partial(_)) {
        review.halt(v, Halt::PartialSpec, "No earlier spec is stored, so lost Pods are not replaced");
    } else if let Some(read) = essential_failure {
        review.halt(v, Halt::Unreadable, &read.message);
    }
}
