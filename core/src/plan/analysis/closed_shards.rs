//! Closed shards: clients cannot access any keys until a restore, import or refill has loaded the data.
//!
//! The status records which shards are closed. A restore starts by emptying its shards, so an outdated record
//! must never close a shard that clients have since written to. The nodes are therefore authoritative: the
//! restore user is disabled before any other user regains key access, and a shard with a node in that state
//! is open. So is a shard that serves keys that did not come from a restore. Replacement Pods never had the
//! restore user, but their readiness gate shows that a new cluster has been opened.
//!
//! The exception is a shard that lacks confirmed writes. Its in-sync set, which is only written conditionally,
//! closes it until its nodes show that they are closed. The record of a rewind, which is
//! also written conditionally, closes all shards.

use std::collections::BTreeSet;

use super::purge::wanted_layout;
use super::shards::has_slots;
use crate::model::acl::is_on;
use crate::model::in_sync::Recovery;
use crate::model::transfer::{
    BackupChoice, Follow, PodSettings, RestoreReason, Work, fingerprint_of, fingerprint_of_owners,
};
use crate::model::{Fingerprint, NodeReport, Shard, Slots};
use crate::resources::system_users::RESTORE_USER;
use crate::view::{ClusterView, Member};

/// Returns whether the user of a restore may log in to the node; `None` if it never could.
pub(crate) fn admits_restore(node: &NodeReport) -> Option<bool> {
    node.users.as_ref()?.get(RESTORE_USER).map(|line| is_on(line))
}

/// Returns the shards that are closed now.
pub fn closed_shards(v: &ClusterView<'_>) -> BTreeSet<Shard> {
    let Some(record) = &v.snapshot.recorded.restore else { return BTreeSet::new() };
    if v.snapshot.is_loading_rewind() {
        return v.shards().map(|(shard, _)| shard).collect();
    }
    // Before the formation, no user can have written.
    let opened = v.responding().filter(|(_, node)| admits_restore(node) == Some(false));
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

/// Whether the shard is to be closed although it has keys.
pub(crate) fn is_closing(v: &ClusterView<'_>, shard: Shard) -> bool {
    v.snapshot.recorded.in_sync.get(&shard).is_some_and(|set| set.recovery() == Some(Recovery::Closing))
}

/// Whether the node may have been away while its shard was closed, so that its users prove nothing.
fn is_excluded_copy(v: &ClusterView<'_>, member: &Member<'_>, node: &NodeReport) -> bool {
    let Some(set) = v.snapshot.recorded.in_sync.get(&member.pod.shard) else { return false };
    let leads = v.primary(member.pod.shard).is_some_and(|(_, primary)| primary.id == node.id);
    set.recovery() == Some(Recovery::Refill) && !leads && !set.members.contains_key(&node.id)
}

/// Whether the cluster only seems to be new, because someone has erased its status.
pub(crate) fn has_lost_its_status(v: &ClusterView<'_>) -> bool {
    !v.snapshot.recorded.formation_started
        && (was_in_service(v) || v.shards().any(|(shard, _)| has_user_keys(v, shard)))
}

/// Whether a member has ever been Ready. The readiness gate of a Pod is not written before that, and
/// is known whether or not its node replies.
fn was_in_service(v: &ClusterView<'_>) -> bool {
    v.all_members().any(|member| member.pod.gate.is_some())
}

/// Whether the slots of the shard have keys, on a node that is not closed. That may be a primary
/// that was given up and has come back, or one that got the slots by hand. While no primary replies,
/// the replicas that are in service count instead.
fn has_user_keys(v: &ClusterView<'_>, shard: Shard) -> bool {
    let has_primary = v.primary(shard).is_some();
    let counts = |member: &&Member<'_>| {
        if has_primary {
            member.node().is_some_and(|node| !node.slots().is_empty())
        } else {
            member.is_in_service()
        }
    };
    let holders = || v.members(shard).iter().filter(counts).filter_map(Member::node);
    holders().any(|node| node.keys > 0)
        && holders().all(|node| node.users.is_some() && admits_restore(node) != Some(true))
}

/// Whether no node of the shard has slots or keys, or was opened before, so that a refill may empty
/// it.
pub(crate) fn is_unused_shard(v: &ClusterView<'_>, shard: Shard) -> bool {
    let mut nodes = v.members(shard).iter().filter_map(Member::node);
    nodes.all(|node| node.slots().is_empty() && node.keys == 0 && admits_restore(node) != Some(false))
}

/// What is to be loaded into the closed shards.
pub struct WantedLoad<'a> {
    /// Where the data comes from.
    pub work: Work,
    /// Whether an import is to follow its source, so that the shards stay closed.
    pub follow: Follow,
    /// The Pod that loads it.
    pub pod: &'a PodSettings,
    /// A fingerprint of every setting whose change invalidates a running load.
    pub settings: Fingerprint,
}

/// Returns what the spec wants in the closed shards; `None` if there are none, or if it wants
/// nothing any more.
pub fn wanted_load<'a>(v: &ClusterView<'a>) -> Option<WantedLoad<'a>> {
    let (desired, record) = (&v.snapshot.desired, v.snapshot.recorded.restore.as_ref()?);
    let (work, pod, target) = match record.reason {
        RestoreReason::Create => {
            let restore = desired.restore.as_ref()?;
            (restore.work.clone(), &restore.pod, wanted_layout(v).to_string())
        }
        RestoreReason::ShardLost => {
            let backup =
                desired.backup.as_ref().filter(|backup| backup.refills || v.snapshot.is_loading_rewind())?;
            let known = v.snapshot.recorded.refill_from.as_ref();
            // Every other attempt reads the storage in the spec, in case the files were moved there.
            let failures = record.run.as_ref().map_or(0, |run| run.failures);
            let storage =
                known.filter(|_| failures % 2 == 0).map_or(&backup.storage, |known| &known.storage).clone();
            let choice = match v.snapshot.rewind_without_backup() {
                Some(time) => BackupChoice::At(time, Box::new(BackupChoice::LatestOwn)),
                None => BackupChoice::LatestOwn,
            };
            (
                Work::Restore { storage, choice, may_be_missing: known.is_none() },
                &backup.pod,
                match v.snapshot.rewind() {
                    // The Pod of an earlier rewind to the same time proves nothing.
                    Some(rewind) if v.snapshot.is_loading_rewind() => {
                        format!("{:?} {}", record.shards, rewind.request)
                    }
                    Some(_) | None => format!("{:?}", record.shards),
                },
            )
        }
    };
    let settings = fingerprint_of(&(&work, pod, target));
    let import = desired.restore.as_ref().filter(|_| matches!(work, Work::Import(_)));
    let follow = import.map_or(Follow::Off, |restore| restore.follow);
    Some(WantedLoad { work, follow, pod, settings })
}

/// Returns the slots of the closed shards, and the fingerprint of their primaries. `None` while one
/// of them has no primary that replies.
pub(crate) fn closed_owners(v: &ClusterView<'_>) -> Option<(Slots, Fingerprint)> {
    let with_slots = closed_shards(v).into_iter().filter(|shard| has_slots(v, *shard));
    let owners =
        with_slots.map(|shard| v.primary(shard).map(|(_, node)| node)).collect::<Option<Vec<_>>>()?;
    let slots = owners.iter().fold(Slots::none(), |all, node| all.or(node.slots()));
    Some((slots, fingerprint_of_owners(owners.iter().map(|node| (&node.id, node.slots())))))
}
