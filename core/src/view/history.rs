//! Updates the observation history from each snapshot, and provides queries that combine the history with the
//! current snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::IpAddr;
use std::time::Duration;

use super::{
    ClusterView, addresses, comparison_history, copy_history, isolation_history, loaded_modules,
    loss_history, members_by_shard, memory_history, outage_history, template_history, worker_history,
};
use crate::model::history::{DNS_CACHE, DepartedNode, HAND_OVER, ObservationHistory, SyncRecord};
use crate::model::ids::{NodeId, PodUid, Shard, Version, WorkerName};
use crate::model::liveness::{RefusingNode, refusal_proves_stop};
use crate::model::node::{NodeReport, Observed, ProbeFailure, Role, one_per_peer_list};
use crate::model::pod::Pod;
use crate::model::slots::SLOTS;
use crate::model::snapshot::Snapshot;
use crate::model::worker::{NodeLocation, Worker};

/// Updates the history with a snapshot.
pub fn record_snapshot(history: &mut ObservationHistory, s: &Snapshot) {
    let reports: Vec<&NodeReport> = s
        .valkey
        .nodes
        .values()
        .chain(s.valkey.podless_nodes.values())
        .filter_map(Observed::reported)
        .collect();
    // If no node replied, there is no way to tell which nodes are gone, so keep all entries.
    if !reports.is_empty() {
        drop_unlisted_nodes(history, &reports);
    }
    // No member is known yet, so this operator process has just started observing the cluster.
    let is_first = history.node_workers.is_empty();
    if is_first {
        copy_history::record_former_primaries(&mut history.copies, s);
    }
    addresses::record_clients(&mut history.clients, s);
    record_workers(history, s);
    let shards = members_by_shard(s, &loaded_modules(s));
    history.lag = super::lag::measure_lag(&history.lag, s, &shards);
    history.outages = outage_history::outages_after(&history.outages, s, |shard| {
        shards.get(&shard).map_or_default(Vec::as_slice)
    });
    record_replication(history, s, &reports);
    copy_history::record_copies(history, s);
    comparison_history::record_replicas(&mut history.comparisons, s);
    record_departed_nodes(history, s, &reports);
    loss_history::record_losses(history, s, &reports);
    record_unreachable_nodes(history, s);
    record_cluster_down(history, s);
    record_loading(history, s, &reports);
    record_full_memory(history, s);
    memory_history::record_memory(&mut history.memory, s, is_first);
    record_missing_primary(history, s, &reports);
    isolation_history::record_isolation(history, s, &reports);
    worker_history::record_unreliable_workers(history, s);
    record_epoch_before_loss(history, s, &reports);
    record_unowned_slots(history, s, &reports);
    record_refused_workers(history, s);
    record_given_up_prestarts(history, s);
    record_pod_names(history, s);
    history.repeats.observe(circumstances_hash(s), s.now);
    template_history::record(&mut history.template_fallback, s);
    let retention = HAND_OVER.max(vote_cooldown(s));
    history.role_changes.retain(|c| s.now < c.at + retention);
}

/// Drops the entries for nodes that neither respond nor appear in any peer list.
fn drop_unlisted_nodes(history: &mut ObservationHistory, reports: &[&NodeReport]) {
    let responding: BTreeSet<&NodeId> = reports.iter().map(|n| &n.id).collect();
    let lists: Vec<_> = one_per_peer_list(reports.iter().copied()).collect();
    let is_known = |id: &NodeId| responding.contains(id) || lists.iter().any(|n| n.peers.contains_key(id));
    history.synced.retain(|id, _| is_known(id));
    history.node_workers.retain(|id, _| is_known(id));
    history.copies.retain(is_known);
    history.clients.retain(is_known);
}

fn record_workers(history: &mut ObservationHistory, s: &Snapshot) {
    let workers = s.reports().filter_map(|(pod, node)| Some((node.id.clone(), pod.worker.clone()?)));
    history.node_workers.extend(workers);
}

/// Records which primary each replica is in sync with, and how long replicas with an older version than
/// their primary have been out of sync.
fn record_replication(history: &mut ObservationHistory, s: &Snapshot, reports: &[&NodeReport]) {
    let addresses: BTreeMap<&NodeId, IpAddr> =
        s.reports().filter_map(|(pod, node)| Some((&node.id, pod.ip?))).collect();
    let by_id: BTreeMap<&NodeId, &NodeReport> = reports.iter().map(|n| (&n.id, *n)).collect();
    let mut older_replicas = Vec::new();
    for node in reports {
        let Role::Replica { of, link } = &node.role else {
            history.synced.remove(&node.id);
            continue;
        };
        let ip = addresses.get(&node.id);
        let online = by_id.get(of).zip(ip).is_some_and(|(p, ip)| p.online_replicas.contains(ip));
        if link.in_sync() && !node.loading && online {
            let was_linked = !history.copies.unlinked_since.contains_key(&node.id);
            let last = history.synced.get(&node.id).filter(|last| last.primary == *of && was_linked);
            let since = last.map_or(s.now, |last| last.since);
            let record = SyncRecord { primary: of.clone(), offset: link.offset, since };
            history.synced.insert(node.id.clone(), record);
            continue;
        }
        if history.synced.get(&node.id).is_some_and(|last| last.primary != *of) {
            history.synced.remove(&node.id);
        }
        if by_id.get(of).is_some_and(|primary| node.version.line() < primary.version.line()) {
            older_replicas.push(&node.id);
        }
    }
    history.version_behind_primary_since.update(older_replicas, s.now);
}

/// Remembers the nodes on lost workers (unreachable or out of service), so that they can still be probed after their
/// Pods are deleted.
///
/// An entry is dropped when the node responds as a member again, its address refuses connections, or its worker is
/// removed. It is also dropped if the node is still unresponsive `PROBE_AFTER_RETURN` after its worker returned.
fn record_departed_nodes(history: &mut ObservationHistory, s: &Snapshot, reports: &[&NodeReport]) {
    let is_lost = |worker: &WorkerName| s.kubernetes.workers.get(worker).is_some_and(Worker::is_given_up);
    for (id, worker) in history.node_workers.iter().filter(|(_, worker)| is_lost(worker)) {
        if let Some(ip) = reports.iter().find_map(|node| node.peers.get(id)?.ip) {
            history
                .safety
                .departed
                .insert(id.clone(), DepartedNode { ip, worker: worker.clone(), worker_back_at: None });
        }
    }
    for (id, NodeLocation { ip, worker, .. }) in s.recorded.nodes.iter().filter(|(_, at)| is_lost(&at.worker))
    {
        history
            .safety
            .departed
            .insert(id.clone(), DepartedNode { ip: *ip, worker: worker.clone(), worker_back_at: None });
    }
    let departed = RefusingNode::Departed { is_primary_missing: history.primary_missing_since.is_some() };
    let is_refusal_proof = refusal_proves_stop(s, departed);
    history.safety.departed.retain(|id, node| {
        node.worker_back_at = (!is_lost(&node.worker)).then(|| node.worker_back_at.unwrap_or(s.now));
        let may_run = match s.valkey.podless_nodes.get(id) {
            Some(Observed::Reported(_)) => true,
            Some(Observed::Unreachable(ProbeFailure::Refused)) if is_refusal_proof => false,
            _ => node.worker_back_at.is_none_or(|at| s.now.duration_since(at) < PROBE_AFTER_RETURN),
        };
        let is_member = s.valkey.nodes.values().filter_map(Observed::reported).any(|member| member.id == *id);
        may_run && !is_member && s.kubernetes.workers.contains_key(&node.worker)
    });
}

/// How long to keep probing a returned worker's former nodes. Its Pod network may recover later than its kubelet.
const PROBE_AFTER_RETURN: Duration = Duration::from_mins(1);

/// The maximum time from a network partition to the next pass, even if the previous one waited for unreachable nodes.
const MAX_LOSS_DETECTION: Duration = Duration::from_secs(10);

/// Records the highest epoch at the time a primary is lost, and whether a slot migration may have been running.
///
/// If this process did not observe the loss, it records the epoch when it first sees the primary's Pod unresponsive.
/// Epochs only grow, so that value is never too low.
fn record_epoch_before_loss(history: &mut ObservationHistory, s: &Snapshot, reports: &[&NodeReport]) {
    // Only the Pods of current and former primaries have a role label.
    let is_unresponsive_primary =
        |pod: &Pod| pod.role_label.is_some() && history.unreachable_since.contains_key(&pod.uid);
    if reports.iter().any(|node| node.runs_slot_migration()) {
        history.migrating_at = Some(s.now);
    }
    let has_new_loss = history.lost_primaries.values().any(|since| *since == s.now);
    if history.primary_missing_since.is_none() && !s.kubernetes.pods.values().any(is_unresponsive_primary) {
        (history.epoch_before_loss, history.was_migrating_at_loss) = (None, false);
    } else if has_new_loss || history.epoch_before_loss.is_none() {
        history.was_migrating_at_loss |=
            history.migrating_at.is_some_and(|at| s.now < at + MAX_LOSS_DETECTION);
        let peers = one_per_peer_list(reports.iter().copied()).flat_map(|node| node.peers.values());
        history.epoch_before_loss =
            peers.map(|peer| peer.epoch).chain(reports.iter().map(|node| node.epoch)).max();
    }
}

/// Returns the Pods whose observation matches.
fn pods_where(s: &Snapshot, matches: impl Fn(&PodUid, &Observed<NodeReport>) -> bool) -> Vec<&PodUid> {
    s.valkey.nodes.iter().filter(|(uid, observed)| matches(uid, observed)).map(|(uid, _)| uid).collect()
}

fn record_unreachable_nodes(history: &mut ObservationHistory, s: &Snapshot) {
    let unreachable = pods_where(s, |_, observed| matches!(observed, Observed::Unreachable(_)));
    history.unreachable_since.update(unreachable, s.now);
}

/// Records when each node started reporting the cluster as down, except for nodes that have not joined it.
fn record_cluster_down(history: &mut ObservationHistory, s: &Snapshot) {
    let down =
        pods_where(s, |_, observed| observed.reported().is_some_and(|n| !n.state_ok && !n.is_isolated()));
    history.cluster_down_since.update(down, s.now);
}

/// Records when each node started loading its primary's data. A node that becomes unresponsive while
/// loading keeps its entry, and one that its primary is sending a sync gets one.
fn record_loading(history: &mut ObservationHistory, s: &Snapshot, reports: &[&NodeReport]) {
    let senders = reports.iter().filter(|node| node.syncs.is_forked);
    let receivers: BTreeSet<&Option<IpAddr>> = senders.flat_map(|node| &node.syncs.receivers).collect();
    let receiving = s.kubernetes.pods.values().filter(|pod| receivers.contains(&pod.ip));
    let receiving: BTreeSet<&PodUid> = receiving.map(|pod| &pod.uid).collect();
    let loading = pods_where(s, |uid, observed| match observed {
        Observed::Reported(node) => node.loading,
        Observed::Unreachable(_) => history.loading.contains_key(uid) || receiving.contains(uid),
        Observed::NotProbed => false,
    });
    history.loading.update(loading, s.now);
}

/// Records the nodes that reject writes because their memory is full. An unresponsive node keeps its
/// previous state.
fn record_full_memory(history: &mut ObservationHistory, s: &Snapshot) {
    let full = pods_where(s, |uid, observed| {
        let was_full = history.out_of_memory.contains(uid);
        observed.reported().and_then(|n| n.memory).map_or(was_full, |memory| memory.is_full(was_full))
    });
    history.out_of_memory = full.into_iter().cloned().collect();
}

/// Records how long any listed slot owner has been unresponsive.
fn record_missing_primary(history: &mut ObservationHistory, s: &Snapshot, reports: &[&NodeReport]) {
    let responding: BTreeSet<&NodeId> =
        s.valkey.nodes.values().filter_map(Observed::reported).map(|n| &n.id).collect();
    let lists_missing =
        |n: &NodeReport| n.peers.iter().any(|(id, p)| !p.slots.is_empty() && !responding.contains(id));
    history.primary_missing_since = one_per_peer_list(reports.iter().copied())
        .any(lists_missing)
        .then(|| history.primary_missing_since.unwrap_or(s.now));
}

/// Records how long slots have been unowned while all nodes respond.
fn record_unowned_slots(history: &mut ObservationHistory, s: &Snapshot, reports: &[&NodeReport]) {
    let owned: usize = reports.iter().map(|node| usize::from(node.slots().len())).sum();
    let is_unowned =
        owned < usize::from(SLOTS) && s.valkey.nodes.values().all(|observed| observed.reported().is_some());
    history.slots_unowned_since = is_unowned.then(|| history.slots_unowned_since.unwrap_or(s.now));
}

/// Records the workers on which a Pod that was created to move a member failed to be scheduled, to start or to respond.
fn record_refused_workers(history: &mut ObservationHistory, s: &Snapshot) {
    for pod in s.kubernetes.pods.values().filter(|p| p.missed_its_worker() || s.is_failed_move(p)) {
        if let Some(worker) = &pod.placement.requested_worker {
            history.record_failed_move(worker, pod.created);
        }
    }
    history.forget_failed_moves(s.now);
}

/// Records the time if a prestarted Pod is unschedulable or terminating without having entered service.
fn record_given_up_prestarts(history: &mut ObservationHistory, s: &Snapshot) {
    // A Pod's readiness gate is first written when the Pod enters service.
    let mut unused = s.kubernetes.pods.values().filter(|pod| pod.placement.prestarted && pod.gate.is_none());
    if unused.any(|pod| pod.terminating || pod.is_unschedulable()) {
        history.prestart_failed_at = Some(s.now);
    }
}

/// Records recently used Pod names, which clients may have in their DNS caches. This only matters if nodes announce
/// hostnames.
fn record_pod_names(history: &mut ObservationHistory, s: &Snapshot) {
    history.pod_names.retain(|_, last| s.now.duration_since(*last) < DNS_CACHE);
    if s.desired.host_names.is_some() {
        history.pod_names.extend(s.kubernetes.pods.keys().map(|name| (name.clone(), s.now)));
    }
}

/// Returns how long Valkey versions before 8.1 refuse to vote again for a shard after a failover.
fn vote_cooldown(s: &Snapshot) -> Duration {
    2 * Duration::from_millis(s.desired.node_timeout_ms().into())
}

/// Returns the IDs and addresses of nodes whose Pod is gone and whose lost worker has returned. Such a node may still
/// be running. Addresses that now belong to a member are skipped.
pub fn nodes_on_returned_workers<'a>(v: &ClusterView<'a>) -> impl Iterator<Item = (&'a NodeId, IpAddr)> {
    let s = v.snapshot;
    let is_back = |node: &DepartedNode| {
        s.kubernetes.workers.get(&node.worker).is_some_and(|worker| !worker.is_given_up())
    };
    let returned = s
        .history
        .safety
        .departed
        .iter()
        .filter(move |(_, node)| is_back(node) && v.members_at(node.ip).is_empty());
    returned.map(|(id, node)| (id, node.ip))
}

/// Returns the shards whose last planned failover is so recent that Valkey versions before 8.1 would
/// not vote in another.
pub fn shards_in_vote_cooldown(v: &ClusterView<'_>) -> BTreeSet<Shard> {
    let has_old_version = v.responding().any(|(_, n)| n.version < Version::new(8, 1, 0));
    // A role change without a `dead` primary is a planned failover.
    let recent = v.snapshot.history.role_changes.iter().filter(|c| has_old_version && c.dead.is_none());
    recent.filter(|c| v.snapshot.now < c.at + vote_cooldown(v.snapshot)).map(|c| c.shard).collect()
}

/// Hashes the spec generation and the state of backups, restores, Pods and nodes. While the hash stays the same, a step
/// that has to be repeated suggests that something is reverting it.
pub fn circumstances_hash(s: &Snapshot) -> u64 {
    let mut hasher = DefaultHasher::new();
    (s.desired.generation, s.kubernetes.transfers.backup.is_some(), s.recorded.restore.is_some())
        .hash(&mut hasher);
    for pod in s.kubernetes.pods.values() {
        let node = s.valkey.nodes.get(&pod.uid).and_then(Observed::reported);
        let state = node.map(|node| (node.slots().len(), node.syncs.forks));
        (pod.uid.as_str(), pod.gate, pod.unready, pod.terminating, state).hash(&mut hasher);
    }
    hasher.finish()
}
