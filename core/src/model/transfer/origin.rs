//! Where a cluster's current data came from, according to the status.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::model::ids::{Fingerprint, Moment};

/// The most recent events that replaced or removed data. The default means that there were none.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Origin {
    /// A fingerprint that changes with every data loss, restore, or repair of differing copies.
    pub mark: Fingerprint,
    /// The kind of event. A loss takes precedence over a restore.
    pub cause: LineageCause,
    /// The time of the last data loss.
    pub lost_at: Option<Moment>,
    /// The newest backup in the status at the time of the loss.
    pub last_good: Option<String>,
    /// The most recently restored backup, even if the restore was partial.
    pub source: Option<String>,
    /// The time up to which the journal of that backup was replayed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replayed_until: Option<Moment>,
}

/// The event that started a lineage. The variant names are stored in manifests.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub enum LineageCause {
    /// The cluster was created without data.
    #[default]
    StartedEmpty,
    /// The cluster was created by a complete restore or import.
    Restored,
    /// The cluster was created by a partial restore or import, or no backup was found.
    RestoreIncomplete,
    /// A shard lost all its copies.
    ShardLost,
    /// A shard lost its most recent writes.
    WritesLost,
    /// A shard lost data, and was refilled with every confirmed write.
    Refilled,
    /// The operator deleted all keys, as the spec requested.
    KeysPurged,
    /// Nearly all of a shard's keys disappeared for a reason unknown to the operator, such as
    /// `FLUSHALL`.
    KeysVanished,
    /// The cluster was rewound to an earlier time.
    Rewound,
    /// Replicas that differed from their primaries were replaced. Earlier backups may have been read from them.
    CopiesRepaired,
    /// The backup comes from an older release that recorded no cause, or from a newer release with an
    /// unrecognized cause.
    #[serde(other)]
    Unknown,
}

impl LineageCause {
    /// Whether the new lineage is the right one to restore, so that the one before it is no candidate for `latest`.
    pub fn supersedes_previous(self) -> bool {
        matches!(self, Self::Rewound | Self::Refilled | Self::CopiesRepaired)
    }

    /// Describes the event as a phrase that can follow "before" or "after".
    pub fn event(self) -> &'static str {
        match self {
            Self::StartedEmpty => "the cluster started without data",
            Self::Restored => "other data was restored",
            Self::RestoreIncomplete => "an incomplete restore",
            Self::ShardLost => "the loss of a shard",
            Self::WritesLost => "a loss of writes",
            Self::Refilled => "a refill",
            Self::KeysPurged => "a purge",
            Self::KeysVanished => "most of a shard's keys disappeared",
            Self::Rewound => "a rewind",
            Self::CopiesRepaired => "the repair of a replica that differed",
            Self::Unknown => "the data was replaced",
        }
    }
}

impl fmt::Display for LineageCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}
