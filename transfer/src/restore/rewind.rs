//! Validates a rewind while the cluster is still serving clients.

use valkey_cluster_core::model::Moment;
use valkey_cluster_core::model::transfer::{BackupChoice, Task};

use super::dry_run::check_replay;
use super::requirements::{check_modules, load_requirements};
use super::source::{ReplayExtent, Source, Sources};
use crate::archive::{Archive, SegmentCheck};
use crate::error::{Error, Result, with_retries};
use crate::load::Targets;
use crate::node::Access;
use crate::progress::Progress;

/// Verifies the data needed to rewind to this time, and the data needed to undo the rewind.
///
/// # Errors
/// If either is missing, damaged or too large for the nodes.
pub fn check_rewind(
    task: &Task,
    access: &Access,
    archive: &Archive,
    to: Moment,
    progress: &Progress,
) -> Result<()> {
    let catalog = archive.catalog()?;
    let sources = Sources { task, archive, catalog: &catalog, check: SegmentCheck::Decompress, progress };
    let (verified_backup, _) = sources.read_at(to, &BackupChoice::LatestOwn, &|source| {
        with_retries(|| check_fit(sources, access, source))?;
        sources.verify(source)?;
        Ok(source.backup.name.clone())
    })?;
    check_undo(sources, access, &verified_backup).map_err(|why| {
        Error::Refused(format!("the rewind could not be undone ({why}); take a new backup first"))
    })
}

/// Checks that the cluster's current state could be restored. `verified_backup` names a backup that has
/// already been verified.
fn check_undo(sources: Sources<'_>, access: &Access, verified_backup: &str) -> Result<()> {
    let newest =
        sources.catalog.made_by(&sources.task.cluster).next().filter(|backup| backup.journal.is_some());
    let newest = newest.ok_or_else(|| Error::Refused("the journal has no base backup".to_owned()))?;
    // Check only the newest backup, with no fallback to an older one: retention may delete older backups
    // before the undo needs them.
    let source = sources.open(newest, ReplayExtent::LastWrite)?;
    let stored_until = sources.task.journal.as_ref().and_then(|journal| journal.stored_until);
    if let Some(why) = source.damage(stored_until).or_else(|| source.gap_warning()) {
        return Err(Error::Damaged(why));
    }
    with_retries(|| check_fit(sources, access, &source))?;
    if newest.name == verified_backup { Ok(()) } else { sources.verify(&source) }
}

/// Checks that the nodes have the version, settings, memory and modules that the source's data needs.
fn check_fit(sources: Sources<'_>, access: &Access, source: &Source<'_>) -> Result<()> {
    let (task, files) = (sources.task, Vec::from_iter(&source.manifest.shards));
    let targets = Targets::find(task, access, &task.slots)?;
    let requirements = load_requirements(&files, source.scan.as_ref(), &task.slots)?;
    let new_layout = targets.layout_for(task, &requirements)?;
    if let Some(scan) = &source.scan {
        targets.check_peak(
            (&requirements.data, &scan.peak_memory),
            new_layout.and_then(|encoded_layout| encoded_layout.decode(&task.slots)),
        )?;
        check_replay((&sources.archive.cluster_journal(&source.manifest.cluster), scan), &targets)?;
    }
    check_modules(&files, &targets)
}
