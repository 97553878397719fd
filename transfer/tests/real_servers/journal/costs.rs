//! Measures how the journal's costs grow with confirmations, shards and Pod size. Run with `just bench-transfer`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::{Duration, Instant};

use valkey_cluster_transfer::archive::Archive;

use super::confirmations::{durable_increment, is_confirmed};
use super::merges::rewind_across;
use crate::support::bucket::{Bucket, Fault};
use crate::support::journal::JournalPod;
use crate::support::{Cluster, connect, count, fill_shard, random_bytes, tag_of, valkey, when_ready};

const SETTINGS: &str = "hz 10\nrepl-ping-replica-period 2\nclient-output-buffer-limit replica 1gb 0 0";

/// Returns a bucket whose uploads take this long.
fn bucket_with_latency(latency: Duration) -> Bucket {
    Bucket::start(move |request| {
        if request.method == "PUT" {
            std::thread::sleep(latency);
        }
        None
    })
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn by_hand_benchmark_many_confirmations() {
    let [cluster] = when_ready([Cluster::start(&valkey("9."), (3, 0), SETTINGS)]);
    (0..3).for_each(|shard| fill_shard(&cluster, shard, (1000, 100_000)));
    let (requests, took) = rewind_across(&cluster, 100_450);
    println!("a rewind across 100,450 confirmations on 300 MB makes {requests} requests in {took:.1?}");
    assert!(requests <= 5000);
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn by_hand_benchmark_confirmation_by_shards() {
    const CONFIRMATIONS: usize = 1000;
    println!("| latency of the bucket | shards | bytes polled per confirmation | median WAITAOF |");
    for (latency_ms, shards) in [(0, 3), (0, 30), (20, 3), (20, 30)] {
        let [cluster] = when_ready([Cluster::start(&valkey("9."), (shards, 0), SETTINGS)]);
        let bucket = bucket_with_latency(Duration::from_millis(latency_ms));
        let _pod = JournalPod::with_base_backup(&cluster, bucket.archive());
        let (mut node, key) = (connect(cluster.primaries[0].addr()), tag_of(&cluster, 0));
        let mut confirm = || {
            let began = Instant::now();
            durable_increment(&mut node, &key, "30000").unwrap();
            began.elapsed()
        };
        confirm();
        cluster.call_all("CONFIG RESETSTAT");
        let mut times: Vec<Duration> = (0..CONFIRMATIONS).map(|_| confirm()).collect();
        let bytes: u64 = cluster.servers().map(|server| count(server, "total_net_output_bytes")).sum();
        times.sort();
        let (bytes, median) = (bytes / CONFIRMATIONS as u64, times[CONFIRMATIONS / 2]);
        println!("| {latency_ms} ms | {shards} | {bytes} | {median:.1?} |");
    }
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn by_hand_benchmark_unanswered_upload() {
    let [cluster] = when_ready([Cluster::start(&valkey("9."), (1, 0), SETTINGS)]);
    let is_armed = Arc::new(AtomicBool::new(false));
    let armed = Arc::clone(&is_armed);
    let bucket = Bucket::start(move |request| {
        (request.is("PUT", ".seg") && armed.swap(false, SeqCst)).then_some(Fault::NoResponse)
    });
    let _pod = JournalPod::with_base_backup(&cluster, bucket.archive());
    is_armed.store(true, SeqCst);
    let began = Instant::now();
    assert!(is_confirmed(&cluster.primaries[0], "30000"));
    println!("an unanswered upload stalls WAITAOF for {:.2?}", began.elapsed());
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn by_hand_benchmark_journal_rate() {
    println!("| memory limit | MB/s with 150 ms per upload |");
    let value = hex::encode(random_bytes(1 << 19));
    for memory_gib in [1, 4] {
        let [cluster] = when_ready([Cluster::start(&valkey("9."), (1, 0), SETTINGS)]);
        let bucket = bucket_with_latency(Duration::from_millis(150));
        let pod = JournalPod::with_base_backup(
            &cluster,
            Archive { memory_limit: memory_gib << 30, ..bucket.archive() },
        );
        let (primary, began) = (&cluster.primaries[0], Instant::now());
        let (mut node, total_mib) = (connect(primary.addr()), 1024 * memory_gib);
        let id = node.info(&["replication"]).unwrap().get("master_replid").unwrap().to_owned();
        // Keep the journal's buffer, which is a quarter of its memory, partly full.
        for written_mib in 0..total_mib {
            node.call(&["SET", "b", &value]).unwrap();
            let stored_mib = || pod.report().restorable.get(&id).copied().unwrap_or(0) >> 20;
            while written_mib > stored_mib() + 160 * memory_gib {
                std::thread::sleep(Duration::from_millis(5));
            }
        }
        assert!(is_confirmed(primary, "50000"));
        println!(
            "| {memory_gib}Gi | {:.0} |",
            (total_mib << 20) as f64 / 1e6 / began.elapsed().as_secs_f64()
        );
    }
}
