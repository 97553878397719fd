//! Key-by-key migrations that keep failing.

use std::collections::BTreeMap;
use std::time::Duration;

use super::failure::StepFailure;
use super::ids::{Moment, Shard};
use super::plan::Outcome;
use super::step::{NodeStep, Step};

/// How long a migration must keep failing to be stalled. One timeout does not justify a rollback, which clients notice.
const STALLED: Duration = Duration::from_secs(3);

/// Each migration's failures since its last success, keyed by source and target shard.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Stalls(BTreeMap<(Shard, Shard), Failures>);

#[derive(Clone, PartialEq, Eq, Debug)]
struct Failures {
    first_at: Moment,
    last_at: Moment,
    last: StepFailure,
}

impl Stalls {
    /// Records the outcome of a step.
    pub fn record(&mut self, step: &Step, outcome: &Outcome, now: Moment) {
        match (step, outcome) {
            (Step::Node(NodeStep::MigrateSlotsByKey { on, to, .. }), Outcome::Done) => {
                self.0.remove(&(on.shard, to.shard));
            }
            (
                Step::Node(
                    NodeStep::MigrateSlotsByKey { on, to, .. } | NodeStep::RollBackSlots { on, to, .. },
                ),
                Outcome::Failed(error),
            ) => {
                let shards = (on.shard, to.shard);
                let first_at = self.0.get(&shards).map_or(now, |failures| failures.first_at);
                self.0
                    .insert(shards, Failures { first_at, last_at: now, last: StepFailure::new(step, error) });
            }
            _ => {}
        }
    }

    /// Returns the last failure of the migration between these shards, if it has stalled.
    pub fn stalled_failure(&self, source: Shard, target: Shard) -> Option<&StepFailure> {
        let failures = self.0.get(&(source, target))?;
        (failures.last_at.duration_since(failures.first_at) >= STALLED).then_some(&failures.last)
    }

    /// Whether a migration from or to this shard has stalled.
    pub fn involve_shard(&self, shard: Shard) -> bool {
        let mut migrations = self.0.keys().filter(|(source, target)| *source == shard || *target == shard);
        migrations.any(|(source, target)| self.stalled_failure(*source, *target).is_some())
    }
}
