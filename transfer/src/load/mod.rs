//! Loads keys from a backup, RDB files or a server into shards that are closed to clients.

mod command_keys;
mod compaction;
mod key_validator;
mod libraries;
mod memory_guard;
mod modules;
mod router;
mod selection;
mod slot_keys;
mod stream_entries;
mod targets;
mod writer;

use std::io::{BufRead, Write};

use valkey_cluster_core::model::transfer::{ExpectedKeys, LibraryLog};
use valkey_cluster_core::protocol::rdb::{Entry, Reader, has_expiring_fields};

pub(crate) use command_keys::CommandKeys;
pub(crate) use key_validator::KeyValidator;
pub(crate) use libraries::log_libraries;
pub(crate) use memory_guard::MemoryGuard;
pub(crate) use modules::SourceModules;
pub(crate) use router::{Routed, Router};
pub(crate) use selection::{KeySet, Selection};
pub(crate) use stream_entries::count_entries_after;
pub(crate) use targets::{LoadedShard, Requirements, Targets, summarize_load};
pub(crate) use writer::Writer;

use crate::error::Result;
use crate::parallel::Stop;
use crate::progress::Progress;

/// Size in bytes above which a value's buffer is freed after use.
const LARGE_VALUE_BYTES: usize = 16 << 20;
/// Number of words in `RESTORE key ttl value ABSTTL REPLACE IDLETIME seconds`.
const MAX_RESTORE_ARGS: usize = 8;

/// What a snapshot contained.
#[derive(Default)]
pub(crate) struct SnapshotContents {
    /// The keys that were sent to the shards.
    pub(crate) keys: ExpectedKeys,
    /// The function libraries, whether or not they were sent.
    pub(crate) libraries: LibraryLog,
    /// The database that the replication stream had selected.
    pub(crate) stream_database: u64,
}

/// Sends the selected entries of a snapshot to their shards.
pub(crate) fn load_snapshot<R: BufRead, W: Write>(
    reader: &mut Reader<R, W>,
    selection: &Selection<'_>,
    writer: &mut Writer<'_>,
    (progress, stop): (&Progress, &Stop),
) -> Result<SnapshotContents> {
    let mut keys = ExpectedKeys { slots: selection.slots.clone(), ..ExpectedKeys::default() };
    let mut libraries = LibraryLog::default();
    let (mut payload, mut number_buffers) = (Vec::new(), [itoa::Buffer::new(); 2]);
    while let Some(entry) = reader.next_entry()? {
        stop.check()?;
        let key = match entry {
            Entry::Key(key) => key,
            Entry::Library(text) => {
                if selection.libraries {
                    writer.send_to_all(&[&b"FUNCTION"[..], b"LOAD", b"REPLACE", &text])?;
                }
                libraries.load(&text, 0);
                continue;
            }
            Entry::ModuleData(name) => {
                selection.modules.record_skipped(name);
                continue;
            }
        };
        let Some(slot) = selection.slot_if_selected(key.database, &key.name) else { continue };
        let database = if let Some(validator) = selection.validator {
            let Some(database) = validator.read_if_loadable(&key, reader, &mut payload, writer.targets)?
            else {
                continue;
            };
            database
        } else {
            reader.read_value(&mut payload)?;
            key.database
        };
        let [expiry, idle_or_frequency] = &mut number_buffers;
        // Clamp to 1, because 0 means no expiry. `RESTORE` skips keys that have already expired.
        let expiry = expiry.format(key.expires_ms.map_or(0, |ms| ms.max(1))).as_bytes();
        let mut args = Vec::with_capacity(MAX_RESTORE_ARGS);
        args.extend_from_slice(&[&b"RESTORE"[..], &key.name, expiry, &payload, b"ABSTTL"]);
        // Overwrite keys only when loading a backup (the only source without a key validator),
        // because the snapshots of a migrating slot's source and target can both contain a key. In RDB files
        // and imports, a duplicate is an error that the node must report.
        if selection.validator.is_none() {
            args.push(b"REPLACE");
        }
        match (key.idle_seconds, key.frequency) {
            (Some(seconds), _) => args.extend([b"IDLETIME", idle_or_frequency.format(seconds).as_bytes()]),
            (None, Some(counter)) => args.extend([b"FREQ", idle_or_frequency.format(counter).as_bytes()]),
            (None, None) => {}
        }
        writer.send(slot, database, &args)?;
        let may_expire = key.expires_ms.is_some() || has_expiring_fields(&payload);
        keys.add_key(u32::try_from(database).unwrap_or(u32::MAX), may_expire);
        progress.add_keys(1);
        if payload.capacity() > LARGE_VALUE_BYTES {
            payload = Vec::new();
        }
    }
    Ok(SnapshotContents { keys, libraries, stream_database: reader.properties().stream_database })
}
