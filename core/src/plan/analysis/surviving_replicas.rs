//! The replicas that a forced failover can promote, and which of them has the most data.

use std::cmp::Reverse;

use super::copy_comparison::is_distrusted;
use super::in_sync::may_promote;
use super::liveness::UnresponsiveNode;
use crate::model::NodeReport;
use crate::view::{ClusterView, Member};

/// A missing primary's replica that is responsive and is neither syncing nor loading.
pub(crate) struct Candidate<'v, 'a> {
    pub member: &'v Member<'a>,
    pub node: &'a NodeReport,
    /// Whether the replica still reports its replication link as up.
    pub is_link_up: bool,
    /// The current replication offset.
    pub offset: u64,
    /// The replication offset when the replica was last observed in sync with this primary. `None` if it
    /// never was, if it is stale, or if its data was replaced since.
    pub last_synced_offset: Option<u64>,
    /// Whether the replica is not known to differ from the primary.
    is_trusted: bool,
    has_reliable_worker: bool,
    primaries_on_worker: usize,
}

impl Candidate<'_, '_> {
    /// Whether the replica was in sync, and is not known to have fallen behind.
    ///
    /// An operator that has just started does not know which replicas were in sync. It relies on their readiness
    /// gates (`is_in_service`), which are only set for in-sync replicas and do not change while the primary is
    /// missing.
    pub(crate) fn has_complete_copy(&self, v: &ClusterView<'_>) -> bool {
        if v.snapshot.history.copies.behind.contains(&self.node.id) {
            return false;
        }
        self.last_synced_offset.is_some() || (self.member.is_in_service() && !self.member.is_stale())
    }

    /// Whether the replica has keys, is not stale, and has at most half of the usual grace period left for copying
    /// them. It may be behind, but waiting could lose all keys.
    pub(crate) fn is_about_to_be_lost(&self, v: &ClusterView<'_>) -> bool {
        let s = v.snapshot;
        let half_ms = s.desired.template.grace_seconds_with(self.member.pod.memory_limit) * 1000 / 2;
        self.node.keys > 0
            && !self.member.is_stale()
            && self.member.pod.grace_ends.is_some_and(|end| end.since(s.now) <= half_ms)
    }
}

/// Returns the replicas that could take over from this primary.
pub(crate) fn surviving_replicas<'v, 'a>(
    v: &ClusterView<'_>,
    primary: &UnresponsiveNode<'v, 'a>,
) -> Vec<Candidate<'v, 'a>> {
    let mut candidates = Vec::new();
    for member in primary.replicas.iter().copied() {
        let (Some(node), Some((_, link))) = (member.node(), member.link()) else { continue };
        if link.syncing || node.loading || !may_promote(v, primary, node) {
            continue;
        }
        let last_synced_offset = match v.snapshot.history.synced_with(&node.id, primary.id) {
            Some(synced) if link.offset >= synced && !member.is_stale() => Some(synced),
            _ => None,
        };
        candidates.push(Candidate {
            member,
            node,
            is_link_up: link.up,
            offset: link.offset,
            last_synced_offset,
            is_trusted: !is_distrusted(v, member),
            has_reliable_worker: !v.snapshot.has_unreliable_worker(member.pod),
            primaries_on_worker: member.pod.worker.as_ref().map_or(0, |worker| v.primaries_on(worker)),
        });
    }
    candidates
}

/// Ranks candidates for promotion. Fields are compared in order, and the highest rank wins.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
#[expect(clippy::struct_excessive_bools, reason = "independent sort criteria")]
struct PromotionRank {
    /// The replica is not stale.
    is_not_stale: bool,
    /// The operator has not yet allowed the replica's process to exit.
    keeps_running: bool,
    /// The replication offset. The replica with the most data wins even if it is about to leave, because it may be
    /// the only one left with a write that both it and the primary acknowledged.
    offset: u64,
    /// The replica is not known to differ from its primary.
    is_trusted: bool,
    is_staying: bool,
    /// The replica is not retired.
    is_electable: bool,
    has_reliable_worker: bool,
    /// Fewer primaries on the replica's worker may save a planned failover afterwards.
    fewest_primaries: Reverse<usize>,
    lowest_index: Reverse<u16>,
}

/// Returns the best candidate according to [`PromotionRank`].
pub(crate) fn candidate_with_most_data<'c, 'v, 'a>(
    candidates: impl Iterator<Item = &'c Candidate<'v, 'a>>,
) -> Option<&'c Candidate<'v, 'a>> {
    candidates.max_by_key(|candidate| PromotionRank {
        is_not_stale: !candidate.member.is_stale(),
        keeps_running: !candidate.node.is_released(&candidate.member.pod.uid),
        offset: candidate.offset,
        is_trusted: candidate.is_trusted,
        is_staying: candidate.member.is_staying(),
        is_electable: !candidate.node.is_retiring(),
        has_reliable_worker: candidate.has_reliable_worker,
        fewest_primaries: Reverse(candidate.primaries_on_worker),
        lowest_index: Reverse(candidate.member.pod.index),
    })
}
