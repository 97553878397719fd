//! Tests that merged segments make a replay cheap, and that no state of them makes it wrong.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use valkey_cluster_core::model::Slots;
use valkey_cluster_core::model::transfer::{BackupChoice, Consistency, LATEST, Retention, Task};
use valkey_cluster_transfer::archive::Archive;
use valkey_cluster_transfer::{Progress, verify};

use super::confirmations::durable_increment;
use super::damage::{files_with, segments_in, write_segments};
use crate::support::bucket::Bucket;
use crate::support::journal::{JournalPod, now, restore_at, rewind, with_journal};
use crate::support::{
    BackupFolder, Cluster, KEY, assert_equal, assert_refused, back_up_retaining, connect, contents,
    fill_shard, restore, restore_backup, tag_of, valkey, wait_until, when_ready,
};

/// Confirms `count` writes one by one, and rewinds to just before the last. Returns the rewind's storage
/// requests and duration.
pub(super) fn rewind_across(cluster: &Cluster, count: usize) -> (usize, Duration) {
    let bucket = Bucket::start(|_| None);
    let pod = JournalPod::with_base_backup(cluster, bucket.archive());
    let mut node = connect(cluster.primaries[0].addr());
    let mut confirm = || durable_increment(&mut node, "{b}count", "30000").unwrap();
    for _ in 0..count {
        confirm();
        assert_eq!(pod.report().wants_backup, None);
    }
    let time = now();
    pod.wait_until_stored();
    confirm();
    drop(pod);
    let began = Instant::now();
    let (requests, _) = bucket.traffic_of(|| rewind(cluster, &bucket.archive(), time));
    assert_eq!(cluster.client().run("GET {b}count").text(), count.to_string());
    (requests, began.elapsed())
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn rewind_reads_few_objects() {
    let [cluster] = when_ready([Cluster::start(&valkey("9."), (1, 0), "")]);
    let (requests, _) = rewind_across(&cluster, 1010);
    // Up to 99 segments may be unmerged. Without merges, each of the 1,010 would be read four times.
    assert!(requests < 500, "{requests} requests");
}

/// Removes a file, or corrupts one of its bytes, while `check` runs.
fn with_each_damage(file: &Path, check: impl Fn()) {
    let intact = fs::read(file).unwrap();
    let mut flipped = intact.clone();
    flipped[intact.len() / 2] ^= 1;
    for damaged in [None, Some(flipped)] {
        damaged.map_or_else(|| fs::remove_file(file), |bytes| fs::write(file, bytes)).unwrap();
        check();
    }
    fs::write(file, intact).unwrap();
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn either_copy_of_a_segment_is_enough() {
    let [source, target] = when_ready([(1, 0), (1, 0)].map(|shape| Cluster::start(&valkey("9."), shape, "")));
    let folder = BackupFolder::new();
    let archive = || Archive { memory_limit: 1 << 30, ..folder.encrypted(KEY, &[]) };
    let pod = JournalPod::with_base_backup(&source, archive());
    write_segments(&source, 40);
    let (time, earlier) = (now(), contents(&source));
    pod.wait_until_stored();
    fill_shard(&source, 0, (1, 2 << 20));
    write_segments(&source, 2);
    wait_until("the segments are merged", || !files_with(&folder.path(), "index").is_empty());
    drop(pod);
    let [index, data] = ["index", "data"].map(|extension| files_with(&folder.path(), extension).remove(0));
    assert!(data.metadata().unwrap().len() < 1 << 20, "the large segment should not be copied");
    let assert_restorable = || {
        restore_at(&target, &archive(), time).unwrap();
        assert_equal(&target, &earlier);
        assert!(restore(&target.task(), &archive()).unwrap().is_complete);
        assert_equal(&target, &contents(&source));
    };
    let segments = segments_in(&folder.path());
    for file in [&index, &data, &segments[20]] {
        with_each_damage(file, assert_restorable);
    }

    // Without an intact copy, the restore is refused before it deletes anything.
    let assert_lost = |file: &Path| {
        let name = file.file_name().unwrap().to_str().unwrap();
        assert_refused(restore(&target.task(), &archive()), name);
        assert!(verify(&archive(), LATEST, &Progress::default()).unwrap().damage.unwrap().contains(name));
        assert_equal(&target, &contents(&source));
    };
    let large = segments.iter().max_by_key(|path| path.metadata().unwrap().len()).unwrap();
    with_each_damage(large, || assert_lost(large));
    fs::remove_file(&data).unwrap();
    with_each_damage(&segments[20], || assert_lost(&segments[20]));
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn merges_follow_key_and_retention_of_their_segments() {
    const NEW_KEY: &[u8] = b"another key that is only used by these tests";
    let [source, target] = when_ready([(1, 0), (1, 0)].map(|shape| Cluster::start(&valkey("9."), shape, "")));
    let folder = BackupFolder::new();
    let pod = JournalPod::with_base_backup(&source, folder.encrypted(KEY, &[]));
    write_segments(&source, 10);
    let both_keys = || folder.encrypted(NEW_KEY, &[KEY.to_vec()]);
    pod.switch_to(both_keys());
    write_segments(&source, 110);
    wait_until("both series are merged", || files_with(&folder.path(), "index").len() >= 2);
    let envelope_key = |path: &Path| {
        let file = fs::read(path).unwrap();
        let line = file.split(|byte| *byte == b'\n').next().unwrap();
        serde_json::from_slice::<serde_json::Value>(line).unwrap()["keyId"].as_str().unwrap().to_owned()
    };
    let segments = segments_in(&folder.path());
    for merged in ["index", "data"].iter().flat_map(|extension| files_with(&folder.path(), extension)) {
        let (first, last) = merged.file_stem().unwrap().to_str().unwrap().split_once('-').unwrap();
        let originals = &segments[first.parse::<usize>().unwrap()..=last.parse().unwrap()];
        assert!(originals.iter().all(|original| envelope_key(original) == envelope_key(&merged)));
    }
    restore(&target.task(), &both_keys()).unwrap();
    assert_equal(&target, &contents(&source));

    let old_merges = files_with(&folder.path(), "index");
    write_segments(&source, 2);
    source.wait_for_forks();
    back_up_retaining(
        &with_journal(source.task()),
        &both_keys(),
        (&Retention::new(1, 0), Consistency::Shard),
    )
    .unwrap();
    assert!(!old_merges[0].exists() && !old_merges[0].with_extension("data").exists());
    write_segments(&source, 2);
    restore(&target.task(), &folder.encrypted(NEW_KEY, &[])).unwrap();
    assert_equal(&target, &contents(&source));
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn refill_downloads_little_more_than_its_shard() {
    const SHARD_BYTES: usize = 4 << 20;
    let [source] = when_ready([Cluster::start(&valkey("9."), (6, 0), "")]);
    let bucket = Bucket::start(|_| None);
    let pod = JournalPod::with_base_backup(&source, bucket.archive());
    let confirm = |shard: usize| {
        durable_increment(&mut connect(source.primaries[shard].addr()), &tag_of(&source, shard), "30000")
            .unwrap()
    };
    // Small segments with all shards' writes, and then large segments with one shard's each.
    for round in 0..20 {
        (0..6).for_each(|shard| fill_shard(&source, shard, (1, SHARD_BYTES / 40 + round)));
        confirm(0);
    }
    for shard in 0..6 {
        fill_shard(&source, shard, (1, SHARD_BYTES / 2));
        confirm(shard);
    }
    let last_sequence = |suffix| {
        let key = bucket.keys().into_iter().rfind(|key| key.ends_with(suffix))?;
        key.strip_suffix(suffix)?.rsplit(['/', '-']).next()?.parse::<u64>().ok()
    };
    let last_written = last_sequence(".seg");
    wait_until("those segments are merged", || {
        confirm(0);
        last_sequence(".index") >= last_written
    });
    drop(pod);
    let (expected, task) =
        (contents(&source), with_journal(Task { slots: Slots::share(0, 6), ..source.task() }));
    let refill =
        || drop(restore_backup(&task, &bucket.archive(), (&BackupChoice::LatestOwn, false)).unwrap());
    let (_, bytes) = bucket.traffic_of(refill);
    assert_equal(&source, &expected);
    assert!(bytes <= 3 * SHARD_BYTES, "downloaded {bytes} bytes");
}
