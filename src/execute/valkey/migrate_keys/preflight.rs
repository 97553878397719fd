//! Measures a slot's keys before opening it (setting it to `MIGRATING` and `IMPORTING`), to avoid starting a
//! migration that cannot finish. An open slot causes redirects until it is migrated or rolled back, whereas
//! an unopened slot does not affect clients.

use std::time::Duration;

use super::{MigrationPath, batches, key_too_large_message, transfer_time};
use crate::execute::valkey::outcome::{StepError, refusal_error};
use crate::valkey::commands::{self, Key};

/// Maximum number of keys to measure per group and database. Listing keys blocks the source.
const MAX_MEASURED_KEYS: usize = 100_000;

/// Number of keys to measure per pipeline.
const KEYS_PER_PIPELINE: usize = 1000;

/// A slot's total size and its largest key.
#[derive(Clone, Default)]
struct SlotContent {
    bytes: u64,
    largest_key: Key,
    largest_bytes: u64,
}

/// The slots that can be migrated completely, out of a group that was to be opened together.
pub(super) struct MovableSlots {
    pub slots: Vec<u16>,
    /// Why another slot in the group cannot be migrated, and how to fix it.
    pub blocked_reason: Option<String>,
}

impl MigrationPath<'_> {
    /// Returns the slots in `group` that fit on the target and have no key that takes longer than
    /// `max_blocking_time` to migrate.
    pub(super) async fn movable_slots(
        &self,
        group: &[u16],
        max_blocking_time: Duration,
    ) -> Result<MovableSlots, StepError> {
        let contents = self.measure_slots(group).await?;
        let info = commands::info(self.to.node.as_ref(), &["memory", "keyspace"]).await;
        let memory = info.map_err(|e| refusal_error(self.to.member, &e))?.memory();
        // Free memory only matters if the target has a `maxmemory` limit and cannot evict keys to make room.
        let capped_memory = memory.filter(|memory| memory.limit > 0 && !memory.evicts);
        let mut free_bytes =
            capped_memory.map_or(u64::MAX, |memory| memory.limit.saturating_sub(memory.used));
        let mut movable = MovableSlots { slots: Vec::new(), blocked_reason: None };
        for (slot, SlotContent { bytes, largest_key, largest_bytes }) in group.iter().zip(contents) {
            let blocking_time = transfer_time(largest_bytes);
            if largest_bytes > batches::BURST_BYTES && blocking_time > max_blocking_time {
                movable.blocked_reason = Some(key_too_large_message(
                    self.on.member,
                    &largest_key,
                    largest_bytes,
                    blocking_time,
                    max_blocking_time,
                ));
            } else if bytes > free_bytes {
                movable.blocked_reason = Some(format!(
                    "{}: slot {slot} cannot be migrated because its keys do not fit within maxmemory on \
                     shard {}. Raise spec.resources.limits.memory, or delete keys",
                    self.on.member.pod, self.to.member.shard
                ));
            } else {
                free_bytes -= bytes;
                movable.slots.push(*slot);
            }
        }
        Ok(movable)
    }

    /// Measures each slot of `group` on the source, and returns the results in the same order.
    async fn measure_slots(&self, group: &[u16]) -> Result<Vec<SlotContent>, StepError> {
        let (node, to_step_error) = (self.on.node.as_ref(), |e| refusal_error(self.on.member, &e));
        let mut contents = vec![SlotContent::default(); group.len()];
        let keys_per_slot = MAX_MEASURED_KEYS / group.len().max(1);
        for (database, listed) in
            commands::keys_in_all_databases(node, group, keys_per_slot).await.map_err(to_step_error)?
        {
            let by_slot = listed.iter().enumerate();
            let (indexes, keys): (Vec<usize>, Vec<&Key>) =
                by_slot.flat_map(|(index, keys)| keys.iter().map(move |key| (index, key))).unzip();
            let mut sizes = Vec::with_capacity(keys.len());
            for burst in keys.chunks(KEYS_PER_PIPELINE) {
                sizes.extend(commands::memory_usage(node, database, burst).await.map_err(to_step_error)?);
            }
            for ((index, key), bytes) in indexes.into_iter().zip(keys).zip(sizes) {
                let Some(content) = contents.get_mut(index) else { continue };
                content.bytes += bytes;
                if bytes > content.largest_bytes {
                    (content.largest_key, content.largest_bytes) = (key.clone(), bytes);
                }
            }
        }
        Ok(contents)
    }
}
