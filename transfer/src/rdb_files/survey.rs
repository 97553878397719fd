//! Scans an RDB file before loading it, to validate it and determine its requirements.

use std::io::{BufRead, Write};

use valkey_cluster_core::model::balance::mul_div;
use valkey_cluster_core::model::slots::slot_of;
use valkey_cluster_core::model::{SLOTS, Slots, Version};
use valkey_cluster_core::plan::algorithms::restore_layout::SourceData;
use valkey_cluster_core::protocol::rdb::{Entry, Reader};

use crate::archive::sum_by_slot;
use crate::error::Result;
use crate::load::{KeyValidator, Requirements, Targets};
use crate::parallel::Stop;
use crate::progress::Progress;

/// Minimum memory overhead per key, in bytes.
const KEY_OVERHEAD: u64 = 32;
/// Caps the memory estimate at this multiple of the uncompressed file size plus key overhead. The estimate is the
/// memory usage that the server recorded in the file. That figure includes the server's buffers and backlog, which
/// can far exceed its dataset.
const MAX_EXPANSION: u64 = 10;

/// Statistics about the keys to load from one file.
pub(super) struct RdbFileStats {
    pub(super) keys: u64,
    pub(super) largest_value: u64,
    databases: u64,
    version: Option<Version>,
    /// Estimated memory usage per non-empty slot, in bytes.
    memory: Vec<(u16, u64)>,
}

impl RdbFileStats {
    pub(super) fn read<R: BufRead, W: Write>(
        reader: &mut Reader<R, W>,
        validator: &KeyValidator<'_>,
        targets: &Targets<'_>,
        (progress, stop): (&Progress, &Stop),
    ) -> Result<Self> {
        let mut this = Self { keys: 0, largest_value: 0, databases: 0, version: None, memory: Vec::new() };
        let (mut payload, mut sizes, mut all_keys) = (Vec::new(), vec![0; SLOTS.into()], 0);
        while let Some(entry) = reader.next_entry()? {
            stop.check()?;
            let Entry::Key(key) = entry else { continue };
            progress.add_keys(1);
            all_keys += 1;
            let start = reader.position();
            let Some(database) = validator.read_if_loadable(&key, reader, &mut payload, targets)? else {
                continue;
            };
            if let Some(size) = sizes.get_mut(usize::from(slot_of(&key.name))) {
                *size += KEY_OVERHEAD + key.name.len() as u64 + (reader.position() - start);
            }
            this.keys += 1;
            this.databases = this.databases.max(database.saturating_add(1));
            this.largest_value = this.largest_value.max(payload.len() as u64);
        }
        let min_memory = reader.position() + all_keys * KEY_OVERHEAD;
        let memory =
            reader.properties().used_memory.unwrap_or(0).clamp(min_memory, min_memory * MAX_EXPANSION);
        let used_slots = (0..).zip(sizes).filter(|(_, size)| *size > 0);
        this.memory = used_slots.map(|(slot, size)| (slot, mul_div(memory, size, min_memory))).collect();
        this.version = reader.properties().valkey_version;
        Ok(this)
    }
}

/// Returns the combined requirements of these files.
pub(super) fn load_requirements(surveys: &[RdbFileStats]) -> Requirements {
    Requirements {
        versions: surveys.iter().filter_map(|survey| Some((survey.version?, Slots::all()))).collect(),
        databases: surveys.iter().map(|survey| survey.databases).max().unwrap_or(0),
        data: SourceData {
            bytes: sum_by_slot(surveys.iter().flat_map(|survey| survey.memory.iter().copied())),
            largest_value: surveys.iter().map(|survey| survey.largest_value).max().unwrap_or(0),
            ..SourceData::default()
        },
    }
}
