//! Compares the key counts of a replica and its primary.
//!
//! At the same position in the replication stream, both have the same number of keys in every database. A replica
//! neither expires nor evicts keys by itself, so that holds whatever the clients do.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::backoff::Backoff;
use super::copy_sample::{CopySample, KeyDifference};
use super::ids::{Moment, NodeId, PodName, Shard};
use super::plan::Outcome;
use super::slots::Slots;
use super::step::{NodeStep, Step};

/// How many comparisons in a row must find a difference: the first, and two that confirm it.
pub const COMPARISONS_TO_CONFIRM: usize = 3;

/// The delay after inconclusive comparisons. It grows because every attempt may pause writes.
const BACKOFF: Backoff =
    Backoff { threshold: 0, initial: Duration::from_secs(1), max: Duration::from_mins(5) };

/// The results of comparing a primary with its replicas.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Comparison {
    compared: BTreeSet<NodeId>,
    differences: Vec<KeyDifference>,
}

impl Comparison {
    /// Compares a replica with its primary. Does nothing unless both samples were taken at the same position.
    pub fn add(&mut self, id: &NodeId, replica: &CopySample, primary: &CopySample) {
        if replica.history.end != primary.history.end {
            return;
        }
        self.compared.insert(id.clone());
        let databases: BTreeSet<u32> = primary.keys.keys().chain(replica.keys.keys()).copied().collect();
        for database in databases {
            let [primary_keys, replica_keys] =
                [primary, replica].map(|sample| sample.keys.get(&database).copied().unwrap_or(0));
            if primary_keys != replica_keys {
                self.differences.push(KeyDifference {
                    replica: id.clone(),
                    database,
                    primary_keys,
                    replica_keys,
                    is_primary_original: replica.history.was_copied_from(&primary.history),
                });
                return;
            }
        }
    }

    /// Whether any replica differs.
    pub fn has_differences(&self) -> bool {
        !self.differences.is_empty()
    }

    /// Returns the outcome of a step that needs a result for each of the `required` replicas.
    pub fn outcome(self, required: &BTreeSet<NodeId>) -> Outcome {
        if self.has_differences() {
            Outcome::CopiesDiffer(self.differences)
        } else if required.is_subset(&self.compared) {
            Outcome::Done
        } else {
            Outcome::Stale("a replica could not be compared with its primary at an equal offset".to_owned())
        }
    }
}

/// What this process knows about each replica that can be compared now.
///
/// Every new entry is due for a comparison. A new operator process therefore compares all replicas once.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ComparisonHistory {
    /// The entries, by replica.
    pub replicas: BTreeMap<NodeId, ComparedReplica>,
}

/// The comparisons of one replica with its current primary.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ComparedReplica {
    /// The primary.
    pub primary: NodeId,
    /// The primary's slots when it was last observed.
    pub slots: Slots,
    /// Whether the last comparison found equal counts, and no slot has migrated since.
    pub is_equal: bool,
    /// The differences that the last comparisons in a row have found, oldest first.
    pub differences: Vec<KeyDifference>,
    /// The number of inconclusive comparisons in a row.
    inconclusive: u32,
    /// The earliest time for the next comparison.
    retry_at: Option<Moment>,
}

impl ComparedReplica {
    /// Returns the entry for a replica that has not been compared with this primary.
    pub fn new(primary: NodeId, slots: Slots) -> Self {
        Self { primary, slots, is_equal: false, differences: Vec::new(), inconclusive: 0, retry_at: None }
    }

    /// Returns the difference once it is confirmed.
    pub fn confirmed_difference(&self) -> Option<&KeyDifference> {
        self.differences.get(COMPARISONS_TO_CONFIRM - 1)
    }

    /// Whether the replica should be compared now.
    pub fn is_due(&self, now: Moment) -> bool {
        !self.is_equal && self.confirmed_difference().is_none() && self.retry_at.is_none_or(|at| at <= now)
    }
}

impl ComparisonHistory {
    /// Whether any replica is not known to equal its primary.
    pub fn is_incomplete(&self) -> bool {
        self.replicas.values().any(|entry| !entry.is_equal)
    }

    /// Whether the replica differed in its last comparison.
    pub fn has_differed(&self, replica: &NodeId) -> bool {
        self.replicas.get(replica).is_some_and(|entry| !entry.differences.is_empty())
    }

    /// Records the result of a comparison, or that a migration calls for a new one.
    pub(super) fn record(&mut self, step: &Step, outcome: &Outcome, now: Moment) {
        match step {
            Step::Node(NodeStep::CompareCopies { replicas, .. }) => {
                for replica in replicas {
                    self.record_comparison(&replica.node, outcome, now);
                }
            }
            Step::Node(NodeStep::HandOver { .. }) => {
                let Outcome::CopiesDiffer(differences) = outcome else { return };
                for difference in differences {
                    self.record_comparison(&difference.replica, outcome, now);
                }
            }
            // A migration that fails leaves the slots as they were, but may have copied and deleted keys.
            _ if let Some([on, to]) = step.migration_ends() => {
                for entry in self.replicas.values_mut() {
                    entry.is_equal &= entry.primary != on.node && entry.primary != to.node;
                }
            }
            _ => {}
        }
    }

    fn record_comparison(&mut self, replica: &NodeId, outcome: &Outcome, now: Moment) {
        let Some(entry) = self.replicas.get_mut(replica) else { return };
        match outcome {
            Outcome::Done => {
                (entry.is_equal, entry.inconclusive) = (true, 0);
                entry.differences.clear();
            }
            Outcome::CopiesDiffer(differences) => {
                (entry.is_equal, entry.inconclusive) = (false, 0);
                match differences.iter().find(|difference| difference.replica == *replica) {
                    Some(difference) => entry.differences.push(difference.clone()),
                    None => entry.differences.clear(),
                }
            }
            Outcome::Stale(_) | Outcome::Failed(_) => {
                entry.retry_at = Some(now + BACKOFF.delay(entry.inconclusive));
                entry.inconclusive = entry.inconclusive.saturating_add(1);
            }
        }
    }
}

/// The confirmed differences and their last repair (`status.copies`).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CopiesRecord {
    /// The replicas that differ, in the order in which they are replaced.
    pub differing: Vec<DifferingCopy>,
    /// Whether differences were resolved after the newest backup was taken.
    pub needs_backup: bool,
}

/// A replica whose difference from its primary is confirmed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DifferingCopy {
    /// The shard.
    pub shard: Shard,
    /// The replica's node ID.
    pub node: NodeId,
    /// The replica's Pod.
    pub pod: PodName,
    /// The difference, as text for users.
    pub difference: String,
    /// Whose data the shard keeps; `None` until the user has chosen.
    pub keep: Option<KeptCopy>,
}

/// Whose data is kept.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
#[schemars(inline)]
pub enum KeptCopy {
    /// The replica is replaced.
    Primary,
    /// The replica takes over.
    Replica,
}

impl CopiesRecord {
    /// Returns the record for this node, if it differs.
    pub fn of(&self, node: &NodeId) -> Option<&DifferingCopy> {
        self.differing.iter().find(|copy| copy.node == *node)
    }

    /// Whether this node is to be replaced now. Shards are repaired one at a time.
    pub fn is_replaced_now(&self, node: &NodeId) -> bool {
        let mut discarded = self.differing.iter().filter(|copy| copy.keep == Some(KeptCopy::Primary));
        let Some(first) = discarded.next() else { return false };
        first.node == *node || discarded.any(|copy| copy.node == *node && copy.shard == first.shard)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::lost_writes::{StreamPosition, WriteHistory};

    fn sample(id: &str, offset: u64, keys: &[(u32, u64)]) -> CopySample {
        let end = StreamPosition { id: id.to_owned(), offset };
        CopySample {
            history: WriteHistory { end, ..WriteHistory::default() },
            keys: keys.iter().copied().collect(),
        }
    }

    fn outcome_for(replica: &CopySample) -> Outcome {
        let (id, mut comparison) = (NodeId::new("r"), Comparison::default());
        comparison.add(&id, replica, &sample("a", 100, &[(0, 30)]));
        comparison.outcome(&[id].into())
    }

    fn difference(database: u32, replica_keys: u64, primary_keys: u64, is_primary_original: bool) -> Outcome {
        let replica = NodeId::new("r");
        Outcome::CopiesDiffer(vec![KeyDifference {
            replica,
            database,
            primary_keys,
            replica_keys,
            is_primary_original,
        }])
    }

    #[test]
    fn compares_only_at_the_same_position() {
        assert_eq!(outcome_for(&sample("a", 100, &[(0, 30)])), Outcome::Done);
        for elsewhere in [sample("a", 99, &[(0, 29)]), sample("a", 101, &[(0, 30)]), sample("b", 100, &[])] {
            assert!(matches!(outcome_for(&elsewhere), Outcome::Stale(_)), "{elsewhere:?}");
        }
    }

    #[test]
    fn compares_each_database() {
        assert_eq!(outcome_for(&sample("a", 100, &[(0, 2), (1, 28)])), difference(0, 2, 30, true));
        assert_eq!(outcome_for(&sample("a", 100, &[(0, 30), (5, 1)])), difference(5, 1, 0, true));
        assert_eq!(outcome_for(&sample("a", 100, &[])), difference(0, 0, 30, true));
    }

    #[test]
    fn primary_is_not_the_original_after_a_failover() {
        let mut replica = sample("a", 100, &[(0, 31)]);
        replica.history.branch = Some(StreamPosition { id: "earlier".to_owned(), offset: 50 });
        assert_eq!(outcome_for(&replica), difference(0, 31, 30, false));
    }

    fn history_after(outcomes: &[&Outcome]) -> ComparedReplica {
        let id = NodeId::new("r");
        let entry = ComparedReplica::new(NodeId::new("p"), Slots::all());
        let mut history = ComparisonHistory { replicas: [(id.clone(), entry)].into() };
        for outcome in outcomes {
            history.record_comparison(&id, outcome, Moment(0));
        }
        history.replicas.remove(&id).unwrap()
    }

    #[test]
    fn confirms_a_difference_twice() {
        let differs = &difference(0, 1, 2, true);
        let is_confirmed = |outcomes: &[&Outcome]| history_after(outcomes).confirmed_difference().is_some();
        assert!(!is_confirmed(&[differs, differs]));
        assert!(is_confirmed(&[differs, differs, differs]));
        assert!(!is_confirmed(&[differs, differs, &Outcome::Done, differs]));
    }

    #[test]
    fn backs_off_after_inconclusive_comparisons() {
        let inconclusive = &Outcome::Stale(String::new());
        let entry = history_after(&[inconclusive, inconclusive, inconclusive]);
        assert!(!entry.is_due(Moment(3_999)) && entry.is_due(Moment(4_000)));
    }
}
