//! Executes the comparison of replicas with their primary.

use std::collections::BTreeSet;

use valkey_cluster_operator::model::copy_comparison::Comparison;
use valkey_cluster_operator::model::copy_sample::CopySample;
use valkey_cluster_operator::model::lost_writes::WriteHistory;
use valkey_cluster_operator::model::{NodeId, Outcome, Target};

use super::StepError;
use crate::sim::valkey::Node;
use crate::sim::world::World;

impl World {
    /// Compares the replicas whose links are up. Each of them reaches the primary's offset during the write pause.
    pub(super) fn compare_copies(
        &self,
        on: &Target,
        replicas: &[Target],
        required: &BTreeSet<NodeId>,
    ) -> Result<(), StepError> {
        let mut comparison = Comparison::default();
        let primary = self.verified_facts(on).ok().map(|_| &self.valkey.nodes[&on.node]);
        for target in replicas.iter().filter(|target| self.verified_facts(target).is_ok()) {
            let replica = &self.valkey.nodes[&target.node];
            let Some(primary) = primary.filter(|primary| replica.repl.partner.as_ref() == Some(&primary.id))
            else {
                continue;
            };
            if replica.repl.up {
                comparison.add(
                    &replica.id,
                    &caught_up_sample(replica, primary),
                    &caught_up_sample(primary, primary),
                );
            }
        }
        match comparison.outcome(required) {
            Outcome::Done => Ok(()),
            Outcome::Stale(why) => Err(StepError::Stale(why)),
            Outcome::Failed(error) => Err(StepError::Stale(error.message)),
            Outcome::CopiesDiffer(differences) => Err(StepError::CopiesDiffer(differences)),
        }
    }
}

/// Returns what a node reports once it has applied all of this primary's writes.
fn caught_up_sample(node: &Node, primary: &Node) -> CopySample {
    let history = WriteHistory { end: primary.write_history.end.clone(), ..node.write_history.clone() };
    CopySample { history, keys: [(0, primary.data.len() as u64 + node.stray_keys)].into() }
}
