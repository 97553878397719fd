//! Which nodes an operator process reaches, and whether the standby is better placed than the leader.
//!
//! A leader cannot repair or judge a node that only other workers reach. Its own observations do not tell that from a
//! lost worker, so the standby decides: it compares the nodes that the leader has lost with those that it reaches.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::ids::{Moment, PodUid};
use super::node::Observed;
use super::pod::Phase;
use super::snapshot::Snapshot;

/// How often the operator processes compare what they reach, in milliseconds.
pub const COMPARISON_INTERVAL_MS: u64 = 5_000;
/// How long a node must time out before a process counts as cut off from it. A failed node is replaced much sooner.
const CUT_OFF: Duration = Duration::from_secs(30);
/// How long the Lease can list a Pod after it has returned. That covers a pass, a comparison and a renewal.
const LISTING: Duration = Duration::from_secs(15);

/// The running Pods, by whether one process reaches them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Reach {
    /// Those that are labelled as primaries.
    primaries: BTreeSet<PodUid>,
    /// Those that replied in the last pass, and have not just returned from an outage that the Lease may still list.
    reached: BTreeSet<PodUid>,
    /// Those that did not reply.
    unreached: BTreeSet<PodUid>,
    /// When each last timed out, if that was within `LISTING`.
    timed_out_at: BTreeMap<PodUid, Moment>,
    /// Those of `unreached` that have been timing out for long. A refused connection does not count, because `Fast`
    /// takes it for a crash, and a new leader would not know of that failover.
    pub cut_off: BTreeSet<PodUid>,
}

impl Reach {
    /// Returns the record after another pass.
    #[must_use]
    pub fn after(&self, s: &Snapshot) -> Self {
        let mut reach = Self::default();
        for pod in s.kubernetes.pods.values().filter(|pod| pod.phase == Phase::Running) {
            let (uid, timed_out_for) = (&pod.uid, s.timed_out_for(pod));
            let timed_out_at = timed_out_for.map(|_| s.now).or_else(|| self.timed_out_at.get(uid).copied());
            let timed_out_at = timed_out_at.filter(|at| s.now.duration_since(*at) < LISTING);
            reach.timed_out_at.extend(timed_out_at.map(|at| (uid.clone(), at)));
            if pod.is_labelled_primary() {
                reach.primaries.insert(uid.clone());
            }
            if s.valkey.nodes.get(uid).and_then(Observed::reported).is_none() {
                reach.unreached.insert(uid.clone());
            } else if timed_out_at.is_none() {
                reach.reached.insert(uid.clone());
            }
            if timed_out_for.is_some_and(|time| time >= CUT_OFF) {
                reach.cut_off.insert(uid.clone());
            }
        }
        reach
    }

    /// Adds the Pods of another cluster.
    pub fn merge(&mut self, other: &Self) {
        self.primaries.extend(other.primaries.iter().cloned());
        self.reached.extend(other.reached.iter().cloned());
        self.unreached.extend(other.unreached.iter().cloned());
        self.cut_off.extend(other.cut_off.iter().cloned());
    }

    /// Whether this process would reach more primaries than a leader that is cut off from these Pods, or as many
    /// primaries and more replicas. A tie changes nothing, so two processes cannot keep replacing each other.
    pub fn is_better_than_leader(&self, cut_off: &BTreeSet<PodUid>) -> bool {
        let weight = |pods: BTreeSet<PodUid>| (pods.intersection(&self.primaries).count(), pods.len());
        weight(&self.reached & cut_off) > weight(&self.unreached - cut_off)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pods(names: &str) -> BTreeSet<PodUid> {
        names.split_whitespace().map(PodUid::new).collect()
    }

    #[test]
    fn standby_must_gain_more_nodes_than_it_loses() {
        let is_better = |reached, unreached, leader_lacks| {
            let standby = Reach {
                primaries: pods("a b c"),
                reached: pods(reached),
                unreached: pods(unreached),
                ..Reach::default()
            };
            standby.is_better_than_leader(&pods(leader_lacks))
        };
        assert!(is_better("a b c", "", "a"));
        assert!(is_better("a b", "c", "a c"), "neither reaches a lost worker");
        assert!(is_better("a b", "c", "a b"));
        assert!(is_better("a b c x", "", "x"), "the leader lacks only a replica");
        assert!(is_better("a b c", "x y", "a"), "a primary outweighs any replicas");
        assert!(!is_better("b c x y", "a", "x y"));
        assert!(!is_better("a b c", "", ""));
        assert!(!is_better("b c", "a", "a"));
        assert!(!is_better("a c", "b", "a"), "each is cut off from the other's worker");
        assert!(!is_better("", "", "a"), "a new standby has observed nothing");
    }
}
