//! Finds the nodes that hold keys: the slot owners, and the targets of unfinished slot migrations.

use std::collections::BTreeSet;

use valkey_cluster_core::model::transfer::Task;
use valkey_cluster_core::model::{NodeId, Slots};
use valkey_cluster_core::protocol::{Direction, OpenSlot};

use crate::error::{Error, Result};
use crate::node::{Access, Connection, ShardNodes, find_shard_without_slots, find_shards, own_line};
use crate::parallel::map_parallel;

/// Maximum number of primaries to query concurrently.
const MAX_PARALLEL: usize = 8;

/// A shard's state, as reported by its primary.
#[derive(Clone)]
pub(super) struct SurveyedShard {
    pub(super) nodes: ShardNodes,
    /// The slots that the primary is migrating or importing.
    pub(super) open_slots: Vec<OpenSlot>,
    pub(super) keys: u64,
}

impl SurveyedShard {
    fn read(nodes: ShardNodes, access: &Access) -> Result<Self> {
        let mut primary = Connection::open(&nodes.primary, access)?;
        let open_slots = own_line(&mut primary, &nodes)?.open_slots;
        Ok(Self { nodes, open_slots, keys: primary.info(&["keyspace"])?.keys()? })
    }

    fn open_slots_with(&self, direction: Direction) -> impl Iterator<Item = &OpenSlot> {
        self.open_slots.iter().filter(move |open| open.direction == direction)
    }

    /// Returns the slots that the shard is importing.
    pub(super) fn imported_slots(&self) -> Slots {
        self.open_slots_with(Direction::Importing).map(|open| open.slot).collect()
    }

    /// Returns the owned slots that are not being migrated.
    pub(super) fn stable_slots(&self) -> Slots {
        self.nodes.slots.minus(&self.open_slots_with(Direction::Migrating).map(|open| open.slot).collect())
    }
}

/// Returns the shards in slot order, followed by migration targets that own no slots yet.
///
/// # Errors
/// Fails if a primary is unresponsive, or if only one of a migration's source and target reports the
/// migration.
pub(super) fn survey_shards(task: &Task, access: &Access) -> Result<Vec<SurveyedShard>> {
    let owners = find_shards(&task.seeds, access, &task.slots)?;
    let mut shards = map_parallel(owners, MAX_PARALLEL, |nodes, _| SurveyedShard::read(nodes, access))?;
    for source in shards.clone() {
        for open in source.open_slots_with(Direction::Migrating) {
            if shards.iter().all(|shard| shard.nodes.id != open.other) {
                let mut source_primary = Connection::open(&source.nodes.primary, access)?;
                shards.push(SurveyedShard::read(
                    find_shard_without_slots(&mut source_primary, &open.other)?,
                    access,
                )?);
            }
        }
    }
    if migrations(&shards, Direction::Migrating) == migrations(&shards, Direction::Importing) {
        return Ok(shards);
    }
    Err(Error::Refused("slots are moving, and the source and target disagree about the migration".to_owned()))
}

/// Returns each migration's slot, source and target, as reported by the side that `direction` selects.
fn migrations(shards: &[SurveyedShard], direction: Direction) -> BTreeSet<(u16, &NodeId, &NodeId)> {
    let mut reported = BTreeSet::new();
    for shard in shards {
        reported.extend(shard.open_slots_with(direction).map(|open| match direction {
            Direction::Migrating => (open.slot, &shard.nodes.id, &open.other),
            Direction::Importing => (open.slot, &open.other, &shard.nodes.id),
        }));
    }
    reported
}
