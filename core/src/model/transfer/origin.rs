//! Where the present data of a cluster comes from, as far as the status knows.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::model::ids::{Fingerprint, Moment};

/// The last events that have replaced or removed data. The default is a cluster without any.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Origin {
    /// Changes with each loss and each restore.
    pub mark: Fingerprint,
    /// What has happened. A loss counts before a restore.
    pub cause: LineageCause,
    /// When the last loss has happened.
    pub lost_at: Option<Moment>,
    /// The newest backup that the status had at that time.
    pub last_good: Option<String>,
    /// The backup that was loaded last, completely or not.
    pub source: Option<String>,
    /// The time up to which the journal of that backup was replayed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replayed_until: Option<Moment>,
}

/// How a lineage has begun. Manifests have these names.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub enum LineageCause {
    /// The cluster was created without data.
    #[default]
    StartedEmpty,
    /// The cluster was created with all data of a backup or a server.
    Restored,
    /// The cluster was created with a part of that data, or found no backup.
    RestoreIncomplete,
    /// A shard has lost all copies.
    ShardLost,
    /// A shard has lost its last writes.
    WritesLost,
    /// The operator has deleted all keys, as the spec asks.
    KeysPurged,
    /// Nearly all keys of a shard were gone for no known reason, as after `FLUSHALL`.
    KeysVanished,
    /// The cluster was rewound to an earlier time.
    Rewound,
    /// The release that has made the backup does not record a cause, or has recorded a new one.
    #[serde(other)]
    Unknown,
}

impl LineageCause {
    /// Returns the event as the words after "before" or "after".
    pub fn event(self) -> &'static str {
        match self {
            Self::StartedEmpty => "the cluster started without data",
            Self::Restored => "other data was restored",
            Self::RestoreIncomplete => "an incomplete restore",
            Self::ShardLost => "the loss of a shard",
            Self::WritesLost => "a loss of writes",
            Self::KeysPurged => "a purge",
            Self::KeysVanished => "most of a shard's keys disappeared",
            Self::Rewound => "a rewind",
            Self::Unknown => "the data was replaced",
        }
    }
}

impl fmt::Display for LineageCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}
