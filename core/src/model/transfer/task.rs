//! What the operator tells the Pod of a transfer, and the progress that the Pod shows, as JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::import::{Findings, ImportReport};
use super::journal::SegmentId;
use super::origin::Origin;
use super::records::LastRun;
use super::settings::Work;
use crate::model::ids::{ClusterKey, Fingerprint, Moment, NodeId, WorkerName};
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
    /// Where the present data of the cluster comes from.
    #[serde(default)]
    pub origin: Origin,
    /// The settings of modules in `spec.config` that are numbers. Such a limit also applies to the values
    /// that are loaded. Other values are left out, since they may be passwords.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub module_limits: BTreeMap<String, String>,
    /// What a backup or a refill has to know of the journal; `None` if the cluster has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub journal: Option<JournalLink>,
    /// What earlier Pods of an import have found, if this one has to follow the source until a cutover.
    /// `None` means one snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub following: Option<Findings>,
    /// What to do.
    pub work: Work,
    /// Why and when the Pod was created.
    pub order: Order,
}

/// The journal of a cluster, as the operator knows it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct JournalLink {
    /// Whether it has asked for this backup, between those of a schedule.
    pub is_extra: bool,
    /// A time that it has reached. If the storage has less, its last segments are missing.
    pub stored_until: Option<Moment>,
    /// A segment that it has stored.
    pub last_segment: Option<SegmentId>,
    /// Identifies the storage and the keys of this Pod; see [`Terms::storage`](super::journal::Terms::storage).
    pub storage: Fingerprint,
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
    /// The value of the annotation that requests this work: a backup, or a verification.
    pub request: Option<String>,
    /// The time of the pass.
    pub at: Moment,
    /// The workers that were not responding, which the Pod avoids.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub avoided_workers: BTreeSet<WorkerName>,
    /// The backup that a refill must find, if it reads another storage than the recorded one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub required_backup: Option<String>,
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

/// How far a transfer is.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TransferProgress {
    /// What it does now.
    pub phase: TransferPhase,
    /// The keys that are done in this phase.
    pub done: u64,
    /// The keys of this phase, as estimated at its start.
    pub total: u64,
    /// The bytes of writes that an import has not applied yet, while it follows. `None` unless that was
    /// measured in the last seconds.
    pub lag_bytes: Option<u64>,
    /// The state of an import that is to follow its source, from its first key on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub import: Option<ImportReport>,
}

impl TransferProgress {
    /// Whether all checks have passed, and keys are on their way.
    pub fn is_loading(&self) -> bool {
        matches!(self.phase, TransferPhase::Copying | TransferPhase::Replaying | TransferPhase::Following)
    }
}

/// What a transfer does at the moment.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum TransferPhase {
    /// It connects to the nodes and to the storage or server.
    #[default]
    Preparing,
    /// It reads a whole backup to check it.
    Verifying,
    /// It copies keys.
    Copying,
    /// It replays a journal, and counts segments instead of keys.
    Replaying,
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
    fingerprint_of(&owners.collect::<BTreeMap<_, _>>())
}
