//! Updates the replication history: sync failures and durations, deposed primaries, and replicas that are missing
//! writes.
//!
//! A primary is *deposed* if a failover replaces it while it is unresponsive but still running. It may then have
//! writes that its successor lacks. A *hand-over* is a planned failover, which loses no writes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::model::full_sync::{CopyHistory, LastSeenPrimary, MeasuredSync, SyncAttempts};
use crate::model::history::{HAND_OVER, ObservationHistory, SyncRecord};
use crate::model::ids::{Moment, NodeId, Shard};
use crate::model::node::{NodeReport, Role, one_per_peer_list};
use crate::model::peers::Peer;
use crate::model::pod::{Phase, Pod, RoleLabel};
use crate::model::snapshot::Snapshot;

/// How long a replica must be disconnected from a running primary to count as behind. Most reconnect within a second.
const BEHIND_AFTER: Duration = Duration::from_secs(3);
/// How long after the last sync failure an in-sync shard's failure count is reset.
const FAILURE_RESET: Duration = Duration::from_mins(1);

/// The responsive members, by node ID.
type Nodes<'a> = BTreeMap<&'a NodeId, (&'a Pod, &'a NodeReport)>;

/// Updates the replication history. `history.synced` must be up to date.
pub(super) fn record_copies(history: &mut ObservationHistory, s: &Snapshot) {
    let nodes: Nodes<'_> = s.reports().map(|(pod, node)| (&node.id, (pod, node))).collect();
    record_sync_attempts(&mut history.copies, &nodes, s);
    record_unseen_failovers(&mut history.copies, &nodes);
    record_current_primaries(&mut history.copies, &nodes, s.now);
    record_unresponsive_owners(&mut history.copies, &nodes, s);
    record_lagging_replicas(&mut history.copies, &history.synced, &nodes, s.now);
    record_sync_durations(&mut history.copies, &nodes, s.now);
}

/// Records the replicas whose Pods are labelled as primaries when the operator starts. The operator cannot tell
/// whether they were demoted in a planned failover or deposed, so it assumes that they were deposed and may have
/// diverged.
pub(super) fn record_former_primaries(history: &mut CopyHistory, s: &Snapshot) {
    let labelled = s.kubernetes.pods.values().filter(|pod| pod.is_labelled_primary());
    let nodes = labelled.filter_map(|pod| s.valkey.nodes.get(&pod.uid)?.reported());
    history
        .unresponsive_owners
        .extend(nodes.filter(|node| matches!(node.role, Role::Replica { .. })).map(|node| node.id.clone()));
}

impl CopyHistory {
    /// Drops the entries for nodes that do not match `is_known`.
    pub(super) fn retain(&mut self, is_known: impl Fn(&NodeId) -> bool) {
        self.attempts.retain(|id, _| is_known(id));
        self.unresponsive_owners.retain(&is_known);
        self.last_seen_primaries.retain(|id, _| is_known(id));
        self.trusted_replicas.retain(&is_known);
        self.unlinked_since.retain(|id, _| is_known(id));
        self.behind.retain(&is_known);
        self.copying_since.retain(|id, _| is_known(id));
    }
}

/// Whether the node is a replica whose link is in sync and that is not loading data.
fn is_synced_replica(node: &NodeReport) -> bool {
    matches!(node.role, Role::Replica { link, .. } if link.in_sync()) && !node.loading
}

/// Returns a replica's primary, if it is responsive.
fn primary_of<'a>(node: &NodeReport, nodes: &Nodes<'a>) -> Option<&'a NodeReport> {
    let Role::Replica { of, .. } = &node.role else { return None };
    nodes.get(of).map(|(_, primary)| *primary)
}

/// Counts each primary's failed full syncs. Each member should need only one, so any further sync request means that
/// an earlier one failed.
///
/// Requests from a backup or export are not failures. A request is attributed to one if all joined replicas are in
/// sync, and either a backup Pod exists, or the primary is not sending a sync to a member and has closed no
/// connection for exceeding its output buffer limit.
fn record_sync_attempts(history: &mut CopyHistory, nodes: &Nodes<'_>, s: &Snapshot) {
    let (now, has_backup) = (s.now, s.kubernetes.transfers.backup.is_some());
    let silent_shards = shards_with_silent_member(s);
    let mut shards: BTreeMap<Shard, Vec<&NodeReport>> = BTreeMap::new();
    for (pod, node) in nodes.values() {
        if node.slots().is_empty() {
            history.attempts.remove(&node.id);
            // Skip nodes that have not joined yet, such as prestarted ones. They cannot request a sync.
            shards.entry(pod.shard).or_default().extend(node.replication_enabled.then_some(*node));
        }
    }
    for (pod, primary) in nodes.values().filter(|(_, node)| !node.slots().is_empty()) {
        let replicas = shards.get(&pod.shard).map_or(&[][..], Vec::as_slice);
        let syncs = &primary.syncs;
        let initial = || SyncAttempts { requested: syncs.requested, ..SyncAttempts::default() };
        let attempts = history.attempts.entry(primary.id.clone()).or_insert_with(initial);
        for node in replicas {
            attempts.expected += u64::from(attempts.members.insert(node.id.clone()));
        }
        let requests = syncs.requested.saturating_sub(attempts.requested);
        let is_for_member =
            || s.kubernetes.pods.values().any(|pod| pod.ip.is_some() && syncs.receivers.contains(&pod.ip));
        let is_backup_or_export = || {
            replicas.iter().all(|node| is_synced_replica(node))
                && (has_backup || (syncs.overflows == attempts.overflows && !is_for_member()))
        };
        // After the first failure, a request only counts as another if the primary has forked since.
        let has_failed = requests > attempts.expected
            && !is_backup_or_export()
            && (attempts.failures.count == 0 || syncs.forks != attempts.forks);
        attempts.requested = syncs.requested;
        attempts.expected = attempts.expected.saturating_sub(requests);
        if has_failed {
            attempts.failures.record(now);
            attempts.forks = syncs.forks;
        } else if replicas.iter().all(|node| is_synced_replica(node)) && !silent_shards.contains(&pod.shard) {
            attempts.expected = 0;
            attempts.members.retain(|id| nodes.contains_key(id));
            if attempts.failures.count == 0 || now.duration_since(attempts.failures.last) >= FAILURE_RESET {
                (attempts.failures.count, attempts.overflows) = (0, syncs.overflows);
            }
        }
    }
}

/// Returns the shards in which a running Pod has not replied. A sync that fails can block its replica for seconds, and
/// forgetting the replica meanwhile would make every retry look like the first sync of a new member.
fn shards_with_silent_member(s: &Snapshot) -> BTreeSet<Shard> {
    let is_silent = |pod: &&Pod| s.valkey.nodes.get(&pod.uid).is_some_and(|node| node.reported().is_none());
    let running = s.kubernetes.pods.values().filter(|pod| pod.phase == Phase::Running);
    running.filter(is_silent).map(|pod| pod.shard).collect()
}

/// Records the primaries that were deposed between two observations, as when this process was frozen.
fn record_unseen_failovers(history: &mut CopyHistory, nodes: &Nodes<'_>) {
    history.just_deposed.clear();
    for (id, (pod, node)) in nodes {
        let Some((before, successor)) = history.last_seen_primaries.get(id).zip(primary_of(node, nodes))
        else {
            continue;
        };
        let has_handed_over = before.hand_overs != node.hand_overs || before.requested_at.is_some();
        // `branch` names the replication stream that the successor was following when it was promoted.
        let branch = successor.write_history.branch.as_ref();
        let was_replaced = branch.is_some_and(|branch| branch.id == before.replication_id);
        if was_replaced && !has_handed_over && !pod.terminating {
            history.just_deposed.insert((*id).clone());
        }
    }
    history.unresponsive_owners.extend(history.just_deposed.iter().cloned());
}

/// Records each slot owner's replication ID and planned failover requests, for the next `record_unseen_failovers`.
fn record_current_primaries(history: &mut CopyHistory, nodes: &Nodes<'_>, now: Moment) {
    for (id, (_, node)) in nodes {
        let before = history.last_seen_primaries.remove(id);
        if node.slots().is_empty() {
            continue;
        }
        let requested_at = match before {
            Some(before) if before.hand_overs == node.hand_overs => {
                before.requested_at.filter(|at| now.duration_since(*at) <= HAND_OVER)
            }
            Some(_) | None => (node.hand_overs > 0).then_some(now),
        };
        let replication_id = node.write_history.end.id.clone();
        history.last_seen_primaries.insert(
            (*id).clone(),
            LastSeenPrimary { replication_id, hand_overs: node.hand_overs, requested_at },
        );
    }
}

/// Tracks slot owners that stopped responding, because they may return with diverged data. A node is tracked until it
/// is the undisputed primary again, is marked as stale, or is a replica for which `may_have_diverged` is false. The
/// `Deposed` role label preserves this state across operator restarts.
fn record_unresponsive_owners(history: &mut CopyHistory, nodes: &Nodes<'_>, s: &Snapshot) {
    let labelled = nodes.values().filter(|(pod, _)| pod.role_label == Some(RoleLabel::Deposed));
    let deposed_ids = labelled.map(|(_, node)| &node.id).filter(|id| !history.trusted_replicas.contains(id));
    history.unresponsive_owners.extend(deposed_ids.cloned());
    history.unresponsive_owners.retain(|id| {
        let Some((pod, node)) = nodes.get(id) else { return true };
        let is_rival = |other: &NodeReport| other.id != *id && other.slots().overlaps(node.slots());
        match primary_of(node, nodes) {
            _ if node.is_marked_stale() => false,
            Some(primary) => may_have_diverged(pod, node, primary),
            None => node.slots().is_empty() || nodes.values().any(|(_, other)| is_rival(other)),
        }
    });
    for (id, (_, node)) in nodes {
        if matches!(node.role, Role::Primary { .. }) || history.unresponsive_owners.contains(id) {
            history.trusted_replicas.remove(id);
        } else if !history.trusted_replicas.contains(id) {
            history.trusted_replicas.insert((*id).clone());
        }
    }
    if !s.recorded.formation_started {
        return;
    }
    let listed = one_per_peer_list(nodes.values().map(|(_, node)| *node)).flat_map(|node| node.peers.iter());
    let is_or_was_primary = |peer: &Peer| {
        !peer.slots.is_empty()
            || s.kubernetes.pods.values().any(|pod| pod.ip == peer.ip && was_promoted(pod, peer))
    };
    let unresponsive = listed.filter(|(id, peer)| !nodes.contains_key(id) && is_or_was_primary(peer));
    // If no node responds, there are no peer lists. So also include the slot owners seen in earlier passes,
    // each of which has an entry in `attempts`.
    let known = history.attempts.keys().filter(|id| !nodes.contains_key(id));
    let unresponsive: BTreeSet<&NodeId> = unresponsive.map(|(id, _)| id).chain(known).collect();
    let is_responding =
        |id: &NodeId| s.valkey.podless_nodes.get(id).is_some_and(|observed| observed.reported().is_some());
    history.unresponsive_owners.extend(unresponsive.into_iter().filter(|id| !is_responding(id)).cloned());
}

/// Whether a peer lists a member that has been in service as a primary with an epoch. It has then been promoted, even
/// if the operator did not see that and it has lost its slots again.
pub(super) fn was_promoted(pod: &Pod, listed: &Peer) -> bool {
    pod.gate.is_some() && listed.replica_of.is_none() && listed.epoch > 0
}

/// Whether a deposed primary's data may have diverged from its successor's, with no full sync in
/// progress to fix that.
pub(super) fn may_have_diverged(pod: &Pod, deposed: &NodeReport, successor: &NodeReport) -> bool {
    let is_copying = deposed.loading || successor.syncs.receivers.contains(&pod.ip);
    !is_copying && (deposed.keys > 0 || successor.keys > 0)
}

/// Records the replicas that have fallen behind their primary while disconnected.
fn record_lagging_replicas(
    history: &mut CopyHistory,
    synced: &BTreeMap<NodeId, SyncRecord>,
    nodes: &Nodes<'_>,
    now: Moment,
) {
    for (pod, node) in nodes.values() {
        let primary = primary_of(node, nodes).filter(|primary| !primary.slots().is_empty());
        let Some(primary) = primary else { continue };
        // A former primary has data without ever having been in sync.
        let has_data = synced.contains_key(&node.id) || (node.keys > 0 && !node.loading);
        if is_synced_replica(node) || !has_data {
            history.unlinked_since.remove(&node.id);
            history.behind.remove(&node.id);
            continue;
        }
        let since = *history.unlinked_since.entry(node.id.clone()).or_insert(now);
        if primary.syncs.receivers.contains(&pod.ip) || now.duration_since(since) >= BEHIND_AFTER {
            history.behind.insert(node.id.clone());
        }
    }
}

/// Measures how long full syncs take. A running sync replaces the last measurement as soon as it is slower.
fn record_sync_durations(history: &mut CopyHistory, nodes: &Nodes<'_>, now: Moment) {
    for (pod, node) in nodes.values() {
        let Some(primary) = primary_of(node, nodes) else { continue };
        if primary.syncs.is_forked && primary.syncs.receivers.contains(&pod.ip) {
            history.copying_since.entry(node.id.clone()).or_insert(now);
        }
        let Some(since) = history.copying_since.get(&node.id) else { continue };
        let bytes = primary.memory.map_or(0, |memory| memory.data);
        let sync = MeasuredSync { bytes, ms: now.since(*since).max(0).unsigned_abs() };
        let is_running = primary.syncs.is_forked || node.loading;
        let is_slower = history.measured.and_then(|known| known.ms_for(bytes)).is_none_or(|ms| sync.ms > ms);
        if is_synced_replica(node) || (is_running && is_slower) {
            history.measured = Some(sync);
        }
        if is_synced_replica(node) || !is_running {
            history.copying_since.remove(&node.id);
        }
    }
}
