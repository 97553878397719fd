//! Determines which replicas belong in each shard's [in-sync set](crate::model::in_sync).

use super::closed_shards::{closed_shards, restore_user_enabled};
use super::descent::{abandoned_branch, ancestry_of};
use super::journal::journal_report;
use super::liveness::{Liveness, UnresponsiveNode};
use crate::model::failover_settings::FailoverMode;
use crate::model::in_sync::InSyncSet;
use crate::model::step::{FailoverBasis, SetChange, SetChanges};
use crate::model::transfer::journal::ConfirmedBranch;
use crate::model::{NodeId, NodeReport, NodeStep, Role, Shard, Snapshot, Step};
use crate::view::ClusterView;

/// Returns a shard's recorded in-sync set, unless the spec no longer uses in-sync sets.
pub(crate) fn recorded_set(s: &Snapshot, shard: Shard) -> Option<&InSyncSet> {
    s.recorded.in_sync.get(&shard).filter(|_| s.desired.records_in_sync_sets())
}

/// Returns the recorded set of a missing primary's shard.
pub(crate) fn in_sync_set_for<'a>(
    v: &ClusterView<'a>,
    primary: &UnresponsiveNode<'_, '_>,
) -> Option<&'a InSyncSet> {
    recorded_set(v.snapshot, primary.shard()?)
}

/// Whether the operator may promote this replica of a missing primary. If no set is recorded, for
/// example right after an operator upgrade, no replica is excluded.
pub(crate) fn may_promote(
    v: &ClusterView<'_>,
    primary: &UnresponsiveNode<'_, '_>,
    replica: &NodeReport,
) -> bool {
    let Some(set) = in_sync_set_for(v, primary) else { return true };
    // A replica that lacks confirmed writes is normally excluded. The exception is a shard that is already known to
    // lack them (`may_be_reloaded`), because all of its copies then lack the same writes.
    set.members.contains_key(&replica.id)
        && (set.may_be_reloaded() || missing_branch(v, set, replica).is_none())
}

/// Whether none of this primary's replicas may be promoted, although at least one may have been in use. A replica
/// may have been in use if it has keys, was opened to clients after a restore, or is in a shard that lacks
/// confirmed writes. If no replica was in use, the shard is handled as one that has lost all its data.
pub(crate) fn has_only_excluded_replicas(v: &ClusterView<'_>, primary: &UnresponsiveNode<'_, '_>) -> bool {
    let replicas = || primary.replicas.iter().filter_map(|member| member.node());
    let lacks_confirmed_writes = in_sync_set_for(v, primary).is_some_and(InSyncSet::may_be_reloaded);
    let was_used = |node: &NodeReport| {
        lacks_confirmed_writes || node.keys > 0 || restore_user_enabled(node) == Some(false)
    };
    replicas().any(was_used) && !replicas().any(|node| may_promote(v, primary, node))
}

/// Returns the unresponsive node that has, or may have, replaced the shard's responsive primary. After
/// a partition, the old primary still believes that it owns the slots, and only the operator knows
/// otherwise.
///
/// A primary that Valkey has elected since the last record does not count as newer while another responsive primary
/// has been replaced. The votes may then have come from replaced primaries.
pub(crate) fn unseen_successor<'a>(v: &ClusterView<'a>, shard: Shard) -> Option<&'a NodeId> {
    if let Some(successor) = recorded_successor(v, shard) {
        return Some(successor);
    }
    let (set, (_, primary)) = (recorded_set(v.snapshot, shard)?, v.primary(shard)?);
    let is_doubtful = primary.id != set.primary
        && is_unaccounted_for(v, set, &set.primary)
        && v.shards().any(|(other, _)| recorded_successor(v, other).is_some());
    is_doubtful.then_some(&set.primary)
}

/// Returns the unresponsive node that the operator knows as the successor of the shard's responsive primary.
fn recorded_successor<'a>(v: &ClusterView<'a>, shard: Shard) -> Option<&'a NodeId> {
    let (set, (_, primary)) = (recorded_set(v.snapshot, shard)?, v.primary(shard)?);
    let mut successors =
        set.successor.iter().chain(v.snapshot.history.safety.unrecorded_successors.get(&shard));
    if let Some(successor) = successors.find(|id| is_unaccounted_for(v, set, id)) {
        return Some(successor);
    }
    (predates(primary, set) && is_unaccounted_for(v, set, &set.primary)).then_some(&set.primary)
}

/// Whether this primary was replaced by the recorded one.
fn predates(primary: &NodeReport, set: &InSyncSet) -> bool {
    primary.id != set.primary && primary.epoch <= set.epoch
}

/// Whether the shard's responsive primary was fenced and replaced, and no journal Pod has checked yet whether it
/// lacks writes that were confirmed since. It must stay fenced until then. A closed shard is reloaded anyway.
pub(crate) fn awaits_journal(v: &ClusterView<'_>, shard: Shard) -> bool {
    let s = v.snapshot;
    let (Some(set), Some((_, primary))) = (recorded_set(s, shard), v.primary(shard)) else { return false };
    s.desired.has_journal()
        && set.excluded.contains_key(&primary.id)
        && predates(primary, set)
        && !closed_shards(v).contains(&shard)
        && !s.requests.accept_loss.contains(&primary.id)
        && !s.requests.refill.contains(&primary.id)
        && !journal_report(s).is_some_and(|report| report.has_begun)
}

/// Returns the journal branch with confirmed writes that the node lacks, if any. A branch is ignored once the shard
/// is being reloaded or the loss is accepted.
pub(crate) fn missing_branch<'a>(
    v: &ClusterView<'a>,
    set: &InSyncSet,
    node: &NodeReport,
) -> Option<&'a ConfirmedBranch> {
    let report = journal_report(v.snapshot)?;
    // The journal knows more ancestors than the node, but its report can be a second old.
    let reported = report.stale.get(&node.id).filter(|_| matches!(node.role, Role::Primary { .. }));
    let branch = reported
        .or_else(|| report.confirmed.missing_from(&ancestry_of(node)))
        .or_else(|| abandoned_branch(v, node));
    branch.filter(|branch| set.resolved_loss_branch() != Some(&branch.end.id))
}

/// Whether the shard lacks confirmed writes, even if that has not been recorded yet.
pub(crate) fn is_missing_writes(v: &ClusterView<'_>, shard: Shard, set: &InSyncSet) -> bool {
    set.may_be_reloaded() || v.primary(shard).is_some_and(|(_, node)| missing_branch(v, set, node).is_some())
}

/// Whether a member of the set neither responds nor is proven dead.
pub(crate) fn is_unaccounted_for<'a>(v: &ClusterView<'a>, set: &InSyncSet, id: &'a NodeId) -> bool {
    let Some(recorded) = set.members.get(id).filter(|_| v.by_id(id).is_none()) else { return false };
    match v.members_at(recorded.ip).iter().find(|member| member.pod.name == recorded.pod) {
        Some(member) => Liveness::of(v, member).may_hold_data(),
        None => {
            v.listed_ids_without_reply().contains(id)
                && UnresponsiveNode::of(v, id).proof_of_death(v).is_none()
        }
    }
}

/// Whether a replica was told to take over and became unresponsive before the result was observed.
pub(crate) fn has_unseen_successor<'a>(v: &ClusterView<'a>, set: &'a InSyncSet) -> bool {
    set.successor.as_ref().is_some_and(|successor| is_unaccounted_for(v, set, successor))
}

/// Returns the status write that must succeed immediately before this step, if any. Before a replica takes over
/// without an election, the operator records it as the `successor` in the shard's in-sync set. That write fails if
/// the set has changed since the plan was made. Once a successor is recorded, no operator process lets the old
/// primary continue without that replica.
///
/// The `Fast` failover policy skips this after a crash, so that the failover does not wait for the API
/// server.
pub fn required_successor_claim(s: &Snapshot, step: &Step) -> Option<SetChanges> {
    let Step::Node(NodeStep::ForceFailover { on, by, .. }) = step else { return None };
    let is_needed = if s.desired.failover.mode == FailoverMode::Safe {
        !by.needs_votes()
    } else {
        matches!(by, FailoverBasis::WithoutMajority(_)) && recorded_set(s, on.shard).is_some()
    };
    if !is_needed {
        return None;
    }
    let from = s.recorded.in_sync.get(&on.shard).cloned();
    let to = from.clone().map(|set| InSyncSet { successor: Some(on.node.clone()), ..set });
    Some([(on.shard, SetChange { from, to, ..SetChange::default() })].into())
}
