//! Plans a failover away from a podless primary: one whose Pod was force-deleted but whose node still responds.
//!
//! Deleting the Pod object does not stop the process: it keeps serving for a few seconds, or for minutes in
//! its preStop hook (both measured). A planned failover in that window loses nothing, whereas letting the
//! process exit would look like a crash to its clients. The failover is never forced, because the primary is
//! alive.
//!
//! The node then runs as a replica until it exits, and is forgotten afterwards. Podless primaries also
//! hand over during formation.

use crate::model::ids::short_id;
use crate::model::{NodeReport, NodeStep, Observed, Plan, PodName, PodUid, Proposal, Reason, Stage, Target};
use crate::plan::analysis::failover_candidates::electable_replicas;
use crate::plan::analysis::liveness::{Reachability, UnresponsiveNode, missing_primaries};
use crate::view::ClusterView;
use crate::view::member::is_working_replica_of;

pub(crate) fn hand_over_podless_primaries(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    if !v.snapshot.recorded.formation_started {
        return plan;
    }
    for primary in
        missing_primaries(v).iter().filter(|primary| primary.reachability == Reachability::Responding)
    {
        let Some(node) = v.snapshot.valkey.podless_nodes.get(primary.id).and_then(Observed::reported) else {
            continue;
        };
        match podless_hand_over_step(v, primary, node) {
            Some(proposal) => plan.steps.push(proposal),
            None => plan.wait(
                primary.shard(),
                Stage::HandingOver,
                format!(
                    "Primary {} (slots {}) no longer has a Pod and will keep serving until a replica can \
                     take over",
                    short_id(primary.id),
                    primary.slots
                ),
            ),
        }
    }
    plan
}

fn podless_hand_over_step(
    v: &ClusterView<'_>,
    primary: &UnresponsiveNode<'_, '_>,
    node: &NodeReport,
) -> Option<Proposal> {
    let ready = primary.replicas.iter().copied().filter(|m| m.is_staying() && is_working_replica_of(m, node));
    let on = electable_replicas(v, ready, node).first()?.target()?;
    // A placeholder name for logs, since the node no longer has a Pod name or UID.
    let pod = PodName::new(format!("node-{}", short_id(primary.id)));
    let from =
        Target { pod, uid: PodUid::new(""), shard: on.shard, node: primary.id.clone(), ip: primary.address? };
    let step = NodeStep::HandOver { on, from, detach: Vec::new() };
    Some(
        Proposal::new(step, Reason::Repair, "the primary's Pod was deleted, and its process will exit")
            .urgent(),
    )
}
