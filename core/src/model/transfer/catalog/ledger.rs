//! Manifest metadata about [lineages](super). Later releases must be able to read these fields; see
//! docs/reference/backup-format.md.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::model::ids::Fingerprint;
use crate::model::transfer::origin::LineageCause;

/// A backup's lineage and its sequence number in the directory.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Lineage {
    /// The name of the first backup of the lineage.
    pub id: String,
    /// The event that started the lineage.
    pub cause: LineageCause,
    /// The fingerprint of the data's [`Origin`](crate::model::transfer::Origin), which changes with every data loss
    /// or restore.
    pub origin: Fingerprint,
    /// One more than the highest sequence number in the directory when the backup was made. Unlike the
    /// backup name, it does not depend on a clock.
    pub sequence: u64,
    /// The sequence number of the first backup that the same cluster made. That backup may since have expired.
    #[serde(default)]
    pub first_sequence: u64,
}

impl Default for Lineage {
    /// Returns the placeholder for manifests that record no lineage.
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

/// A backup's chronological sort key within its directory.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Position {
    /// The sequence number.
    pub sequence: u64,
    /// The backup name.
    pub name: String,
}

/// Records that a backup was fully restored into a new cluster with the same name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Continuation {
    /// The backup that was restored.
    pub from: Position,
    /// The sequence number of the new cluster's first backup.
    pub by: u64,
}

/// Facts learned about backups after they were made. Manifests are immutable, so each new manifest
/// carries the full ledger for all remaining backups.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Ledger {
    /// Maps backup names to lineage IDs, overriding manifests whose lineage is missing or outdated.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub assigned: BTreeMap<String, String>,
    /// For each lineage, the newest backup that a cluster of the same name has restored completely.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub continued: BTreeMap<String, Continuation>,
    /// For each lineage, the newest backup that the user has released, allowing it to expire even if it is the last
    /// of its lineage.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub released: BTreeMap<String, Position>,
}

impl Ledger {
    /// Merges another manifest's ledger. The greater value wins for each entry, so the merge order does
    /// not matter.
    pub fn merge(&mut self, other: Self) {
        merge_max(&mut self.assigned, other.assigned);
        merge_max(&mut self.continued, other.continued);
        merge_max(&mut self.released, other.released);
    }

    pub(super) fn mark_continued(&mut self, lineage: &str, from: Position, by: u64) {
        merge_max(&mut self.continued, [(lineage.to_owned(), Continuation { from, by })]);
    }

    pub(super) fn mark_released(&mut self, lineage: &str, at: Position) {
        merge_max(&mut self.released, [(lineage.to_owned(), at)]);
    }
}

fn merge_max<V: Ord>(map: &mut BTreeMap<String, V>, entries: impl IntoIterator<Item = (String, V)>) {
    for (key, value) in entries {
        if map.get(&key).is_none_or(|known| *known < value) {
            map.insert(key, value);
        }
    }
}
