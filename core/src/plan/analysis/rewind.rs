//! The preconditions for each phase of a rewind (see `model/transfer/rewind.rs`).

use std::collections::BTreeMap;

use super::closed_shards::restore_user_enabled;
use super::fences::is_synced_copy_of;
use super::journal::{confirming_storage, is_changing_storage, journal_report, journal_settings};
use super::liveness::{may_have_last_copy, may_replicate_unseen};
use super::missing_writes::has_closed_acl;
use super::users::{UserRules, users_state};
use crate::model::in_sync::InSyncSet;
use crate::model::transfer::journal::{ConfirmationPolicy, JournalReport};
use crate::model::transfer::{RewindPhase, RewindRecord, RewindRequest, Work, fingerprint_of};
use crate::model::{Fingerprint, Moment, Snapshot};
use crate::view::{ClusterView, Member};

/// Parses the rewind annotation. Returns `None` if the request is already recorded.
///
/// # Errors
/// Returns the reason if the annotation must be ignored.
pub fn new_request(
    annotation: &str,
    uid: &str,
    last: Option<&RewindRecord>,
) -> Result<Option<RewindRequest>, String> {
    let request: RewindRequest = annotation.parse()?;
    if request.uid != uid {
        return Err("it has the UID of another cluster".to_owned());
    }
    match last.map(|record| &record.request).filter(|last| last.uid == uid) {
        Some(last) if *last == request => Ok(None),
        Some(last) if last.number >= request.number => {
            Err(format!("the numbers up to {} have already been used", last.number))
        }
        Some(_) | None => Ok(Some(request)),
    }
}

/// Returns the journal's report, but only if restoring from the journal would reproduce the current data.
fn healthy_journal(s: &Snapshot) -> Option<&JournalReport> {
    if s.rewind_without_backup().is_some() || is_changing_storage(s) {
        return None;
    }
    journal_report(s).filter(|report| report.is_whole && report.problem.is_none())
}

/// Returns what currently blocks a rewind to this time.
pub(crate) fn obstacle(v: &ClusterView<'_>, to: Moment) -> Option<&'static str> {
    let s = v.snapshot;
    let serves_all_slots = v.owned_slots().is_all() && s.recorded.restore.is_none();
    if !serves_all_slots || s.recorded.in_sync.values().any(InSyncSet::may_be_reloaded) {
        return Some("a shard is being repaired");
    }
    // An unresponsive node cannot be closed, and would keep serving the discarded data.
    let may_serve =
        |m: &Member<'_>| may_have_last_copy(v, m) || (m.pod.gate.is_some() && may_replicate_unseen(v, m));
    if v.all_members().any(may_serve) {
        return Some("a node is not responding");
    }
    if !users_state(v).refused.is_empty() {
        return Some("a user in spec.users cannot be applied");
    }
    let has_desired_shards = s.recorded.shards_with_slots.iter().copied().eq(s.desired.shards());
    if !has_desired_shards || v.responding().any(|(_, node)| node.is_moving_slots()) {
        return Some("slots are moving");
    }
    match healthy_journal(s).and_then(|report| report.windows.last()) {
        None => Some("the continuous backup does not have the current data"),
        Some(window) if window.until < to => Some("the journal has not reached that time"),
        Some(_) => None,
    }
}

/// Returns the task that checks whether the rewind is possible, and a fingerprint of everything that its
/// result depends on.
pub(crate) fn feasibility_check(s: &Snapshot) -> Option<(Work, Fingerprint)> {
    let request = &s.rewind().filter(|record| record.phase == RewindPhase::Checking)?.request;
    let work = Work::CheckRewind { storage: journal_settings(s)?.storage.clone(), to: request.to };
    let layout: Vec<_> = s.recorded.slots.values().collect();
    let inputs =
        fingerprint_of(&(&work, request.number, s.desired.generation, confirming_storage(s), layout));
    Some((work, inputs))
}

/// Whether backups must wait, because their retention could delete what the rewind needs. A backup that the
/// journal needs may still run during the rewind's feasibility check, and the check is repeated afterwards.
pub(crate) fn blocks_backups(s: &Snapshot) -> bool {
    let has_gap = journal_report(s).is_some_and(|report| !report.is_whole && report.wants_backup.is_some());
    let needs_backup = has_gap || s.rewind_without_backup().is_some() || is_changing_storage(s);
    s.is_closed_for_rewind() || (feasibility_check(s).is_some() && !needs_backup)
}

/// Returns the offset of each primary's replication stream, keyed by replication ID. Returns `None` until every
/// responsive node has the desired ACL rules, which during a rewind lock all clients out.
pub(crate) fn offsets_after_lockout(v: &ClusterView<'_>) -> Option<BTreeMap<String, u64>> {
    let users = UserRules::new(v);
    if !v.responding().all(|(_, node)| users.has_only_desired_users(node)) {
        return None;
    }
    let positions = v.responding_owners().map(|node| &node.write_history.end);
    Some(positions.map(|position| (position.id.clone(), position.offset)).collect())
}

/// Returns a restore time that includes every write up to these offsets.
pub(crate) fn restore_time_covering(s: &Snapshot, offsets: &BTreeMap<String, u64>) -> Option<Moment> {
    let report = healthy_journal(s)?;
    let is_stored = offsets.iter().all(|(id, offset)| report.restorable.get(id) >= Some(offset));
    report.windows.last().filter(|_| is_stored).map(|window| window.until)
}

/// Whether the journal can neither record half-loaded shards nor confirm writes as soon as the shards reopen. For
/// the former, every node must have the ACL of a closed shard. For the latter, every primary's confirmation policy
/// must name `confirming_storage`, which matches no journal Pod between a rewind and the next backup.
pub(crate) fn is_journal_locked_out(v: &ClusterView<'_>) -> bool {
    let (users, storage) = (UserRules::new(v), confirming_storage(v.snapshot));
    v.responding().all(|(_, node)| has_closed_acl(&users, node))
        && v.responding_owners()
            .filter_map(|node| ConfirmationPolicy::in_settings(&node.config))
            .all(|policy| policy.storage == storage)
}

/// During a rewind, whether this node has keys and is closed to clients, but is neither its shard's primary nor in
/// sync with it. It may have missed the restored data, and would serve the discarded data if reopened.
pub(crate) fn is_detached_replica(v: &ClusterView<'_>, member: &Member<'_>) -> bool {
    let Some(node) = member.node().filter(|_| v.snapshot.rewind().is_some()) else { return false };
    node.keys > 0
        && restore_user_enabled(node) == Some(true)
        && !v.primary(member.pod.shard).is_some_and(|(_, primary)| is_synced_copy_of(member, primary))
}
