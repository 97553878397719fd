//! What the spec says about backups and restores. It names Secrets, and never has their contents.

use std::collections::BTreeSet;
use std::fmt;

use k8s_openapi::api::core::v1::ResourceRequirements;
use serde::{Deserialize, Serialize};

use super::import::Follow;
use super::key_filter::KeyFilter;
use super::storage::{SecretNeed, SecretUse, Storage, secret_keys};
use crate::model::ids::Moment;

/// The name that stands for the newest backup.
pub const LATEST: &str = "latest";

/// `spec.backup`.
#[derive(Clone, PartialEq, Debug)]
pub struct BackupSettings {
    /// Where backups are kept.
    pub storage: Storage,
    /// A cron expression in UTC. It may be invalid: that must not stop the repairs of a cluster.
    pub schedule: Option<String>,
    /// Which backups stay.
    pub keep: Retention,
    /// What the shards of a backup have in common.
    pub consistency: Consistency,
    /// Whether a shard that has lost all copies is loaded from the newest backup.
    pub refills: bool,
    /// The milliseconds between two segments of the journal; `None` without `spec.backup.continuous`.
    pub journal_interval_ms: Option<u32>,
    /// The Pod that makes a backup or refills a shard.
    pub pod: PodSettings,
}

/// `spec.restore`.
#[derive(Clone, PartialEq, Debug)]
pub struct RestoreSettings {
    /// A [`Work::Restore`], a [`Work::LoadFiles`] or a [`Work::Import`].
    pub work: Work,
    /// Whether an import goes on applying the writes of its source.
    pub follow: Follow,
    /// The Pod that loads the data.
    pub pod: PodSettings,
}

/// The Pods that a cluster can have besides its members.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum TransferKind {
    /// It makes a backup, or verifies one.
    Backup,
    /// It loads data into closed shards, from a backup, from RDB files or from a server.
    Restore,
    /// It records the journal.
    Journal(Turn),
}

/// The Pods of the journal take turns with two names, because each runs until the next has taken over.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Turn {
    /// The first name.
    A,
    /// The second name.
    B,
}

impl Turn {
    /// Both turns.
    pub const ALL: [Self; 2] = [Self::A, Self::B];
}

impl TransferKind {
    /// Returns the word in the labels of the Pod.
    pub fn component(self) -> &'static str {
        match self {
            Self::Backup => "backup",
            Self::Restore => "restore",
            Self::Journal(_) => "journal",
        }
    }
}

impl fmt::Display for TransferKind {
    /// Writes the end of the name of the Pod.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Backup | Self::Restore => self.component(),
            Self::Journal(Turn::A) => "journal-a",
            Self::Journal(Turn::B) => "journal-b",
        })
    }
}

/// What a transfer does.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum Work {
    /// Writes a backup, and deletes those that are not kept.
    Backup {
        /// Where to.
        storage: Storage,
        /// Which backups stay.
        keep: Retention,
        /// What its shards have in common.
        consistency: Consistency,
    },
    /// Reads a whole backup, and changes nothing.
    Verify {
        /// Where it is.
        storage: Storage,
        /// Its name, or [`LATEST`] for the newest one in the directory.
        name: String,
    },
    /// Checks that a time can be restored into the running shards, and their current data afterwards. Changes nothing.
    CheckRewind {
        /// Where the backups are.
        storage: Storage,
        /// The time.
        to: Moment,
    },
    /// Loads a backup.
    Restore {
        /// Where from.
        storage: Storage,
        /// Which one.
        choice: BackupChoice,
        /// Whether the shards open empty if there is no such backup.
        may_be_missing: bool,
    },
    /// Loads RDB files.
    LoadFiles(RdbFiles),
    /// Loads the data of a running server.
    Import(Server),
    /// Records the replication streams until another Pod takes over.
    Journal {
        /// Where to.
        storage: Storage,
        /// The milliseconds between two segments.
        interval_ms: u32,
        /// Which name the Pod has.
        turn: Turn,
    },
}

impl Work {
    /// Returns the Pod that does it.
    pub fn kind(&self) -> TransferKind {
        match self {
            Self::Backup { .. } | Self::Verify { .. } | Self::CheckRewind { .. } => TransferKind::Backup,
            Self::Restore { .. } | Self::LoadFiles(_) | Self::Import(_) => TransferKind::Restore,
            Self::Journal { turn, .. } => TransferKind::Journal(*turn),
        }
    }

    /// Returns the Secrets that its Pod mounts.
    pub fn secrets(&self) -> Vec<SecretNeed<'_>> {
        match self {
            Self::Import(server) => server.secrets(),
            other => other.storage().map(Storage::secrets).unwrap_or_default(),
        }
    }

    /// Returns the storage that it uses, if any.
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

/// What users can set on the Pod of a transfer.
#[derive(Clone, PartialEq, Debug, Default, Serialize)]
pub struct PodSettings {
    /// Its `ServiceAccount`; `None` means `default`, without a token.
    pub service_account: Option<String>,
    /// Its requests and limits; `None` means the defaults.
    pub resources: Option<ResourceRequirements>,
}

/// Which backups stay. One is deleted when it is beyond both limits, unless it is pinned or held.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Retention {
    /// The number of the newest backups; at least 1.
    pub last: u32,
    /// The age in days up to which all stay.
    pub days: u32,
    /// The names of backups that are never deleted.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub pinned: BTreeSet<String>,
    /// The names of held backups that a person has released.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub released: BTreeSet<String>,
}

impl Retention {
    /// Returns these limits, without a pinned or released backup.
    pub fn new(last: u32, days: u32) -> Self {
        Self { last, days, pinned: BTreeSet::new(), released: BTreeSet::new() }
    }
}

/// What the shards of a backup have in common.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Consistency {
    /// Each shard is of a moment of its own.
    Shard,
    /// All shards are of one moment.
    Cluster,
}

/// Which backup is restored.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum BackupChoice {
    /// The one of this name.
    Named(String),
    /// The newest one, if there is no doubt about it and a cluster of this name has made it.
    Latest,
    /// Like `Latest`, in a directory that the spec names only to read it. Any cluster may have made it.
    LatestOfAny,
    /// The newest intact one of this very cluster, or else the one that it was restored from.
    LatestOwn,
    /// The state at a time, from a backup among those that the other choice allows, and from its journal.
    At(Moment, Box<BackupChoice>),
}

/// The RDB files that are loaded.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RdbFiles {
    /// Their directory. Its path is empty for the top of the bucket or volume.
    pub storage: Storage,
    /// Their names in it. The part after the last slash is a pattern.
    pub patterns: Vec<String>,
    /// Which keys are loaded.
    pub filter: KeyFilter,
}

/// A server that is imported: a standalone one, any node of a cluster, or a Sentinel.
///
/// A running import begins again if this changes, so a new field is left out of the JSON while it has its default.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Server {
    /// `HOST:PORT`.
    pub address: String,
    /// The Secret with the login.
    pub secret: Option<String>,
    /// Whether it expects TLS.
    pub tls: bool,
    /// The Secret with its CA; `None` means the public CAs.
    pub ca_secret: Option<String>,
    /// The name under which a Sentinel monitors the primary; `None` if it monitors only one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub master_name: Option<String>,
    /// Other names of the command `PSYNC`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub psync_commands: Vec<String>,
    /// Which keys are loaded.
    #[serde(default, skip_serializing_if = "KeyFilter::takes_all")]
    pub filter: KeyFilter,
}

impl Server {
    fn secrets(&self) -> Vec<SecretNeed<'_>> {
        let all: [(_, _, &[&[&str]]); 2] = [
            (&self.secret, SecretUse::Login, &[&["password", "sentinel-password"]]),
            (&self.ca_secret, SecretUse::Authority, &[&[secret_keys::CA]]),
        ];
        all.into_iter()
            .filter_map(|(name, purpose, keys)| Some(SecretNeed { name: name.as_deref()?, purpose, keys }))
            .collect()
    }
}
