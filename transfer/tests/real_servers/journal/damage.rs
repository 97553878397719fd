//! Tests that a damaged, trimmed or old journal never causes a silently incomplete restore.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use valkey_cluster_core::model::Moment;
use valkey_cluster_core::model::transfer::{BackupChoice, Consistency, JournalLink, LATEST, Retention, Task};
use valkey_cluster_core::protocol::segment::{Envelope, checksum, json_line, parse_first_line};
use valkey_cluster_core::resources::system_users::BACKUP_USER;
use valkey_cluster_transfer::archive::{Archive, Keys};
use valkey_cluster_transfer::{Progress, check_rewind, verify};
use zstd::zstd_safe::get_frame_content_size;

use super::confirmations::durable_increment;
use crate::support::journal::{JournalPod, now, restore_at, with_journal};
use crate::support::{
    BackupFolder, Cluster, KEY, assert_equal, assert_refused, back_up_retaining, connect, contents, fill,
    fill_valkey_9, on_volume, restore, restore_backup, valkey, when_ready,
};

/// Returns all segment files under a directory, sorted.
pub(super) fn segments_in(folder: &Path) -> Vec<PathBuf> {
    files_with(folder, "seg")
}

/// Returns all files with this extension under a directory, sorted.
pub(super) fn files_with(folder: &Path, extension: &str) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            files.extend(files_with(&path, extension));
        } else if path.extension().is_some_and(|actual| actual == extension) {
            files.push(path);
        }
    }
    files.sort();
    files
}

/// Increments a key `count` times. Waiting for each confirmation puts each write in its own segment.
pub(crate) fn write_segments(source: &Cluster, count: usize) {
    let mut node = connect(source.primaries[0].addr());
    for _ in 0..count {
        durable_increment(&mut node, "count", "30000").unwrap();
    }
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn damaged_segment_fails_restore_and_warns_on_refill() {
    let [source, target] = when_ready([(1, 0), (1, 0)].map(|shape| Cluster::start(&valkey("9."), shape, "")));
    let folder = BackupFolder::new();
    let pod = JournalPod::with_base_backup(&source, folder.plain());
    write_segments(&source, 6);
    pod.wait_until_stored();
    let stored_until = pod.report().windows.last().map(|window| window.until);
    let last_segment = pod.report().last_segment;
    drop(pod);
    let run_verify = || verify(&folder.plain(), LATEST, &Progress::default()).unwrap();
    let refill = || {
        let task =
            Task { journal: Some(JournalLink { stored_until, ..JournalLink::default() }), ..target.task() };
        restore_backup(&task, &folder.plain(), (&BackupChoice::LatestOwn, true)).unwrap()
    };
    assert!(run_verify().damage.is_none() && run_verify().journal.is_some() && refill().is_complete);
    let segments = segments_in(&folder.path());
    let (victim, other) = (&segments[segments.len() - 4], &segments[segments.len() - 3]);
    let (intact, name) = (fs::read(victim).unwrap(), victim.file_name().unwrap().to_str().unwrap());
    let mut flipped = intact.clone();
    flipped[intact.len() / 2] ^= 1;
    for damaged in
        [None, Some(flipped), Some(intact[..intact.len() - 1].to_vec()), Some(fs::read(other).unwrap())]
    {
        damaged.map_or_else(|| fs::remove_file(victim), |bytes| fs::write(victim, bytes)).unwrap();
        target.client().run("SET count untouched");
        let refusal = restore(&target.task(), &folder.plain()).unwrap_err().to_string();
        assert!(refusal.contains(name) && run_verify().damage.unwrap().contains(name), "{refusal}");
        assert_eq!(target.client().run("GET count").text(), "untouched");
        let suggested_time = refusal.split("pointInTime to ").nth(1).unwrap().split(' ').next().unwrap();
        restore_at(
            &target,
            &folder.plain(),
            Moment(suggested_time.parse::<jiff::Timestamp>().unwrap().as_millisecond()),
        )
        .unwrap();
        let loaded = refill();
        assert!(!loaded.is_complete && loaded.warning.unwrap().contains(name));
    }
    fs::write(victim, intact).unwrap();
    // Missing final segments leave no gap. The task's `stored_until` or `last_segment` reveals the loss.
    segments[segments.len() - 3..].iter().try_for_each(fs::remove_file).unwrap();
    assert!(refill().warning.unwrap().contains("the last segments before"));
    let task =
        Task { journal: Some(JournalLink { last_segment, ..JournalLink::default() }), ..target.task() };
    let loaded = restore_backup(&task, &folder.plain(), (&BackupChoice::LatestOwn, false)).unwrap();
    assert!(loaded.warning.unwrap().contains("is missing"));
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn segment_damaged_before_its_checksum_fails_verify_rewind_and_restore() {
    let [cluster] = when_ready([Cluster::start(&valkey("9."), (1, 0), "")]);
    let folder = BackupFolder::new();
    let pod = JournalPod::with_base_backup(&cluster, folder.plain());
    // The segment is too large for a merged copy, and reading its header does not reach the damage.
    assert_eq!(cluster.client().run(&format!("SET large {}", "x".repeat(1_500_000))).text(), "OK");
    write_segments(&cluster, 2);
    let time = now();
    pod.wait_until_stored();
    drop(pod);
    let size_of = |path: &PathBuf| {
        let file = fs::read(path).unwrap();
        get_frame_content_size(&file[parse_first_line::<Envelope>(&file).unwrap().1..]).unwrap()
    };
    let victim = segments_in(&folder.path()).into_iter().max_by_key(size_of).unwrap();
    let mut file = fs::read(&victim).unwrap();
    *file.last_mut().unwrap() ^= 1;
    let (envelope, size) = parse_first_line::<Envelope>(&file).unwrap();
    let envelope = Envelope { crc32c: Some(checksum(&file[size..])), ..envelope };
    fs::write(&victim, [&json_line(&envelope), &file[size..]].concat()).unwrap();

    let (name, progress) = (victim.file_name().unwrap().to_str().unwrap(), Progress::default());
    assert!(verify(&folder.plain(), LATEST, &progress).unwrap().damage.unwrap().contains(name));
    let (task, access) = (with_journal(cluster.task()), Cluster::access(BACKUP_USER));
    assert_refused(check_rewind(&task, &access, &folder.plain(), time, &progress), name);
    assert_refused(restore(&cluster.task(), &folder.plain()), name);
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn retention_deletes_only_unneeded_segments() {
    let [source, target] = when_ready([(1, 0), (1, 0)].map(|shape| Cluster::start(&valkey("9."), shape, "")));
    let folder = BackupFolder::new();
    let pod = JournalPod::with_base_backup(&source, folder.plain());
    let retention = Retention { pinned: [folder.names().remove(0)].into(), ..Retention::new(1, 0) };
    let mut checkpoints = Vec::new();
    for count in [5, 220, 5] {
        write_segments(&source, count);
        checkpoints.push((now(), contents(&source)));
        pod.wait_until_stored();
        source.wait_for_forks();
        back_up_retaining(&with_journal(source.task()), &folder.plain(), (&retention, Consistency::Shard))
            .unwrap();
    }
    write_segments(&source, 1);
    let last = now();
    pod.wait_until_stored();
    assert!(segments_in(&folder.path()).len() < 200, "no segment was deleted");
    restore_at(&target, &folder.plain(), checkpoints[0].0).unwrap();
    assert_equal(&target, &checkpoints[0].1);
    assert_refused(restore_at(&target, &folder.plain(), checkpoints[1].0), "outside the recovery windows");
    restore_at(&target, &folder.plain(), last).unwrap();
    assert_equal(&target, &contents(&source));
    let pinned = retention.pinned.first().unwrap();
    assert_eq!(verify(&folder.plain(), pinned, &Progress::default()).unwrap().damage, None);

    drop(pod);
    source.wait_for_forks();
    back_up_retaining(&source.task(), &folder.plain(), (&Retention::new(1, 0), Consistency::Shard)).unwrap();
    assert_eq!(segments_in(&folder.path()), [] as [PathBuf; 0], "a disabled journal should be deleted");
}

/// Replays the journals in `tests/kept_journals`, which represent older releases' journals and so must never
/// change. Run with `KEEP_JOURNAL=NAME` to add a fixture for a new format.
#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn replays_journals_from_older_releases() {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/kept_journals");
    let archives = |folder: &Path| {
        [("plain", None), ("encrypted", Keys::new(KEY, &[]).ok())]
            .map(|(path, keys)| Archive { keys, ..on_volume(folder, path) })
    };
    if let Some(folder) = std::env::var_os("KEEP_JOURNAL").map(|name| fixtures.join(name)) {
        fs::create_dir_all(&folder).unwrap();
        let [mut source] = when_ready([Cluster::start(&valkey("9."), (2, 1), "cluster-databases 4")]);
        source.client().run("SET before snapshot");
        let pods = archives(&folder).map(|archive| {
            source.wait_for_forks();
            JournalPod::with_base_backup(&source, archive)
        });
        let mut states = Vec::new();
        for write in [fill, fill_valkey_9] {
            write(&source);
            pods.iter().for_each(JournalPod::wait_until_stored);
            states.push((now(), contents(&source)));
            source.hand_over(states.len() - 1);
        }
        pods.iter().for_each(JournalPod::wait_until_stored);
        drop(pods);
        return fs::write(folder.join("contents.json"), serde_json::to_vec_pretty(&states).unwrap()).unwrap();
    }
    let [target] = when_ready([Cluster::start(&valkey("9."), (1, 0), "cluster-databases 4")]);
    let folders: Vec<_> = fs::read_dir(fixtures).unwrap().map(|entry| entry.unwrap().path()).collect();
    assert_ne!(folders.len(), 0);
    for folder in folders {
        let states: Vec<(Moment, _)> =
            serde_json::from_slice(&fs::read(folder.join("contents.json")).unwrap()).unwrap();
        for archive in archives(&folder) {
            for (time, expected) in &states {
                restore_at(&target, &archive, *time).unwrap();
                assert_equal(&target, expected);
            }
        }
    }
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn pod_exits_when_all_nodes_are_unreachable() {
    let mut source = Cluster::start(&valkey("9."), (1, 0), "");
    source.primaries[0].kill();
    let folder = BackupFolder::new();
    assert_refused(
        JournalPod::start(&source, folder.plain(), Duration::from_secs(1)).join(),
        "cannot read from any node in the cluster",
    );
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn damaged_segment_triggers_new_backup() {
    let [source] = when_ready([Cluster::start(&valkey("9."), (1, 0), "")]);
    let folder = BackupFolder::new();
    drop(JournalPod::with_base_backup(&source, folder.plain()));
    fs::write(segments_in(&folder.path()).pop().unwrap(), "damaged").unwrap();
    JournalPod::with_base_backup(&source, folder.plain()).wait_until_stored();
    assert_eq!(verify(&folder.plain(), LATEST, &Progress::default()).unwrap().damage, None);
}
