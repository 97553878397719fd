//! Chooses the backup for a restore or a refill (reloading a shard that lost all its copies), and
//! reports any caveats about the choice.

mod dry_run;
mod leg_reader;
mod point_in_time;
mod predecessor;
mod replay;
mod requirements;
mod rewind;
mod run;
mod source;

use valkey_cluster_core::model::Moment;
use valkey_cluster_core::model::transfer::catalog::Backup;
use valkey_cluster_core::model::transfer::{BackupChoice, Loaded, Task};

use self::point_in_time::broken_journal;
use self::predecessor::wait_for_predecessor;
pub use self::rewind::check_rewind;
use self::run::ClosedShards;
use self::source::{ReplayExtent, Sources};
use crate::archive::{Archive, BackupName, SegmentCheck};
use crate::error::{Error, Result};
use crate::node::Access;
use crate::progress::Progress;

/// Maximum number of names to suggest when a backup is not found.
const MAX_SUGGESTIONS: usize = 5;

/// Replaces the keys in the task's slots from a backup and its journal. Nothing is loaded until both
/// have been verified and the backup is known to fit.
///
/// # Errors
/// Fails if the backup is missing, damaged or ambiguous, if the task's guards refuse it, if it does not fit the nodes or their slot
/// layout, or if failovers interrupt four attempts.
pub fn restore(
    task: &Task,
    access: &Access,
    archive: &Archive,
    (choice, may_be_missing): (&BackupChoice, bool),
    progress: &Progress,
) -> Result<Loaded> {
    progress.watch(&*archive.storage);
    if *choice == BackupChoice::Predecessor {
        wait_for_predecessor(task, archive)?;
    }
    let catalog = archive.catalog()?;
    let shards = ClosedShards { task, access, archive, catalog: &catalog, progress };
    let sources = Sources { task, archive, catalog: &catalog, check: SegmentCheck::Checksum, progress };
    check_rollback(sources, choice)?;
    let loaded = match choice {
        BackupChoice::Named(name) => load_named(shards, sources, name, false),
        BackupChoice::NamedWithJournal(name) => load_named(shards, sources, name, true),
        BackupChoice::Latest => load_latest(shards, sources, false),
        BackupChoice::LatestOfAny => load_latest(shards, sources, true),
        BackupChoice::Predecessor => load_predecessor(shards, sources),
        BackupChoice::LatestOwn => refill(shards, sources),
        BackupChoice::At(time, backup_choice) => load_time(shards, sources, *time, backup_choice).map(Some),
    };
    match loaded {
        Ok(Some(loaded)) => Ok(loaded),
        Ok(None) if may_be_missing => shards.start_empty(),
        Ok(None) if *choice == BackupChoice::LatestOwn => Err(Error::Refused(format!(
            "{} no longer has a backup of this cluster; put it back, or set spec.backup.onShardLoss to StartEmpty \
             to open the shard without its keys",
            archive.folder
        ))),
        Ok(None) => Err(Error::Refused(format!(
            "{} has no backup; correct storage.path, or set ifMissing to StartEmpty to start without data",
            archive.folder
        ))),
        Err(Error::Damaged(why)) => Err(Error::Refused(format!(
            "{why}; repair the backup, or specify another one in spec.restore.backup.name"
        ))),
        Err(error) => Err(error),
    }
}

/// Fails if the choice skips newer data without the confirmation that the task requires.
fn check_rollback(sources: Sources<'_>, choice: &BackupChoice) -> Result<()> {
    let Sources { task, catalog, .. } = sources;
    if let BackupChoice::At(time, backup_choice) = choice
        && task.guards.refuses_rollback
    {
        // Do not ask the user to confirm a time that cannot be restored.
        sources.backups_at(*time, backup_choice)?;
    }
    let has_later_journal = |backup: &Backup| journal_after(sources, backup).is_some();
    catalog.check_rollback(&task.cluster, choice, &task.guards, has_later_journal).map_err(Error::Refused)
}

/// Loads the data of the cluster that this one replaces.
fn load_predecessor(shards: ClosedShards<'_>, sources: Sources<'_>) -> Result<Option<Loaded>> {
    let task = shards.task;
    let backup =
        sources.catalog.left_by_predecessor(&task.cluster, &task.provenance).map_err(Error::Refused)?;
    backup.map(|backup| load_to_last_write(shards, sources, backup)).transpose()
}

/// Loads a backup by name. Only returns `None` if the directory has no backups at all, so that a wrong
/// name is not mistaken for a first deployment.
fn load_named(
    shards: ClosedShards<'_>,
    sources: Sources<'_>,
    name: &str,
    replays_journal: bool,
) -> Result<Option<Loaded>> {
    let catalog = sources.catalog;
    if let Some(why) = catalog.unreadable().get(name) {
        return Err(Error::Damaged(format!("backup {name} cannot be read ({why})")));
    }
    let Some(backup) = catalog.find(name) else {
        let names = catalog.newest_first().map(|backup| &backup.name).chain(catalog.unreadable().keys());
        let suggestions: Vec<&str> = names.take(MAX_SUGGESTIONS).map(String::as_str).collect();
        if suggestions.is_empty() {
            return Ok(None);
        }
        let folder = &shards.archive.folder;
        return Err(Error::Refused(format!(
            "{folder} has no backup {name}; the newest are {}",
            suggestions.join(", ")
        )));
    };
    let mut loaded = if replays_journal {
        load_to_last_write(shards, sources, backup)?
    } else {
        load_snapshot(shards, sources, backup)?
    };
    if let Some(warning) = catalog.newer_backups_warning(backup) {
        loaded.warn(&warning);
    }
    Ok(Some(loaded))
}

/// Loads only the backup, with a warning if its journal has more.
fn load_snapshot<'a>(shards: ClosedShards<'_>, sources: Sources<'a>, backup: &'a Backup) -> Result<Loaded> {
    let mut loaded = shards.load(&sources.open(backup, ReplayExtent::Snapshot)?)?;
    if let Some(extent) = journal_after(sources, backup) {
        loaded.warn(&format!(
            "the journal was not replayed: it continues past this backup {extent}; to include its writes, create the \
             cluster again with spec.restore.backup.replayJournal"
        ));
    }
    Ok(loaded)
}

/// Describes how far the journal continues past a backup, if it does.
fn journal_after(sources: Sources<'_>, backup: &Backup) -> Option<String> {
    backup.journal.as_ref()?;
    // A damaged journal is a reason to name a backup, so it must not fail the restore.
    match sources.archive.recovery_windows(sources.catalog, &backup.cluster) {
        Ok(windows) => {
            let (_, window) = windows.iter().find(|(other, _)| other.name == backup.name)?;
            (window.until > window.from).then(|| format!("until {}", window.until.rfc_3339()))
        }
        Err(error) => Some(format!("but could not be read ({error})")),
    }
}

/// Loads the latest backup and replays its journal, if any. With `may_be_foreign`, the backup may come from
/// a cluster with a different namespace or name.
fn load_latest(
    shards: ClosedShards<'_>,
    sources: Sources<'_>,
    may_be_foreign: bool,
) -> Result<Option<Loaded>> {
    let backup = sources.catalog.latest(&shards.task.cluster, may_be_foreign).map_err(Error::Refused)?;
    backup.map(|backup| load_to_last_write(shards, sources, backup)).transpose()
}

fn load_to_last_write<'a>(
    shards: ClosedShards<'_>,
    sources: Sources<'a>,
    backup: &'a Backup,
) -> Result<Loaded> {
    let source = sources.open_or_fall_back(backup, ReplayExtent::LastWrite)?;
    let loaded = match source.damage(None) {
        Some(why) => Err(broken_journal(&why)),
        None => shards.load(&source),
    };
    match loaded {
        Ok(loaded) => Ok(incomplete_if(loaded, source.gap_warning())),
        Err(Error::Damaged(why)) => Err(sources.damage_error(backup, &BackupChoice::Latest, &why)),
        Err(error) => Err(error),
    }
}

fn load_time(
    shards: ClosedShards<'_>,
    sources: Sources<'_>,
    time: Moment,
    backup_choice: &BackupChoice,
) -> Result<Loaded> {
    let (loaded, warning) = sources.read_at(time, backup_choice, &|source| shards.load(source))?;
    Ok(incomplete_if(loaded, warning))
}

/// Marks a load as incomplete if `why` is set.
fn incomplete_if(mut loaded: Loaded, why: Option<String>) -> Loaded {
    if let Some(why) = why {
        loaded.mark_incomplete(&why);
    }
    loaded
}

/// Refills lost shards from a backup. Replays the intact part of a damaged journal, because there is no
/// better source to wait for.
fn refill_from<'a>(shards: ClosedShards<'_>, sources: Sources<'a>, backup: &'a Backup) -> Result<Loaded> {
    let (task, is_own) = (shards.task, backup.is_made_by(&shards.task.cluster));
    // A backup made by another cluster is the one that this cluster was restored from. Replay its journal
    // only as far as that restore did, because this cluster never had the later writes.
    let extent = match task.origin.replayed_until {
        _ if is_own => ReplayExtent::LastWrite,
        Some(time) => ReplayExtent::AsRestored(time),
        None => ReplayExtent::Snapshot,
    };
    let source = sources.open_or_fall_back(backup, extent)?;
    let journal_state = task.journal.clone().unwrap_or_default();
    let damage = source
        .damage(journal_state.stored_until)
        .or_else(|| source.missing_segment_error(journal_state.last_segment.as_ref()?));
    let damage = damage.map(|why| format!("the last writes were not replayed ({why})"));
    let no_journal_warning = (task.journal.is_some() && (!is_own || source.scan.is_none())).then(|| {
        format!("the writes after backup {} are lost because the journal had no base backup", backup.name)
    });
    Ok(incomplete_if(shards.load(&source)?, no_journal_warning.or(damage).or_else(|| source.gap_warning())))
}

/// Refills lost shards from the cluster's newest intact backup. Tries an older backup only if a newer one is
/// damaged. Other errors, such as a missing encryption key or an outage, are returned, because they can be fixed
/// without losing the newer data.
fn refill(shards: ClosedShards<'_>, sources: Sources<'_>) -> Result<Option<Loaded>> {
    let catalog = sources.catalog;
    let (cluster, candidates) =
        (&shards.task.cluster, catalog.refill_candidates(&shards.task.cluster, &shards.task.origin));
    if let Some(name) = shards.task.order.required_backup.as_ref().filter(|name| catalog.find(name).is_none())
    {
        return Err(Error::Refused(format!(
            "the previous storage could not be loaded, and {} does not have its backup {name}; repair the \
             previous storage, or copy its files to the new one",
            shards.archive.folder
        )));
    }
    let is_newer_own = |name: &str| {
        BackupName::parse(name).is_some_and(|name| name.belongs_to(&cluster.uid))
            && candidates.first().is_none_or(|best| name > best.name.as_str())
    };
    let unreadable = catalog.unreadable().iter().rfind(|(name, _)| is_newer_own(name));
    let mut damage = unreadable.map(|(name, why)| format!("backup {name} cannot be read: {why}"));
    for backup in &candidates {
        match refill_from(shards, sources, backup) {
            Ok(mut loaded) => {
                // Only report the damaged newer backup if data was lost. If the journal was replayed
                // completely, the older backup yields the same data.
                if let Some(why) = damage.filter(|_| loaded.replayed_until.is_none() || !loaded.is_complete) {
                    loaded.mark_incomplete(&format!(
                        "the older backup {} was loaded, because a newer one is damaged ({why})",
                        backup.name
                    ));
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
