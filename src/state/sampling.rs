//! Selects which nodes in a large cluster are asked for a full report. The rest only summarise their own
//! state, and their peer lists (`CLUSTER NODES`) are inferred from the full reports.
//!
//! Full reports come from:
//!
//! - a few slot owners in rotation (the sample)
//! - one other node in rotation
//! - nodes that have not given a full report yet, or have been sent a command since their last one
//! - nodes whose monitor has seen their memory change near the limit
//! - nodes whose self-reported state the sample does not confirm
//! - all members of a shard in which a member is unreachable, unsettled, missing, stopping or borrowing memory
//! - a majority of the slot owners while a node has to be proven dead
//!
//! A node is *settled* if it owns slots or is an in-sync replica, and nothing about it is changing.
//!
//! Losing this state only causes more full reports; no other decision depends on it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;

use crate::model::ids::{Moment, NodeId, PodUid, Shard};
use crate::model::node::{ClusterCounters, NodeReport, Observed, ProbeFailure};
use crate::model::node_summary::{
    PeerEntries, ProbeResult, common_entries, is_summary_sufficient, without_failure_flags,
};
use crate::model::peers::Peers;
use crate::model::plan::Waiting;
use crate::model::pod::{Phase, Pod};
use crate::model::step::{NodeStep, Step};

/// The cluster size above which sampling is used, and the number of nodes in the rotation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Sampling {
    /// In clusters of up to this many nodes, every node gives a full report.
    pub node_threshold: usize,
    /// Number of slot owners to sample. Other nodes' peer lists are inferred from theirs.
    pub owners: usize,
    /// Number of additional nodes, of any role, that give a full report.
    pub others: usize,
}

impl Default for Sampling {
    /// A peer list takes 125 bytes per node, so fetching every list in a 50-node cluster costs as much
    /// as fetching two in a 1,250-node cluster.
    fn default() -> Self {
        Self { node_threshold: 50, owners: 3, others: 1 }
    }
}

/// Chooses which of a cluster's nodes to sample, and remembers their last full reports.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct ReportSampler {
    /// Counts the observations, to advance the rotation.
    rotation: usize,
    now: Moment,
    last_reports: BTreeMap<PodUid, CachedReport>,
    /// Recently sampled peer lists, keyed by the reporting node's `CLUSTER INFO` counters. A node whose
    /// summary has the same counters is assumed to have the same list. Older lists are kept because changes
    /// take a moment to reach all nodes.
    recent_peer_lists: VecDeque<(ClusterCounters, PeerEntries)>,
}

/// Maximum number of recent peer lists to keep.
const MAX_RECENT_LISTS: usize = 16;

/// Maximum number of shards that give full reports because the plan is waiting for them.
const MAX_AWAITED_SHARDS: usize = 8;

#[derive(Clone, PartialEq, Debug)]
struct CachedReport {
    /// The last full report, without its peer list.
    report: NodeReport,
    /// When the report was received.
    at: Moment,
    /// Whether the next observation needs a full report from this node.
    is_due: bool,
}

/// First round of an observation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FirstRound {
    /// The sampled slot owners, from whose peer lists the other nodes' lists are inferred.
    sample: BTreeSet<PodUid>,
    /// Nodes that give a full report; all others give a summary.
    pub needs_full_report: BTreeSet<PodUid>,
}

/// Second round of an observation, after the first replies.
#[derive(Clone, PartialEq, Debug)]
pub struct SecondRound {
    /// Reports with inferred peer lists.
    inferred: BTreeMap<PodUid, NodeReport>,
    /// Nodes that also have to give a full report.
    pub needs_full_report: BTreeSet<PodUid>,
}

impl ReportSampler {
    /// Starts observing these Pods' nodes. Returns `None` if the cluster is too small for sampling.
    pub fn first_round(
        &mut self,
        uids: &BTreeSet<PodUid>,
        sampling: Sampling,
        now: Moment,
    ) -> Option<FirstRound> {
        if uids.len() <= sampling.node_threshold {
            *self = Self::default();
            return None;
        }
        self.last_reports.retain(|uid, _| uids.contains(uid));
        self.rotation = self.rotation.wrapping_add(1);
        self.now = now;
        let is_known_settled = |uid: &&PodUid| self.last_reports.get(*uid).is_some_and(|k| !k.is_due);
        let is_owner = |uid: &&PodUid| self.slot_count(uid) > 0;
        let owners: Vec<&PodUid> = uids.iter().filter(is_known_settled).filter(is_owner).collect();
        let sample: BTreeSet<PodUid> = self.next_in_rotation(&owners, sampling.owners).cloned().collect();
        let all_uids: Vec<&PodUid> = uids.iter().collect();
        let due_nodes = uids.iter().filter(|uid| !is_known_settled(uid));
        let needs_full_report = due_nodes
            .chain(self.next_in_rotation(&all_uids, sampling.others))
            .chain(&sample)
            .cloned()
            .collect();
        Some(FirstRound { sample, needs_full_report })
    }

    /// Whether the cluster was large enough for sampling at its last observation.
    pub fn is_sampling(&self) -> bool {
        !self.last_reports.is_empty()
    }

    /// Returns the next `count` nodes of the rotation.
    fn next_in_rotation<'u>(
        &self,
        candidates: &[&'u PodUid],
        count: usize,
    ) -> impl Iterator<Item = &'u PodUid> + use<'u> {
        let start = self.rotation.wrapping_mul(count).checked_rem(candidates.len()).unwrap_or(0);
        let next: Vec<&PodUid> =
            candidates.iter().cycle().skip(start).take(count.min(candidates.len())).copied().collect();
        next.into_iter()
    }

    /// Evaluates the first round and selects additional nodes for a full report. `is_long_unreachable` returns whether
    /// a node has been unreachable for a long time.
    pub fn second_round(
        &mut self,
        first_round: &FirstRound,
        replies: &BTreeMap<PodUid, ProbeResult>,
        shards: &ShardMembership,
        is_long_unreachable: impl Fn(&PodUid) -> bool,
    ) -> SecondRound {
        let sampled: Vec<(ClusterCounters, PeerEntries)> = replies
            .iter()
            .filter(|(uid, _)| first_round.sample.contains(*uid))
            .filter_map(|(_, reply)| match reply {
                ProbeResult::Full(n, counters) if !n.slots().is_empty() => {
                    Some((*counters, n.peers.shared_entries()))
                }
                ProbeResult::Full(..) | ProbeResult::Summary(_) | ProbeResult::Silent(_) => None,
            })
            .collect();
        let peer_lists = self.merge_peer_lists(&sampled);
        let (mut inferred, mut unconfirmed) = (BTreeMap::new(), BTreeSet::new());
        for (uid, reply) in replies {
            let report = match reply {
                ProbeResult::Full(n, _) if is_summary_sufficient(n) => continue,
                ProbeResult::Summary(summary) => self.last_reports.get(uid).and_then(|cached| {
                    let age_ms = self.now.since(cached.at);
                    summary.infer_report(&cached.report, age_ms, peer_lists.get(&summary.counters)?)
                }),
                ProbeResult::Full(..) | ProbeResult::Silent(_) => None,
            };
            match report {
                Some(report) => drop(inferred.insert(uid.clone(), report)),
                None => drop(unconfirmed.insert(uid.clone())),
            }
        }
        let unsettled_shards: BTreeSet<Shard> = unconfirmed.iter().filter_map(|uid| shards.of(uid)).collect();
        let is_summary = |uid: &&PodUid| matches!(replies.get(*uid), Some(ProbeResult::Summary(_)));
        let mut needs_full_report: BTreeSet<PodUid> = replies
            .keys()
            .filter(is_summary)
            .filter(|uid| {
                let shard = shards.of(uid);
                unconfirmed.contains(*uid)
                    || shard.is_some_and(|s| unsettled_shards.contains(&s) || shards.is_unsettled(s))
            })
            .cloned()
            .collect();
        if must_prove_death(&sampled, replies, shards, is_long_unreachable) {
            needs_full_report.extend(majority_of_owners(&sampled, &inferred));
        }
        inferred.retain(|uid, _| !needs_full_report.contains(uid));
        SecondRound { inferred, needs_full_report }
    }

    /// Groups the sampled peer lists by their nodes' `CLUSTER INFO` counters and returns the entries that each
    /// group agrees on. Also includes recent lists, reduced to the entries that the sample still confirms.
    fn merge_peer_lists(
        &mut self,
        sampled: &[(ClusterCounters, PeerEntries)],
    ) -> BTreeMap<ClusterCounters, PeerEntries> {
        let mut current: BTreeMap<ClusterCounters, PeerEntries> = BTreeMap::new();
        for (counters, lines) in sampled {
            let lines = without_failure_flags(lines);
            current
                .entry(*counters)
                .and_modify(|merged| *merged = common_entries(merged, &lines))
                .or_insert(lines);
        }
        if current.is_empty() {
            return current;
        }
        self.recent_peer_lists.retain(|(counters, _)| !current.contains_key(counters));
        let earlier = self.recent_peer_lists.iter().map(|(counters, lines)| {
            (
                *counters,
                current.values().fold(Arc::clone(lines), |merged, lines| common_entries(&merged, lines)),
            )
        });
        let merged = earlier.chain(current.clone()).collect();
        self.recent_peer_lists.extend(current);
        let excess = self.recent_peer_lists.len().saturating_sub(MAX_RECENT_LISTS);
        self.recent_peer_lists.drain(..excess);
        merged
    }

    /// Combines the inferred reports with the replies of both rounds into one result per node, and remembers the
    /// full reports for later observations.
    pub fn finish(
        &mut self,
        second: SecondRound,
        first_replies: BTreeMap<PodUid, ProbeResult>,
        second_replies: BTreeMap<PodUid, ProbeResult>,
    ) -> BTreeMap<PodUid, Observed<NodeReport>> {
        let mut reports: BTreeMap<PodUid, Observed<NodeReport>> =
            second.inferred.into_iter().map(|(uid, report)| (uid, Observed::Reported(report))).collect();
        for (uid, reply) in first_replies.into_iter().chain(second_replies) {
            match reply {
                ProbeResult::Full(report, _) => {
                    self.store_report(&uid, &report);
                    reports.insert(uid, Observed::Reported(*report));
                }
                ProbeResult::Silent(why) => drop(reports.insert(uid, Observed::Unreachable(why))),
                ProbeResult::Summary(_) => {}
            }
        }
        reports
    }

    /// Returns how many slots the node owned in its last full report.
    pub fn slot_count(&self, uid: &PodUid) -> usize {
        self.last_reports.get(uid).map_or(0, |cached| cached.report.slots().len().into())
    }

    /// Stores a full report.
    fn store_report(&mut self, uid: &PodUid, report: &NodeReport) {
        let report = NodeReport { peers: Peers::default(), ..report.clone() };
        let is_due = !is_summary_sufficient(&report);
        self.last_reports.insert(uid.clone(), CachedReport { report, at: self.now, is_due });
    }

    /// Requests full reports from these Pods' nodes.
    pub fn request_reports_from(&mut self, uids: &BTreeSet<PodUid>) {
        for (uid, cached) in &mut self.last_reports {
            cached.is_due |= uids.contains(uid);
        }
    }

    /// Requests full reports from shards that a step changed or that the plan is waiting for.
    pub fn request_full_reports<'p>(
        &mut self,
        steps: impl Iterator<Item = &'p Step>,
        waiting: &[Waiting],
        shards: &ShardMembership,
    ) {
        let changed = steps.flat_map(changed_shards);
        let awaited: BTreeSet<Shard> =
            waiting.iter().filter_map(|w| w.shard).take(MAX_AWAITED_SHARDS).collect();
        let requested: BTreeSet<Shard> = changed.chain(awaited).collect();
        for (uid, cached) in &mut self.last_reports {
            cached.is_due |= shards.of(uid).is_some_and(|s| requested.contains(&s));
        }
    }
}

/// Returns the shards whose nodes a step changes in a way that a summary does not show.
fn changed_shards(step: &Step) -> Vec<Shard> {
    let Step::Node(command) = step else { return Vec::new() };
    match command {
        // A summary contains these settings, and a comparison changes nothing.
        NodeStep::Configure { .. }
        | NodeStep::SetPingInterval { .. }
        | NodeStep::UpdateReplicationPassword { .. }
        | NodeStep::CompareCopies { .. } => Vec::new(),
        _ if let Some([on, to]) = step.migration_ends() => vec![on.shard, to.shard],
        _ => step.member().map(|(_, shard)| shard).into_iter().collect(),
    }
}

/// Picks a majority of the slot owners to query for their actual peer lists. Only owners whose lists are so far
/// inferred are picked, so the result may be smaller.
fn majority_of_owners(
    sampled: &[(ClusterCounters, PeerEntries)],
    inferred: &BTreeMap<PodUid, NodeReport>,
) -> Vec<PodUid> {
    let listed_owners =
        sampled.iter().flat_map(|(_, lines)| lines.iter()).filter(|(_, p)| !p.slots.is_empty());
    let voters: BTreeSet<&NodeId> = listed_owners.map(|(id, _)| id).collect();
    let owners = inferred.iter().filter(|(_, n)| !n.slots().is_empty());
    owners.map(|(uid, _)| uid.clone()).take(voters.len() / 2 + 1).collect()
}

/// Whether an unresponsive node may be dead. Either it owns slots and a sampled peer list shows it as
/// unresponsive too, or it has been timing out for a long time and a sampled list omits it or marks it as failed.
/// Decisions about such a node require actual, not inferred, peer lists from a majority of slot owners.
fn must_prove_death(
    sampled: &[(ClusterCounters, PeerEntries)],
    replies: &BTreeMap<PodUid, ProbeResult>,
    shards: &ShardMembership,
    is_long_unreachable: impl Fn(&PodUid) -> bool,
) -> bool {
    let responsive: BTreeSet<&NodeId> = replies
        .values()
        .filter_map(|reply| match reply {
            ProbeResult::Full(n, _) => Some(&n.id),
            ProbeResult::Summary(n) => Some(&n.id),
            ProbeResult::Silent(_) => None,
        })
        .collect();
    let mut lines = sampled.iter().flat_map(|(_, lines)| lines.iter());
    let is_owner_suspected = lines.any(|(id, peer)| {
        let is_unresponsive = peer.suspected || peer.failed || !peer.answers;
        !peer.slots.is_empty() && is_unresponsive && !responsive.contains(id)
    });
    is_owner_suspected
        || replies.iter().any(|(uid, reply)| {
            matches!(reply, ProbeResult::Silent(ProbeFailure::Timeout))
                && is_long_unreachable(uid)
                && sampled.iter().any(|(_, lines)| !lists_as_alive(lines, shards.addresses.get(uid)))
        })
}

/// Whether the peer list has a node at this address that is not marked as failed.
fn lists_as_alive(lines: &PeerEntries, address: Option<&IpAddr>) -> bool {
    address.is_some_and(|ip| lines.values().any(|peer| peer.ip == Some(*ip) && !peer.failed))
}

/// Maps Pods to shards, and tracks unsettled shards, which have the wrong member count or a Pod that is
/// stopping, is not running or has borrowed memory.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ShardMembership {
    /// Each Pod's shard.
    of: BTreeMap<PodUid, Shard>,
    addresses: BTreeMap<PodUid, std::net::IpAddr>,
    unsettled_shards: BTreeSet<Shard>,
}

impl ShardMembership {
    /// Creates the mapping for these Pods. Each shard should have `copies` members.
    pub fn new<'p>(pods: impl Iterator<Item = &'p Pod>, copies: usize) -> Self {
        let mut shards = Self::default();
        let mut counts: BTreeMap<Shard, usize> = BTreeMap::new();
        for pod in pods {
            shards.of.insert(pod.uid.clone(), pod.shard);
            shards.addresses.extend(pod.ip.map(|ip| (pod.uid.clone(), ip)));
            *counts.entry(pod.shard).or_default() += 1;
            // A summary does not show a fork, which a loan must outlast.
            let has_loan = pod.resources.has_outstanding_loan();
            if pod.terminating || pod.disrupted || pod.phase != Phase::Running || has_loan {
                shards.unsettled_shards.insert(pod.shard);
            }
        }
        shards.unsettled_shards.extend(counts.into_iter().filter(|(_, n)| *n != copies).map(|(s, _)| s));
        shards
    }

    fn of(&self, uid: &PodUid) -> Option<Shard> {
        self.of.get(uid).copied()
    }

    fn is_unsettled(&self, shard: Shard) -> bool {
        self.unsettled_shards.contains(&shard)
    }
}

#[cfg(test)]
mod tests;
