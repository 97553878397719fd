//! Which primaries an operator process reaches, and whether the standby is better placed than the leader.
//!
//! A leader cannot repair a shard whose primary only other workers reach. Its own observations do not tell that from a
//! lost worker, so the standby decides: it compares the primaries that the leader has lost with those that it reaches.

use std::collections::BTreeSet;

use super::ids::PodUid;
use super::node::Observed;
use super::snapshot::Snapshot;

/// How often the operator processes compare what they reach, in milliseconds.
pub const COMPARISON_INTERVAL_MS: u64 = 5_000;
/// How long a primary must time out before a process counts as cut off from it, in milliseconds. A primary that has
/// failed is replaced well before that.
const CUT_OFF_MS: i64 = 30_000;

/// The Pods that are labelled as primaries, by whether one process reaches them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Reach {
    /// Those that replied in the last pass.
    reached: BTreeSet<PodUid>,
    /// Those that did not.
    unreached: BTreeSet<PodUid>,
    /// Those of `unreached` that have been timing out for long. A refused connection does not count, because `Fast`
    /// takes it for a crash, and a new leader would not know of that failover.
    pub cut_off: BTreeSet<PodUid>,
}

impl Reach {
    /// Returns what a pass shows.
    pub fn of(s: &Snapshot) -> Self {
        let mut reach = Self::default();
        for pod in s.kubernetes.pods.values().filter(|pod| pod.is_labelled_primary()) {
            if s.valkey.nodes.get(&pod.uid).and_then(Observed::reported).is_some() {
                reach.reached.insert(pod.uid.clone());
                continue;
            }
            reach.unreached.insert(pod.uid.clone());
            if s.timed_out_for_ms(pod).is_some_and(|ms| ms >= CUT_OFF_MS) {
                reach.cut_off.insert(pod.uid.clone());
            }
        }
        reach
    }

    /// Adds the primaries of another cluster.
    pub fn merge(&mut self, other: &Self) {
        self.reached.extend(other.reached.iter().cloned());
        self.unreached.extend(other.unreached.iter().cloned());
        self.cut_off.extend(other.cut_off.iter().cloned());
    }

    /// Whether this process would reach more primaries than a leader that is cut off from these. A tie changes
    /// nothing, so two processes cannot keep replacing each other.
    pub fn is_better_than_leader(&self, cut_off: &BTreeSet<PodUid>) -> bool {
        self.reached.intersection(cut_off).count() > self.unreached.difference(cut_off).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pods(names: &str) -> BTreeSet<PodUid> {
        names.split_whitespace().map(PodUid::new).collect()
    }

    #[test]
    fn standby_must_gain_more_primaries_than_it_loses() {
        let is_better = |reached, unreached, leader_lacks| {
            let standby = Reach { reached: pods(reached), unreached: pods(unreached), cut_off: pods("") };
            standby.is_better_than_leader(&pods(leader_lacks))
        };
        assert!(is_better("a b c", "", "a"));
        assert!(is_better("a b", "c", "a c"), "neither reaches a lost worker");
        assert!(is_better("a b", "c", "a b"));
        assert!(!is_better("a b c", "", ""));
        assert!(!is_better("b c", "a", "a"));
        assert!(!is_better("a c", "b", "a"), "each is cut off from the other's worker");
        assert!(!is_better("", "", "a"), "a new standby has observed nothing");
    }
}
