//! What manifests record about lineages. docs/reference/backup-format.md describes these fields, and
//! later releases read them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::model::ids::Fingerprint;
use crate::model::transfer::origin::LineageCause;

/// The history of data that a backup belongs to, and its place in the directory.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Lineage {
    /// The name of the first backup of the lineage.
    pub id: String,
    /// How the lineage has begun.
    pub cause: LineageCause,
    /// The mark of the [`Origin`](crate::model::transfer::Origin) of the data.
    pub origin: Fingerprint,
    /// One more than the highest number in the directory at the time. Unlike a name, it does not depend on
    /// a clock.
    pub sequence: u64,
    /// The sequence number of the first backup of the same cluster, which may have expired.
    #[serde(default)]
    pub first_sequence: u64,
}

impl Default for Lineage {
    /// Returns what stands for the lineage of a manifest without one.
    fn default() -> Self {
        Self {
            id: String::new(),
            cause: LineageCause::Unknown,
            origin: Fingerprint::default(),
            sequence: 0,
            first_sequence: 0,
        }
    }
}

/// The place of a backup in its directory. Later ones are greater.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Position {
    /// Its sequence number.
    pub sequence: u64,
    /// Its name.
    pub name: String,
}

/// The complete restore of a backup by a cluster of the same name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Continuation {
    /// The backup that was restored.
    pub from: Position,
    /// The sequence number of the first backup of the new cluster.
    pub by: u64,
}

/// What has become known about backups after they were made. A manifest never changes, so each new
/// one repeats all of this for the backups that still exist.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Ledger {
    /// The lineages of backups whose manifests have none or another one, by the names of the backups.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub assigned: BTreeMap<String, String>,
    /// For each lineage, the newest backup that a cluster of the same name has restored completely.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub continued: BTreeMap<String, Continuation>,
    /// For each lineage, the newest backup that a person has released.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub released: BTreeMap<String, Position>,
}

impl Ledger {
    /// Adds what another manifest knows. Entries only grow, so the order does not matter.
    pub fn merge(&mut self, other: Self) {
        raise_all(&mut self.assigned, other.assigned);
        raise_all(&mut self.continued, other.continued);
        raise_all(&mut self.released, other.released);
    }

    pub(super) fn mark_continued(&mut self, lineage: &str, from: Position, by: u64) {
        raise_all(&mut self.continued, [(lineage.to_owned(), Continuation { from, by })]);
    }

    pub(super) fn mark_released(&mut self, lineage: &str, at: Position) {
        raise_all(&mut self.released, [(lineage.to_owned(), at)]);
    }
}

fn raise_all<V: Ord>(map: &mut BTreeMap<String, V>, entries: impl IntoIterator<Item = (String, V)>) {
    for (key, value) in entries {
        if map.get(&key).is_none_or(|known| *known < value) {
            map.insert(key, value);
        }
    }
}
