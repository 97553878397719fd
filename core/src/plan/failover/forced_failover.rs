//! Forced failover: the replica of a dead primary takes over at once, instead of after Valkey's own
//! election, which begins after the node timeout.
//!
//! A failover is forced only if the primary cannot be both alive and reachable:
//!
//! - its address refuses connections, and every replica and another node have lost it; or
//! - its host acknowledges nothing, and its replicas and the majority of the slot owners wait for
//!   it; or
//! - it does not reply, and the majority of the slot owners suspects it.
//!
//! The replica must have been observed in sync with this very primary. Without this record, or
//! without a second witness, Valkey's own election decides. If no node is left to elect a replica,
//! or the others refuse their votes, a replica takes over without votes only when its primary is
//! proven dead.
//!
//! A stale replica is the last resort: it takes over only when the primary and all other copies are
//! proven dead.
//!
//! Only one failover is forced at a time: simultaneous candidates take votes from each other, and a
//! running election is not visible to the operator. Shards take turns, so that an election without
//! a chance does not block the others.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use crate::model::ids::short_id;
use crate::model::step::{DeathEvidence, FailoverBasis};
use crate::model::valkey_config::REPLICATION_TIMEOUT_S;
use crate::model::{
    BlockReason, Blocked, MigrationState, NodeId, NodeReport, NodeStep, Plan, Proposal, Reason, Slots, Stage,
    Target, Waiting,
};
use crate::plan::analysis::declared_dead;
use crate::plan::analysis::missing_primaries::{
    MissingPrimary, Reachability, answering_owners, count_votes, election_quorum, evidence_about,
    has_no_data, has_stale_epoch, missing_primaries, possibly_alive_replicas, silent_member_with_copy,
};
use crate::view::{ClusterView, Member};

/// The number of nodes, apart from the other replicas, that are queried again before a failover is
/// forced.
const WITNESSES: usize = 8;

/// Milliseconds that elections get at least. On Valkey 8.0, a replica that has lost one tries again
/// only after four node timeouts.
const ELECTION_MS: i64 = 10_000;

/// Milliseconds after a slot migration for which the replicas of its target may still lack keys.
const REPLICATED_MS: i64 = REPLICATION_TIMEOUT_S as i64 * 1000;

/// Milliseconds that a node must have been unreachable before a user is asked to act.
const PATIENCE_MS: i64 = 5_000;

/// Why a shard with replicas that reply is not served.
const ONLY_STALE: &str = "only a stale copy is responding, which lacks writes";

pub(crate) fn force_failovers(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    if !v.snapshot.recorded.formation_complete {
        return plan;
    }
    let decisions: Vec<_> =
        missing_primaries(v).into_iter().map(|primary| (decide_failover(v, &primary), primary)).collect();
    let ready = decisions.iter().filter(|(decision, _)| matches!(decision, Decision::Promote { .. }));
    let longest_ago =
        ready.map(|(_, primary)| primary.id).min_by_key(|id| v.snapshot.history.last_forced_at(id));
    // An election is over when no node lists slots for the dead primary any more.
    let mut just_forced = v.snapshot.history.just_forced(v.snapshot.now);
    let is_electing = just_forced.any(|dead| !v.listed_slots(dead).is_empty());
    let next = longest_ago.filter(|_| !is_electing).cloned();
    for (decision, primary) in decisions {
        let blocked = |message| Blocked::new(BlockReason::Unproven, primary.shard(), message);
        match decision {
            Decision::Promote { on, by, offset } => {
                if votes_refused_repeatedly(v, &primary) {
                    plan.blocked.extend(
                        explain_unconfirmed_failures(v, &primary, "its replica gets no votes").map(blocked),
                    );
                }
                if next.as_ref() == Some(primary.id) {
                    let witnesses = failover_witnesses(v, &primary, &on.node, by);
                    let (dead, at) = (primary.id.clone(), primary.address);
                    let step = NodeStep::ForceFailover { on, dead, at, by, offset, witnesses };
                    plan.steps.push(Proposal::new(step, Reason::Repair, failover_note(&primary, by)));
                } else {
                    plan.waiting.push(waiting_for_election(&primary, "waiting for another failover"));
                }
            }
            Decision::Wait(why) => plan.waiting.push(waiting_for_election(&primary, why)),
            Decision::Blocked(message) => plan.blocked.push(blocked(message)),
            Decision::Nothing => {}
        }
    }
    plan
}

fn waiting_for_election(primary: &MissingPrimary<'_, '_>, why: &str) -> Waiting {
    let message = format!("Primary {} (slots {}) is unavailable: {why}", short_id(primary.id), primary.slots);
    Waiting { shard: primary.shard(), stage: Stage::Electing, message }
}

/// What to do about a missing primary.
enum Decision {
    /// This replica takes over.
    Promote {
        on: Target,
        /// The evidence that allows it.
        by: FailoverBasis,
        /// The replication offset of the replica when it was last observed in sync, or 0.
        offset: u64,
    },
    Wait(&'static str),
    Blocked(String),
    /// Another rule is responsible, or there is nothing to do.
    Nothing,
}

/// A replica of a missing primary that has a complete copy and does not receive writes any more.
struct Candidate<'v, 'a> {
    member: &'v Member<'a>,
    node: &'a NodeReport,
    /// Its replication offset now.
    offset: u64,
    /// Its replication offset when it was last observed in sync with this primary. `None` if it
    /// never was, or if its data was replaced since.
    last_synced_offset: Option<u64>,
}

/// Decides about a missing primary. The first condition that applies decides.
fn decide_failover(v: &ClusterView<'_>, primary: &MissingPrimary<'_, '_>) -> Decision {
    let timed_out = match primary.reachability {
        Reachability::Responding | Reachability::Unknown => return Decision::Nothing,
        Reachability::Refused => false,
        Reachability::TimedOut => true,
    };
    let proof = primary.proof_of_death(v);
    if primary.replicas.is_empty() {
        // If it is dead and no copy is left, the rule for lost shards is responsible.
        return match proof.and_then(|_| decide_silent_copy(v, primary)) {
            Some(waiting) => waiting,
            None if timed_out => decide_unproven(v, primary),
            None => Decision::Nothing,
        };
    }
    let majority = timed_out.then(|| lost_by_majority(v, primary)).flatten();
    // The link to a worker without power stays open until its own timeout.
    let ignore_links = majority.is_some() || proof.is_some_and(|proof| proof != DeathEvidence::Refused);
    let candidates = takeover_candidates(v, primary, ignore_links);
    let Some(synced) = candidate_with_most_data(&candidates, |c| c.last_synced_offset.is_some()) else {
        return match proof {
            Some(proof) => decide_without_synced_replica(v, primary, proof, &candidates),
            None if timed_out
                && (answering_owners(v).count() < election_quorum(v) || has_only_stale_copies(primary)) =>
            {
                decide_unproven(v, primary)
            }
            None => Decision::Wait("waiting for the replicas to elect a new primary"),
        };
    };
    let (Some(on), Some(offset)) = (synced.member.target(), synced.last_synced_offset) else {
        return Decision::Nothing;
    };
    let promote = |by| Decision::Promote { on, by, offset };
    let has_voters = count_votes(v, &synced.node.id, primary.id) >= election_quorum(v);
    let votes_refused =
        || votes_refused_repeatedly(v, primary) || has_stale_epoch(v, synced.node, primary.id);
    match proof {
        Some(proof) if !has_voters || votes_refused() => return promote(FailoverBasis::WithoutVotes(proof)),
        None if !has_voters => return decide_unproven(v, primary),
        _ => {}
    }
    // From here on, the other primaries vote.
    if let Some(basis) = majority {
        return promote(basis);
    }
    if timed_out {
        return Decision::Wait("no response; waiting until a majority reports it as failing");
    }
    if primary.is_reached_by_others() {
        return Decision::Wait("a replica is still connected to it");
    }
    if !primary.is_unreachable_for_all(v, Some(&synced.node.id)) {
        return Decision::Wait("waiting until another node loses the connection to it");
    }
    promote(FailoverBasis::ConnectionRefused)
}

/// Returns the evidence that the majority of the slot owners has lost a primary that does not
/// reply.
fn lost_by_majority(v: &ClusterView<'_>, primary: &MissingPrimary<'_, '_>) -> Option<FailoverBasis> {
    if primary.is_suspected(v) {
        return Some(FailoverBasis::MajoritySuspects);
    }
    (primary.is_host_unreachable(v) && !may_lose_copied_writes(v, primary))
        .then_some(FailoverBasis::HostUnreachable)
}

/// Whether a failover may lose what two nodes had, so that a short cut must not cause one. A silent
/// replica may still get the writes of the primary, and migrated keys may be on the primary alone.
fn may_lose_copied_writes(v: &ClusterView<'_>, primary: &MissingPrimary<'_, '_>) -> bool {
    let has_open_slots = |m: &&Member<'_>| m.node().is_some_and(NodeReport::is_moving_slots);
    let migrates_with_it = |n: &NodeReport| {
        let mut jobs = n.slot_migrations.iter().filter(|job| job.other.as_ref() == Some(primary.id));
        n.open_slots.outgoing.contains_key(primary.id)
            || jobs.any(|job| job.state == MigrationState::Running || job.age_ms < REPLICATED_MS)
    };
    possibly_alive_replicas(v, primary).next().is_some()
        || primary.replicas.iter().any(has_open_slots)
        || answering_owners(v).any(migrates_with_it)
}

/// Decides where the primary is proven dead and no replica is known to have been in sync.
///
/// If Valkey can elect a replica, its own election decides, because it knows more. If it cannot,
/// waiting does not help: the replica with the most data takes over, and one without data as the
/// last resort.
fn decide_without_synced_replica(
    v: &ClusterView<'_>,
    primary: &MissingPrimary<'_, '_>,
    proof: DeathEvidence,
    candidates: &[Candidate<'_, '_>],
) -> Decision {
    let replicas = &primary.replicas;
    if replicas.iter().all(|m| has_no_data(m)) && possibly_alive_replicas(v, primary).next().is_none() {
        if let Some(waiting) = decide_silent_copy(v, primary) {
            return waiting;
        }
        let first = replicas.iter().filter(|m| m.is_staying()).min_by_key(|m| m.pod.index);
        return match first.or(replicas.first()).and_then(|m| m.target()) {
            Some(on) => Decision::Promote { on, by: FailoverBasis::WithoutData(proof), offset: 0 },
            None => Decision::Nothing,
        };
    }
    let only_stale = has_only_stale_copies(primary);
    if only_stale && possibly_alive_replicas(v, primary).next().is_some() {
        return explain_unconfirmed_failures(v, primary, ONLY_STALE)
            .map_or(Decision::Nothing, Decision::Blocked);
    }
    let has_voters = |m: &&Member<'_>| {
        !only_stale && m.node().is_some_and(|n| count_votes(v, &n.id, primary.id) >= election_quorum(v))
    };
    // A former primary whose new primary died before they were in sync has the data and is never
    // elected: for Valkey it has never replicated anything.
    if replicas.iter().any(has_voters) && !is_election_overdue(v) {
        return Decision::Wait("waiting for the replicas to elect a new primary");
    }
    match candidate_with_most_data(candidates, |c| c.node.keys > 0).and_then(|c| c.member.target()) {
        Some(on) => Decision::Promote { on, by: FailoverBasis::WithoutVotes(proof), offset: 0 },
        None => Decision::Wait("waiting for its replicas to finish their syncs"),
    }
}

/// Decides where a dead primary has a silent copy that no node lists as its replica.
fn decide_silent_copy(v: &ClusterView<'_>, primary: &MissingPrimary<'_, '_>) -> Option<Decision> {
    if possibly_alive_replicas(v, primary).next().is_some() {
        return None;
    }
    let copy = silent_member_with_copy(v, primary)?;
    let way_out = declared_dead::give_up_advice(v, copy, declared_dead::DATA_IS_GIVEN_UP);
    Some(Decision::Blocked(format!(
        "Slots {} are unavailable: {} does not respond, but may still have their keys; {way_out}",
        primary.slots, copy.pod.name
    )))
}

/// Whether replicas with keys reply, and all of them are stale. Valkey elects none of them.
fn has_only_stale_copies(primary: &MissingPrimary<'_, '_>) -> bool {
    let mut copies = primary.replicas.iter().filter(|m| m.node().is_some_and(|n| n.keys > 0)).peekable();
    copies.peek().is_some() && copies.all(|m| m.is_stale())
}

/// Returns the replicas that could take over. Those with a link to the primary are left out, unless
/// `ignore_links` is set.
fn takeover_candidates<'v, 'a>(
    v: &ClusterView<'_>,
    primary: &MissingPrimary<'v, 'a>,
    ignore_links: bool,
) -> Vec<Candidate<'v, 'a>> {
    let mut found = Vec::new();
    for member in primary.replicas.iter().copied() {
        let (Some(node), Some((_, link))) = (member.node(), member.link()) else { continue };
        if link.syncing || node.loading || (link.up && !ignore_links) {
            continue;
        }
        let last_synced_offset = v
            .snapshot
            .history
            .synced_with(&node.id, primary.id)
            .filter(|synced| link.offset >= *synced && !member.is_stale());
        found.push(Candidate { member, node, offset: link.offset, last_synced_offset });
    }
    found
}

/// Returns the accepted candidate with the most data, even if it is about to leave: only that one
/// may have a write that two nodes acknowledged. Stale replicas and those whose process is ending
/// come last.
fn candidate_with_most_data<'c, 'v, 'a>(
    candidates: &'c [Candidate<'v, 'a>],
    accept: impl Fn(&Candidate<'_, '_>) -> bool,
) -> Option<&'c Candidate<'v, 'a>> {
    candidates.iter().filter(|c| accept(c)).max_by_key(|c| {
        let released = c.node.is_released(&c.member.pod.uid);
        (
            !c.member.is_stale(),
            !released,
            c.offset,
            c.member.is_staying(),
            !c.node.is_retiring(),
            Reverse(c.member.pod.index),
        )
    })
}

/// Whether Valkey has had time for its own election. One that succeeds ends within two node
/// timeouts (measured).
fn is_election_overdue(v: &ClusterView<'_>) -> bool {
    let patience = ELECTION_MS.max(2 * i64::from(v.snapshot.desired.node_timeout_ms()));
    v.snapshot.history.primary_missing_since.is_some_and(|since| v.snapshot.now.since(since) > patience)
}

/// Whether the slot owners are asked for their votes again and again, and refuse them.
fn votes_refused_repeatedly(v: &ClusterView<'_>, primary: &MissingPrimary<'_, '_>) -> bool {
    v.snapshot.history.forced_since(primary.id).is_some_and(|since| v.snapshot.now.since(since) > ELECTION_MS)
}

/// Returns why the replica takes over, for logs and events.
fn failover_note(primary: &MissingPrimary<'_, '_>, by: FailoverBasis) -> String {
    let why = match by {
        FailoverBasis::ConnectionRefused => {
            "unavailable: connection refused, and other nodes lost the connection, too".to_owned()
        }
        FailoverBasis::MajoritySuspects => {
            "unavailable: no response, and a majority reports it as failing".to_owned()
        }
        FailoverBasis::HostUnreachable => {
            "unavailable: its worker does not respond, and a majority has lost it, too".to_owned()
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

fn describe_proof(proof: DeathEvidence) -> &'static str {
    match proof {
        DeathEvidence::ContainerExited => "its container has ended",
        DeathEvidence::WorkerRemoved => "its worker was removed",
        DeathEvidence::OutOfService => "its worker is tainted as out of service",
        DeathEvidence::Refused => "connection refused, and other nodes lost the connection, too",
        DeathEvidence::DeclaredByUser => "confirmed by annotation",
    }
}

/// Returns the nodes that are queried again before the failover: every other replica of the
/// primary, and some slot owners. All slot owners are included if their majority is the evidence.
fn failover_witnesses(
    v: &ClusterView<'_>,
    primary: &MissingPrimary<'_, '_>,
    promoted: &NodeId,
    by: FailoverBasis,
) -> Vec<Target> {
    let siblings = primary.replicas.iter().filter_map(|m| m.target()).filter(|t| t.node != *promoted);
    let others = v.responding().filter(|(m, n)| {
        n.id != *promoted && !n.is_isolated() && m.link().is_none_or(|(of, _)| of != primary.id)
    });
    let (owning, rest): (Vec<_>, Vec<_>) = others.partition(|(_, n)| !n.slots().is_empty());
    let by_majority = matches!(by, FailoverBasis::MajoritySuspects | FailoverBasis::HostUnreachable);
    let most = if by_majority { owning.len() } else { WITNESSES };
    let others = owning.into_iter().chain(rest).take(most).filter_map(|(m, _)| m.target());
    siblings.chain(others).collect()
}

/// Decides where an owner, or a node that may hold a copy, is not proven dead and no replica can be
/// elected: only a user can know it.
fn decide_unproven(v: &ClusterView<'_>, primary: &MissingPrimary<'_, '_>) -> Decision {
    if primary.reachability == Reachability::Refused {
        return Decision::Wait("waiting until another node loses the connection to it");
    }
    if primary.pod.is_some_and(|m| v.snapshot.history.silent_for_ms(&m.pod.uid, v.snapshot.now) < PATIENCE_MS)
    {
        return Decision::Wait("no response");
    }
    let why = if primary.replicas.is_empty() {
        "no copy of them is responding"
    } else if has_only_stale_copies(primary) {
        ONLY_STALE
    } else if answering_owners(v).count() < election_quorum(v) {
        "too few primaries are responding to elect a replica"
    } else {
        return Decision::Wait("no response; waiting until a majority reports it as failing");
    };
    explain_unconfirmed_failures(v, primary, why).map_or(Decision::Nothing, Decision::Blocked)
}

/// Returns which of these nodes are not proven dead, and what a user may do about it. The result is
/// `None` if all are, or if one of them evidently runs.
fn explain_unconfirmed_failures(
    v: &ClusterView<'_>,
    primary: &MissingPrimary<'_, '_>,
    why: &str,
) -> Option<String> {
    let owner = primary.proof_of_death(v).is_none().then_some(primary.id);
    let copies = possibly_alive_replicas(v, primary)
        .filter(|_| primary.replicas.is_empty() || has_only_stale_copies(primary));
    let open: Vec<MissingPrimary<'_, '_>> =
        owner.into_iter().chain(copies).map(|id| evidence_about(v, id, Slots::none())).collect();
    if open.is_empty() || open.iter().filter_map(|node| node.pod).any(|m| v.is_alive(m)) {
        return None;
    }
    let names: Vec<&str> = open.iter().map(|a| short_id(a.id)).collect();
    let (nodes, do_not) = if names.len() == 1 { ("node", "does not") } else { ("nodes", "do not") };
    Some(format!(
        "Slots {} are unavailable: {nodes} {} {do_not} respond but may still be running, and {why}; {}",
        primary.slots,
        names.join(", "),
        manual_remedy(v, &open, price_of_declaring(primary))
    ))
}

/// Returns the clause that says what a user gives up who declares the nodes dead.
fn price_of_declaring(primary: &MissingPrimary<'_, '_>) -> &'static str {
    if primary.replicas.iter().all(|m| has_no_data(m) && m.link().is_some_and(|(_, link)| link.offset <= 1)) {
        " and give up the data of these slots"
    } else if has_only_stale_copies(primary) {
        " and give up the writes that the stale copy lacks"
    } else {
        ""
    }
}

/// Returns the commands for a user who is sure that these nodes are dead.
fn manual_remedy(v: &ClusterView<'_>, open: &[MissingPrimary<'_, '_>], price: &str) -> String {
    let (mut by_pod_or_worker, mut ids) = (BTreeSet::new(), Vec::new());
    for node in open {
        match pod_or_worker_advice(v, node, price) {
            Some(advice) => drop(by_pod_or_worker.insert(advice)),
            None => ids.push(node.id),
        }
    }
    let mut remedies: Vec<String> = by_pod_or_worker.into_iter().collect();
    if !ids.is_empty() {
        let names: Vec<&str> = ids.iter().map(|id| short_id(id)).collect();
        let (nodes, have) = if names.len() == 1 { ("node", "has") } else { ("nodes", "have") };
        remedies.push(format!(
            "if {nodes} {} {have} stopped, confirm it{price}: {}",
            names.join(", "),
            declared_dead::declare_dead_command(v, &ids)
        ));
    }
    remedies.join("; ")
}

/// Returns how a user gives up the node by its Pod or its worker, if one of them still exists.
fn pod_or_worker_advice(v: &ClusterView<'_>, node: &MissingPrimary<'_, '_>, price: &str) -> Option<String> {
    if let Some(member) = node.pod {
        return Some(declared_dead::give_up_advice(v, member, price));
    }
    let worker = node.worker(v).filter(|worker| v.snapshot.kubernetes.workers.contains_key(*worker))?;
    Some(declared_dead::taint_advice(worker, price))
}
