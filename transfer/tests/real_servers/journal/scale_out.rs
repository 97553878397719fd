//! Tests replays that start from a node without a snapshot, which has looked empty before it got its slots.

use std::collections::BTreeMap;
use std::fs;
use std::sync::{Arc, Mutex};

use valkey_cluster_core::model::slots::slot_of;
use valkey_cluster_core::model::transfer::journal::Header;
use valkey_cluster_core::protocol::replication_stream::split_command;
use valkey_cluster_core::protocol::segment::{Envelope, Segment, json_line, parse_first_line};
use valkey_cluster_transfer::Value;

use super::counts::MATCH;
use super::damage::{files_with, segments_in};
use crate::support::journal::JournalPod;
use crate::support::{
    BackupFolder, Cluster, assert_equal, call, connect, contents, fill_shard, restore, tag_of, valkey,
    wait_until, when_ready,
};

/// The number of keys that move.
const KEYS: usize = 200;
/// Lets a new primary learn the slots without waiting for half the node timeout.
const FAST_GOSSIP: &str = "cluster-ping-interval 200";

fn node_id(cluster: &Cluster, shard: usize) -> String {
    call(&cluster.primaries[shard], "CLUSTER MYID").text()
}

fn add_followed_primary(cluster: &mut Cluster, pod: &JournalPod) {
    cluster.add_primary();
    let id = node_id(cluster, 1);
    wait_until("the journal follows the new shard", || {
        pod.report().followed.iter().any(|node| node.as_str() == id)
    });
}

/// Rewrites the header of every segment, and deletes the indexes that repeat them.
fn rewrite_headers(folder: &BackupFolder, mut change: impl FnMut(&mut Header, &Segment)) {
    for path in files_with(&folder.path(), "index") {
        fs::remove_file(path).unwrap();
    }
    for path in segments_in(&folder.path()) {
        let file = fs::read(&path).unwrap();
        let (_, size): (Envelope, _) = parse_first_line(&file).unwrap();
        let segment = Segment::parse(zstd::decode_all(&file[size..]).unwrap()).unwrap();
        let mut header = segment.header.clone();
        change(&mut header, &segment);
        let mut content = json_line(&header);
        segment.chunks().for_each(|(_, bytes)| content.extend(bytes));
        fs::write(path, [&file[..size], &zstd::bulk::compress(&content, 1).unwrap()].concat()).unwrap();
    }
}

/// Returns the offset in the stream `id` at which half of the keys had arrived.
fn middle_of_import(folder: &BackupFolder, id: &str) -> u64 {
    let mut chunks = BTreeMap::<u64, Vec<u8>>::new();
    rewrite_headers(folder, |_, segment| {
        let own = segment.chunks().filter(|(chunk, _)| chunk.id == id);
        chunks.extend(own.map(|(chunk, bytes)| (chunk.from, bytes.to_vec())));
    });
    let start = *chunks.keys().next().unwrap();
    let stream = chunks.into_values().collect::<Vec<_>>().concat();
    let (mut end, mut args, mut keys) = (0, Vec::new(), 0);
    while keys < KEYS / 2 {
        end += split_command(&stream[end..], &mut args).unwrap().unwrap();
        keys += usize::from(args[0] == b"SET");
    }
    start + end as u64
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn hidden_keys_of_atomic_import_are_restored_or_reported() {
    let [mut source, target] =
        when_ready([(1, 0); 2].map(|shape| Cluster::start(&valkey("9."), shape, FAST_GOSSIP)));
    let (folder, uploads) = (BackupFolder::new(), Arc::new(Mutex::new(())));
    fill_shard(&source, 0, (KEYS, 5000));
    let gate = Arc::clone(&uploads);
    let archive = folder.with_hook(move |_| {
        drop(gate.lock());
        Ok(())
    });
    let pod = JournalPod::with_base_backup(&source, archive);

    // With the uploads held, the first segment that has the new shard is closed after its import.
    let held = uploads.lock().unwrap();
    source.client().run("SET key 1");
    wait_until("an upload is held", || pod.report().problem.is_some());
    add_followed_primary(&mut source, &pod);
    let slot = slot_of(tag_of(&target, 0).as_bytes());
    call(&source.primaries[0], "CONFIG SET rdb-key-save-delay 5000");
    call(
        &source.primaries[0],
        &format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {}", node_id(&source, 1)),
    );
    wait_until("the keys have moved", || call(&source.primaries[0], "DBSIZE") == Value::Number(1));
    drop(held);
    pod.wait_until_stored();
    assert_eq!(pod.report().wants_backup, None);
    drop(pod);
    let (expected, load) = (contents(&source), || restore(&target.task(), &folder.plain()).unwrap());
    assert_eq!(load().comparison.as_deref(), MATCH);
    assert_equal(&target, &expected);

    let id = connect(source.primaries[1].addr()).info(&["replication"]).unwrap().write_history().end.id;
    let middle = middle_of_import(&folder, &id);
    // Releases up to 0.5.0 could put the empty point into the import.
    let move_empty_point = |hides_start: bool| {
        rewrite_headers(&folder, |header, _| {
            for track in header.tracks.iter_mut().filter(|track| track.id == id) {
                track.since = if hides_start { middle } else { track.since };
                let Some(empty) = &mut track.empty else { continue };
                assert!(empty.offset < middle || hides_start, "the recorder should stop at the import");
                empty.offset = middle;
            }
        });
    };
    move_empty_point(false);
    assert_eq!(load().warning, None);
    assert_equal(&target, &expected);

    move_empty_point(true);
    assert!(load().warning.unwrap().contains("100 keys instead of 200 in database 0"));
    rewrite_headers(&folder, |header, _| header.claims.iter_mut().for_each(|claim| claim.keys = None));
    let uncounted = load();
    assert_eq!((uncounted.is_complete, uncounted.lost_slots), (false, [slot].into_iter().collect()));
    assert!(uncounted.warning.unwrap().contains("lacks the start of a scale-out"));
    assert!(uncounted.comparison.unwrap().starts_with("not checked"));
}

/// Moves the key `b` of database 1 with its slot.
fn move_key(cluster: &Cluster, (from, to): (usize, usize)) {
    let (slot, ip) = (slot_of(b"b"), cluster.primaries[to].ip.to_string());
    call(&cluster.primaries[to], &format!("CLUSTER SETSLOT {slot} IMPORTING {}", node_id(cluster, from)));
    call(&cluster.primaries[from], &format!("CLUSTER SETSLOT {slot} MIGRATING {}", node_id(cluster, to)));
    let (mut node, port) = (connect(cluster.primaries[from].addr()), testkit::valkey::PORT.to_string());
    node.call(&["SELECT", "1"]).unwrap();
    node.call(&["MIGRATE", &ip, &port, "b", "1", "60000"]).unwrap();
    for shard in [to, from] {
        call(&cluster.primaries[shard], &format!("CLUSTER SETSLOT {slot} NODE {}", node_id(cluster, to)));
    }
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn drained_shard_continues_in_its_database() {
    let lines = &format!("cluster-databases 2\ncluster-allow-replica-migration no\n{FAST_GOSSIP}");
    let [mut source, target] =
        when_ready([(1, 0); 2].map(|shape| Cluster::start(&valkey("9."), shape, lines)));
    let folder = BackupFolder::new();
    let pod = JournalPod::with_base_backup(&source, folder.plain());
    source.client().run("SELECT 1; SET b 1");
    add_followed_primary(&mut source, &pod);
    for shards in [(0, 1), (1, 0)] {
        move_key(&source, shards);
        pod.wait_until_stored();
    }
    source.wait_for_forks();
    // A lower limit makes the journal ask for a backup, which leaves out the drained shard.
    call(&source.primaries[0], "CONFIG SET maxmemory 1gb");
    pod.back_up_on_request();
    move_key(&source, (0, 1));
    pod.wait_until_stored();
    assert_eq!(restore(&target.task(), &folder.plain()).unwrap().comparison.as_deref(), MATCH);
    assert_equal(&target, &contents(&source));
}
