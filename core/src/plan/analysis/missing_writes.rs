//! Decides how to recover a shard whose best copy is missing writes: reload it from the continuous
//! backup (a refill), or let the user choose.

use std::time::Duration;

use super::closed_shards::{closed_shards, restore_user_enabled};
use super::in_sync::{is_unaccounted_for, missing_branch};
use super::journal::journal_report;
use super::liveness::{UnresponsiveNode, possibly_alive_replicas};
use super::users::UserRules;
use crate::model::advice::{Advice, Remedy};
use crate::model::in_sync::{InSyncSet, MissingWrites, Recovery};
use crate::model::transfer::journal::{Ancestry, ConfirmedBranch};
use crate::model::{BlockReason, Blocked, Moment, NodeId, NodeReport, Shard, Snapshot};
use crate::view::{ClusterView, Member};

/// How long a stale primary (one that lacks confirmed writes) may have served and still be refilled automatically. A
/// refill discards the writes that it accepted meanwhile, so after this time the user decides.
const MAX_STALE_SERVING: Duration = Duration::from_secs(30);

/// Truncates a time to whole seconds, the precision of the status.
pub(crate) fn whole_seconds(now: Moment) -> Moment {
    Moment(now.0 - now.0.rem_euclid(1000))
}

/// Returns the record of missing writes for a shard with this primary.
pub(crate) fn missing_writes_on_primary<'a>(
    v: &ClusterView<'a>,
    shard: Shard,
    set: &'a InSyncSet,
    primary: &'a NodeReport,
) -> Option<MissingWrites> {
    let s = v.snapshot;
    let branch = missing_branch(v, set, primary);
    let recovery = if set.recovery() == Some(Recovery::Closing) && restore_user_enabled(primary) == Some(true)
    {
        // The primary is already closed to clients, so keep the decision to refill. The refill starts once
        // all of the shard's nodes are closed.
        if is_closed_on_nodes(v, shard) { Recovery::Refill } else { Recovery::Closing }
    } else if lost_migration_partner(v, shard, primary).is_some() && is_journal_current(s, primary) {
        Recovery::Closing
    } else if branch.is_some() || set.may_be_reloaded() {
        match requested_recovery(s, primary) {
            Some(requested) => requested,
            None if can_refill(s)
                && branch.is_some_and(|branch| max_served(s, shard, branch) < MAX_STALE_SERVING) =>
            {
                Recovery::Closing
            }
            None if !s.desired.has_journal() => Recovery::Accepted,
            None => Recovery::Undecided,
        }
    } else if was_elected_out_of_sync(v, set, primary) {
        Recovery::Accepted
    } else {
        return set.loss.clone();
    };
    Some(updated_record(s, set, branch, recovery))
}

/// Returns the record of missing writes for a shard whose primary is dead and whose best replica is out
/// of sync. Returns `None` while waiting for the journal or the user.
pub(crate) fn missing_writes_on_last_replica<'a>(
    v: &ClusterView<'a>,
    shard: Shard,
    set: &'a InSyncSet,
    replica: &NodeReport,
) -> Option<MissingWrites> {
    let s = v.snapshot;
    let branch = missing_branch(v, set, replica);
    let recovery = if set.recovery() == Some(Recovery::Closing) && is_closed_on_nodes(v, shard) {
        Recovery::Refill
    } else if let Some(requested) = requested_recovery(s, replica) {
        requested
    } else if !has_give_up_timeout_elapsed(s) && set.members.keys().any(|id| is_unaccounted_for(v, set, id)) {
        return None;
    } else if can_refill(s) && (branch.is_some() || closed_shards(v).contains(&shard)) {
        Recovery::Closing
    } else if has_all_confirmed_writes(s, set, replica) || has_give_up_timeout_elapsed(s) {
        // Keep the replica's data instead of refilling: it may have much more than a journal that was
        // interrupted.
        Recovery::Accepted
    } else {
        return None;
    };
    Some(updated_record(s, set, branch, recovery))
}

/// Updates the record of an unresolved loss, or starts a new record.
fn updated_record(
    s: &Snapshot,
    set: &InSyncSet,
    branch: Option<&ConfirmedBranch>,
    recovery: Recovery,
) -> MissingWrites {
    let branch = branch.map(|branch| branch.end.id.clone()).or_else(|| set.loss.as_ref()?.branch.clone());
    let since =
        set.loss.as_ref().filter(|_| set.may_be_reloaded()).map_or(whole_seconds(s.now), |loss| loss.since);
    MissingWrites { since, branch, recovery }
}

/// Returns the recovery that the user chose for this node with the `accept-loss` or `refill` annotation.
fn requested_recovery(s: &Snapshot, node: &NodeReport) -> Option<Recovery> {
    if s.requests.accept_loss.contains(&node.id) {
        Some(Recovery::Accepted)
    } else if s.requests.refill.contains(&node.id) && can_refill(s) {
        Some(Recovery::Closing)
    } else {
        None
    }
}

fn can_refill(s: &Snapshot) -> bool {
    s.desired.refills_lost_shards() && !s.desired.paused
}

/// Whether `giveUpShardAfterSeconds` has elapsed. Setting it accepts the loss of all keys, and
/// therefore also a partial loss.
pub(crate) fn has_give_up_timeout_elapsed(s: &Snapshot) -> bool {
    match (s.desired.failover.give_up_after_ms, s.history.primary_missing_since) {
        (Some(limit), Some(since)) => s.now.since(since) >= limit,
        _ => false,
    }
}

/// Returns an upper bound for how long a stale primary has been serving.
fn max_served(s: &Snapshot, shard: Shard, branch: &ConfirmedBranch) -> Duration {
    let journal_bound = journal_report(s).map(|report| report.at.duration_since(branch.seen_at));
    let operator_bound = s.history.unserved_at.get(&shard).map(|at| s.now.duration_since(*at));
    journal_bound.into_iter().chain(operator_bound).min().unwrap_or(Duration::MAX)
}

/// Whether the journal no longer follows the recorded primary, and the replica has every confirmed write.
fn has_all_confirmed_writes(s: &Snapshot, set: &InSyncSet, replica: &NodeReport) -> bool {
    let Some(report) = journal_report(s).filter(|report| !report.followed.contains(&set.primary)) else {
        return false;
    };
    let ancestry = Ancestry::of_replica(&replica.write_history);
    report.confirmed.branch_of(&ancestry).is_some_and(|branch| !branch.is_missing_from(&ancestry))
}

/// Whether Valkey has elected a replica from outside the in-sync set. Returns false if the previous primary
/// responds, because the two nodes' writes can then be compared to see whether any were lost.
fn was_elected_out_of_sync(v: &ClusterView<'_>, set: &InSyncSet, primary: &NodeReport) -> bool {
    let podless = v.snapshot.valkey.podless_nodes.get(&set.primary);
    let can_be_compared =
        v.by_id(&set.primary).is_some() || podless.is_some_and(|observed| observed.reported().is_some());
    let was_replica_with_data = primary.write_history.branch.is_some() && primary.keys > 0;
    !set.members.contains_key(&primary.id)
        && was_replica_with_data
        && !can_be_compared
        && restore_user_enabled(primary) != Some(true)
}

/// Whether every node of the shard has locked out the clients and the journal.
fn is_closed_on_nodes(v: &ClusterView<'_>, shard: Shard) -> bool {
    let users = UserRules::new(v);
    let mut nodes = v.members(shard).iter().filter_map(Member::node).filter(|node| !node.loading);
    users.closed.contains(&shard) && nodes.all(|node| has_closed_acl(&users, node))
}

/// Whether the node has the ACL rules of a closed shard. Only the restore user then has access to keys. The journal
/// is locked out too, because it must not record a shard that is not loaded yet.
pub(crate) fn has_closed_acl(users: &UserRules<'_, '_>, node: &NodeReport) -> bool {
    restore_user_enabled(node) == Some(true) && !node.admits_journal() && users.has_all_users(node)
}

/// Returns the other node in a key-by-key migration, if it died without leaving a copy. Only the
/// journal then has all keys in the partly migrated slots, so this shard needs a refill before their
/// migration state is cleared.
pub(crate) fn lost_migration_partner<'a>(
    v: &ClusterView<'a>,
    shard: Shard,
    primary: &'a NodeReport,
) -> Option<&'a NodeId> {
    let s = v.snapshot;
    if !s.desired.has_journal() || !can_refill(s) || is_exempt_from_refill(v, shard, primary) {
        return None;
    }
    let mut partners = primary.open_slots.outgoing.keys().chain(primary.open_slots.incoming.keys());
    partners.find(|id| {
        if !v.listed_ids_without_reply().contains(id) {
            return false;
        }
        let partner = UnresponsiveNode::of(v, id);
        let has_copy = partner.replicas.iter().filter_map(|member| member.node()).any(|node| node.keys > 0);
        partner.proof_of_loss(v).is_some()
            && !has_copy
            && possibly_alive_replicas(v, &partner).next().is_none()
    })
}

/// Whether a refill is ruled out: the journal cannot recover the shard's data, the shard has no in-sync set, or
/// it is already closed.
fn is_exempt_from_refill(v: &ClusterView<'_>, shard: Shard, primary: &NodeReport) -> bool {
    let s = v.snapshot;
    let has_gap = journal_report(s)
        .is_some_and(|report| report.wants_backup.is_some() && report.unrecoverable.contains(&primary.id));
    has_gap || !s.recorded.in_sync.contains_key(&shard) || restore_user_enabled(primary) == Some(true)
}

/// Whether the journal is healthy, follows this primary and can recover its data.
fn is_journal_current(s: &Snapshot, primary: &NodeReport) -> bool {
    journal_report(s).is_some_and(|report| {
        report.has_begun
            && report.problem.is_none()
            && report.followed.contains(&primary.id)
            && !report.unrecoverable.contains(&primary.id)
    })
}

/// Tells a user how to choose between a stale copy's data and the backup's.
fn describe_choice(s: &Snapshot, copy: &NodeId) -> String {
    let key = &s.desired.key;
    let annotate = |name: &str| {
        format!("kubectl annotate vkc {} -n {} valkey.io/{name}={copy} --overwrite", key.name, key.namespace)
    };
    let keep = format!("to keep its data and lose those writes, run: {}", annotate("accept-loss"));
    if !s.desired.refills_lost_shards() {
        return keep;
    }
    format!("{keep}; to replace its data from the backup instead, run: {}", annotate("refill"))
}

/// Reports a stale copy that needs the user's decision.
pub(crate) fn stale_copy_problem(s: &Snapshot, shard: Shard, copy: &NodeId, problem: &str) -> Blocked {
    let advice = Advice::new(problem, describe_choice(s, copy));
    let remedy = Remedy::ResolveStaleCopy { node: copy.clone(), can_refill: s.desired.refills_lost_shards() };
    Blocked::new(BlockReason::StaleCopy, Some(shard), advice).with_remedies([remedy])
}
