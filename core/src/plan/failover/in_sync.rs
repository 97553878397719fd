//! Records each shard's [in-sync set](crate::model::in_sync). `Safe` failover mode and `WAITAOF` depend on it.
//!
//! A replica joins the set once it has caught up with its primary, and is removed when it stops replicating.
//! Removal is always safe, so the delays here only determine how long writers wait for a lost replica.
//! A lagging replica is only removed if that helps, and no member is removed while the primary is missing.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::model::failover_settings::FailoverMode;
use crate::model::follower::Standing;
use crate::model::in_sync::{InSyncMember, InSyncSet, Recovery};
use crate::model::step::SetChanges;
use crate::model::{ApiStep, NodeId, NodeReport, Plan, Proposal, Reason, Shard, Stage};
use crate::plan::analysis::failover_candidates::has_stalled_link;
use crate::plan::analysis::failure_domains::FailureDomains;
use crate::plan::analysis::fences::is_synced_copy_of;
use crate::plan::analysis::fences::safe::{desired_fence, desired_replica_fence};
use crate::plan::analysis::in_sync::{awaits_journal, has_only_excluded_replicas, unseen_successor};
use crate::plan::analysis::journal::{confirming_storage, journal_report};
use crate::plan::analysis::liveness::{may_serve_unseen, missing_primaries};
use crate::plan::analysis::missing_writes::{
    missing_writes_on_last_replica, missing_writes_on_primary, stale_copy_problem, whole_seconds,
};
use crate::plan::analysis::shards::has_slots;
use crate::plan::steps::in_sync::in_sync_change_to;
use crate::view::{ClusterView, Member};

/// How long replicas may take to connect to a new primary, in milliseconds. They normally need about
/// 100 ms.
const RECONNECT_GRACE_MS: i64 = 3_000;

/// How long a replica stays in the set after it has stopped responding.
const UNRESPONSIVE: Duration = Duration::from_secs(1);

pub(crate) fn record_in_sync_sets(v: &ClusterView<'_>) -> Plan {
    let (s, mut plan) = (v.snapshot, Plan::default());
    let is_enabled = s.desired.records_in_sync_sets();
    if !s.recorded.formation_complete || s.desired.deleting || (!is_enabled && s.recorded.in_sync.is_empty())
    {
        return plan;
    }
    let mut desired: BTreeMap<Shard, Option<InSyncSet>> = BTreeMap::new();
    let obsolete = s.recorded.in_sync.keys().filter(|shard| !is_enabled || !has_slots(v, **shard));
    desired.extend(obsolete.map(|shard| (*shard, None)));
    if is_enabled {
        let domains = FailureDomains::new(v);
        for (shard, _) in v.shards() {
            let set = match v.primary(shard) {
                Some((_, primary)) => set_with_primary(v, &domains, shard, primary, &mut plan),
                None => set_with_last_replica(v, shard, &mut plan),
            };
            desired.extend(set.map(|set| (shard, Some(set))));
        }
    }
    let storage = confirming_storage(s);
    let changes: SetChanges = desired
        .into_iter()
        .filter_map(|(shard, set)| Some((shard, in_sync_change_to(v, shard, set, &storage)?)))
        .collect();
    if !changes.is_empty() {
        plan.steps.push(Proposal::new(
            ApiStep::RecordInSync(changes),
            Reason::Report,
            "only these members may be promoted",
        ));
    }
    plan
}

/// Returns the in-sync set for a shard whose primary responds; `None` if the record must stay as it is.
fn set_with_primary<'a>(
    v: &ClusterView<'a>,
    domains: &FailureDomains<'_, 'a>,
    shard: Shard,
    primary: &'a NodeReport,
    plan: &mut Plan,
) -> Option<InSyncSet> {
    let s = v.snapshot;
    let recorded = s.recorded.in_sync.get(&shard);
    let (epoch, since) = match recorded {
        Some(set) if set.primary == primary.id => (set.epoch, set.since),
        Some(_) | None => (primary.epoch, whole_seconds(s.now)),
    };
    let loss = recorded.and_then(|set| missing_writes_on_primary(v, shard, set, primary));
    let mut set = InSyncSet {
        primary: primary.id.clone(),
        epoch,
        since,
        members: BTreeMap::new(),
        excluded: BTreeMap::new(),
        successor: None,
        loss,
    };
    let is_new_primary = (0..RECONNECT_GRACE_MS).contains(&s.now.since(since));
    let mut members: Vec<(&NodeId, &Member<'a>)> = Vec::new();
    for member in v.members(shard) {
        let recorded_id = recorded.and_then(|set| set.id_of(member.pod));
        let id = match member.node() {
            Some(node) if node.id == primary.id => Some(&node.id),
            Some(_) if is_departing(v, member) => None,
            Some(node) if acknowledges_writes(member, primary) => {
                let stays = recorded_id == Some(&node.id) && !should_exclude_for_lag(v, member, primary);
                (member.is_caught_up() || stays).then_some(&node.id)
            }
            Some(node) => recorded_id.filter(|id| **id == node.id && is_new_primary),
            None => recorded_id.filter(|_| stays_while_unresponsive(v, domains, primary, member)),
        };
        members.extend(id.map(|id| (id, member)));
    }
    // The primary's fence does not count replicas that are still connecting, or they would block writes. It does count
    // lagging ones outside the set, because they satisfy it and Valkey may elect them.
    let counts_for_fence = |other: &&Member<'_>| {
        let is_member = members.iter().any(|(_, member)| member.pod.uid == other.pod.uid);
        match other.node() {
            Some(node) if node.id == primary.id => false,
            Some(_) if is_member => is_synced_copy_of(other, primary),
            Some(_) => acknowledges_writes(other, primary) && !is_departing(v, other),
            None => {
                is_member || (other.standing() >= Standing::Lagging && is_still_online(v, primary, other))
            }
        }
    };
    let replicas: Vec<&Member<'a>> = v.members(shard).iter().filter(counts_for_fence).collect();
    for (id, member) in members {
        let fence = match member.node() {
            // A primary that lacks confirmed writes keeps its fence until it is closed to clients.
            Some(node) if node.id == primary.id => {
                let kept = recorded.filter(|_| set.recovery() == Some(Recovery::Closing));
                desired_fence(v, domains, member, &replicas).max(kept.map_or(0, |set| set.fence_of(id)))
            }
            Some(node) if node.slots().is_empty() => desired_replica_fence(v, domains, member),
            Some(_) | None => recorded.map_or(0, |set| set.fence_of(id)),
        };
        set.members
            .insert(id.clone(), InSyncMember { pod: member.pod.name.clone(), ip: member.pod.ip?, fence });
    }
    // A CRD from before `status.nodes` lacks this field too, and the set could then not be stored at all.
    if !s.recorded.nodes.is_empty() {
        let others = v.members(shard).iter().filter(|member| set.id_of(member.pod).is_none());
        set.excluded = others.filter_map(|member| excluded_record(v, domains, member)).collect();
    }
    // This primary may have been replaced without knowing it. Leave the record unchanged, because removing a member
    // could lower its fence and let it accept writes again.
    let may_be_deposed =
        || unseen_successor(v, shard).is_some() || awaits_journal(v, shard) || is_outranked(v, primary);
    if recorded != Some(&set) && may_be_deposed() {
        return None;
    }
    report_recovery(v, shard, &set, plan);
    Some(set)
}

/// Whether the replica is connected to the primary, and its link is not stalled.
fn acknowledges_writes(replica: &Member<'_>, primary: &NodeReport) -> bool {
    is_synced_copy_of(replica, primary) && !has_stalled_link(replica)
}

/// Whether the replica is stale, or is terminating and no longer needed. It leaves the set before it may exit, so that
/// writes never wait for it.
fn is_departing(v: &ClusterView<'_>, replica: &Member<'_>) -> bool {
    let is_replaced = replica.is_stopping()
        && v.synced_replicas(replica.pod.shard).len() >= usize::from(v.snapshot.desired.replicas);
    is_replaced || replica.is_stale() || replica.node().is_some_and(|node| node.is_released(&replica.pod.uid))
}

/// Whether a connected member leaves the set because it lags. It does if another member has caught up, or if the
/// journal is only waiting for it. Otherwise the shard would lose its last successor and gain nothing.
fn should_exclude_for_lag(v: &ClusterView<'_>, replica: &Member<'_>, primary: &NodeReport) -> bool {
    let (s, shard) = (v.snapshot, replica.pod.shard);
    if replica.standing() == Standing::InSync {
        return false;
    }
    let is_recorded =
        |m: &Member<'_>| s.recorded.in_sync.get(&shard).is_some_and(|set| set.id_of(m.pod).is_some());
    if v.synced_replicas(shard).iter().any(|other| other.is_caught_up() && is_recorded(other)) {
        return true;
    }
    let journal = v.lag.shards.get(&shard).and_then(|lag| lag.journal);
    let can_confirm = journal_report(s).is_some_and(|report| {
        report.has_begun && report.problem.is_none() && !report.unrecoverable.contains(&primary.id)
    });
    let has_lagged_for_long =
        replica.standing() >= Standing::Lagging || replica.lag().ms >= RECONNECT_GRACE_MS;
    has_lagged_for_long && can_confirm && journal.is_some_and(|journal| journal.is_caught_up())
}

/// Returns the fence of a member outside the set, if it has or needs one.
fn excluded_record<'a>(
    v: &ClusterView<'a>,
    domains: &FailureDomains<'_, 'a>,
    member: &Member<'a>,
) -> Option<(NodeId, InSyncMember)> {
    let (id, fence) = match member.node() {
        Some(node) if !node.replication_enabled => return None,
        Some(node) if node.slots().is_empty() => (&node.id, desired_replica_fence(v, domains, member)),
        Some(_) | None => {
            let (id, recorded) = v.snapshot.recorded.in_sync.get(&member.pod.shard)?.record_of(member.pod)?;
            (id, recorded.fence)
        }
    };
    let record = InSyncMember { pod: member.pod.name.clone(), ip: member.pod.ip?, fence };
    let is_fenced = fence > 0 && v.snapshot.desired.failover.mode == FailoverMode::Safe;
    is_fenced.then(|| (id.clone(), record))
}

/// Whether a recorded member that does not respond to the operator stays in the set.
fn stays_while_unresponsive(
    v: &ClusterView<'_>,
    domains: &FailureDomains<'_, '_>,
    primary: &NodeReport,
    member: &Member<'_>,
) -> bool {
    if domains.can_elect_across_partition() && may_serve_unseen(v, member) {
        // The unreachable majority may elect this member, so the primary must not accept writes without
        // it.
        return true;
    }
    is_still_online(v, primary, member)
}

/// Whether the primary lists an unresponsive replica as online, and either reaches it or has only just lost it.
fn is_still_online(v: &ClusterView<'_>, primary: &NodeReport, replica: &Member<'_>) -> bool {
    let s = v.snapshot;
    if !replica.pod.ip.is_some_and(|ip| primary.online_replicas.contains(&ip)) {
        return false;
    }
    primary.peers.values().any(|peer| peer.ip == replica.pod.ip && peer.is_reached())
        || s.history.unreachable_for(&replica.pod.uid, s.now) < UNRESPONSIVE
}

/// Whether some node lists a newer owner of all of this primary's slots.
fn is_outranked(v: &ClusterView<'_>, primary: &NodeReport) -> bool {
    let mut others = v.peer_lists().lines().filter(|(id, _)| **id != primary.id);
    others.any(|(_, other)| other.epoch > primary.epoch && primary.slots().is_subset(&other.slots))
}

fn report_recovery(v: &ClusterView<'_>, shard: Shard, set: &InSyncSet, plan: &mut Plan) {
    match set.recovery() {
        Some(Recovery::Undecided) => {
            let message = format!(
                "The primary of shard {shard} is missing confirmed writes and may have newer ones, so WAITAOF and \
                 backups are on hold"
            );
            plan.blocked.push(stale_copy_problem(v.snapshot, shard, &set.primary, &message));
        }
        Some(Recovery::Closing) => {
            plan.wait(Some(shard), Stage::Restoring, format!("Shard {shard} is missing confirmed writes"));
        }
        Some(Recovery::Refill | Recovery::Accepted) | None => {}
    }
}

/// Returns the set for a shard whose primary is dead and whose remaining replicas are out of sync. The
/// best replica is added once the shard is closed for a refill or the data loss is accepted.
fn set_with_last_replica(v: &ClusterView<'_>, shard: Shard, plan: &mut Plan) -> Option<InSyncSet> {
    let recorded = v.snapshot.recorded.in_sync.get(&shard)?;
    let primary = missing_primaries(v)
        .into_iter()
        .find(|primary| primary.shard() == Some(shard) && has_only_excluded_replicas(v, primary))?;
    primary.proof_of_loss(v)?;
    let best = primary
        .replicas
        .iter()
        .max_by_key(|member| (member.link().map(|(_, link)| link.offset), member.pod.index))?;
    let node = best.node()?;
    let Some(loss) = missing_writes_on_last_replica(v, shard, recorded, node) else {
        let message = format!(
            "Slots {} are unavailable: no in-sync replica is responding, and {} may be missing writes",
            primary.slots, best.pod.name,
        );
        plan.blocked.push(stale_copy_problem(v.snapshot, shard, &node.id, &message));
        return None;
    };
    let mut set = InSyncSet { loss: Some(loss), ..recorded.clone() };
    // While the user has yet to decide or the shard is still being closed, no responsive member may be promoted.
    if set.may_be_reloaded() {
        set.members.retain(|id, _| v.by_id(id).is_none());
    } else {
        set.excluded.remove(&node.id);
        set.members
            .insert(node.id.clone(), InSyncMember { pod: best.pod.name.clone(), ip: best.pod.ip?, fence: 0 });
    }
    report_recovery(v, shard, &set, plan);
    Some(set)
}
