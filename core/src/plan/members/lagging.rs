//! Reports replicas that cannot keep up with their primary, and starts a replacement on another worker.
//!
//! Nothing shows whether the cause is the replica's worker, the path to it or the write rate, so the replacement is a
//! trial. The rule for surplus members removes whichever of the two has less data, and further trials back off. The
//! stuck replica is never removed first, because a copy that is behind is better than none.

use std::collections::BTreeSet;

use super::new_member::create_step;
use crate::model::follower::{Connection, Standing};
use crate::model::{Advice, BlockReason, NodeStep, Plan, Proposal, Reason};
use crate::plan::analysis::lag::is_replacement_delayed;
use crate::plan::analysis::members::{expected_members, is_leaving};
use crate::plan::analysis::replacement_backoff::delays_next_pod;
use crate::plan::placement::choice::{best_worker, placement_constraints};
use crate::plan::placement::occupancy::Occupancy;
use crate::view::{ClusterView, Member};

/// What happens to a stuck replica.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Repair {
    /// Its replacement is created now.
    Start,
    /// The shard already has, or is getting, another member.
    Running,
    AllReplicasLag,
    BackingOff,
    NoBetterWorker,
}

pub(crate) fn replace_stuck_replicas(v: &ClusterView<'_>) -> Plan {
    let (s, mut plan) = (v.snapshot, Plan::default());
    if !s.recorded.formation_complete || s.desired.deleting {
        return plan;
    }
    for shard in s.desired.shards() {
        let Some((primary, _)) = v.primary(shard) else { continue };
        let behind =
            expected_members(v, shard).filter(|m| m.standing() >= Standing::Lagging && !is_leaving(m));
        let Some(worst) = behind.max_by_key(|m| m.standing()) else { continue };
        let repair =
            (worst.standing() == Standing::Stuck && !s.desired.paused).then(|| choose_repair(v, worst));
        match repair {
            Some(Repair::Start) => {
                let note = format!("{} cannot keep up with its primary", worst.pod.name);
                plan.steps.extend(create_step(v, shard, 0, Reason::Lagging, note));
            }
            Some(Repair::Running) => plan.steps.extend(stop_syncs_step(v, worst, primary)),
            _ => {}
        }
        plan.block(BlockReason::ReplicaLagging, Some(shard), describe_problem(worst, primary, repair));
    }
    plan
}

fn choose_repair(v: &ClusterView<'_>, stuck: &Member<'_>) -> Repair {
    let shard = stuck.pod.shard;
    if expected_members(v, shard).count() != v.snapshot.desired.copies() {
        return Repair::Running;
    }
    let connected = v.connected_replicas(shard);
    let workers: BTreeSet<_> = connected.iter().map(|m| &m.pod.worker).collect();
    if workers.len() > 1 && connected.iter().all(|m| m.standing() >= Standing::Lagging) {
        return Repair::AllReplicasLag;
    }
    if is_replacement_delayed(v, shard) || v.members(shard).iter().any(|m| delays_next_pod(v, m)) {
        return Repair::BackingOff;
    }
    // A replacement next to another copy might keep up, but both would then be lost with one worker.
    let occupancy = Occupancy::new(v);
    match best_worker(v, &occupancy, shard, &placement_constraints(v, &occupancy, shard)) {
        Some(best) if v.staying(shard).all(|m| m.pod.worker.as_ref() != Some(&best)) => Repair::Start,
        Some(_) | None => Repair::NoBetterWorker,
    }
}

/// Returns the step that keeps a stuck replica out of its replacement's full sync. One fork serves all waiting
/// replicas at the speed of the slowest. The replica keeps its data as a stale copy.
fn stop_syncs_step(v: &ClusterView<'_>, stuck: &Member<'_>, primary: &Member<'_>) -> Option<Proposal> {
    let syncs = &primary.node()?.syncs;
    let is_replacement =
        |m: &Member<'_>| m.standing() == Standing::Joining && syncs.receivers.contains(&m.pod.ip);
    // An empty replica is superseded at once, and deleted instead.
    let is_waiting = stuck.node()?.keys > 0 && syncs.is_due_for(stuck.pod.ip?);
    if !is_waiting || !v.staying(stuck.pod.shard).any(is_replacement) {
        return None;
    }
    let step = NodeStep::MarkStale { on: stuck.target()?, primary: primary.target()?, has_diverged: false };
    Some(Proposal::new(step, Reason::Lagging, "its full syncs would delay those of its replacement"))
}

fn describe_problem(replica: &Member<'_>, primary: &Member<'_>, repair: Option<Repair>) -> Advice {
    const CHECK_PATH: &str = "check the network between these workers";
    let is_receiving = replica.progress().is_some_and(|progress| progress.connection == Connection::Up);
    let trouble = if is_receiving { "cannot keep up with" } else { "receives no writes from" };
    let (outlook, next) = match repair {
        None => ("", format!("{CHECK_PATH}, and the write rate")),
        Some(Repair::Start | Repair::Running) => {
            ("; it stays until a replacement has more data", format!("{CHECK_PATH}, and the write rate"))
        }
        Some(Repair::AllReplicasLag) => (
            "; it is kept because replicas on other workers lag too",
            "lower the write rate, add shards, or check the network of the primary's worker".to_owned(),
        ),
        Some(Repair::BackingOff) => (
            "; it is kept for now because the last replacement did not help",
            format!("{CHECK_PATH}, lower the write rate, or add shards"),
        ),
        Some(Repair::NoBetterWorker) => {
            ("; it is kept because no other worker is better", format!("add a worker, or {CHECK_PATH}"))
        }
    };
    let (replica, primary) = (replica.pod.name_and_worker(), primary.pod.name_and_worker());
    let problem =
        format!("{replica} {trouble} its primary {primary}, so a failover would lose recent writes{outlook}");
    Advice::new(problem, next)
}
