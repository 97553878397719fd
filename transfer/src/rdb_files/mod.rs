//! Loads another server's RDB files into shards that are closed to clients.

mod folder;
mod survey;

use valkey_cluster_core::model::transfer::{ExpectedKeys, Loaded, RdbFiles, Task, TransferPhase};

use self::folder::{find_files, read_file};
use self::survey::{RdbFileStats, load_requirements};
use crate::error::{Result, with_retries};
use crate::load::{KeyValidator, Selection, SourceModules, Targets, Writer, load_snapshot, summarize_load};
use crate::mounts::Mounts;
use crate::node::Access;
use crate::parallel::map_parallel;
use crate::progress::Progress;
use crate::storage::LargeFile;

/// Replaces the cluster's keys with the files' contents. Nothing is loaded until all files have been
/// validated and found to fit.
///
/// # Errors
/// Fails if a file is missing or damaged, if a key is in two files, or if the data does not fit the
/// nodes or their slot layout.
pub fn load_rdb_files(
    task: &Task,
    access: &Access,
    (mounts, requested): (&Mounts, &RdbFiles),
    progress: &Progress,
) -> Result<Loaded> {
    let (storage, modules) = (mounts.folder(&requested.storage)?, SourceModules::default());
    progress.watch(&storage);
    let files = find_files(&storage, requested)?;
    let targets = with_retries(|| Targets::find(task, access, &task.slots))?;

    progress.begin(TransferPhase::Verifying, 0);
    let validator = KeyValidator::new(&requested.filter, &modules);
    // Scan one file at a time, because each reader buffers a whole value and the largest size is not
    // known yet.
    let surveys = map_parallel(&files, 1, |file, stop| {
        read_file(&storage, file, |reader| RdbFileStats::read(reader, &validator, &targets, (progress, stop)))
    })?;
    validator.check()?;
    let requirements = load_requirements(&surveys);

    let streams =
        mounts.capacity().for_loading(surveys.iter().map(|survey| survey.largest_value).collect()).count;
    with_retries(|| {
        let targets = Targets::find(task, access, &task.slots)?;
        targets.check(task, &requirements)?;
        targets.flush_all(true)?;
        progress.begin(TransferPhase::Copying, surveys.iter().map(|survey| survey.keys).sum());
        let validator = KeyValidator::new(&requested.filter, &modules);
        let selection = Selection {
            slots: &task.slots,
            libraries: true,
            modules: &modules,
            protected_keys: None,
            validator: Some(&validator),
        };
        let loaded = map_parallel(&files, streams, |file, stop| {
            read_file(&storage, file, |reader| {
                let mut writer = Writer::new(&targets, streams, false);
                let contents = load_snapshot(reader, &selection, &mut writer, (progress, stop))?;
                writer.finish().map(|()| contents.keys)
            })
        });
        let expected = loaded.map_err(KeyValidator::with_remedy)?.into_iter().reduce(ExpectedKeys::plus);
        validator.check()?;
        let (shards, failure) = targets.loaded_shards()?;
        failure.map_or(Ok(()), Err)?;
        let mut summary = summarize_load(describe(&files), &shards, modules.warning());
        summary.compare(&task.slots, expected.as_slice(), &targets.count_by_slot()?);
        Ok(Loaded { excluded_keys: validator.excluded_keys(), ..summary })
    })
}

/// Returns the name of a single file, or the file count with the first and last name.
fn describe(files: &[LargeFile]) -> String {
    match files {
        [first, .., last] => format!("{} RDB files ({} to {})", files.len(), first.path, last.path),
        _ => files.iter().map(|file| file.path.to_string()).collect(),
    }
}
