//! Failure domains: the parts of the Kubernetes cluster that fail as a unit, and how the primaries are spread
//! across them.
//!
//! When too few primaries are left for an election, the operator forces takeovers, but only if all lost primaries
//! are in a single domain. A majority of primaries that spans two domains is therefore never replaced this way, and
//! can keep serving even if the operator loses its leader Lease.

use std::collections::{BTreeMap, BTreeSet};

use super::liveness::{UnresponsiveNode, may_replicate_unseen, may_serve_unseen, missing_primaries};
use super::quorum::{can_elect_after_failure, election_quorum};
use crate::model::failover_settings::FailoverMode;
use crate::model::{NodeReport, Peer, WorkerName, Zone};
use crate::view::{ClusterView, Member};

/// A failure domain: a zone if the workers span several zones, otherwise a worker.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Domain<'a> {
    Zone(&'a Zone),
    Worker(&'a WorkerName),
}

/// How many primaries would survive the loss of the domain that hosts the most.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Spread {
    /// A majority of the primaries.
    Wide,
    /// Exactly half of them, so that neither side of a partition can elect a replica.
    Halved,
    /// A minority, so that if that domain is partitioned off, only its side can elect replicas.
    Concentrated,
}

/// A cluster's failure domains, and the missing primaries that may still be running.
pub(crate) struct FailureDomains<'v, 'a> {
    view: &'v ClusterView<'a>,
    has_zones: bool,
    missing: Vec<UnresponsiveNode<'v, 'a>>,
    /// The number of dead primaries whose worker has no responsive node, so that they may have been on the other
    /// side of a partition.
    dead_maybe_partitioned: usize,
    /// The number of primaries in each domain.
    /// The key is `None` for primaries whose worker is unknown.
    primaries: BTreeMap<Option<Domain<'a>>, usize>,
}

impl<'v, 'a> FailureDomains<'v, 'a> {
    pub(crate) fn new(view: &'v ClusterView<'a>) -> Self {
        // Ignore the workers that this cluster's Pods may not run on.
        let allowed = view.snapshot.kubernetes.workers.values().filter(|worker| worker.excluded_by.is_none());
        let mut zones = allowed.filter_map(|worker| worker.zone.as_ref());
        let has_zones = zones.next().is_some_and(|first| zones.any(|zone| zone != first));
        let (missing, dead): (Vec<_>, Vec<_>) =
            missing_primaries(view).into_iter().partition(|primary| primary.proof_of_death(view).is_none());
        let has_responsive_node =
            |worker| view.responding().any(|(member, _)| member.pod.worker.as_ref() == Some(worker));
        let dead_maybe_partitioned =
            dead.iter().filter(|primary| !primary.worker(view).is_some_and(has_responsive_node)).count();
        let domains = Self { view, has_zones, missing, dead_maybe_partitioned, primaries: BTreeMap::new() };
        Self { primaries: domains.count_primaries(), ..domains }
    }

    /// Returns the domain of a worker.
    pub(crate) fn of_worker(&self, worker: &'a WorkerName) -> Domain<'a> {
        let zone = self.view.snapshot.kubernetes.workers.get(worker).and_then(|known| known.zone.as_ref());
        match zone {
            Some(zone) if self.has_zones => Domain::Zone(zone),
            Some(_) | None => Domain::Worker(worker),
        }
    }

    /// Returns the member's domain, or `None` if its Pod is not scheduled.
    pub(crate) fn of(&self, member: &Member<'a>) -> Option<Domain<'a>> {
        member.pod.worker.as_ref().map(|worker| self.of_worker(worker))
    }

    /// Returns an unresponsive node's domain, if its worker is known.
    pub(crate) fn of_missing(&self, node: &UnresponsiveNode<'_, 'a>) -> Option<Domain<'a>> {
        node.worker(self.view).map(|worker| self.of_worker(worker))
    }

    fn count_primaries(&self) -> BTreeMap<Option<Domain<'a>>, usize> {
        let replying = self.responsive_primaries().map(|(member, _)| self.of(member));
        let mut primaries: BTreeMap<Option<Domain<'a>>, usize> = BTreeMap::new();
        for domain in replying.chain(self.missing.iter().map(|primary| self.of_missing(primary))) {
            *primaries.entry(domain).or_default() += 1;
        }
        primaries
    }

    /// Whether this domain has a majority of the primaries.
    pub(crate) fn has_most_primaries(&self, domain: Option<Domain<'a>>) -> bool {
        self.primaries.get(&domain).is_some_and(|count| *count >= election_quorum(self.view))
    }

    /// Returns how the primaries are spread.
    pub(crate) fn spread(&self) -> Spread {
        let largest_count = self.primaries.values().copied().max().unwrap_or(0);
        match (2 * largest_count).cmp(&self.view.peer_lists().voters()) {
            std::cmp::Ordering::Less => Spread::Wide,
            std::cmp::Ordering::Equal => Spread::Halved,
            std::cmp::Ordering::Greater => Spread::Concentrated,
        }
    }

    /// Whether the node is connected to a majority of the primaries that spans two domains or more.
    pub(crate) fn reaches_multi_domain_majority(&self, node: &NodeReport) -> bool {
        let mut reached_primaries = 0;
        let mut domains = BTreeSet::new();
        for (member, owner) in self.responsive_primaries() {
            if owner.id == node.id || node.peers.get(&owner.id).is_some_and(Peer::is_reached) {
                reached_primaries += 1;
                domains.insert(self.of(member));
            }
        }
        reached_primaries >= election_quorum(self.view) && domains.len() >= 2
    }

    /// Returns the missing primaries that may still be running.
    pub(crate) fn missing(&self) -> &[UnresponsiveNode<'v, 'a>] {
        &self.missing
    }

    /// Whether the missing primaries can elect replicas on their side of a partition.
    pub(crate) fn can_elect_across_partition(&self) -> bool {
        self.is_majority_missing() && can_elect_after_failure(self.view)
    }

    /// Whether the missing primaries are a majority, so that they keep serving on their own. A dead primary counts if
    /// an unreachable replica may have succeeded it just before the partition.
    pub(crate) fn is_majority_missing(&self) -> bool {
        let v = self.view;
        let without_primary = v.shards().filter(|(shard, _)| v.primary(*shard).is_none());
        let unseen = without_primary.filter(|(shard, members)| {
            v.snapshot.recorded.shards_with_slots.contains(shard)
                && members.iter().any(|m| may_replicate_unseen(v, m))
        });
        let electable = if can_elect_after_failure(v) { unseen.count() } else { 0 };
        self.missing.len().max(electable) >= election_quorum(v) || self.may_have_elected_majority()
    }

    /// With the `Safe` failover policy, whether the unreachable nodes may have become a majority through
    /// elections that the operator did not see. A primary that is now dead may have voted or been replaced in
    /// those elections.
    fn may_have_elected_majority(&self) -> bool {
        let (v, quorum) = (self.view, election_quorum(self.view));
        let had_majority =
            can_elect_after_failure(v) && self.missing.len() + self.dead_maybe_partitioned >= quorum;
        if v.snapshot.desired.failover.mode != FailoverMode::Safe || !had_majority {
            return false;
        }
        v.shards().filter(|(_, members)| members.iter().any(|m| may_serve_unseen(v, m))).count() >= quorum
    }

    /// Returns the domain that the operator has lost. All missing primaries must be in that one domain, their
    /// workers must be lost, and they must not have been able to elect a replica in another domain.
    pub(crate) fn lost_domain(&self) -> Option<Domain<'a>> {
        let domain = self.of_missing(self.missing.first()?)?;
        let lost = &self.view.snapshot.history.lost_primaries;
        for primary in &self.missing {
            if self.of_missing(primary) != Some(domain) || !lost.contains_key(primary.id) {
                return None;
            }
        }
        // If they elected a replica in another domain, their majority would span two domains.
        if self.can_elect_across_partition()
            && self.view.all_members().any(|m| may_serve_unseen(self.view, m) && self.of(m) != Some(domain))
        {
            return None;
        }
        Some(domain)
    }

    fn responsive_primaries(&self) -> impl Iterator<Item = (&'v Member<'a>, &'a NodeReport)> + use<'v, 'a> {
        self.view.responding().filter(|(_, node)| !node.slots().is_empty())
    }
}
