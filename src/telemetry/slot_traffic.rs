//! Detects migrated slots and finished migration jobs by comparing consecutive observations.
//!
//! Only metrics use this state. No decision depends on it, and it is lost on restart.

use std::collections::BTreeMap;

use crate::model::ids::{Moment, NodeId, Shard};
use crate::model::node::Observed;
use crate::model::slot_migration::MigrationState;
use crate::model::slots::Slots;
use crate::model::snapshot::Snapshot;
use crate::model::step::{NodeStep, Step};

/// Source node, target node and slots, which identify a slot migration job (Valkey 9.0 and later).
type MigrationKey = (NodeId, NodeId, Slots);

/// Last known slots and slot migrations of one cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SlotTraffic {
    /// Each shard's last known slots and average slot size in bytes.
    owners: BTreeMap<Shard, (Slots, u64)>,
    /// Migrations in progress, with their start times.
    running: BTreeMap<MigrationKey, Moment>,
}

/// Migration activity since the previous observation.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MigrationActivity {
    /// Number of slots that changed shards.
    pub slots: u64,
    /// Size of these slots in bytes, estimated from the source shard's average slot size.
    pub bytes: u64,
    /// Durations of completed slot migrations, in milliseconds.
    pub jobs_ms: Vec<i64>,
    /// Failed slot migrations.
    pub failed: u64,
}

impl SlotTraffic {
    /// Records the start of a slot migration.
    pub fn record_step(&mut self, step: &Step, now: Moment) {
        if let Step::Node(NodeStep::MigrateSlots { on, to, slots }) = step {
            self.running.insert((on.node.clone(), to.node.clone(), slots.clone()), now);
        }
    }

    /// Returns the migration activity since the previous observation.
    pub fn record_snapshot(&mut self, snapshot: &Snapshot) -> MigrationActivity {
        let mut activity = MigrationActivity::default();
        self.slots(snapshot, &mut activity);
        self.count_finished_jobs(snapshot, &mut activity);
        activity
    }

    /// Adds the slots that changed shards, and their estimated size, to `activity`.
    fn slots(&mut self, snapshot: &Snapshot, activity: &mut MigrationActivity) {
        let mut current_owners: BTreeMap<Shard, (Slots, u64)> = BTreeMap::new();
        for (pod, node) in snapshot.reporting_owners() {
            let average_bytes = node.memory.map_or(0, |m| m.data / u64::from(node.slots().len()).max(1));
            let (slots, bytes) = current_owners.entry(pod.shard).or_default();
            (*slots, *bytes) = (slots.or(node.slots()), average_bytes);
        }
        for (shard, (slots, _)) in &current_owners {
            for (other, (previous_slots, average_bytes)) in
                self.owners.iter_mut().filter(|(other, _)| *other != shard)
            {
                // Do not count slots that the old owner still claims.
                let retained =
                    current_owners.get(other).map_or_else(Slots::none, |(retained, _)| retained.clone());
                let migrated = previous_slots.and(slots).minus(&retained);
                activity.slots += u64::from(migrated.len());
                activity.bytes += u64::from(migrated.len()) * *average_bytes;
                *previous_slots = previous_slots.minus(&migrated);
            }
        }
        // Keep an unresponsive shard's last known slots.
        self.owners.extend(current_owners);
        self.owners.retain(|_, (slots, _)| !slots.is_empty());
    }

    /// Adds the migrations that have completed or failed to `activity`. A migration that is not listed as finished
    /// is dropped without being counted once its source stops responding.
    fn count_finished_jobs(&mut self, snapshot: &Snapshot, activity: &mut MigrationActivity) {
        let mut ended: BTreeMap<MigrationKey, MigrationState> = BTreeMap::new();
        for node in snapshot.valkey.nodes.values().filter_map(Observed::reported) {
            for job in node.slot_migrations.iter().filter(|j| !j.incoming) {
                let Some(other) = job.other.clone() else { continue };
                let key = (node.id.clone(), other, job.slots.clone());
                match job.state {
                    MigrationState::Running => drop(self.running.entry(key).or_insert(snapshot.now)),
                    // Jobs are listed newest first, so the first entry wins.
                    state => drop(ended.entry(key).or_insert(state)),
                }
            }
        }
        let responsive: Vec<&NodeId> =
            snapshot.valkey.nodes.values().filter_map(Observed::reported).map(|n| &n.id).collect();
        self.running.retain(|key, since| match ended.get(key) {
            Some(MigrationState::Done) => {
                activity.jobs_ms.push(snapshot.now.since(*since));
                false
            }
            Some(MigrationState::Failed) => {
                activity.failed += 1;
                false
            }
            Some(MigrationState::Running) => true,
            None => responsive.contains(&&key.0),
        });
    }
}
