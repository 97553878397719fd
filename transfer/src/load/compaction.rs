//! Compacts the memory of a closed shard whose nodes cannot defragment, by deleting and restoring every key.
//!
//! jemalloc allocates from its oldest page that has room, so the other pages become free. Replicas receive the same
//! commands, and are compacted too. If this is interrupted, the shard is loaded again from the start.

use super::targets::Target;
use super::writer::Writer;
use crate::error::Result;
use crate::node::{Connection, Value};

/// Keys per `SCAN`. jemalloc first reuses the last 200 allocations of each size that were freed, so far more keys
/// than that must be deleted before any is restored.
const KEYS_PER_BATCH: &str = "5000";
/// The most data that is held outside the node, in bytes. Larger keys are left as they are.
const MAX_BATCH_BYTES: u64 = 16 << 20;
/// A batch is also at most the node's memory limit divided by this, because its replies need memory there.
const BATCH_DIVISOR: u64 = 32;

/// Rewrites the target's keys. `limit` is its memory limit in bytes. Key expiry must be suspended.
pub(super) fn rewrite_keys(target: &Target, writer: &mut Writer<'_>, limit: u64) -> Result<()> {
    let Some(slot) = target.shard.slots.iter().next() else { return Ok(()) };
    let max_bytes = (limit / BATCH_DIVISOR).min(MAX_BATCH_BYTES);
    let mut node = Connection::open(&target.shard.primary, writer.targets.access)?;
    node.call(&["CLIENT", "NO-EVICT", "ON"])?;
    node.call(&["CLIENT", "IMPORT-SOURCE", "ON"])?;
    for database in node.info(&["keyspace"])?.used_databases() {
        node.call(&["SELECT", &database.to_string()])?;
        let mut cursor = "0".to_owned();
        loop {
            let page = node.call(&["SCAN", &cursor, "COUNT", KEYS_PER_BATCH])?;
            let keys: Vec<&[u8]> = page.items().last().into_iter().flat_map(Value::texts).collect();
            for batch in batches(&mut node, &keys, max_bytes)? {
                rewrite_batch(&mut node, &batch, writer, (slot, database.into()))?;
            }
            cursor = page.items().first().map_or_else(|| "0".to_owned(), Value::text);
            if cursor == "0" {
                break;
            }
        }
    }
    Ok(())
}

/// Splits the keys into batches that use at most `max_bytes` of memory, leaving out any key that exceeds that.
fn batches<'k>(node: &mut Connection, keys: &[&'k [u8]], max_bytes: u64) -> Result<Vec<Vec<&'k [u8]>>> {
    let queries: Vec<[&[u8]; 5]> =
        keys.iter().map(|key| [b"MEMORY", &b"USAGE"[..], key, b"SAMPLES", b"0"]).collect();
    node.send_all(queries.iter().map(<[_; 5]>::as_slice))?;
    let (mut batches, mut batch, mut batch_bytes) = (Vec::new(), Vec::new(), 0);
    for key in keys {
        let Value::Number(bytes) = node.expect_reply()? else { continue };
        let bytes = bytes.unsigned_abs();
        if bytes > max_bytes {
            continue;
        }
        if batch_bytes + bytes > max_bytes {
            batches.push(std::mem::take(&mut batch));
            batch_bytes = 0;
        }
        batch.push(*key);
        batch_bytes += bytes;
    }
    batches.push(batch);
    Ok(batches)
}

/// Reads the keys, deletes them all, and restores them. `slot` is any slot of the target.
fn rewrite_batch(
    node: &mut Connection,
    keys: &[&[u8]],
    writer: &mut Writer<'_>,
    (slot, database): (u16, u64),
) -> Result<()> {
    let queries: Vec<[&[u8]; 2]> =
        keys.iter().flat_map(|key| [[&b"DUMP"[..], key], [b"PEXPIRETIME", key]]).collect();
    node.send_all(queries.iter().map(<[_; 2]>::as_slice))?;
    let mut dumps = Vec::with_capacity(keys.len());
    for key in keys {
        if let (Value::Text(payload), Value::Number(expiry)) = (node.expect_reply()?, node.expect_reply()?) {
            // `PEXPIRETIME` returns -1 for a key without expiry, for which `RESTORE` expects 0.
            dumps.push((*key, expiry.max(0).to_string(), payload));
        }
    }
    for (key, ..) in &dumps {
        writer.send(slot, database, &[&b"DEL"[..], key])?;
    }
    for (key, expiry, payload) in &dumps {
        writer.send(
            slot,
            database,
            &[&b"RESTORE"[..], key, expiry.as_bytes(), payload, b"ABSTTL", b"REPLACE"],
        )?;
    }
    writer.flush()
}
