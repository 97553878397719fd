//! The Pods of backups and restores, and the storage that they use.

use std::collections::{BTreeMap, BTreeSet};

use valkey_cluster_operator::model::balance::PerSlot;
use valkey_cluster_operator::model::transfer::catalog::Catalog;
use valkey_cluster_operator::model::transfer::journal::{Chunk, Header, Recorder, Snapshot};
use valkey_cluster_operator::model::transfer::{TransferKind, TransferPod, Transfers};
use valkey_cluster_operator::model::{Moment, PodUid, Slots};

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
}

/// The counters of a node, by slot.
pub(crate) type Counters = BTreeMap<u16, u64>;

/// The journal of the present cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct Journal {
    /// By replication id, the counters after each change. An index stands for an offset.
    pub streams: BTreeMap<String, Vec<Counters>>,
    /// The memory of the running Pod.
    pub process: Option<JournalProcess>,
    /// The headers of the stored segments.
    pub segments: Vec<Header>,
    /// The counters that `WAITAOF` would have confirmed.
    pub confirmed: Counters,
}

/// The memory of a Pod of the journal.
#[derive(Clone, Debug)]
pub(crate) struct JournalProcess {
    pub uid: PodUid,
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
    /// The number of clusters that were deleted. All have the same UID here, so this tells them apart.
    pub deleted_clusters: u32,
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
    /// The backups in the storage.
    pub folder: Folder,
    /// The journal.
    pub journal: Journal,
    /// The value of the annotation that requests a backup.
    pub request: Option<String>,
    /// The value of the annotation that requests a verification.
    pub verification: Option<String>,
    /// The counters that the last restore has loaded. A higher value is the write of a client.
    pub loaded: BTreeMap<u16, u64>,
    /// Whether the cluster was created from a backup that is not loaded yet.
    pub is_restore_owed: bool,
    /// Whether an application writes to the server that is imported.
    pub is_source_written: bool,
}

impl TransferWorld {
    /// Returns the place of the Pod of this kind.
    pub(crate) fn pod_mut(&mut self, kind: TransferKind) -> &mut Option<TransferPod> {
        match kind {
            TransferKind::Backup => &mut self.pods.backup,
            TransferKind::Restore => &mut self.pods.restore,
            TransferKind::Journal(turn) => &mut self.pods.journals[turn as usize],
        }
    }
}
