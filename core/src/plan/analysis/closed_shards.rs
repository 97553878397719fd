//! Closed shards: clients cannot access any keys until a restore, import or refill has loaded the data.
//!
//! The status records which shards are closed. A restore starts by emptying its shards, so an outdated record must
//! never close a shard that clients have since written to. The nodes are therefore authoritative. The *restore
//! user* is the ACL user that loads the data. It is disabled before any other user regains key access, so a shard
//! is open if that user is disabled on any of its nodes. It is also open if it serves keys that did not come from a
//! restore. Pods created after a restore never had the restore user, so a new cluster also counts as open once any
//! Pod's readiness gate has been set.
//!
//! In two cases the status overrides the nodes. Both are recorded with conditional status writes. A shard that is
//! missing confirmed writes counts as closed as soon as its entry in `status.inSync` says so, even before its nodes are
//! closed. And while a rewind is loading, all shards count as closed.

use std::collections::BTreeSet;

use super::purge::desired_layout;
use super::shards::has_slots;
use crate::model::acl::is_on;
use crate::model::in_sync::Recovery;
use crate::model::transfer::{
    BackupChoice, Follow, PodSettings, RestoreReason, RestoreSettings, Work, fingerprint_of,
    owners_fingerprint,
};
use crate::model::{Fingerprint, NodeReport, Shard, Slots, Snapshot};
use crate::resources::system_users::RESTORE_USER;
use crate::view::{ClusterView, Member};

/// Returns whether the restore user is enabled on the node, or `None` if the node does not report that
/// user.
pub(crate) fn restore_user_enabled(node: &NodeReport) -> Option<bool> {
    node.users.as_ref()?.get(RESTORE_USER).map(|acl| is_on(acl))
}

/// Returns the shards that are closed now.
pub fn closed_shards(v: &ClusterView<'_>) -> BTreeSet<Shard> {
    let Some(record) = &v.snapshot.recorded.restore else { return BTreeSet::new() };
    if v.snapshot.is_loading_rewind() {
        return v.shards().map(|(shard, _)| shard).collect();
    }
    // A disabled restore user shows that a shard was opened, but only once formation has started: no client
    // can have written before that.
    let opened = v.responding().filter(|(_, node)| restore_user_enabled(node) == Some(false));
    let opened = opened.filter(|(member, node)| !is_excluded_copy(v, member, node));
    let opened = opened.filter(|_| v.snapshot.recorded.formation_started);
    let opened: BTreeSet<Shard> = opened.map(|(member, _)| member.pod.shard).collect();
    match record.reason {
        RestoreReason::Create if !opened.is_empty() || was_in_service(v) || has_lost_its_status(v) => {
            BTreeSet::new()
        }
        RestoreReason::Create => v.shards().map(|(shard, _)| shard).collect(),
        RestoreReason::ShardLost => {
            let is_open = |shard: &Shard| opened.contains(shard) || has_user_keys(v, *shard);
            record.shards.iter().copied().filter(|shard| is_closing(v, *shard) || !is_open(shard)).collect()
        }
    }
}

/// Returns the node's `import-mode`, or `None` if the cluster was never loaded or a restore Pod decides. That Pod
/// enables the mode if it finds a journal to replay.
pub(super) fn import_mode(v: &ClusterView<'_>, node: &NodeReport, is_closed: bool) -> Option<&'static str> {
    let recorded = &v.snapshot.recorded;
    if is_closed {
        return matches!(initial_load(v.snapshot)?.work, Work::Import(_)).then_some("yes");
    }
    (recorded.restore.is_some() || recorded.was_restored || restore_user_enabled(node).is_some())
        .then_some("no")
}

/// Whether `status.inSync` marks the shard for closing because it lacks confirmed writes. It may still have keys.
pub(crate) fn is_closing(v: &ClusterView<'_>, shard: Shard) -> bool {
    v.snapshot.recorded.in_sync.get(&shard).is_some_and(|set| set.recovery() == Some(Recovery::Closing))
}

/// Whether the shard is being refilled, and the node is neither its primary nor in its in-sync set. Such a node may
/// have been unreachable when the shard was closed, so its ACL does not show whether the shard is open.
fn is_excluded_copy(v: &ClusterView<'_>, member: &Member<'_>, node: &NodeReport) -> bool {
    let Some(set) = v.snapshot.recorded.in_sync.get(&member.pod.shard) else { return false };
    let is_primary = v.primary(member.pod.shard).is_some_and(|(_, primary)| primary.id == node.id);
    set.recovery() == Some(Recovery::Refill) && !is_primary && !set.members.contains_key(&node.id)
}

/// Whether the cluster only seems to be new, because someone has erased its status.
pub(crate) fn has_lost_its_status(v: &ClusterView<'_>) -> bool {
    !v.snapshot.recorded.formation_started
        && (was_in_service(v) || v.shards().any(|(shard, _)| has_user_keys(v, shard)))
}

/// Whether any member has ever been Ready. A Pod's readiness gate is unset until then, and can be read
/// even if its node is unresponsive.
fn was_in_service(v: &ClusterView<'_>) -> bool {
    v.all_members().any(|member| member.pod.gate.is_some())
}

/// Whether the shard holds keys that did not come from a restore: its slot owner has keys, and the restore user is
/// not enabled there. The owner may be a primary that returned after the operator had treated its data as lost, or
/// a node that was assigned the slots manually. If no primary responds, the in-service replicas are checked
/// instead.
fn has_user_keys(v: &ClusterView<'_>, shard: Shard) -> bool {
    let has_primary = v.primary(shard).is_some();
    let is_data_holder = |member: &&Member<'_>| {
        if has_primary {
            member.node().is_some_and(|node| !node.slots().is_empty())
        } else {
            member.is_in_service()
        }
    };
    let holders = || v.members(shard).iter().filter(is_data_holder).filter_map(Member::node);
    holders().any(|node| node.keys > 0)
        && holders().all(|node| node.users.is_some() && restore_user_enabled(node) != Some(true))
}

/// Whether a refill may empty the shard: none of its nodes has slots or keys, or has been opened
/// before.
pub(crate) fn is_unused_shard(v: &ClusterView<'_>, shard: Shard) -> bool {
    let mut nodes = v.members(shard).iter().filter_map(Member::node);
    nodes.all(|node| node.slots().is_empty() && node.keys == 0 && restore_user_enabled(node) != Some(false))
}

/// The data to load into the closed shards.
pub struct DesiredLoad<'a> {
    /// Where the data comes from.
    pub work: Work,
    /// Whether an import should follow its source, which keeps the shards closed.
    pub follow: Follow,
    /// The settings for the loading Pod.
    pub pod: &'a PodSettings,
    /// A fingerprint of every setting whose change invalidates a running load.
    pub settings: Fingerprint,
}

/// Returns the settings of a new cluster's load, while that is what the shards are closed for.
pub(crate) fn initial_load(s: &Snapshot) -> Option<&RestoreSettings> {
    let is_new = s.recorded.restore.as_ref().is_some_and(|record| record.reason == RestoreReason::Create);
    s.desired.restore.as_ref().filter(|_| is_new)
}

/// Returns the data to load into the closed shards, or `None` if no shard is closed or the spec no
/// longer requests a load.
pub fn desired_load<'a>(v: &ClusterView<'a>) -> Option<DesiredLoad<'a>> {
    let (desired, record) = (&v.snapshot.desired, v.snapshot.recorded.restore.as_ref()?);
    let (work, pod, load_scope) = match record.reason {
        RestoreReason::Create => {
            let restore = desired.restore.as_ref()?;
            (restore.work.clone(), &restore.pod, desired_layout(v).to_string())
        }
        RestoreReason::ShardLost => {
            let backup =
                desired.backup.as_ref().filter(|backup| backup.refills || v.snapshot.is_loading_rewind())?;
            let refill_source = v.snapshot.recorded.refill_from.as_ref();
            // Attempts alternate between the recorded storage and the spec's, in case the files were moved.
            let failures = record.run.as_ref().map_or(0, |run| run.failures);
            let storage = refill_source
                .filter(|_| failures % 2 == 0)
                .map_or(&backup.storage, |refill_source| &refill_source.storage)
                .clone();
            let choice = match v.snapshot.rewind_without_backup() {
                Some(time) => BackupChoice::At(time, Box::new(BackupChoice::LatestOwn)),
                None => BackupChoice::LatestOwn,
            };
            (
                Work::Restore { storage, choice, may_be_missing: refill_source.is_none() },
                &backup.pod,
                match v.snapshot.rewind() {
                    // Include the request, so that a Pod from an earlier rewind to the same time does
                    // not match.
                    Some(rewind) if v.snapshot.is_loading_rewind() => {
                        format!("{:?} {}", record.shards, rewind.request)
                    }
                    Some(_) | None => format!("{:?}", record.shards),
                },
            )
        }
    };
    let settings = match initial_load(v.snapshot).filter(|restore| !restore.guards.is_empty()) {
        Some(restore) => fingerprint_of(&(&work, pod, load_scope, &restore.guards)),
        None => fingerprint_of(&(&work, pod, load_scope)),
    };
    let import = desired.restore.as_ref().filter(|_| matches!(work, Work::Import(_)));
    let follow = import.map_or(Follow::Off, |restore| restore.follow);
    Some(DesiredLoad { work, follow, pod, settings })
}

/// Returns the closed shards' slots and a fingerprint of their primaries, or `None` while any of these
/// shards has no responsive primary.
pub(crate) fn closed_owners(v: &ClusterView<'_>) -> Option<(Slots, Fingerprint)> {
    let with_slots = closed_shards(v).into_iter().filter(|shard| has_slots(v, *shard));
    let owners =
        with_slots.map(|shard| v.primary(shard).map(|(_, node)| node)).collect::<Option<Vec<_>>>()?;
    let slots = owners.iter().fold(Slots::none(), |all, node| all.or(node.slots()));
    Some((slots, owners_fingerprint(owners.iter().map(|node| (&node.id, node.slots())))))
}
