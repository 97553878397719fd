//! Reports the replicas that differ from their primaries.

use super::event_notes::{EventWithPod, warning_event};
use super::types::Problem;
use crate::api::copies_status::DifferingReplica;
use crate::api::{StatusReason, ValkeyClusterStatus};
use crate::model::PodName;
use crate::model::copy_comparison::KeptCopy;
use crate::plan::analysis::copy_comparison::differing_copies;
use crate::plan::record::copies::differing_replica;
use crate::view::ClusterView;

/// Reports the next differing replica that needs no choice. The planner reports those that do.
pub(super) fn repair_problem(v: &ClusterView<'_>) -> Option<Problem> {
    let copies = differing_copies(v);
    let mut decided = copies.iter().filter(|copy| copy.keep.is_some());
    let mut message = describe(&differing_replica(decided.next()?));
    let others = decided.count();
    if others > 0 {
        message = format!("{message}; {others} more to follow");
    }
    Some(Problem::new(StatusReason::CopiesDiffer, message))
}

/// Returns a warning for each replica that is newly listed as differing.
pub(super) fn difference_events(
    status: &ValkeyClusterStatus,
    previous: &ValkeyClusterStatus,
) -> Vec<EventWithPod> {
    let known = previous.copies.differing.as_slice();
    let new =
        status.copies.differing.iter().filter(|replica| known.iter().all(|old| old.node != replica.node));
    new.map(|replica| {
        (warning_event(&StatusReason::CopiesDiffer, describe(replica)).0, Some(PodName::new(&replica.pod)))
    })
    .collect()
}

fn describe(replica: &DifferingReplica) -> String {
    let consequence = match replica.keep {
        Some(KeptCopy::Primary) => "is being replaced",
        Some(KeptCopy::Replica) => "is taking over, because its data was chosen",
        None => "is kept until you choose one of the two copies",
    };
    format!(
        "{} differs from the primary of shard {} ({}) and {consequence}",
        replica.pod, replica.shard, replica.difference
    )
}
