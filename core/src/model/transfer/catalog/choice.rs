//! Decides which backup is restored.

use serde_json::json;

use super::{Backup, Catalog};
use crate::model::ids::ClusterKey;
use crate::model::quantity::format_count;
use crate::model::transfer::origin::{LineageCause, Origin};

/// The maximum number of backups listed in an error message.
const MAX_LISTED: usize = 4;
/// The suggested fix when `latest` cannot be resolved.
const NAME_BACKUP_HINT: &str = "set spec.restore.backup.name to the backup that you want";

impl Catalog {
    /// Returns the backup that the name `latest` refers to, or `None` if the directory has no backups. Unless
    /// `may_be_foreign` is set, the backup must come from a cluster with the same namespace and name.
    ///
    /// # Errors
    /// Fails with a list of candidates if the user has to choose.
    pub fn latest(&self, cluster: &ClusterKey, may_be_foreign: bool) -> Result<Option<&Backup>, String> {
        let mut candidates = self.open_lineage_ends();
        if candidates.is_empty() {
            candidates = self.lineage_ends();
        }
        let candidate_list = || {
            let list = self.describe_candidates(&candidates, cluster);
            match candidates.first().filter(|newest| newest.journal.is_some()) {
                Some(newest) => format!("{list}; {}", replay_advice(cluster, &newest.name)),
                None => list,
            }
        };
        let may_affect_choice =
            |name: &str| candidates.first().is_none_or(|newest| may_take_precedence(name, newest));
        if let Some((name, error)) = self.unreadable.iter().rfind(|(name, _)| may_affect_choice(name)) {
            let others =
                if candidates.is_empty() { String::new() } else { format!(", such as {}", candidate_list()) };
            return Err(format!(
                "backup {name} cannot be read ({error}); delete its directory, or {NAME_BACKUP_HINT}{others}"
            ));
        }
        match candidates[..] {
            [] => Ok(None),
            [only] if may_be_foreign || only.is_from_cluster_named(cluster) => Ok(Some(only)),
            [_] => Err(format!(
                "the newest backup belongs to another cluster; {NAME_BACKUP_HINT}, or correct storage.path: {}",
                candidate_list()
            )),
            _ => Err(format!(
                "latest is ambiguous because the storage path contains several lineages; {NAME_BACKUP_HINT}: {}",
                candidate_list()
            )),
        }
    }

    fn describe_candidates(&self, candidates: &[&Backup], cluster: &ClusterKey) -> String {
        let describe = |end: &&Backup| {
            let source_cluster = if end.is_from_cluster_named(cluster) {
                String::new()
            } else {
                format!(", from {}", end.source_cluster())
            };
            let position = match self.cause_after(end) {
                Some(cause) => format!("the last before {}", cause.event()),
                None => "the newest".to_owned(),
            };
            format!("{} ({}, {position}{source_cluster})", end.name, format_count(end.keys, "key"))
        };
        let mut descriptions: Vec<String> = candidates.iter().take(MAX_LISTED).map(describe).collect();
        if candidates.len() > MAX_LISTED {
            descriptions.push(format!("and {} older ones", candidates.len() - MAX_LISTED));
        }
        descriptions.join(", ")
    }

    /// Returns a warning if the same cluster has newer backups than the backup named in the spec. The
    /// name may be left over from an earlier recovery.
    pub fn newer_backups_warning(&self, chosen: &Backup) -> Option<String> {
        let mut later = self.newest_first().take_while(|backup| backup.name != chosen.name);
        let newest = &later.find(|backup| backup.is_from_cluster_named(&chosen.cluster))?.name;
        Some(format!(
            "newer backups up to {newest} were skipped because spec.restore.backup.name specifies this one; \
             set that field back to latest for the next restore"
        ))
    }

    /// Returns the backups that can refill a lost shard, best first: the cluster's own backups, then
    /// the backup that it was restored from, then older backups in that lineage.
    pub fn refill_candidates(&self, cluster: &ClusterKey, origin: &Origin) -> Vec<&Backup> {
        let mut candidates: Vec<&Backup> =
            self.newest_first().filter(|backup| backup.is_made_by(cluster)).collect();
        let source = origin.source.as_ref().and_then(|name| self.find(name));
        if let Some(source) = source.filter(|source| !source.is_made_by(cluster)) {
            let up_to_source = self.newest_first().skip_while(|backup| backup.name != source.name);
            candidates.extend(up_to_source.filter(|backup| backup.lineage.id == source.lineage.id));
        }
        candidates
    }
}

/// Returns the command that restores a backup together with its journal.
fn replay_advice(cluster: &ClusterKey, backup: &str) -> String {
    let patch = json!({ "spec": { "restore": { "backup": { "name": backup, "replayJournal": true } } } });
    format!(
        "to include the writes in its journal, also set replayJournal: kubectl patch vkc {} -n {} --type=merge -p \
         '{patch}'",
        cluster.name, cluster.namespace
    )
}

/// Whether the unreadable backup `name` might be a better choice for `latest` than `newest`. This is the case if it
/// is newer, or if it is older than the lineage of `newest` and a data loss may have started that lineage. Names
/// sort by time, and a lineage's ID is the name of its first backup.
fn may_take_precedence(name: &str, newest: &Backup) -> bool {
    let may_follow_loss = !matches!(newest.lineage.cause, LineageCause::Restored | LineageCause::Unknown);
    name > newest.name.as_str() || (may_follow_loss && name < newest.lineage.id.as_str())
}
