//! The state of the backup and restore Pods and their storage.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use valkey_cluster_operator::model::balance::PerSlot;
use valkey_cluster_operator::model::transfer::catalog::Catalog;
use valkey_cluster_operator::model::transfer::journal::{Chunk, Header, JournalReport, Recorder, Snapshot};
use valkey_cluster_operator::model::transfer::{Storage, TransferKind, TransferPod, Transfers};
use valkey_cluster_operator::model::{Fingerprint, Moment, PodUid, Slots, WorkerName};

/// The data of a complete backup.
#[derive(Clone, Debug)]
pub(crate) struct Backup {
    /// The simulated data: one counter per slot, which clients increment.
    pub counters: BTreeMap<u16, u64>,
    /// The memory that the keys of each slot need, in bytes.
    pub bytes: PerSlot,
    /// The slots of each shard.
    pub shards: Vec<Slots>,
    /// Each shard's replication stream position, if the cluster has a journal.
    pub snapshots: Vec<Snapshot>,
    /// The encryption key version.
    pub key: u32,
}

/// A node's data: the value of each counter that clients increment, by slot.
pub(crate) type Counters = BTreeMap<u16, u64>;

/// The state of the current cluster's journal.
#[derive(Clone, Debug, Default)]
pub(crate) struct Journal {
    /// The counters after each change, keyed by replication ID and offset.
    pub streams: BTreeMap<String, BTreeMap<u64, Counters>>,
    /// The history of each primary's replication offset, keyed by replication ID and then by time.
    pub offset_history: BTreeMap<String, BTreeMap<Moment, u64>>,
    /// The in-memory state of the running journal Pods.
    pub processes: BTreeMap<PodUid, JournalProcess>,
    /// The tick at which the grace period of each deleted Pod ends.
    pub grace_ends: BTreeMap<PodUid, i64>,
    /// The worker that the scheduler prefers for new journal Pods.
    pub preferred_worker: Option<WorkerName>,
}

/// A stored segment of the journal, the log of writes that a continuous backup keeps.
#[derive(Clone, Debug)]
pub(crate) struct Segment {
    pub header: Header,
    /// The encryption key version.
    pub key: u32,
}

/// A journal Pod's in-memory state.
#[derive(Clone, Debug)]
pub(crate) struct JournalProcess {
    pub worker: WorkerName,
    pub started_at: Moment,
    pub storage: Storage,
    /// The encryption key version that the Pod read at startup.
    pub key: u32,
    /// The oldest key version in the Secret at startup.
    pub oldest_key: u32,
    /// The operator's fingerprint of the Pod's storage and keys.
    pub storage_id: Fingerprint,
    /// The Pod's latest report for the operator.
    pub report: Option<JournalReport>,
    /// The real journal code's state, which tracks the replication streams between segments.
    pub recorder: Recorder,
    /// The byte range read since the last segment, keyed by replication ID.
    pub chunks: BTreeMap<String, Chunk>,
    /// The replication IDs of the primaries that the Pod is connected to.
    pub linked: BTreeSet<String>,
}

/// A backup directory. It outlives the clusters that write to it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Folder {
    /// The catalog built from the backup manifests.
    pub catalog: Catalog,
    /// Each backup's data, keyed by name.
    pub data: BTreeMap<String, Backup>,
    /// The names of the damaged backups.
    pub damaged: BTreeSet<String>,
    /// The current cluster's journal segments.
    pub segments: Vec<Segment>,
    /// The name and time of every backup that the current cluster has made.
    pub backup_history: Vec<(String, Moment)>,
}

/// The state of backups and restores.
#[derive(Clone, Debug, Default)]
pub(crate) struct TransferWorld {
    /// The transfer Pods as the operator observes them.
    pub pods: Transfers,
    /// The tick of each Pod's next state change: its start if it is pending, or its end if it is running.
    pub next_change_at: BTreeMap<TransferKind, i64>,
    /// The number of Pods that were created.
    pub created: u64,
    /// The contents of each storage location, keyed by path.
    pub folders: BTreeMap<String, Folder>,
    /// Whether the storage is unreachable.
    pub is_storage_down: bool,
    /// How often the storage path has changed.
    pub storage_moves: u32,
    /// The version of the current encryption key.
    pub key: u32,
    /// The oldest key version that the encryption Secret still contains.
    pub oldest_key: u32,
    /// The encryption Secret's `resourceVersion`.
    pub key_secret_version: u32,
    /// The number of clusters deleted so far. Simulated clusters all have the same UID, so this tells
    /// them apart.
    pub deleted_clusters: u32,
    /// The state of the current cluster's journal.
    pub journal: Journal,
    /// The value of the annotation that requests a backup.
    pub request: Option<String>,
    /// The value of the annotation that requests a verification.
    pub verification: Option<String>,
    /// The value of the annotation that requests a rewind.
    pub rewind: Option<String>,
    /// The acknowledged counter values that the last rewind discarded.
    pub discarded_by_rewind: Counters,
    /// The counters loaded by the last restore. A higher value means that a client has written since.
    pub loaded: BTreeMap<u16, u64>,
    /// Whether the cluster was created from a backup that is not loaded yet.
    pub is_restore_pending: bool,
    /// Whether an application is still writing to the import source.
    pub source_has_writers: bool,
}

impl TransferWorld {
    /// Returns the contents of a storage location.
    pub(crate) fn folder(&self, storage: &Storage) -> &Folder {
        static EMPTY: LazyLock<Folder> = LazyLock::new(Folder::default);
        self.folders.get(&storage.path).unwrap_or(&EMPTY)
    }

    pub(crate) fn folder_mut(&mut self, storage: &Storage) -> &mut Folder {
        self.folders.entry(storage.path.clone()).or_default()
    }

    /// Returns the field that holds the Pod of this kind.
    pub(crate) fn pod_mut(&mut self, kind: TransferKind) -> &mut Option<TransferPod> {
        match kind {
            TransferKind::Backup => &mut self.pods.backup,
            TransferKind::Restore => &mut self.pods.restore,
            TransferKind::Journal(turn) => &mut self.pods.journals[turn as usize],
        }
    }
}
