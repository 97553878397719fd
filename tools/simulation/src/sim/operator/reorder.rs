//! Reorders a snapshot's contents, to check that plans do not depend on iteration order.

use std::collections::BTreeMap;

use valkey_cluster_operator::model::memory_pressure::history::MemoryHistory;
use valkey_cluster_operator::model::node::{NODENAME, RELEASED_PREFIX};
use valkey_cluster_operator::model::{ExecutionLane, NodeReport, Observed, Plan, Pod, PodUid, Snapshot};

/// Returns the snapshot with its Pod UIDs reassigned in reverse, so that iterating by UID visits the nodes in
/// the opposite order. Also reverses the list of pending role changes, and gives each node its own copy of the
/// peer list, which nodes with equal lists otherwise share. Plans remain comparable, because steps are printed
/// without UIDs.
pub(crate) fn with_reversed_uids(s: &Snapshot) -> Snapshot {
    let uids: Vec<&PodUid> = s
        .kubernetes
        .pods
        .values()
        .map(|p| &p.uid)
        .collect::<std::collections::BTreeSet<_>>()
        .into_iter()
        .collect();
    let reversed: BTreeMap<&PodUid, PodUid> =
        uids.iter().copied().zip(uids.iter().rev().map(|u| (*u).clone())).collect();
    let remap = |uid: &PodUid| reversed.get(uid).unwrap_or(uid).clone();
    let mut out = s.clone();
    for pod in out.kubernetes.pods.values_mut() {
        pod.uid = remap(&pod.uid);
        pod.placement.replaces = pod.placement.replaces.as_ref().map(remap);
    }
    out.valkey.nodes = s.valkey.nodes.iter().map(|(uid, observed)| (remap(uid), observed.clone())).collect();
    for observed in out.valkey.nodes.values_mut().chain(out.valkey.podless_nodes.values_mut()) {
        if let Observed::Reported(node) = observed {
            unshare_peer_list(node);
            remap_release_marker(node, remap);
        }
    }
    *out.history.unreachable_since =
        s.history.unreachable_since.iter().map(|(uid, since)| (remap(uid), *since)).collect();
    *out.history.cluster_down_since =
        s.history.cluster_down_since.iter().map(|(uid, since)| (remap(uid), *since)).collect();
    *out.history.loading = s.history.loading.iter().map(|(uid, since)| (remap(uid), *since)).collect();
    out.history.out_of_memory = s.history.out_of_memory.iter().map(remap).collect();
    out.history.outlived_contact = s.history.outlived_contact.iter().map(remap).collect();
    out.monitors.unacknowledged = s.monitors.unacknowledged.iter().map(remap).collect();
    out.monitors.last_contacts =
        s.monitors.last_contacts.iter().map(|(uid, last)| (remap(uid), *last)).collect();
    out.monitors.guards = s.monitors.guards.iter().map(|(uid, guard)| (remap(uid), *guard)).collect();
    out.rollout.resizes =
        s.rollout.resizes.iter().map(|(uid, resize)| (remap(uid), resize.clone())).collect();
    remap_memory_history(&mut out.history.memory, remap);
    out.monitors.offsets =
        s.monitors.offsets.iter().map(|(uid, samples)| (remap(uid), samples.clone())).collect();
    for lag in out.history.lag.shards.values_mut() {
        lag.primary.0 = remap(&lag.primary.0);
        lag.replicas = lag.replicas.iter().map(|(uid, replica)| (remap(uid), *replica)).collect();
    }
    out.history.role_changes.reverse();
    out
}

fn remap_memory_history(history: &mut MemoryHistory, remap: impl Fn(&PodUid) -> PodUid) {
    history.pressure = history.pressure.iter().map(|(uid, pressure)| (remap(uid), *pressure)).collect();
    for compaction in history.compactions.values_mut() {
        compaction.replacing = compaction.replacing.iter().map(&remap).collect();
    }
}

/// Gives the node its own copy of the peer list.
fn unshare_peer_list(node: &mut NodeReport) {
    node.peers.entries_mut();
}

/// Remaps the Pod UID in the node's release marker, the setting by which the operator lets that Pod's
/// preStop hook finish.
fn remap_release_marker(node: &mut NodeReport, remap: impl Fn(&PodUid) -> PodUid) {
    if let Some(mark) = node.config.get_mut(NODENAME)
        && let Some(uid) = mark.strip_prefix(RELEASED_PREFIX)
    {
        *mark = format!("{RELEASED_PREFIX}{}", remap(&PodUid::new(uid)));
    }
}

/// Normalizes a plan for comparison. Its lanes run concurrently, so they are sorted, but the order within each lane is
/// kept. The fences are appended as an extra lane, keyed by Pod name instead of UID.
pub(crate) fn without_lane_order(plan: &Plan, s: &Snapshot) -> (Vec<Vec<String>>, Plan) {
    let mut lanes: BTreeMap<ExecutionLane, Vec<String>> = BTreeMap::new();
    for p in &plan.steps {
        lanes.entry(p.step.policy().lane).or_default().push(format!("{} | {}: {}", p.step, p.why, p.note));
    }
    let mut lanes: Vec<Vec<String>> = lanes.into_values().collect();
    lanes.sort();
    let fence = |pod: &Pod| format!("{} {:?}", pod.name, plan.fences.get(&pod.uid));
    lanes.push(s.kubernetes.pods.values().map(fence).collect());
    (lanes, Plan { steps: Vec::new(), fences: BTreeMap::new(), ..plan.clone() })
}
