//! Counts, lists and deletes keys by slot, because a target primary may hold slots from several source shards.

use valkey_cluster_core::model::Slots;
use valkey_cluster_core::model::transfer::KeysBySlot;
use valkey_cluster_core::protocol::replication_stream::LOADER_FLUSHDB;

use super::selection::KeySet;
use super::targets::{Targets, wait_for_free_memory, wait_for_replicas};
use crate::error::{Error, Result};
use crate::node::{Connection, Value};

/// Number of slots to query per pipeline.
const SLOTS_PER_BATCH: usize = 64;
/// Number of keys to request per slot and query.
const KEYS_PER_QUERY: usize = 200;
/// Number of slots whose keys are counted per pipeline.
const COUNTS_PER_BATCH: usize = 1024;

impl Targets<'_> {
    /// Returns the number of keys in each slot and database, including expired ones that were not deleted yet.
    pub(crate) fn count_by_slot(&self) -> Result<KeysBySlot> {
        let lists = self.on_each(|target, node| {
            let (slots, mut counts) = (target.shard.slots.iter().collect::<Vec<_>>(), Vec::new());
            for database in node.info(&["keyspace"])?.used_databases() {
                node.call(&["SELECT", &database.to_string()])?;
                for batch in slots.chunks(COUNTS_PER_BATCH) {
                    counts.push((database, count_in_slots(node, batch)?));
                }
            }
            Ok(counts)
        })?;
        let mut keys = KeysBySlot::new();
        for (database, counts) in lists.into_iter().flatten() {
            keys.entry(database).or_default().extend(counts);
        }
        Ok(keys)
    }

    /// Returns all keys in these slots. Only suitable for a few slots.
    pub(crate) fn list_keys(&self, slots: &Slots) -> Result<KeySet> {
        let lists = self.on_each(|target, node| {
            let mut node_keys = Vec::new();
            for database in node.info(&["keyspace"])?.used_databases() {
                node.call(&["SELECT", &database.to_string()])?;
                for slot in target.shard.slots.and(slots).iter() {
                    let keys =
                        node.call(&["CLUSTER", "GETKEYSINSLOT", &slot.to_string(), &i32::MAX.to_string()])?;
                    node_keys
                        .push((u64::from(database), keys.texts().map(<[u8]>::to_vec).collect::<Vec<_>>()));
                }
            }
            Ok(node_keys)
        })?;
        let mut keys = KeySet::new();
        for (database, names) in lists.into_iter().flatten() {
            keys.entry(database).or_default().extend(names);
        }
        Ok(keys)
    }

    /// Deletes the keys in these slots from `database`, or from all databases if it is `None`.
    pub(crate) fn delete_keys(&self, slots: &Slots, database: Option<u64>) -> Result<()> {
        let deleted = self.on_each(|target, node| {
            let affected = target.shard.slots.and(slots);
            if affected.is_empty() || target.interruption.get().is_some() {
                return Ok(());
            }
            node.call(&["CLIENT", "IMPORT-SOURCE", "ON"])?;
            let used_databases = node.info(&["keyspace"])?.used_databases().into_iter().map(u64::from);
            for number in used_databases.filter(|number| database.is_none_or(|only| only == *number)) {
                node.call(&["SELECT", &number.to_string()])?;
                if affected == target.shard.slots {
                    // Flush asynchronously, because freeing many keys would stop the node from
                    // answering pings.
                    node.call(&[LOADER_FLUSHDB, "ASYNC"])?;
                    wait_for_free_memory(node)?;
                } else {
                    delete_by_slot(node, affected.iter().collect())?;
                }
            }
            wait_for_replicas(node)
        });
        deleted.map(drop)
    }
}

/// Returns each slot with its number of keys in the selected database.
fn count_in_slots(node: &mut Connection, slots: &[u16]) -> Result<Vec<(u16, u64)>> {
    let numbers: Vec<String> = slots.iter().map(u16::to_string).collect();
    let queries: Vec<[&str; 3]> = numbers.iter().map(|slot| ["CLUSTER", "COUNTKEYSINSLOT", slot]).collect();
    node.send_all(queries.iter().map(<[_; 3]>::as_slice))?;
    let read_count = |slot: &u16| match node.expect_reply()? {
        Value::Number(count) => Ok((*slot, count.unsigned_abs())),
        _ => Err(node.failure(Error::Refused("its key count is not a number".to_owned()))),
    };
    slots.iter().map(read_count).collect()
}

fn delete_by_slot(node: &mut Connection, mut remaining: Vec<u16>) -> Result<()> {
    while !remaining.is_empty() {
        let slots = remaining.split_off(remaining.len().saturating_sub(SLOTS_PER_BATCH));
        let query = |slot: &u16| {
            ["CLUSTER".to_owned(), "GETKEYSINSLOT".to_owned(), slot.to_string(), KEYS_PER_QUERY.to_string()]
        };
        let queries: Vec<[String; 4]> = slots.iter().map(query).collect();
        node.send_all(queries.iter().map(<[_; 4]>::as_slice))?;
        let replies = slots.iter().map(|_| node.expect_reply()).collect::<Result<Vec<Value>>>()?;
        let mut deletions = Vec::new();
        for (slot, keys) in slots.iter().zip(&replies).filter(|(_, keys)| !keys.items().is_empty()) {
            deletions.push([&b"DEL"[..]].into_iter().chain(keys.texts()).collect::<Vec<_>>());
            remaining.extend((keys.items().len() == KEYS_PER_QUERY).then_some(slot));
        }
        node.send_all(deletions.iter().map(Vec::as_slice))?;
        deletions.iter().try_for_each(|_| node.expect_reply().map(drop))?;
    }
    Ok(())
}
