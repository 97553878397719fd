//! Decides whether a missing primary is replaced, by which replica, and on what evidence. The rule for
//! [forced failovers](crate::plan::failover::forced_failover) turns the decisions into steps.

use std::time::Duration;

use crate::model::failover_settings::FailoverMode;
use crate::model::in_sync::Recovery;
use crate::model::step::{DeathEvidence, FailoverBasis};
use crate::model::{Advice, NodeReport, Target};
use crate::plan::analysis::failure_domains::FailureDomains;
use crate::plan::analysis::fences::safe::{may_have_rival_majority, minority_write_window_ms};
use crate::plan::analysis::in_sync::{
    has_only_excluded_replicas, has_unseen_successor, in_sync_set_for, may_promote,
};
use crate::plan::analysis::liveness::declared_dead;
use crate::plan::analysis::liveness::{
    Liveness, Reachability, UnresponsiveNode, possibly_alive_replicas, unresponsive_member_with_copy,
};
use crate::plan::analysis::missing_writes::has_give_up_timeout_elapsed;
use crate::plan::analysis::quorum::{count_votes, election_quorum, has_responding_majority, has_stale_epoch};
use crate::plan::analysis::surviving_replicas::{Candidate, candidate_with_most_data, surviving_replicas};
use crate::plan::analysis::takeover::{Takeover, decide_takeover, may_have_unreplicated_imports};
use crate::plan::analysis::unproven::{explain_unconfirmed_failures, has_only_stale_copies};
use crate::view::{ClusterView, Member};

/// How long the kubelet may take to report an exit before the status asks for help.
const EXIT_REPORT: Duration = Duration::from_secs(10);

/// The minimum time for elections. On Valkey 8.0, a replica that loses one retries only after four node timeouts.
const MIN_ELECTION_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a node must be unreachable before the user is asked to act.
const REPORT_AFTER: Duration = Duration::from_secs(5);

/// Why a shard is unavailable although its replicas respond.
const ONLY_STALE_COPY_MESSAGE: &str = "only a stale copy is responding, and it is missing writes";

/// What to do about a missing primary.
pub(crate) enum Decision {
    /// This replica takes over.
    Promote {
        on: Target,
        /// The evidence that justifies the failover.
        by: FailoverBasis,
        /// The replication offset of the replica when it was last observed in sync, or 0.
        offset: u64,
    },
    Wait(&'static str),
    Blocked(Advice),
    /// No action is needed, or another rule handles this primary.
    Nothing,
}

/// What is known about a primary that refuses connections or times out.
#[derive(Clone, Copy)]
struct Evidence {
    has_timed_out: bool,
    proof: Option<DeathEvidence>,
    /// Set if a majority of the slot owners has lost contact with it, and replacing it now is safe.
    by_majority: Option<FailoverBasis>,
}

/// The replica to promote.
struct Successor<'a> {
    on: Target,
    node: &'a NodeReport,
    /// Its replication offset when it was last observed in sync.
    offset: u64,
}

/// Decides what to do about a missing primary, by three questions: is a failover allowed, to whom, and on what
/// evidence? The first two return the decision as an error if their answer settles it.
pub(crate) fn decide_failover<'a>(
    v: &ClusterView<'a>,
    domains: &FailureDomains<'_, 'a>,
    primary: &UnresponsiveNode<'_, 'a>,
) -> Decision {
    let has_timed_out = match primary.reachability {
        Reachability::Responding | Reachability::Unknown => return Decision::Nothing,
        Reachability::Refused => false,
        Reachability::TimedOut => true,
    };
    let by_majority = if has_timed_out { lost_by_majority(v, domains, primary) } else { None };
    let evidence = Evidence { has_timed_out, proof: primary.proof_of_death(v), by_majority };
    if let Err(decision) = check_failover_allowed(v, domains, primary, evidence) {
        return decision;
    }
    match choose_successor(v, primary, evidence) {
        Ok(successor) => choose_basis(v, primary, evidence, successor),
        Err(decision) => decision,
    }
}

/// Checks that the shard has a replica that may be promoted, and that the operator is on the side of the majority.
fn check_failover_allowed<'a>(
    v: &ClusterView<'a>,
    domains: &FailureDomains<'_, 'a>,
    primary: &UnresponsiveNode<'_, 'a>,
    evidence: Evidence,
) -> Result<(), Decision> {
    if primary.replicas.is_empty() {
        return Err(decide_without_replicas(v, primary, evidence));
    }
    if has_only_excluded_replicas(v, primary) {
        // Once the primary is proven dead, the rule for in-sync sets is responsible.
        let is_lost = primary.proof_of_loss(v).is_some();
        return Err(if is_lost { Decision::Nothing } else { decide_without_death_proof(v, primary) });
    }
    if in_sync_set_for(v, primary)
        .is_some_and(|set| set.successor.as_ref() != Some(primary.id) && has_unseen_successor(v, set))
    {
        return Err(Decision::Wait("another replica may have taken over, and is not responding"));
    }
    if evidence.has_timed_out && evidence.proof.is_none() && !has_responding_majority(v) {
        return Err(decide_without_majority(v, domains, primary));
    }
    if may_have_rival_majority(v, domains) {
        let why = "the nodes that are not responding may be a majority that is still serving";
        return Err(Decision::Wait(why));
    }
    if evidence.proof.is_some()
        && let Some(replica) = replica_lost_with(v, primary)
    {
        return Err(wait_for_replica(v, primary, replica));
    }
    Ok(())
}

/// With `Safe`, returns an in-sync replica on a healthy worker that has not been silent for longer than the primary.
/// The operator may have been cut off from both, so that only this replica has the primary's last writes.
fn replica_lost_with<'v, 'a>(
    v: &'v ClusterView<'a>,
    primary: &'v UnresponsiveNode<'_, '_>,
) -> Option<&'v Member<'a>> {
    let s = v.snapshot;
    let set = in_sync_set_for(v, primary).filter(|_| s.desired.failover.mode == FailoverMode::Safe)?;
    let missing_since = s.history.primary_missing_since.filter(|_| !has_give_up_timeout_elapsed(s))?;
    let in_sync = possibly_alive_replicas(v, primary).filter(|id| set.members.contains_key(*id));
    in_sync.filter_map(|id| UnresponsiveNode::of(v, id).pod).find(|replica| {
        s.worker_of(replica.pod).is_some_and(|worker| !worker.is_given_up())
            && s.history.unreachable_since.get(&replica.pod.uid).is_some_and(|since| *since >= missing_since)
    })
}

/// Returns the replica with the most data among those that were seen in sync.
fn choose_successor<'a>(
    v: &ClusterView<'a>,
    primary: &UnresponsiveNode<'_, 'a>,
    evidence: Evidence,
) -> Result<Successor<'a>, Decision> {
    let mut candidates = surviving_replicas(v, primary);
    // A replica whose link is up may still receive writes. Stronger evidence overrides this, because
    // the link to a worker that lost power stays open until it times out.
    let ignore_links =
        evidence.by_majority.is_some() || evidence.proof.is_some_and(|proof| proof != DeathEvidence::Refused);
    if !ignore_links {
        candidates.retain(|candidate| !candidate.is_link_up);
    }
    let seen_in_sync = candidates.iter().filter(|candidate| candidate.last_synced_offset.is_some());
    let Some(best) = candidate_with_most_data(seen_in_sync) else {
        return Err(match evidence.proof {
            Some(proof) => decide_without_synced_replica(v, primary, proof, &candidates),
            None if evidence.has_timed_out && has_only_stale_copies(primary) => {
                decide_without_death_proof(v, primary)
            }
            None => Decision::Wait("waiting for the replicas to elect a new primary"),
        });
    };
    match (best.member.target(), best.last_synced_offset) {
        (Some(on), Some(offset)) => Ok(Successor { on, node: best.node, offset }),
        _ => Err(Decision::Nothing),
    }
}

/// Promotes the successor if the evidence is enough, and otherwise says what is missing.
fn choose_basis(
    v: &ClusterView<'_>,
    primary: &UnresponsiveNode<'_, '_>,
    evidence: Evidence,
    Successor { on, node, offset }: Successor<'_>,
) -> Decision {
    let has_voters = has_enough_voters(v, node, primary);
    if let Some(proof) = evidence.proof {
        if !has_voters || votes_refused_repeatedly(v, primary) || has_stale_epoch(v, node, primary.id) {
            return Decision::Promote { on, by: FailoverBasis::WithoutVotes(proof), offset };
        }
    } else if !has_voters {
        return decide_without_death_proof(v, primary);
    }
    // From here on, the other primaries vote.
    if let Some(basis) = evidence.by_majority {
        return Decision::Promote { on, by: basis, offset };
    }
    if evidence.has_timed_out {
        return Decision::Wait("no response; waiting until a majority reports it as failing");
    }
    if primary.has_connected_replica() {
        return Decision::Wait("a replica is still connected to it");
    }
    if !primary.is_lost_by_a_peer(v, Some(&node.id)) {
        return Decision::Wait("waiting until another node loses its connection to it");
    }
    Decision::Promote { on, by: FailoverBasis::ConnectionRefused, offset }
}

/// Handles a primary without responsive replicas.
fn decide_without_replicas(
    v: &ClusterView<'_>,
    primary: &UnresponsiveNode<'_, '_>,
    evidence: Evidence,
) -> Decision {
    if evidence.proof.is_some()
        && let Some(blocked) = decide_unresponsive_copy(v, primary)
    {
        return blocked;
    }
    // If it is dead and no copy is left, the rule for lost shards is responsible.
    if evidence.has_timed_out { decide_without_death_proof(v, primary) } else { Decision::Nothing }
}

fn has_enough_voters(v: &ClusterView<'_>, replica: &NodeReport, primary: &UnresponsiveNode<'_, '_>) -> bool {
    count_votes(v, &replica.id, primary.id) >= election_quorum(v)
}

/// Returns the basis for a failover if a majority of the slot owners has lost contact with an unresponsive
/// primary, and replacing it now is safe.
fn lost_by_majority(
    v: &ClusterView<'_>,
    domains: &FailureDomains<'_, '_>,
    primary: &UnresponsiveNode<'_, '_>,
) -> Option<FailoverBasis> {
    let s = v.snapshot;
    let has_stopped = minority_write_window_ms(s, primary.id).is_some_and(|ms| ms <= 0);
    if s.desired.failover.mode == FailoverMode::Safe && !has_stopped && primary.proof_of_death(v).is_none() {
        return None;
    }
    if primary.is_suspected(v) {
        return Some(FailoverBasis::MajoritySuspects);
    }
    if s.desired.failover.mode != FailoverMode::Fast || !primary.is_host_unreachable(v) {
        return None;
    }
    // A brief partition must not lose replicated data, and an unresponsive replica may still be
    // receiving writes.
    if possibly_alive_replicas(v, primary).next().is_some() || may_have_unreplicated_imports(v, primary) {
        return None;
    }
    // If the responding majority is within one failure domain, it may be the side that is cut off, and another
    // operator process may be replacing its primaries. So require that the majority spans domains, or that this
    // process has reached the API server since the loss.
    let majority_spans_domains =
        v.responding_owners().next().is_some_and(|voter| domains.reaches_multi_domain_majority(voter));
    let has_reached_api =
        s.history.lost_primaries.get(primary.id).is_some_and(|since| s.has_reached_api_since(*since));
    if majority_spans_domains || has_reached_api { Some(FailoverBasis::HostUnreachable) } else { None }
}

/// Handles a primary that may still be running when too few other primaries respond to elect a replica.
fn decide_without_majority<'a>(
    v: &ClusterView<'a>,
    domains: &FailureDomains<'_, 'a>,
    primary: &UnresponsiveNode<'_, 'a>,
) -> Decision {
    let candidates = surviving_replicas(v, primary);
    let complete = candidates.iter().filter(|candidate| candidate.has_complete_copy(v));
    let expiring = candidates.iter().filter(|candidate| candidate.is_about_to_be_lost(v));
    let Some(best) = candidate_with_most_data(complete).or_else(|| candidate_with_most_data(expiring)) else {
        return decide_without_death_proof(v, primary);
    };
    match (decide_takeover(v, domains, primary, &best.node.id), best.member.target()) {
        (Takeover::Now(evidence), Some(on)) => {
            Decision::Promote { on, by: FailoverBasis::WithoutMajority(evidence), offset: best.offset }
        }
        (Takeover::Later(why), _) => Decision::Wait(why),
        (Takeover::Now(_) | Takeover::Never, _) => decide_without_death_proof(v, primary),
    }
}

/// Handles the case where the primary is proven dead and no replica is known to have been in sync.
///
/// If Valkey can hold an election, it is left to decide, because it has more information. Otherwise
/// waiting does not help, so the replica with the most data takes over, or an empty replica as a last
/// resort.
fn decide_without_synced_replica(
    v: &ClusterView<'_>,
    primary: &UnresponsiveNode<'_, '_>,
    proof: DeathEvidence,
    candidates: &[Candidate<'_, '_>],
) -> Decision {
    // A refill replaces the keys of an excluded replica anyway.
    let is_refilling =
        in_sync_set_for(v, primary).is_some_and(|set| set.recovery() == Some(Recovery::Refill));
    let is_discarded = |m: &Member<'_>| {
        is_refilling && m.node().is_some_and(|node| node.keys > 0 && !may_promote(v, primary, node))
    };
    let replicas: Vec<&Member<'_>> = primary.replicas.iter().copied().filter(|m| !is_discarded(m)).collect();
    if replicas.iter().all(|m| m.has_no_data()) && possibly_alive_replicas(v, primary).next().is_none() {
        if let Some(waiting) = decide_unresponsive_copy(v, primary) {
            return waiting;
        }
        if primary.proof_of_loss(v).is_none() {
            return Decision::Wait("waiting until Kubernetes reports that its container has exited");
        }
        let first = replicas.iter().filter(|m| m.is_staying()).min_by_key(|m| m.pod.index);
        return match first.or(replicas.first()).and_then(|m| m.target()) {
            Some(on) => Decision::Promote { on, by: FailoverBasis::WithoutData(proof), offset: 0 },
            None => Decision::Nothing,
        };
    }
    let only_stale = has_only_stale_copies(primary);
    if only_stale && possibly_alive_replicas(v, primary).next().is_some() {
        return explain_unconfirmed_failures(v, primary, ONLY_STALE_COPY_MESSAGE)
            .map_or(Decision::Nothing, Decision::Blocked);
    }
    let is_electable = !only_stale
        && replicas.iter().filter_map(|m| m.node()).any(|node| has_enough_voters(v, node, primary));
    // Do not wait forever. After a failover, the old primary becomes a replica. If the new primary dies before that
    // replica has synced from it, Valkey never elects the replica: it has the data, but counts as never having
    // replicated.
    if is_electable && !is_election_overdue(v) {
        return Decision::Wait("waiting for the replicas to elect a new primary");
    }
    let with_keys = candidates.iter().filter(|candidate| candidate.node.keys > 0);
    match candidate_with_most_data(with_keys).and_then(|best| best.member.target()) {
        Some(on) => Decision::Promote { on, by: FailoverBasis::WithoutVotes(proof), offset: 0 },
        None => Decision::Wait("waiting for its replicas to finish their syncs"),
    }
}

/// Handles the case where a dead primary has an unresponsive copy that no node lists as its replica.
fn decide_unresponsive_copy(v: &ClusterView<'_>, primary: &UnresponsiveNode<'_, '_>) -> Option<Decision> {
    if possibly_alive_replicas(v, primary).next().is_some() {
        return None;
    }
    let copy = unresponsive_member_with_copy(v, primary)?;
    let unreachable_for = v.snapshot.history.unreachable_for(&copy.pod.uid, v.snapshot.now);
    if Liveness::of(v, copy) == Liveness::PresumedStopped && unreachable_for < EXIT_REPORT {
        return Some(Decision::Wait("waiting until Kubernetes reports that its replica has exited"));
    }
    let next = declared_dead::give_up_advice(v, copy, declared_dead::last_copy_warning(v.snapshot));
    let problem = format!(
        "Slots {} are unavailable: {} is not responding but may still have their keys",
        primary.slots, copy.pod.name
    );
    Some(Decision::Blocked(Advice::new(problem, next)))
}

/// Handles a dead primary whose last writes may be only on this unresponsive replica.
fn wait_for_replica(
    v: &ClusterView<'_>,
    primary: &UnresponsiveNode<'_, '_>,
    replica: &Member<'_>,
) -> Decision {
    if v.snapshot.history.unreachable_for(&replica.pod.uid, v.snapshot.now) < REPORT_AFTER {
        return Decision::Wait("a replica that may have newer writes is not responding");
    }
    let next = declared_dead::give_up_advice(v, replica, " and lose those writes");
    let problem = format!(
        "Slots {} are unavailable: {} is not responding but may have newer writes than the other replicas",
        primary.slots, replica.pod.name
    );
    Decision::Blocked(Advice::new(problem, next))
}

/// Whether Valkey has had enough time for its own election. A successful election finishes within two
/// node timeouts (measured).
fn is_election_overdue(v: &ClusterView<'_>) -> bool {
    let node_timeout = Duration::from_millis(v.snapshot.desired.node_timeout_ms().into());
    let timeout = MIN_ELECTION_TIMEOUT.max(2 * node_timeout);
    v.snapshot.history.primary_missing_since.is_some_and(|since| v.snapshot.now > since + timeout)
}

/// Whether the operator has been forcing elections for longer than `MIN_ELECTION_TIMEOUT` without replacing this
/// primary. The slot owners are then assumed to be withholding their votes.
pub(crate) fn votes_refused_repeatedly(v: &ClusterView<'_>, primary: &UnresponsiveNode<'_, '_>) -> bool {
    v.snapshot.history.forced_since(primary.id).is_some_and(|at| v.snapshot.now > at + MIN_ELECTION_TIMEOUT)
}

/// Handles a shard that cannot elect a replica while its primary or another possible copy is not proven
/// dead. Only the user can confirm that these nodes have stopped.
fn decide_without_death_proof(v: &ClusterView<'_>, primary: &UnresponsiveNode<'_, '_>) -> Decision {
    if primary.reachability == Reachability::Refused {
        return Decision::Wait("waiting until another node loses its connection to it");
    }
    let s = v.snapshot;
    if primary.pod.is_some_and(|m| s.history.unreachable_for(&m.pod.uid, s.now) < REPORT_AFTER) {
        return Decision::Wait("no response");
    }
    let why = if primary.replicas.is_empty() {
        "none of their copies is responding"
    } else if has_only_stale_copies(primary) || has_only_excluded_replicas(v, primary) {
        ONLY_STALE_COPY_MESSAGE
    } else if !has_responding_majority(v) {
        "too few primaries are responding to elect a replica"
    } else {
        return Decision::Wait("no response; waiting until a majority reports it as failing");
    };
    explain_unconfirmed_failures(v, primary, why).map_or(Decision::Nothing, Decision::Blocked)
}
