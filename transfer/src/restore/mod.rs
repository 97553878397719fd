//! Chooses the backup of a restore or a refill, and says what is special about the choice.

mod run;

use valkey_cluster_core::model::transfer::catalog::Catalog;
use valkey_cluster_core::model::transfer::{BackupChoice, Loaded, Task};

use self::run::ClosedShards;
use crate::archive::{Archive, BackupName};
use crate::error::{Error, Result};
use crate::node::Access;
use crate::progress::Progress;

/// How many names the error about a missing backup has.
const SUGGESTED: usize = 5;

/// Replaces the keys in the slots of the task with those of a backup. No key is loaded before the
/// whole backup was read once and found to fit.
///
/// # Errors
/// If the backup is missing, damaged or in doubt, if the nodes cannot take it or need another slot
/// layout for it, or if one fails over four times.
pub fn restore(
    task: &Task,
    access: &Access,
    archive: &Archive,
    (choice, may_be_missing): (&BackupChoice, bool),
    progress: &Progress,
) -> Result<Loaded> {
    let (shards, catalog) = (ClosedShards { task, access, archive, progress }, archive.catalog()?);
    let loaded = match choice {
        BackupChoice::Named(name) => load_named(shards, &catalog, name),
        BackupChoice::Latest => load_latest(shards, &catalog, false),
        BackupChoice::LatestOfAny => load_latest(shards, &catalog, true),
        BackupChoice::LatestOwn => refill(shards, &catalog),
    };
    match loaded {
        Ok(Some(loaded)) => Ok(loaded),
        Ok(None) if may_be_missing => shards.start_empty(),
        Ok(None) => Err(Error::Refused(format!(
            "{} has no backup; correct storage.path, or set ifMissing to StartEmpty",
            archive.folder
        ))),
        Err(Error::Damaged(why)) => Err(Error::Refused(format!(
            "{why}; repair the backup, or name another one in spec.restore.backup.name"
        ))),
        Err(error) => Err(error),
    }
}

/// Returns `None` if the folder has no backup at all. A wrong name must not pass for a first start.
fn load_named(shards: ClosedShards<'_>, catalog: &Catalog, name: &str) -> Result<Option<Loaded>> {
    if let Some(why) = catalog.unreadable().get(name) {
        return Err(Error::Damaged(format!("backup {name} cannot be read ({why})")));
    }
    let Some(backup) = catalog.find(name) else {
        let all = catalog.newest_first().map(|backup| &backup.name).chain(catalog.unreadable().keys());
        let others: Vec<&str> = all.take(SUGGESTED).map(String::as_str).collect();
        if others.is_empty() {
            return Ok(None);
        }
        let folder = &shards.archive.folder;
        return Err(Error::Refused(format!(
            "{folder} has no backup {name}; the newest are {}",
            others.join(", ")
        )));
    };
    let mut loaded = shards.load(backup)?;
    if let Some(warning) = catalog.passed_over(backup) {
        loaded.warn(&warning);
    }
    Ok(Some(loaded))
}

fn load_latest(shards: ClosedShards<'_>, catalog: &Catalog, may_be_foreign: bool) -> Result<Option<Loaded>> {
    let backup = catalog.latest(&shards.task.cluster, may_be_foreign).map_err(Error::Refused)?;
    backup.map(|backup| shards.load(backup)).transpose()
}

/// Loads the newest backup of the cluster that is intact. Only a damage makes it take an older one: a
/// missing key or an outage can be mended, and the newer data is then still there.
fn refill(shards: ClosedShards<'_>, catalog: &Catalog) -> Result<Option<Loaded>> {
    let (cluster, candidates) =
        (&shards.task.cluster, catalog.refill_candidates(&shards.task.cluster, &shards.task.origin));
    let is_newer_own = |name: &str| {
        BackupName::parse(name).is_some_and(|name| name.is_of(&cluster.uid))
            && candidates.first().is_none_or(|best| name > best.name.as_str())
    };
    let unreadable = catalog.unreadable().iter().rfind(|(name, _)| is_newer_own(name));
    let mut damage = unreadable.map(|(name, why)| format!("backup {name} cannot be read: {why}"));
    for backup in &candidates {
        match shards.load(backup) {
            Ok(mut loaded) => {
                if let Some(why) = damage {
                    loaded.warn(&format!(
                        "the older backup {} was loaded, because a newer one is damaged ({why})",
                        backup.name
                    ));
                    loaded.is_complete = false;
                }
                return Ok(Some(loaded));
            }
            Err(Error::Damaged(why)) => {
                tracing::warn!(why, "trying an older backup");
                damage.get_or_insert(why);
            }
            Err(error) => return Err(error),
        }
    }
    match damage {
        None => Ok(None),
        Some(why) => Err(Error::Refused(format!(
            "no backup of this cluster is intact ({why}); repair one, or set spec.backup.onShardLoss to StartEmpty to \
             open the shard without its keys"
        ))),
    }
}
