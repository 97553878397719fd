//! Writes keys into closed shards, for a restore and for an import.

mod modules;
mod router;
mod slot_keys;
mod targets;
mod writer;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, Write};

use valkey_cluster_core::model::Slots;
use valkey_cluster_core::model::slots::slot_of;
use valkey_cluster_core::protocol::rdb::{Entry, Reader};

pub(crate) use modules::SourceModules;
pub(crate) use router::{Routed, Router};
pub(crate) use targets::{LoadedShard, Needs, Targets, summary_of};
pub(crate) use writer::Writer;

use crate::error::Result;
use crate::parallel::Stop;
use crate::progress::Progress;

/// The memory of the largest value so far is given back above this size, in bytes.
const KEPT_PAYLOAD: usize = 16 << 20;

/// What to take from a snapshot, and from the writes after it.
#[derive(Clone, Copy)]
pub(crate) struct Selection<'a> {
    /// The keys of these slots.
    pub(crate) slots: &'a Slots,
    /// Whether to take its function libraries, which all shards have.
    pub(crate) libraries: bool,
    /// Checks the keys of modules, and learns of their other data.
    pub(crate) modules: &'a SourceModules,
    /// Keys that are left as they are.
    pub(crate) except: Option<&'a KeySet>,
}

impl Selection<'_> {
    /// Returns the slot of a key that is to be taken.
    fn slot_if_taken(&self, database: u64, key: &[u8]) -> Option<u16> {
        let is_excepted =
            self.except.and_then(|all| all.get(&database)).is_some_and(|names| names.contains(key));
        Some(slot_of(key)).filter(|slot| self.slots.contains(*slot) && !is_excepted)
    }
}

/// The names of keys, by database.
pub(crate) type KeySet = BTreeMap<u64, BTreeSet<Vec<u8>>>;

/// Sends the selected entries of a snapshot to their shards.
pub(crate) fn load_snapshot<R: BufRead, W: Write>(
    reader: &mut Reader<R, W>,
    selection: &Selection<'_>,
    writer: &mut Writer<'_>,
    (progress, stop): (&Progress, &Stop),
) -> Result<()> {
    let (mut payload, mut numbers) = (Vec::new(), [itoa::Buffer::new(); 2]);
    while let Some(entry) = reader.next_entry()? {
        stop.check()?;
        let key = match entry {
            Entry::Key(key) => key,
            Entry::Library(text) if selection.libraries => {
                writer.send_to_all(&[&b"FUNCTION"[..], b"LOAD", b"REPLACE", &text])?;
                continue;
            }
            Entry::Library(_) => continue,
            Entry::ModuleData(name) => {
                selection.modules.leave_out(name);
                continue;
            }
        };
        let Some(slot) = selection.slot_if_taken(key.database, &key.name) else { continue };
        if let Some(name) = &key.module_type {
            selection.modules.check_type(writer.targets, name)?;
        }
        reader.read_value(&mut payload)?;
        let [expiry, usage] = &mut numbers;
        // 0 means no expiry, and a key that has expired is not created.
        let expiry = expiry.format(key.expires_ms.map_or(0, |ms| ms.max(1))).as_bytes();
        let (option, usage) = match (key.idle_seconds, key.frequency) {
            (Some(seconds), _) => ("IDLETIME", usage.format(seconds)),
            (None, Some(counter)) => ("FREQ", usage.format(counter)),
            (None, None) => ("", ""),
        };
        let words = [
            &b"RESTORE"[..],
            &key.name,
            expiry,
            &payload,
            b"ABSTTL",
            b"REPLACE",
            option.as_bytes(),
            usage.as_bytes(),
        ];
        let words = if option.is_empty() { &words[..6] } else { &words };
        writer.send(slot, key.database, words)?;
        progress.add_keys(1);
        if payload.capacity() > KEPT_PAYLOAD {
            payload = Vec::new();
        }
    }
    Ok(())
}
