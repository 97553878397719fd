//! `manifest.json`: what a backup consists of. Later releases read every field of it, and ignore
//! fields that they do not know.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use valkey_cluster_core::model::balance::{PerSlot, part_of};
use valkey_cluster_core::model::lost_writes::StreamPosition;
use valkey_cluster_core::model::transfer::Consistency;
use valkey_cluster_core::model::transfer::catalog::{Backup, Contents, Ledger, Lineage};
use valkey_cluster_core::model::transfer::journal::{Snapshot, Start};
use valkey_cluster_core::model::{ClusterKey, Moment, Slots};

use crate::error::{Error, Result};

/// The description of a complete backup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Manifest {
    /// The version of the format; see [`Manifest::FORMAT`].
    pub format: u32,
    /// The cluster that has made it.
    pub cluster: ClusterKey,
    /// When its first snapshot was requested.
    pub started_at: Timestamp,
    /// When its last part was stored.
    pub finished_at: Timestamp,
    /// What its shards have in common.
    pub consistency: Consistency,
    /// How its parts are encrypted, if they are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<Encryption>,
    /// The numeric settings of modules that the spec of the cluster had.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub module_settings: BTreeMap<String, String>,
    /// The history of data that it belongs to. The first releases wrote none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lineage: Option<Lineage>,
    /// What was known about the other backups in the directory.
    #[serde(default)]
    pub ledger: Ledger,
    /// Where its replay begins, if the cluster had a journal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub journal: Option<Start>,
    /// One snapshot for each shard. Together they have all slots.
    pub shards: Vec<ShardFile>,
}

/// The encryption of a backup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Encryption {
    /// Identifies the key without revealing it.
    pub key_id: String,
}

/// The snapshot of one shard. Sizes are in bytes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ShardFile {
    /// The name of its directory: the place of the shard in the order of the slots.
    pub shard: usize,
    /// The slots that it owns.
    pub slots: Slots,
    /// The partly migrated slots of other shards of which it has keys (format 2). If the owner has
    /// the same key, that one counts. Keys of any other slots are leftovers, and do not count.
    #[serde(default, skip_serializing_if = "Slots::is_empty")]
    pub imported_slots: Slots,
    /// The version of the node that has written it.
    pub server_version: String,
    /// The version of its RDB.
    pub rdb_version: u16,
    /// The replication id at the time of the snapshot.
    pub replication_id: String,
    /// The replication offset of the snapshot.
    pub offset: u64,
    /// Its files.
    #[serde(flatten)]
    pub stored: StoredParts,
    /// The number of its keys.
    pub keys: u64,
    /// The highest number of a database with keys, plus 1.
    pub databases: u64,
    /// The size of its largest value in the RDB.
    pub largest_value: u64,
    /// The memory that its keys took on the node.
    pub dataset_bytes: u64,
    /// The size of the names and values in each of its own and imported slots, in the RDB.
    pub slot_bytes: Vec<u64>,
    /// The names of the modules of the node.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub modules: BTreeSet<String>,
    /// The types of modules of which it has keys.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub module_types: BTreeSet<String>,
}

/// The files of one snapshot.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct StoredParts {
    /// Their number.
    pub parts: u64,
    /// Their size in bytes.
    pub bytes: u64,
    /// The SHA-256 of all of them in order, in hexadecimal digits.
    pub sha256: String,
    /// The salt of their key in hexadecimal digits, if they are encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub salt: Option<String>,
}

impl Manifest {
    /// The highest format that this release reads and writes.
    pub const FORMAT: u32 = 2;

    /// Returns the format for these snapshots. Earlier releases can read a backup unless they would
    /// leave out keys.
    pub(crate) fn lowest_format_for(shards: &[ShardFile]) -> u32 {
        if shards.iter().all(|shard| shard.imported_slots.is_empty()) { 1 } else { 2 }
    }

    pub(super) fn parse(json: &[u8]) -> Result<Self> {
        #[derive(Deserialize)]
        struct Versioned {
            format: u32,
        }
        let damaged = |why: &dyn std::fmt::Display| Error::Damaged(format!("its manifest is damaged: {why}"));
        let Versioned { format } = serde_json::from_slice(json).map_err(|error| damaged(&error))?;
        if format > Self::FORMAT {
            return Err(Error::Refused(format!(
                "it was written in format {format} by a newer release; upgrade the operator"
            )));
        }
        let manifest: Self = serde_json::from_slice(json).map_err(|error| damaged(&error))?;
        let slots = manifest.shards.iter().map(|shard| &shard.slots);
        let count: usize = slots.clone().map(|slots| usize::from(slots.len())).sum();
        let all = slots.fold(Slots::none(), |all, slots| all.or(slots));
        if !all.is_all() || count != usize::from(all.len()) {
            return Err(damaged(&"its shards do not cover every slot exactly once"));
        }
        Ok(manifest)
    }

    /// Returns its entry in the catalog. `stored_at` is the time of its file.
    pub(crate) fn as_backup(&self, name: String, stored_at: Moment) -> Backup {
        let sum = |of: fn(&ShardFile) -> u64| self.shards.iter().map(of).fold(0, u64::saturating_add);
        Backup {
            name,
            cluster: self.cluster.clone(),
            started_at: Moment(self.started_at.as_millisecond()),
            finished_at: Moment(self.finished_at.as_millisecond()),
            stored_at,
            keys: sum(|shard| shard.keys),
            bytes: sum(|shard| shard.stored.bytes),
            key_id: self.encryption.as_ref().map(|encryption| encryption.key_id.clone()),
            lineage: self.lineage.clone().unwrap_or_default(),
            journal: self.journal.clone(),
        }
    }

    /// Returns its shards, as far as a replay depends on them.
    pub(crate) fn snapshots(&self) -> Vec<Snapshot> {
        let snapshot = |file: &ShardFile| Snapshot {
            shard: file.shard,
            position: StreamPosition { id: file.replication_id.clone(), offset: file.offset },
            slots: file.slots.clone(),
            imported_slots: file.imported_slots.clone(),
        };
        self.shards.iter().map(snapshot).collect()
    }

    pub(crate) fn contents(&self) -> Contents {
        let sizes = self.shards.iter().flat_map(|file| {
            file.slots_with_keys().iter().zip(file.slot_bytes.iter().copied()).collect::<Vec<_>>()
        });
        Contents {
            shards: self.shards.iter().map(|file| (file.slots.clone(), file.keys)).collect(),
            bytes: sum_by_slot(sizes),
        }
    }
}

/// Adds up numbers by slot. A partly migrated slot has keys in two files.
pub(crate) fn sum_by_slot(numbers: impl Iterator<Item = (u16, u64)>) -> PerSlot {
    let mut sums: BTreeMap<u16, u64> = BTreeMap::new();
    for (slot, number) in numbers {
        let sum = sums.entry(slot).or_default();
        *sum = sum.saturating_add(number);
    }
    sums.into_iter().collect()
}

impl ShardFile {
    pub(crate) fn count_keys(files: &[&Self]) -> u64 {
        files.iter().map(|file| file.keys).fold(0, u64::saturating_add)
    }

    /// Returns the slots whose keys count.
    pub(crate) fn slots_with_keys(&self) -> Slots {
        self.slots.or(&self.imported_slots)
    }

    /// Estimates the memory that its keys need in each of these slots, in bytes.
    pub(crate) fn memory_by_slot(&self) -> Vec<(u16, u64)> {
        let all = self.slot_bytes.iter().copied().fold(0, u64::saturating_add);
        let memory = self.slot_bytes.iter().map(|bytes| part_of(self.dataset_bytes, *bytes, all));
        self.slots_with_keys().iter().zip(memory).collect()
    }
}
