//! Shuts down a terminating primary that is stuck in a script.
//!
//! A script that has written cannot be killed, and its node can neither hand over nor handle SIGTERM. Its shard would
//! be down for the whole grace period. The script's writes are not replicated before it ends, so a replica has the
//! data from just before it. The forced failover follows in a later pass, once the exit has been observed.

use std::time::Duration;

use crate::model::{NodeStep, Observed, Phase, Plan, ProbeFailure, Proposal, Reason, Target};
use crate::plan::analysis::liveness::{UnresponsiveNode, missing_primaries};
use crate::plan::analysis::surviving_replicas::{Candidate, candidate_with_most_data, surviving_replicas};
use crate::view::ClusterView;

/// How long a script may block a terminating primary. Valkey starts to answer `BUSY` after 5 s.
const MAX_BUSY: Duration = Duration::from_secs(10);

pub(crate) fn stop_busy_primaries(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    for primary in missing_primaries(v) {
        let Some(on) = stuck_target(v, &primary) else { continue };
        let candidates = surviving_replicas(v, &primary);
        let Some(best) = candidate_with_most_data(candidates.iter().filter(|c| can_take_over(v, c))) else {
            continue;
        };
        let Some(replica) = best.member.target() else { continue };
        let note = format!("it is terminating and stuck in a script, and {} has its data", replica.pod);
        let step = NodeStep::StopBusyPrimary { on, replica, offset: best.offset };
        plan.steps.push(Proposal::new(step, Reason::Repair, note));
    }
    plan
}

/// Returns the primary as a target if its Pod is terminating and it keeps answering `BUSY`.
fn stuck_target(v: &ClusterView<'_>, primary: &UnresponsiveNode<'_, '_>) -> Option<Target> {
    let member = primary.pod?;
    let (pod, s) = (member.pod, v.snapshot);
    if !pod.terminating || pod.phase != Phase::Running {
        return None;
    }
    if *member.observed != Observed::Unreachable(ProbeFailure::Busy)
        || s.history.unreachable_for(&pod.uid, s.now) < MAX_BUSY
    {
        return None;
    }
    let node = primary.id.clone();
    Some(Target { pod: pod.name.clone(), uid: pod.uid.clone(), shard: pod.shard, node, ip: pod.ip? })
}

/// Whether the replica is staying, and was in sync when the primary last responded.
fn can_take_over(v: &ClusterView<'_>, candidate: &Candidate<'_, '_>) -> bool {
    candidate.member.is_staying()
        && candidate.has_complete_copy(v)
        && !v.snapshot.history.copies.unlinked_since.contains_key(&candidate.node.id)
}
