//! The Pods of backups and restores, and the storage that they use.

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
    /// The values of the clients' counters, by slot.
    pub counters: BTreeMap<u16, u64>,
    /// The memory that the keys of each slot need, in bytes.
    pub bytes: PerSlot,
    /// The slots of each shard.
    pub shards: Vec<Slots>,
    /// The place of each shard in its stream, if the cluster has a journal.
    pub snapshots: Vec<Snapshot>,
    /// The version of the key that it is encrypted with.
    pub key: u32,
}

/// The counters of a node, by slot.
pub(crate) type Counters = BTreeMap<u16, u64>;

/// The journal of the present cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct Journal {
    /// By replication id and offset, the counters after each change.
    pub streams: BTreeMap<String, BTreeMap<u64, Counters>>,
    /// By replication id and time, the offset of each primary.
    pub ends: BTreeMap<String, BTreeMap<Moment, u64>>,
    /// The memory of the running Pods.
    pub processes: BTreeMap<PodUid, JournalProcess>,
    /// The tick at which the grace period of each deleted Pod ends.
    pub grace_ends: BTreeMap<PodUid, i64>,
    /// The worker that the scheduler prefers.
    pub preferred_worker: Option<WorkerName>,
}

/// A stored segment.
#[derive(Clone, Debug)]
pub(crate) struct Segment {
    pub header: Header,
    /// The version of the key that it is encrypted with.
    pub key: u32,
}

/// The memory of a Pod of the journal.
#[derive(Clone, Debug)]
pub(crate) struct JournalProcess {
    pub worker: WorkerName,
    pub storage: Storage,
    /// The version of the key that it read when it started.
    pub key: u32,
    /// The oldest version that the Secret had then.
    pub oldest_key: u32,
    /// How the operator identifies its storage and keys.
    pub storage_id: Fingerprint,
    /// What it would tell the operator.
    pub report: Option<JournalReport>,
    pub recorder: Recorder,
    /// By replication id, the bytes that it has read since its last segment.
    pub chunks: BTreeMap<String, Chunk>,
    /// The replication ids of the primaries that it is connected to.
    pub linked: BTreeSet<String>,
}

/// The directory of the backups. It outlasts its clusters.
#[derive(Clone, Debug, Default)]
pub(crate) struct Folder {
    /// What the manifests say.
    pub catalog: Catalog,
    /// The data of each backup, by its name.
    pub data: BTreeMap<String, Backup>,
    /// The journal of the present cluster.
    pub segments: Vec<Segment>,
    /// The names of all backups that the present cluster has made, and when.
    pub made: Vec<(String, Moment)>,
}

/// The state of backups and restores.
#[derive(Clone, Debug, Default)]
pub(crate) struct TransferWorld {
    /// The Pods, as an observation shows them.
    pub pods: Transfers,
    /// The tick at which each Pod starts or ends.
    pub due: BTreeMap<TransferKind, i64>,
    /// The number of Pods that were created.
    pub created: u64,
    /// The content of each storage, by its path.
    pub folders: BTreeMap<String, Folder>,
    /// How often the storage path has changed.
    pub moves: u32,
    /// The version of the current encryption key.
    pub key: u32,
    /// The oldest version that the Secret still contains.
    pub oldest_key: u32,
    /// The `resourceVersion` of that Secret.
    pub key_secret_version: u32,
    /// The number of clusters that were deleted. All have the same UID here, so this tells them apart.
    pub deleted_clusters: u32,
    /// The journal.
    pub journal: Journal,
    /// The value of the annotation that requests a backup.
    pub request: Option<String>,
    /// The value of the annotation that requests a verification.
    pub verification: Option<String>,
    /// The value of the annotation that requests a rewind.
    pub rewind: Option<String>,
    /// The acknowledged counters when the last rewind began to load.
    pub discarded: Counters,
    /// The counters that the last restore has loaded. A higher value is the write of a client.
    pub loaded: BTreeMap<u16, u64>,
    /// Whether the cluster was created from a backup that is not loaded yet.
    pub is_restore_owed: bool,
    /// Whether an application writes to the server that is imported.
    pub is_source_written: bool,
}

impl TransferWorld {
    /// Returns the content of a storage.
    pub(crate) fn folder(&self, storage: &Storage) -> &Folder {
        static EMPTY: LazyLock<Folder> = LazyLock::new(Folder::default);
        self.folders.get(&storage.path).unwrap_or(&EMPTY)
    }

    pub(crate) fn folder_mut(&mut self, storage: &Storage) -> &mut Folder {
        self.folders.entry(storage.path.clone()).or_default()
    }

    /// Returns the place of the Pod of this kind.
    pub(crate) fn pod_mut(&mut self, kind: TransferKind) -> &mut Option<TransferPod> {
        match kind {
            TransferKind::Backup => &mut self.pods.backup,
            TransferKind::Restore => &mut self.pods.restore,
            TransferKind::Journal(turn) => &mut self.pods.journals[turn as usize],
        }
    }
}
