//! The backups in one directory, by lineage: which one continues which, which are deleted, and which is
//! restored.
//!
//! A lineage is a series of backups of one cluster, between which no data was lost. Only within one
//! does a later backup replace an earlier one. A lineage is *open* until another cluster continues it
//! by a complete restore of its last backup, or a person releases it. The last backup of an open
//! lineage is never deleted, and `latest` needs exactly one open lineage.
//!
//! All of this is derived from the manifests, because the cluster is gone when it matters.

mod choice;
mod journal;
mod ledger;
mod retention;
mod succession;
mod unrecorded;

use std::collections::{BTreeMap, BTreeSet};

pub use ledger::{Continuation, Ledger, Lineage, Position};
pub use retention::Clocks;
pub use succession::Contents;

use super::journal::Start;
use super::origin::LineageCause;
use super::result::{BackupEntry, HeldBackup, HoldReason};
use crate::model::ids::{ClusterKey, Moment};

/// A complete backup, as its manifest describes it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Backup {
    /// The name of its directory.
    pub name: String,
    /// The cluster that has made it.
    pub cluster: ClusterKey,
    /// When it was begun, by the clock of its Pod.
    pub started_at: Moment,
    /// When it was complete, by the clock of its Pod.
    pub finished_at: Moment,
    /// When its manifest was written, by the clock of the storage.
    pub stored_at: Moment,
    /// The number of its keys.
    pub keys: u64,
    /// Its size in the storage, in bytes.
    pub bytes: u64,
    /// Identifies its encryption key, if it has one.
    pub key_id: Option<String>,
    /// Its lineage. That of a manifest without one has the sequence number 0.
    pub lineage: Lineage,
    /// Where its replay begins, if the cluster had a journal.
    pub journal: Option<Start>,
}

impl Backup {
    /// Returns its place among the backups of its directory.
    pub fn position(&self) -> Position {
        Position { sequence: self.lineage.sequence, name: self.name.clone() }
    }

    /// Returns what the status of this cluster says about it.
    pub fn entry(&self, reader: &ClusterKey) -> BackupEntry {
        BackupEntry {
            name: self.name.clone(),
            finished_at: self.finished_at,
            keys: self.keys,
            bytes: self.bytes,
            cluster: (!self.has_name_of(reader)).then(|| self.maker()),
        }
    }

    /// Returns `NAMESPACE/NAME` of its cluster.
    fn maker(&self) -> String {
        format!("{}/{}", self.cluster.namespace, self.cluster.name)
    }

    /// Whether this very cluster has made it.
    pub fn is_made_by(&self, cluster: &ClusterKey) -> bool {
        self.cluster.uid == cluster.uid
    }

    /// Whether this cluster has made it, or another one with its namespace and name.
    pub fn has_name_of(&self, cluster: &ClusterKey) -> bool {
        self.cluster.namespace == cluster.namespace && self.cluster.name == cluster.name
    }

    /// Whether its manifest has a lineage. Those of the first releases have none.
    fn is_recorded(&self) -> bool {
        self.lineage.sequence > 0
    }
}

/// All backups of a directory.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Catalog {
    /// The oldest first.
    backups: Vec<Backup>,
    ledger: Ledger,
    /// Why the manifests of further backups cannot be read, by their names.
    unreadable: BTreeMap<String, String>,
}

impl Catalog {
    /// Orders the backups of a directory. `ledger` is the union of those in their manifests.
    pub fn new(backups: Vec<Backup>, ledger: Ledger, unreadable: BTreeMap<String, String>) -> Self {
        let mut catalog = Self { backups, ledger, unreadable };
        catalog.number_backups_of_rollback();
        catalog.backups.sort_by_cached_key(Backup::position);
        for backup in &mut catalog.backups {
            if let Some(id) = catalog.ledger.assigned.get(&backup.name) {
                backup.lineage.id.clone_from(id);
            }
        }
        catalog.assign_unrecorded_backups();
        catalog
    }

    /// Returns all backups, the newest first.
    pub fn newest_first(&self) -> impl DoubleEndedIterator<Item = &Backup> {
        self.backups.iter().rev()
    }

    /// Returns the backup of this name.
    pub fn find(&self, name: &str) -> Option<&Backup> {
        self.backups.iter().find(|backup| backup.name == name)
    }

    /// Returns why the manifests of further backups cannot be read, by their names.
    pub fn unreadable(&self) -> &BTreeMap<String, String> {
        &self.unreadable
    }

    /// Removes a backup that was deleted.
    pub fn remove(&mut self, name: &str) {
        self.backups.retain(|backup| backup.name != name);
    }

    /// Returns the backups that wait for a release, the newest first: the last ones of the open lineages
    /// besides the present one of this cluster. One of its own waits even if another cluster has
    /// continued it.
    pub fn held(&self, cluster: &ClusterKey) -> Vec<HeldBackup> {
        let present = self.newest_of(cluster);
        let waits =
            |end: &&Backup| !self.is_released(end) && (end.is_made_by(cluster) || !self.is_continued(end));
        let others = self.ends().into_iter().filter(waits).filter(|end| Some(*end) != present);
        others
            .map(|end| HeldBackup { backup: end.entry(cluster), reason: self.why_held(end, cluster) })
            .collect()
    }

    fn why_held(&self, end: &Backup, cluster: &ClusterKey) -> HoldReason {
        let is_before_end = |own: &Backup| {
            own.position() < end.position() || own.lineage.first_sequence < end.lineage.sequence
        };
        let is_rival = !end.is_made_by(cluster)
            && self.backups.iter().find(|backup| backup.is_made_by(cluster)).is_some_and(is_before_end);
        if is_rival || !end.has_name_of(cluster) {
            return HoldReason::OtherCluster;
        }
        HoldReason::Before(self.cause_after(end).unwrap_or(LineageCause::Unknown))
    }

    /// Returns how the next lineage of a cluster of the same name has begun, if there is one.
    fn cause_after(&self, end: &Backup) -> Option<LineageCause> {
        // The manifest of a backup that was running during a loss knows nothing of it.
        let has_missed_it =
            |backup: &Backup| backup.is_recorded() && self.ledger.assigned.contains_key(&backup.name);
        let mut later = self.backups.iter().skip_while(|backup| backup.name != end.name).skip(1);
        let next = later.find(|next| next.has_name_of(&end.cluster) && !has_missed_it(next))?;
        let last = self.newest_first().find(|last| last.lineage.id == next.lineage.id)?;
        Some(last.lineage.cause)
    }

    fn newest_of(&self, cluster: &ClusterKey) -> Option<&Backup> {
        self.newest_first().find(|backup| backup.is_made_by(cluster))
    }

    /// Returns the last backup of each lineage, the newest first.
    fn ends(&self) -> Vec<&Backup> {
        let mut seen = BTreeSet::new();
        self.newest_first().filter(|backup| seen.insert(&backup.lineage.id)).collect()
    }

    /// Returns the last backup of each open lineage, the newest first. A rewind closes the lineage before it, because
    /// the user has chosen the data.
    fn open_ends(&self) -> Vec<&Backup> {
        let mut ends = self.ends();
        ends.retain(|end| !self.is_continued(end) && !self.is_released(end));
        ends.retain(|end| self.cause_after(end) != Some(LineageCause::Rewound));
        ends
    }

    /// Whether a restore has continued the lineage that ends with this backup. If its cluster has made
    /// a backup since, that restore was a copy, and no successor.
    fn is_continued(&self, end: &Backup) -> bool {
        let Some(Continuation { from, by }) = self.ledger.continued.get(&end.lineage.id) else {
            return false;
        };
        let has_lived_on = self.newest_of(&end.cluster).is_some_and(|newest| newest.lineage.sequence > *by);
        *from >= end.position() && !has_lived_on
    }

    /// Whether a person has released the lineage that ends with this backup.
    fn is_released(&self, end: &Backup) -> bool {
        self.ledger.released.get(&end.lineage.id).is_some_and(|at| *at >= end.position())
    }
}
