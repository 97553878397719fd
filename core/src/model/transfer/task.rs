//! What the operator and the Pod of a transfer tell each other, as JSON.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::division::Division;
use super::records::LastRun;
use super::settings::Work;
use crate::model::ids::{ClusterKey, Fingerprint, Moment, NodeId};
use crate::model::slots::Slots;

/// Everything that the Pod of a transfer has to know, except secrets.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Task {
    /// The cluster.
    pub cluster: ClusterKey,
    /// The client addresses of some of its nodes.
    pub seeds: Vec<SocketAddr>,
    /// Whether they use TLS.
    pub tls: bool,
    /// The memory of the smallest member of the shards with these slots; `None` without limits.
    pub memory: Option<NodeMemory>,
    /// The slots to read or to load.
    pub slots: Slots,
    /// The number of shards to load, if other shards than these have the slots now. The Pod then
    /// only chooses a layout.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reshard_to: Option<u16>,
    /// What to do.
    pub work: Work,
    /// Why the Pod was created. Only the operator reads it.
    pub order: Order,
}

/// What a node may use, in bytes; see [`MemoryBudget`](crate::model::memory_budget::MemoryBudget).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeMemory {
    /// The limit of its container.
    pub limit: u64,
    /// Its `maxmemory`.
    pub data: u64,
    /// The writes that can wait for a replica.
    pub replica_buffer: u64,
}

/// The facts that a transfer was started for.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Order {
    /// Identifies the settings whose change makes the transfer useless.
    pub settings: Fingerprint,
    /// The generation of the spec.
    pub generation: i64,
    /// The value of the annotation that requests a backup.
    pub request: Option<String>,
    /// The time of the pass.
    pub at: Moment,
}

impl Order {
    /// Returns the record of a run that has ended now. `pod` is the UID of its Pod, and empty if
    /// that could not be created.
    pub fn ended(&self, pod: &str, has_failed: bool, before: Option<&LastRun>, now: Moment) -> LastRun {
        let earlier = before.filter(|run| run.generation == self.generation).map_or(0, |run| run.failures);
        let failures = if has_failed { earlier.saturating_add(1) } else { 0 };
        LastRun { pod: pod.to_owned(), ended: now, failures, generation: self.generation }
    }
}

/// How a transfer has ended: the termination message of its container, below 4 KiB.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum TransferResult {
    /// The backup is complete.
    BackedUp {
        /// The newest backups in the folder, this one first.
        recent: Vec<BackupEntry>,
        /// Why old backups could not be deleted.
        warning: Option<String>,
    },
    /// The data is loaded.
    Loaded(Loaded),
    /// The shards are empty, and are to be loaded after the slots of the task are divided like this.
    NeedsLayout(Division),
    /// It has failed, as the sentence says.
    Failed(String),
}

impl TransferResult {
    /// Returns the termination message. Sentences are cut, because the kubelet keeps only 4 KiB.
    pub fn into_message(mut self) -> String {
        const LONGEST: usize = 600;
        let sentence = match &mut self {
            Self::BackedUp { warning, .. } | Self::Loaded(Loaded { warning, .. }) => warning.as_mut(),
            Self::Failed(why) => Some(why),
            Self::NeedsLayout(_) => None,
        };
        if let Some(sentence) = sentence {
            *sentence = sentence.replace(char::is_control, " ");
            sentence.truncate(sentence.floor_char_boundary(LONGEST));
        }
        serde_json::to_string(&self).unwrap_or_default()
    }
}

/// A complete backup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupEntry {
    /// The name of its folder.
    pub name: String,
    /// When it was complete.
    pub finished_at: Moment,
    /// The number of its keys.
    pub keys: u64,
    /// Its size in the storage.
    pub bytes: u64,
}

/// A complete restore or import.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Loaded {
    /// The name of the backup or the address of the server; empty if there was no backup.
    pub source: String,
    /// The number of keys that the shards have.
    pub keys: u64,
    /// The primaries that have the data; see [`fingerprint_of_owners`].
    pub owners: Fingerprint,
    /// Why the shards may have fewer keys than users expect.
    pub warning: Option<String>,
}

/// How far a transfer is. No decision depends on it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TransferProgress {
    /// What it does now.
    pub phase: TransferPhase,
    /// The keys that are done in this phase.
    pub done: u64,
    /// The keys of this phase, as estimated at its start.
    pub total: u64,
    /// The bytes of writes that an import has not applied yet, while it follows.
    pub lag_bytes: u64,
}

impl TransferProgress {
    /// Whether all checks have passed, and keys are on their way.
    pub fn is_loading(&self) -> bool {
        matches!(self.phase, TransferPhase::Copying | TransferPhase::Following)
    }
}

/// What a transfer does at the moment.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum TransferPhase {
    /// It connects to the nodes and to the storage or server.
    #[default]
    Preparing,
    /// It reads a whole backup once, before the first key is loaded.
    Verifying,
    /// It copies keys.
    Copying,
    /// It applies the writes of its source.
    Following,
}

/// Returns 16 hexadecimal digits that change whenever the value does.
pub fn fingerprint_of(value: &impl Serialize) -> Fingerprint {
    let hash = Sha256::digest(serde_json::to_vec(value).unwrap_or_default());
    let start = hash.iter().take(8).fold(0_u64, |all, byte| all << 8 | u64::from(*byte));
    Fingerprint::new(format!("{start:016x}"))
}

/// Identifies primaries with their slots, in any order. A process never comes back under its id, so
/// that the same primaries still have what was loaded into them.
pub fn fingerprint_of_owners<'a>(owners: impl Iterator<Item = (&'a NodeId, &'a Slots)>) -> Fingerprint {
    fingerprint_of(&owners.collect::<std::collections::BTreeMap<_, _>>())
}
