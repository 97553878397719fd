//! Computes recovery windows: the time spans to which a backup and the journal can restore the data.
//! Restores and the status share this code, so that they agree.

use std::collections::BTreeSet;

use valkey_cluster_core::model::ClusterKey;
use valkey_cluster_core::model::transfer::catalog::{Backup, Catalog};
use valkey_cluster_core::model::transfer::journal::Span;

use super::Archive;
use crate::error::{Error, Result};

impl Archive {
    /// Returns each backup of a cluster that has a recovery window, newest first.
    pub(crate) fn recovery_windows<'a>(
        &self,
        catalog: &'a Catalog,
        cluster: &ClusterKey,
    ) -> Result<Vec<(&'a Backup, Span)>> {
        let journal = self.cluster_journal(cluster);
        let timeline = journal.last_header(&journal.runs()?)?.0.unwrap_or_default().timeline;
        let needed = catalog.needed_segments(cluster, journal.trims()?);
        Ok(catalog
            .made_by(cluster)
            .filter_map(|backup| Some((backup, backup.window(&timeline, &needed)?)))
            .collect())
    }

    /// Returns the windows of earlier clusters with the same name, skipping any that the available keys
    /// cannot decrypt.
    pub(crate) fn predecessor_windows(&self, catalog: &Catalog, cluster: &ClusterKey) -> Result<Vec<Span>> {
        let predecessors: BTreeSet<&ClusterKey> = catalog
            .newest_first()
            .filter(|backup| {
                backup.journal.is_some()
                    && backup.is_from_cluster_named(cluster)
                    && !backup.is_made_by(cluster)
            })
            .map(|backup| &backup.cluster)
            .collect();
        let mut all_windows = Vec::new();
        for predecessor in predecessors {
            match self.recovery_windows(catalog, predecessor) {
                Ok(windows) => all_windows.extend(windows),
                Err(Error::UnknownKey(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(Span::union(
            all_windows.into_iter().filter(|(backup, _)| self.has_key_for(backup)).map(|(_, window)| window),
        ))
    }

    /// Whether the backup is unencrypted, or its key is available.
    pub(crate) fn has_key_for(&self, backup: &Backup) -> bool {
        backup.key_id.as_ref().is_none_or(|id| self.keys.as_ref().is_some_and(|keys| keys.has(id)))
    }
}
