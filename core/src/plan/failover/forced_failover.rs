//! Forced failover: promotes a dead primary's replica immediately instead of waiting for Valkey's own
//! election, which starts only after the node timeout.
//!
//! A failover is forced only if the primary cannot be both alive and reachable:
//!
//! - its address refuses connections, and every replica and one other node have lost contact with it; or
//! - its host does not acknowledge packets, and it has not answered the pings of its replicas and a majority of
//!   slot owners; or
//! - it does not respond, and a majority of slot owners suspect it.
//!
//! The replica must have been observed in sync with this same primary. If it was not, or if no other node confirms
//! the failure, the decision is left to Valkey's own election. If no node is left to elect a replica, or the others
//! withhold their votes, a replica takes over without an election once its primary is proven dead or
//! [can no longer accept writes](crate::plan::analysis::takeover).
//!
//! A stale replica is the last resort: it takes over only when the primary and all other copies are
//! proven dead. If the shard has an [in-sync set](crate::model::in_sync), only its members are candidates.
//!
//! Only one election is forced at a time, because simultaneous candidates split the vote and the operator
//! cannot see an election in progress. Shards take turns, so an unwinnable election does not block the
//! others.

use crate::model::ids::short_id;
use crate::model::step::{DeathEvidence, FailoverBasis, StopEvidence};
use crate::model::{BlockReason, NodeId, NodeStep, Plan, Proposal, Reason, Stage, Target, Waiting};
use crate::plan::analysis::failover_decision::{Decision, decide_failover, votes_refused_repeatedly};
use crate::plan::analysis::failure_domains::FailureDomains;
use crate::plan::analysis::liveness::{UnresponsiveNode, missing_primaries};
use crate::plan::analysis::unproven::explain_unconfirmed_failures;
use crate::view::ClusterView;

/// The number of nodes, apart from the other replicas, that are queried again before a failover is
/// forced.
const MAX_WITNESSES: usize = 8;

pub(crate) fn force_failovers(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    if !v.snapshot.recorded.formation_complete {
        return plan;
    }
    let domains = FailureDomains::new(v);
    let mut decisions = Vec::new();
    for primary in missing_primaries(v) {
        decisions.push((decide_failover(v, &domains, &primary), primary));
    }
    let is_electing = is_forced_election_running(v);
    let next_primary = next_to_fail_over(v, &decisions);
    for (decision, primary) in decisions {
        match decision {
            Decision::Promote { on, by, offset } => {
                if votes_refused_repeatedly(v, &primary)
                    && let Some(advice) =
                        explain_unconfirmed_failures(v, &primary, "its replica is not receiving votes")
                {
                    plan.block(BlockReason::Unproven, primary.shard(), advice);
                }
                // A lost worker's primaries are replaced concurrently, because these takeovers need no
                // votes.
                let may_start =
                    matches!(by, FailoverBasis::WithoutMajority(_)) || next_primary == Some(primary.id);
                if is_electing || !may_start {
                    plan.waiting.push(waiting_for_election(&primary, "waiting for another failover"));
                    continue;
                }
                let witnesses = failover_witnesses(v, &primary, &on.node, by);
                let (dead, at) = (primary.id.clone(), primary.address);
                let step = NodeStep::ForceFailover { on, dead, at, by, offset, witnesses };
                plan.steps.push(Proposal::new(step, Reason::Repair, failover_note(&primary, by)));
            }
            Decision::Wait(why) => plan.waiting.push(waiting_for_election(&primary, why)),
            Decision::Blocked(advice) => plan.block(BlockReason::Unproven, primary.shard(), advice),
            Decision::Nothing => {}
        }
    }
    plan
}

/// Whether a failover was just forced, and some node still lists slots for the dead primary.
fn is_forced_election_running(v: &ClusterView<'_>) -> bool {
    v.snapshot.history.recently_forced(v.snapshot.now).any(|dead| !v.listed_slots(dead).is_empty())
}

/// Returns the primary to replace next: the one whose failover was attempted least recently.
fn next_to_fail_over<'a>(
    v: &ClusterView<'_>,
    decisions: &[(Decision, UnresponsiveNode<'_, 'a>)],
) -> Option<&'a NodeId> {
    let ready = decisions.iter().filter(|(decision, _)| matches!(decision, Decision::Promote { .. }));
    ready.map(|(_, primary)| primary.id).min_by_key(|id| v.snapshot.history.last_forced_at(id))
}

fn waiting_for_election(primary: &UnresponsiveNode<'_, '_>, why: &str) -> Waiting {
    let message = format!("Primary {} (slots {}) is unavailable: {why}", short_id(primary.id), primary.slots);
    Waiting { shard: primary.shard(), stage: Stage::Electing, message }
}

/// Returns why the replica takes over, for logs and events.
fn failover_note(primary: &UnresponsiveNode<'_, '_>, basis: FailoverBasis) -> String {
    let why = match basis {
        FailoverBasis::ConnectionRefused => {
            "unavailable: connection refused, and other nodes also lost their connections".to_owned()
        }
        FailoverBasis::MajoritySuspects => {
            "unavailable: no response, and a majority reports it as failing".to_owned()
        }
        FailoverBasis::HostUnreachable => {
            "unavailable: its worker is not responding, and a majority has also lost contact with it"
                .to_owned()
        }
        FailoverBasis::WithoutMajority(evidence) => {
            format!("unavailable: too few primaries are left to vote, and {}", describe_stop(evidence))
        }
        FailoverBasis::WithoutVotes(proof) => {
            format!("dead ({}), and no replica was elected", describe_proof(proof))
        }
        FailoverBasis::WithoutData(proof) => {
            format!("dead ({}), and no copy of its data is left", describe_proof(proof))
        }
    };
    format!("its primary {} is {why}", short_id(primary.id))
}

fn describe_stop(evidence: StopEvidence) -> &'static str {
    match evidence {
        StopEvidence::Fence => "its fence blocks writes",
        StopEvidence::Minority => "it has stopped serving because it cannot reach a majority",
        StopEvidence::WorkerNotReady => "its worker is NotReady",
    }
}

fn describe_proof(proof: DeathEvidence) -> &'static str {
    match proof {
        DeathEvidence::ContainerExited => "its container has exited",
        DeathEvidence::WorkerRemoved => "its worker was removed",
        DeathEvidence::OutOfService => "its worker is tainted as out of service",
        DeathEvidence::Refused => "connection refused, and other nodes also lost their connections",
        DeathEvidence::DeclaredByUser => "confirmed by annotation",
        DeathEvidence::GivenUp => "unreachable for spec.failoverPolicy.giveUpShardAfterSeconds",
    }
}

/// Returns the nodes that are queried again before the failover: every other replica of the
/// primary, and some slot owners. All slot owners are included if their majority is the evidence.
fn failover_witnesses(
    v: &ClusterView<'_>,
    primary: &UnresponsiveNode<'_, '_>,
    promoted: &NodeId,
    basis: FailoverBasis,
) -> Vec<Target> {
    let siblings = primary.replicas.iter().filter_map(|m| m.target()).filter(|t| t.node != *promoted);
    let others = v.responding().filter(|(m, n)| {
        n.id != *promoted && !n.is_isolated() && m.link().is_none_or(|(of, _)| of != primary.id)
    });
    let (owning, rest): (Vec<_>, Vec<_>) = others.partition(|(_, n)| !n.slots().is_empty());
    let by_majority = matches!(basis, FailoverBasis::MajoritySuspects | FailoverBasis::HostUnreachable);
    let limit = if by_majority { owning.len() } else { MAX_WITNESSES };
    let others = owning.into_iter().chain(rest).take(limit).filter_map(|(m, _)| m.target());
    siblings.chain(others).collect()
}
