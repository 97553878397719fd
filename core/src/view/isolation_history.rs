//! Tracks how long primaries have been unreachable.

use std::collections::BTreeSet;

use crate::model::failover_settings::FailoverMode;
use crate::model::fence::{RENEWAL_MS, TRIPS_AFTER_MS};
use crate::model::history::ObservationHistory;
use crate::model::node::{one_per_peer_list, one_per_read_peer_list};
use crate::model::{NodeId, NodeReport, Observed, ProbeFailure, Role, Snapshot, Worker};

/// Updates the history. `history.primary_missing_since` must be up to date.
pub(super) fn record_isolation(history: &mut ObservationHistory, s: &Snapshot, reports: &[&NodeReport]) {
    record_lost_primaries(history, s, reports);
    record_outlived_contacts(history, s, reports);
    record_outnumbered_primaries(history, s, reports);
    record_unserved_shards(history, s, reports);
    drop_settled_takeovers(history, s, reports);
}

/// Records when each slot owner was lost. An owner is lost if no responsive node can reach it, and its worker does
/// not acknowledge the operator's packets, is unreachable according to Kubernetes, or is out of service.
///
/// With the `Safe` failover policy, a refused connection counts like a lost worker. The recorded time is then also
/// moved forward to when a connected replica last received data from the owner.
fn record_lost_primaries(history: &mut ObservationHistory, s: &Snapshot, reports: &[&NodeReport]) {
    if history.primary_missing_since.is_none() {
        history.lost_primaries.clear();
        return;
    }
    let peers = || one_per_read_peer_list(reports.iter().copied()).flat_map(|node| node.peers.lines());
    let mut lost = BTreeSet::new();
    for (id, peer) in peers().filter(|(_, peer)| !peer.slots.is_empty() && !peer.is_reached()) {
        let pod = s.kubernetes.pods.values().find(|pod| pod.ip.is_some() && pod.ip == peer.ip);
        let worker = pod.map_or_else(|| history.worker_of(id, &s.recorded.nodes), |pod| pod.worker.as_ref());
        let is_host_lost = pod.is_some_and(|pod| s.is_unacknowledged(pod))
            || worker.and_then(|name| s.kubernetes.workers.get(name)).is_some_and(Worker::is_given_up);
        let observed = pod.map_or_else(|| s.valkey.podless_nodes.get(id), |pod| s.valkey.nodes.get(&pod.uid));
        let refuses = matches!(observed, Some(Observed::Unreachable(ProbeFailure::Refused)));
        if is_host_lost || (refuses && s.desired.failover.mode == FailoverMode::Safe) {
            lost.insert(id);
        }
    }
    for (id, _) in peers().filter(|(_, peer)| peer.is_reached()) {
        lost.remove(id);
    }
    history.lost_primaries.update(lost, s.now);
    for node in reports.iter().filter(|_| s.desired.failover.mode == FailoverMode::Safe) {
        if let Role::Replica { of, link } = &node.role
            && link.up
            && let Some(since) = history.lost_primaries.get_mut(of)
        {
            *since = link.last_received(s.now).max(*since);
        }
    }
}

/// Records the unreachable primaries from which a replica received data after their fences could have tripped.
fn record_outlived_contacts(history: &mut ObservationHistory, s: &Snapshot, reports: &[&NodeReport]) {
    history.outlived_contact.retain(|uid| history.unreachable_since.contains_key(uid));
    for pod in s.kubernetes.pods.values() {
        let Some(lost_at) = history.unreachable_since.get(&pod.uid) else { continue };
        let earliest_trip = lost_at.plus_ms((TRIPS_AFTER_MS - RENEWAL_MS).cast_signed());
        let has_received_since = |node: &&NodeReport| match &node.role {
            Role::Replica { of, link } => {
                link.up
                    && node.peers.get(of).is_some_and(|peer| peer.ip == pod.ip)
                    && link.last_received(s.now) >= earliest_trip
            }
            Role::Primary { .. } => false,
        };
        if reports.iter().any(has_received_since) {
            history.outlived_contact.insert(pod.uid.clone());
        }
    }
}

/// With the `Safe` failover policy, records since when each primary has been *outnumbered*: at least half of the slot
/// owners report that they cannot reach it.
///
/// Also records since when it *may* have been outnumbered: the owners that cannot reach it, together with the other
/// owners that do not respond, form a majority.
fn record_outnumbered_primaries(history: &mut ObservationHistory, s: &Snapshot, reports: &[&NodeReport]) {
    if s.desired.failover.mode != FailoverMode::Safe {
        history.maybe_outnumbered_since.clear();
        history.outnumbered_since.clear();
        return;
    }
    let (mut suspected, mut confirmed) = (Vec::new(), Vec::new());
    let peers = || one_per_peer_list(reports.iter().copied()).flat_map(|node| node.peers.lines());
    let owners = || peers().filter(|(_, peer)| !peer.slots.is_empty());
    let unreached: BTreeSet<&NodeId> =
        owners().filter(|(_, peer)| !peer.is_reached()).map(|(id, _)| id).collect();
    for id in unreached {
        let has_lost_contact = |node: &&&NodeReport| {
            !node.slots().is_empty() && node.peers.get(id).is_some_and(|peer| !peer.is_reached())
        };
        let witnesses: Vec<_> = reports.iter().filter(has_lost_contact).collect();
        let Some(first) = witnesses.first() else { continue };
        let voters = 1 + first.peers.values().filter(|peer| !peer.slots.is_empty()).count();
        let responding = reports.iter().filter(|node| !node.slots().is_empty() && node.id != *id).count();
        let unknown = (voters - 1).saturating_sub(responding);
        if 2 * (witnesses.len() + unknown) > voters {
            suspected.push(id);
        }
        if 2 * witnesses.len() >= voters {
            confirmed.push(id);
        }
    }
    history.maybe_outnumbered_since.update(suspected, s.now);
    history.outnumbered_since.update(confirmed, s.now);
}

/// Records when each shard was last seen with no node serving the slots of its recorded primary. Skips shards whose
/// data may still be replaced from the journal.
fn record_unserved_shards(history: &mut ObservationHistory, s: &Snapshot, reports: &[&NodeReport]) {
    if history.primary_missing_since.is_none() {
        return;
    }
    let lists = || one_per_peer_list(reports.iter().copied());
    for (shard, set) in s.recorded.in_sync.iter().filter(|(_, set)| !set.may_be_reloaded()) {
        // A node that joined after the loss lists the primary without slots.
        let mut listings = lists().filter_map(|node| node.peers.get(&set.primary));
        let Some(listed) = listings.find(|peer| !peer.slots.is_empty()) else { continue };
        let mut others = lists().flat_map(|node| node.peers.lines()).filter(|(id, _)| **id != set.primary);
        let has_owner = reports.iter().any(|node| node.slots().overlaps(&listed.slots))
            || others.any(|(_, peer)| peer.slots.overlaps(&listed.slots));
        if !has_owner {
            history.unserved_at.insert(*shard, s.now);
        }
    }
}

/// Stops tracking a successor once the outcome is known. That is when the successor reports owning no slots, or when
/// the shard's in-sync set names it as primary or no longer contains it. If the shard has no in-sync set, it is enough
/// that a peer lists the successor with slots.
fn drop_settled_takeovers(history: &mut ObservationHistory, s: &Snapshot, reports: &[&NodeReport]) {
    history.safety.unrecorded_successors.retain(|shard, id| {
        let is_replica = reports.iter().any(|node| node.id == *id && node.slots().is_empty());
        let is_recorded = match s.recorded.in_sync.get(shard) {
            Some(set) => set.primary == *id || !set.members.contains_key(id),
            None => reports.iter().filter_map(|node| node.peers.get(id)).any(|peer| !peer.slots.is_empty()),
        };
        !is_recorded && !is_replica
    });
}
