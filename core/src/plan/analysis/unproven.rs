//! Tells a user which nodes are not proven dead while their slots are unavailable, and how to declare
//! them dead.

use std::collections::BTreeSet;

use super::liveness::declared_dead;
use super::liveness::{UnresponsiveNode, possibly_alive_replicas};
use super::paths::serves_elsewhere;
use crate::model::Advice;
use crate::model::ids::short_id;
use crate::view::ClusterView;

/// Whether there are responsive replicas with keys, and all of them are stale. Valkey never elects a stale replica.
pub(crate) fn has_only_stale_copies(primary: &UnresponsiveNode<'_, '_>) -> bool {
    let mut copies = primary.replicas.iter().filter(|m| m.node().is_some_and(|n| n.keys > 0)).peekable();
    copies.peek().is_some() && copies.all(|m| m.is_stale())
}

/// Explains which of the shard's unresponsive nodes are not proven dead, and what the user can do. `cause` says
/// why no replica can take over. Returns `None` if all are proven dead, or if any is known to be running.
pub(crate) fn explain_unconfirmed_failures(
    v: &ClusterView<'_>,
    primary: &UnresponsiveNode<'_, '_>,
    cause: &str,
) -> Option<Advice> {
    let mut ids = Vec::new();
    if primary.proof_of_death(v).is_none() {
        ids.push(primary.id);
    }
    if primary.replicas.is_empty() || has_only_stale_copies(primary) {
        ids.extend(possibly_alive_replicas(v, primary));
    }
    let unproven: Vec<_> = ids.into_iter().map(|id| UnresponsiveNode::of(v, id)).collect();
    if unproven.is_empty()
        || unproven.iter().filter_map(|node| node.pod).any(|m| v.is_alive(m) || serves_elsewhere(v, m))
    {
        return None;
    }
    let names: Vec<&str> = unproven.iter().map(|a| short_id(a.id)).collect();
    let (nodes, are) = if names.len() == 1 { ("node", "is") } else { ("nodes", "are") };
    let problem = format!(
        "Slots {} are unavailable: {nodes} {} {are} not responding but may still be running, and {cause}",
        primary.slots,
        names.join(", "),
    );
    Some(Advice::new(problem, manual_remedy(v, &unproven, data_loss_clause(v, primary))))
}

/// Returns the clause that explains what a user loses by declaring the nodes dead.
fn data_loss_clause(v: &ClusterView<'_>, primary: &UnresponsiveNode<'_, '_>) -> &'static str {
    if primary.replicas.iter().all(|m| m.has_no_data() && m.link().is_some_and(|(_, link)| link.offset <= 1))
    {
        declared_dead::refill_clause(v.snapshot).unwrap_or(" and lose the data in these slots")
    } else if has_only_stale_copies(primary) {
        let refill = declared_dead::refill_clause(v.snapshot).filter(|_| v.snapshot.desired.has_journal());
        refill.unwrap_or(" and lose the writes that the stale copy is missing")
    } else {
        ""
    }
}

/// Returns the commands for a user who is sure that these nodes are dead.
fn manual_remedy(v: &ClusterView<'_>, unproven: &[UnresponsiveNode<'_, '_>], consequence: &str) -> String {
    let (mut by_pod_or_worker, mut ids) = (BTreeSet::new(), Vec::new());
    for node in unproven {
        match pod_or_worker_advice(v, node, consequence) {
            Some(advice) => {
                by_pod_or_worker.insert(advice);
            }
            None => ids.push(node.id),
        }
    }
    let mut remedies: Vec<String> = by_pod_or_worker.into_iter().collect();
    if !ids.is_empty() {
        let names: Vec<&str> = ids.iter().map(|id| short_id(id)).collect();
        let (nodes, have) = if names.len() == 1 { ("node", "has") } else { ("nodes", "have") };
        remedies.push(format!(
            "if {nodes} {} {have} stopped, confirm it{consequence}: {}",
            names.join(", "),
            declared_dead::declare_dead_command(v, &ids)
        ));
    }
    remedies.join("; ")
}

/// Returns instructions for declaring the node dead through its Pod or, without one, through its lost worker.
fn pod_or_worker_advice(
    v: &ClusterView<'_>,
    node: &UnresponsiveNode<'_, '_>,
    consequence: &str,
) -> Option<String> {
    if let Some(member) = node.pod {
        return Some(declared_dead::give_up_advice(v, member, consequence));
    }
    // Tainting a healthy worker would evict all its other Pods.
    let worker = v.snapshot.kubernetes.workers.get(node.worker(v)?).filter(|worker| worker.is_given_up())?;
    Some(declared_dead::taint_advice(&worker.name, consequence))
}
