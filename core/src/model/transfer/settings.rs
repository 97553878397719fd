//! Backup and restore settings from the spec. They reference Secrets by name and never hold their
//! contents.

use std::collections::BTreeSet;
use std::fmt;

use k8s_openapi::api::core::v1::ResourceRequirements;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::guards::{LOGIN_ADVICE, RestoreGuards};
use super::import::Follow;
use super::key_filter::KeyFilter;
use super::storage::{RequiredSecret, SecretUse, Storage, secret_keys};
use crate::model::ids::Moment;

/// The alias for the newest backup.
pub const LATEST: &str = "latest";

/// `spec.backup`.
#[derive(Clone, PartialEq, Debug)]
pub struct BackupSettings {
    /// Where backups are kept.
    pub storage: Storage,
    /// A cron expression in UTC. It may be invalid, because a bad schedule must not block cluster
    /// repairs.
    pub schedule: Option<String>,
    /// The retention policy.
    pub keep: Retention,
    /// Whether backups are verified without a request.
    pub verifies: bool,
    /// Whether all shards are captured at the same point in time.
    pub consistency: Consistency,
    /// Whether a shard that has lost all copies is loaded from the newest backup.
    pub refills: bool,
    /// The journal's segment interval in milliseconds; `None` without `spec.backup.continuous`.
    pub journal_interval_ms: Option<u32>,
    /// The Pod that makes a backup or refills a shard.
    pub pod: PodSettings,
}

/// `spec.restore`, or the default for a cluster with a continuous backup.
#[derive(Clone, PartialEq, Debug)]
pub struct RestoreSettings {
    /// A [`Work::Restore`], a [`Work::LoadFiles`] or a [`Work::Import`].
    pub work: Work,
    /// Whether an import keeps applying its source's writes.
    pub follow: Follow,
    /// The Pod that loads the data.
    pub pod: PodSettings,
    /// What the load refuses.
    pub guards: RestoreGuards,
}

impl RestoreSettings {
    /// Whether this is the default, rather than `spec.restore`.
    pub fn is_implied(&self) -> bool {
        self.work.seeks_predecessor()
    }

    /// Returns why the load must not start, if the spec alone shows that.
    pub fn refusal(&self) -> Option<String> {
        let Work::Import(server) = &self.work else { return None };
        (server.secret.is_some() && self.guards.refuses_protected)
            .then(|| format!("the data in {} requires a login, {LOGIN_ADVICE}", server.address))
    }
}

/// The kinds of transfer Pods.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum TransferKind {
    /// Creates or verifies a backup, or checks whether the cluster can be rewound to an earlier time.
    Backup,
    /// Loads data into closed shards from a backup, RDB files or a server.
    Restore,
    /// Records the journal.
    Journal(JournalTurn),
}

/// Which of two names a journal Pod has. Journal Pods alternate between them, because each Pod keeps running until
/// its successor has taken over.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum JournalTurn {
    /// The first name.
    A,
    /// The second name.
    B,
}

impl JournalTurn {
    /// Both Pod names.
    pub const ALL: [Self; 2] = [Self::A, Self::B];
}

impl TransferKind {
    /// Returns the value of the Pod's component label.
    pub fn component(self) -> &'static str {
        match self {
            Self::Backup => "backup",
            Self::Restore => "restore",
            Self::Journal(_) => "journal",
        }
    }
}

impl fmt::Display for TransferKind {
    /// Writes the Pod name suffix.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Backup | Self::Restore => self.component(),
            Self::Journal(JournalTurn::A) => "journal-a",
            Self::Journal(JournalTurn::B) => "journal-b",
        })
    }
}

/// What a transfer does.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum Work {
    /// Writes a backup and deletes expired backups.
    Backup {
        /// The destination.
        storage: Storage,
        /// The retention policy.
        keep: Retention,
        /// Whether all shards are captured at the same point in time.
        consistency: Consistency,
    },
    /// Verifies a backup by reading all of it.
    Verify {
        /// Where the backup is stored.
        storage: Storage,
        /// The backup name, or [`LATEST`] for the newest backup in the directory.
        name: String,
    },
    /// Checks that the running shards can be rewound to a point in time, and that the rewind could be
    /// undone. Changes nothing.
    CheckRewind {
        /// Where the backups are.
        storage: Storage,
        /// The time to rewind to.
        to: Moment,
    },
    /// Loads a backup.
    Restore {
        /// Where the backup is stored.
        storage: Storage,
        /// Which backup to load.
        choice: BackupChoice,
        /// Whether a missing backup is tolerated. The shards are then opened to clients without any data.
        may_be_missing: bool,
    },
    /// Loads RDB files.
    LoadFiles(RdbFiles),
    /// Loads the data of a running server.
    Import(Server),
    /// Records the replication streams until another Pod takes over.
    Journal {
        /// The destination.
        storage: Storage,
        /// The segment interval, in milliseconds.
        interval_ms: u32,
        /// Which of the two journal Pod names is used.
        turn: JournalTurn,
    },
}

impl Work {
    /// Returns the kind of Pod that does this work.
    pub fn kind(&self) -> TransferKind {
        match self {
            Self::Backup { .. } | Self::Verify { .. } | Self::CheckRewind { .. } => TransferKind::Backup,
            Self::Restore { .. } | Self::LoadFiles(_) | Self::Import(_) => TransferKind::Restore,
            Self::Journal { turn, .. } => TransferKind::Journal(*turn),
        }
    }

    /// Whether this is the restore of [`BackupChoice::Predecessor`].
    pub fn seeks_predecessor(&self) -> bool {
        matches!(self, Self::Restore { choice: BackupChoice::Predecessor, .. })
    }

    /// Returns the Secrets that the Pod mounts.
    pub fn secrets(&self) -> Vec<RequiredSecret<'_>> {
        match self {
            Self::Import(server) => server.secrets(),
            other => other.storage().map_or_default(Storage::secrets),
        }
    }

    /// Returns the storage that this work uses, if any.
    pub fn storage(&self) -> Option<&Storage> {
        match self {
            Self::Backup { storage, .. }
            | Self::Verify { storage, .. }
            | Self::CheckRewind { storage, .. }
            | Self::Restore { storage, .. }
            | Self::LoadFiles(RdbFiles { storage, .. })
            | Self::Journal { storage, .. } => Some(storage),
            Self::Import(_) => None,
        }
    }
}

/// User-configurable settings for a transfer Pod.
#[derive(Clone, PartialEq, Debug, Default, Serialize)]
pub struct PodSettings {
    /// The Pod's `ServiceAccount`; `None` means `default`, without a token.
    pub service_account: Option<String>,
    /// The Pod's requests and limits; `None` means the defaults.
    pub resources: Option<ResourceRequirements>,
}

/// The retention policy. A backup is deleted once it exceeds both limits, unless it is pinned or *held*. The last
/// backup before a data loss is held until the user releases it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Retention {
    /// How many recent backups to keep; at least 1.
    pub last: u32,
    /// Backups up to this many days old are always kept.
    pub days: u32,
    /// The names of backups that are never deleted.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub pinned: BTreeSet<String>,
    /// The names of held backups that the user has released.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub released: BTreeSet<String>,
    /// The backup to fall back on if later ones turn out to be damaged. It is kept unless it is released.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_good: Option<String>,
}

impl Retention {
    /// Creates a policy with no pinned or released backups.
    pub fn new(last: u32, days: u32) -> Self {
        Self { last, days, pinned: BTreeSet::new(), released: BTreeSet::new(), last_good: None }
    }

    /// Whether this backup is kept whatever its age.
    pub fn spares(&self, name: &str) -> bool {
        self.pinned.contains(name)
            || (self.last_good.as_deref() == Some(name) && !self.released.contains(name))
    }
}

/// Snapshot consistency across shards.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Consistency {
    /// Shards are snapshotted independently.
    #[default]
    Shard,
    /// All shards at the same instant.
    Cluster,
}

/// Which backup is restored.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum BackupChoice {
    /// The backup with this name.
    Named(String),
    /// The backup with this name, and its journal up to the last write.
    NamedWithJournal(String),
    /// The newest backup, provided that it is unambiguous and comes from a cluster with the same name.
    Latest,
    /// Like `Latest`, but accepts a backup from any cluster. Used when `spec.restore` names an explicit path that
    /// this cluster does not back up to.
    LatestOfAny,
    /// Like `Latest`, for a cluster that has not asked for a restore. The backup must also come from this Kubernetes
    /// cluster, and its journal must have stopped.
    Predecessor,
    /// This cluster's newest intact backup (matched by UID), falling back to the backup that it was
    /// restored from.
    LatestOwn,
    /// A point-in-time restore to this time. The inner choice selects the backups that the journal may be replayed
    /// onto.
    At(Moment, Box<BackupChoice>),
}

impl BackupChoice {
    /// Returns the backup that the choice names, if any.
    pub fn name(&self) -> Option<&str> {
        match self {
            Self::Named(name) | Self::NamedWithJournal(name) => Some(name),
            Self::At(_, inner) => inner.name(),
            Self::Latest | Self::LatestOfAny | Self::Predecessor | Self::LatestOwn => None,
        }
    }
}

/// The RDB files to load.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RdbFiles {
    /// The directory that holds the files. An empty path means the root of the bucket or volume.
    pub storage: Storage,
    /// File paths within the directory. The last path component is a glob pattern.
    pub patterns: Vec<String>,
    /// Which keys are loaded.
    pub filter: KeyFilter,
}

/// The source of an import: a standalone server, any node in a cluster, or a Sentinel.
///
/// A running import restarts if this struct's JSON changes, so new fields must be omitted when they
/// have their default value.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Server {
    /// `HOST:PORT`.
    pub address: String,
    /// The Secret with the credentials.
    pub secret: Option<String>,
    /// Whether the server expects TLS.
    pub tls: bool,
    /// The Secret with the server's CA; `None` means the public CAs.
    pub ca_secret: Option<String>,
    /// The name under which a Sentinel monitors the primary; `None` if it monitors only one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub master_name: Option<String>,
    /// Alternative names for `PSYNC`, for servers that have renamed it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub psync_commands: Vec<String>,
    /// Which keys are loaded.
    #[serde(default, skip_serializing_if = "KeyFilter::includes_all")]
    pub filter: KeyFilter,
}

impl Server {
    fn secrets(&self) -> Vec<RequiredSecret<'_>> {
        let all: [(_, _, &[&[&str]]); 2] = [
            (&self.secret, SecretUse::Login, &[&["password", "sentinel-password"]]),
            (&self.ca_secret, SecretUse::Authority, &[&[secret_keys::CA]]),
        ];
        all.into_iter()
            .filter_map(|(name, purpose, keys)| {
                Some(RequiredSecret { name: name.as_deref()?, purpose, keys })
            })
            .collect()
    }
}
