//! Nodes that a user declares dead with an annotation on the cluster.
//!
//! For a node whose Pod is gone, this may be the only way to prove that it is dead. The alternative, tainting
//! its worker as out of service, requires knowing which worker that was. A declaration applies to a node that
//! is unreachable and has no Pod. It has no effect on a node ID that no node lists any more.

use std::net::IpAddr;

use crate::model::ids::short_id;
use crate::model::{NodeId, Observed, Phase, ProbeFailure, Snapshot, WorkerName};
use crate::view::{ClusterView, Member};

/// The result of a declaration.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DeathConfirmation {
    /// The declaration is accepted, because nothing suggests that the node is alive.
    Believed,
    /// The node may still be alive. The message explains why, and what to do instead.
    Refused(String),
    /// No node lists this id.
    Unknown,
}

/// Returns the result for each id that is declared dead.
pub fn death_confirmations<'a>(v: &ClusterView<'a>) -> impl Iterator<Item = (&'a NodeId, DeathConfirmation)> {
    v.snapshot.requests.declared_dead.iter().map(move |id| {
        let known = v.by_id(id).is_some() || v.listed_ids_without_reply().contains(id);
        if !known {
            return (id, DeathConfirmation::Unknown);
        }
        match evidence_of_life(v, id) {
            Some(evidence) => (id, DeathConfirmation::Refused(evidence)),
            None => (id, DeathConfirmation::Believed),
        }
    })
}

/// Whether the node is declared dead and nothing contradicts it.
pub(crate) fn is_confirmed_dead(v: &ClusterView<'_>, id: &NodeId) -> bool {
    v.snapshot.requests.declared_dead.contains(id) && evidence_of_life(v, id).is_none()
}

/// Describes the evidence that this node may still be alive, if any.
fn evidence_of_life(v: &ClusterView<'_>, id: &NodeId) -> Option<String> {
    let node = short_id(id);
    if let Some(m) = v.by_id(id) {
        return Some(format!("node {node} is running in Pod {} and is responding", m.pod.name));
    }
    let address = v.peer_lists().address(id);
    if let Some(m) = address.and_then(|ip| unresponsive_member_at(v, ip)) {
        if v.is_alive(m) {
            return Some(format!("node {node} is still running in Pod {}", m.pod.name));
        }
        let advice = give_up_advice(v, m, last_copy_warning(v.snapshot));
        return Some(format!("Pod {} of node {node} still exists; {advice}", m.pod.name));
    }
    match v.snapshot.valkey.podless_nodes.get(id) {
        Some(Observed::Reported(_)) => return Some(format!("node {node} is still responding")),
        Some(Observed::Unreachable(ProbeFailure::Refused | ProbeFailure::Timeout | ProbeFailure::Auth)) => {}
        Some(_) => return Some(format!("the address of node {node} is still responding")),
        None if address.is_some() => return Some(format!("node {node} has not been checked yet")),
        None => {}
    }
    if v.peer_lists().reached().any(|(reached, _)| reached == id) {
        return Some(format!("other nodes are still connected to node {node}"));
    }
    None
}

/// Returns the message fragment that warns about giving up a member that may be the last copy.
pub(crate) fn last_copy_warning(s: &Snapshot) -> &'static str {
    refill_clause(s).unwrap_or(" and lose any data that only it holds")
}

/// Returns the message fragment that replaces a warning about data loss, if a lost shard would be refilled.
pub(crate) fn refill_clause(s: &Snapshot) -> Option<&'static str> {
    if !s.desired.refills_lost_shards() || s.recorded.refill_from.is_none() {
        None
    } else if s.desired.has_journal() {
        Some(" (a shard without a copy is then refilled with every write that WAITAOF confirmed)")
    } else {
        Some(" (a shard without a copy is then refilled from the last backup, without later writes)")
    }
}

/// Returns instructions for giving up an unresponsive member, so that the operator treats it as dead. `consequence`
/// is a message fragment that says what would be lost. Tainting a Ready worker is never suggested, because the
/// server on it may only be paused.
pub(crate) fn give_up_advice(v: &ClusterView<'_>, member: &Member<'_>, consequence: &str) -> String {
    if let Some(worker) = v.snapshot.worker_of(member.pod).filter(|worker| worker.is_given_up()) {
        return taint_advice(&worker.name, consequence);
    }
    if !matches!(member.observed, Observed::Unreachable(ProbeFailure::Timeout | ProbeFailure::Refused)) {
        return "it may still be serving, so keep its Pod, and check certificates, passwords and maxclients"
            .to_owned();
    }
    let (pod, namespace) = (&member.pod.name, &v.snapshot.desired.key.namespace);
    format!(
        "its worker is not known to be down, so first check the network to the Pod and whether the server \
         is paused or hung; only if it cannot recover, terminate it{consequence}: kubectl delete pod {pod} -n \
         {namespace}"
    )
}

/// Returns instructions for declaring every process on a worker dead.
pub(crate) fn taint_advice(worker: &WorkerName, consequence: &str) -> String {
    format!(
        "bring worker {worker} or its network back; only if it is permanently down, declare it dead{consequence}: kubectl taint node {worker} \
         node.kubernetes.io/out-of-service=nodeshutdown:NoExecute"
    )
}

/// Returns the command that declares these nodes dead. It preserves previously declared IDs that peers
/// still list.
pub(crate) fn declare_dead_command(v: &ClusterView<'_>, ids: &[&NodeId]) -> String {
    let already_declared = v
        .snapshot
        .requests
        .declared_dead
        .iter()
        .filter(|id| v.listed_ids_without_reply().contains(id) && !ids.contains(id));
    let all: Vec<&str> = already_declared.chain(ids.iter().copied()).map(NodeId::as_str).collect();
    let key = &v.snapshot.desired.key;
    format!(
        "kubectl annotate vkc {} --namespace {} valkey.io/gone={} --overwrite",
        key.name,
        key.namespace,
        all.join(",")
    )
}

/// Returns the most recently created member at this address that failed its probe or whose Pod has exited.
pub(crate) fn unresponsive_member_at<'v, 'a>(v: &'v ClusterView<'a>, ip: IpAddr) -> Option<&'v Member<'a>> {
    let unresponsive =
        v.members_at(ip).iter().filter(|m| m.node().is_none() && *m.observed != Observed::NotProbed);
    let exited = v.members_at(ip).iter().filter(|m| matches!(m.pod.phase, Phase::Finished { .. }));
    unresponsive.chain(exited).max_by_key(|m| m.pod.created)
}
