//! Maintains `status.copies`, the replicas that differ from their primaries.

use super::pass::FinishedPass;
use crate::api::ValkeyClusterStatus;
use crate::api::convert::api_time;
use crate::api::copies_status::{CopiesStatus, DifferingReplica};
use crate::model::copy_comparison::{CopiesRecord, DifferingCopy};
use crate::model::{NodeId, PodName, Shard};
use crate::plan::analysis::copy_comparison::differing_copies;

/// Returns the value of `status.copies`. A repair ends when no differing replica is left.
pub(super) fn copies_status(pass: &FinishedPass<'_>, newest_backup: Option<&str>) -> CopiesStatus {
    let (v, mut status) = (&pass.view, pass.last.copies.clone());
    status.differing = differing_copies(v).iter().map(differing_replica).collect();
    if status.differing.is_empty() && !v.snapshot.recorded.copies.differing.is_empty() {
        status.repaired_at = Some(api_time(v.snapshot.now));
        status.backup = newest_backup.map(str::to_owned);
    }
    status
}

pub(crate) fn differing_replica(copy: &DifferingCopy) -> DifferingReplica {
    DifferingReplica {
        shard: copy.shard.0.into(),
        node: copy.node.to_string(),
        pod: copy.pod.to_string(),
        difference: copy.difference.clone(),
        keep: copy.keep,
    }
}

/// Parses `status.copies`, skipping invalid entries left by manual edits.
pub(super) fn recorded_copies(status: &ValkeyClusterStatus) -> CopiesRecord {
    let recorded_copy = |replica: &DifferingReplica| {
        Some(DifferingCopy {
            shard: Shard(replica.shard.try_into().ok()?),
            node: NodeId::new(&replica.node),
            pod: PodName::new(&replica.pod),
            difference: replica.difference.clone(),
            keep: replica.keep,
        })
    };
    let newest_backup = status.backup.as_ref().and_then(|backups| backups.recent.first());
    CopiesRecord {
        differing: status.copies.differing.iter().filter_map(recorded_copy).collect(),
        needs_backup: newest_backup.is_some_and(|newest| status.copies.backup.as_ref() == Some(&newest.name)),
    }
}
