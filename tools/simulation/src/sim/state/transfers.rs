//! The Pods of backups and restores, and the storage that they use.

use std::collections::BTreeMap;

use valkey_cluster_operator::model::balance::PerSlot;
use valkey_cluster_operator::model::transfer::catalog::Catalog;
use valkey_cluster_operator::model::transfer::{TransferKind, TransferPod, Transfers};
use valkey_cluster_operator::model::{Moment, Slots};

/// The data of a complete backup.
#[derive(Clone, Debug)]
pub(crate) struct Backup {
    /// The values of the clients' counters, by slot.
    pub counters: BTreeMap<u16, u64>,
    /// The memory that the keys of each slot need, in bytes.
    pub bytes: PerSlot,
    /// The slots of each shard.
    pub shards: Vec<Slots>,
}

/// The folder of the backups. It outlasts its clusters.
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
    /// The value of the annotation that requests a backup.
    pub request: Option<String>,
    /// The value of the annotation that requests a verification.
    pub verification: Option<String>,
    /// The counters that the last restore has loaded. A higher value is the write of a client.
    pub loaded: BTreeMap<u16, u64>,
    /// Whether the cluster was created from a backup that is not loaded yet.
    pub is_restore_owed: bool,
}

impl TransferWorld {
    /// Returns the place of the Pod of this kind.
    pub(crate) fn pod_mut(&mut self, kind: TransferKind) -> &mut Option<TransferPod> {
        match kind {
            TransferKind::Backup => &mut self.pods.backup,
            TransferKind::Restore => &mut self.pods.restore,
        }
    }
}
