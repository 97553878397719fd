//! Benchmarks the journal against a second replica, `WAITAOF` against a single storage write, and a
//! replay against `valkey-cli --pipe`. Run with `just bench-transfer`.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use valkey_cluster_core::model::transfer::{Consistency, Task};
use valkey_cluster_core::resources::pod::transfer::MMAP_THRESHOLD_ENV;
use valkey_cluster_transfer::archive::Archive;

use super::confirmations::durable_increment;
use crate::benchmark::{run_clients, transfer_in_child, write_sets};
use crate::support::bucket::{Bucket, pod_with_s3_key, s3_bucket, s3_storage};
use crate::support::journal::{JournalPod, with_journal};
use crate::support::{Cluster, back_up, call, connect, on_volume, valkey, wait_until, when_ready};

/// The name of the test, which re-executes itself as the journal Pod to measure memory usage.
const TEST_NAME: &str = "journal::benchmark::by_hand_journal_vs_replica_and_pipe";
/// The settings of a member with a memory limit of about 4Gi.
const SETTINGS: &str = "rdbcompression no\nhz 10\nclient-output-buffer-limit replica 512mb 0 0";
/// Pairs of write count and value size in bytes.
const DATASETS: [(usize, usize); 2] = [(1_000_000, 100), (100_000, 4000)];

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

fn archive_in(folder: &str) -> Archive {
    Archive { memory_limit: 1 << 30, ..on_volume(folder.as_ref(), "backups") }
}

/// The journal Pod, running as a child process.
struct JournalProcess(Child);

impl JournalProcess {
    /// Starts the Pod, waits until it requests a base backup, and takes that backup.
    fn with_base_backup(cluster: &Cluster, folder: &str) -> Self {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command
            .envs([MMAP_THRESHOLD_ENV])
            .env("JOURNAL", serde_json::to_string(&(cluster.task(), folder)).unwrap());
        let command = command
            .args([TEST_NAME, "--ignored", "--nocapture"])
            .stdout(Stdio::null())
            .stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        BufReader::new(child.stderr.take().unwrap()).read_line(&mut String::new()).unwrap();
        cluster.wait_for_forks();
        back_up(&with_journal(cluster.task()), &archive_in(folder), Consistency::Shard).unwrap();
        Self(child)
    }

    fn peak_mib(&self) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.0.id())).unwrap();
        status.split_whitespace().skip_while(|word| *word != "VmHWM:").nth(1).unwrap().parse::<u64>().unwrap()
            >> 10
    }
}

impl Drop for JournalProcess {
    fn drop(&mut self) {
        drop(self.0.kill().and_then(|()| self.0.wait()));
    }
}

/// Waits until the journal has stored all writes so far. The keys `b`, `c` and `a` map to shards 0, 1 and 2.
fn wait_until_stored(cluster: &Cluster) {
    for (primary, key) in cluster.primaries.iter().zip(["b", "c", "a"]) {
        durable_increment(&mut connect(primary.addr()), key, "50000").expect("the write should be confirmed");
    }
}

#[test]
#[ignore = "needs VALKEY_SERVERS and VALKEY_CLI"]
fn by_hand_journal_vs_replica_and_pipe() {
    if let Ok(request_json) = std::env::var("JOURNAL") {
        let (task, folder): (Task, String) = serde_json::from_str(&request_json).unwrap();
        let pod = JournalPod::from_task(task, archive_in(&folder), Duration::from_secs(1));
        wait_until("the journal requests a backup", || pod.report().wants_backup.is_some());
        eprintln!("ready");
        loop {
            std::thread::park();
        }
    }
    println!(
        "| data | writes: seconds, with a second replica, ratio | replay: seconds, with --pipe, ratio | peak memory after 1 and 5 runs |"
    );
    for (writes, size) in DATASETS {
        let shapes = [(3, 1), (3, 1), (3, 0)];
        let [journaled, mut replicated, target] =
            when_ready(shapes.map(|shape| Cluster::start(&valkey("9."), shape, SETTINGS)));
        for shard in 0..3 {
            replicated.add_primary();
            let (id, new) = (
                call(&replicated.primaries[shard], "CLUSTER MYID").text(),
                replicated.primaries.pop().unwrap(),
            );
            call(&new, &format!("CLUSTER REPLICATE {id}"));
            wait_until("the new replica is in sync", || {
                call(&new, "INFO replication").text().contains("master_link_status:up")
            });
            replicated.replicas.push(new);
        }
        let folder = tempfile::tempdir().unwrap();
        let (location, file) =
            (folder.path().to_str().unwrap(), |shard: usize| folder.path().join(shard.to_string()));
        (0..3).for_each(|shard| write_sets(shard, writes, size, &file(shard.into())));
        let pipe = |cluster: &Cluster| {
            run_clients(cluster, |shard, cli| cli.arg("--pipe").stdin(File::open(file(shard)).unwrap()))
        };
        let pod = JournalProcess::with_base_backup(&journaled, location);
        wait_until_stored(&journaled);
        let (mut measured, mut baselines, mut peaks) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..5 {
            measured.push(pipe(&journaled));
            wait_until_stored(&journaled);
            peaks.push(pod.peak_mib());
            baselines.push(pipe(&replicated));
            replicated.client().run("INCR b; WAIT 2 0");
        }
        drop((pod, journaled, replicated));
        let (mut pipes, mut replays, mut replay_peak) = (Vec::new(), Vec::new(), 0);
        for _ in 0..5 {
            target.call_all("FLUSHALL SYNC");
            pipes.push((0..5).map(|_| pipe(&target)).sum());
            target.call_all("FLUSHALL SYNC");
            let (seconds, peak) = transfer_in_child("restore", &target.task(), location);
            replays.push(seconds);
            replay_peak = replay_peak.max(peak);
        }
        let (pipe_secs, replayed) = (median(pipes), median(replays));
        let (measured, baseline) = (median(measured), median(baselines));
        println!(
            "| {writes} × {size} B | {measured:.2}, {baseline:.2}, {:.2} | {replayed:.2}, {pipe_secs:.2}, {:.2} ({replay_peak} MiB) | {} and {} MiB |",
            baseline / measured,
            pipe_secs / replayed,
            peaks[0],
            peaks[4]
        );
    }
}

#[test]
#[ignore = "needs VALKEY_SERVERS"]
fn by_hand_waitaof_vs_storage_write() {
    println!("| latency of the bucket | clients | WAITAOF | one write | ratio |");
    for delay_ms in [0, 20] {
        let [cluster] = when_ready([Cluster::start(&valkey("9."), (3, 1), SETTINGS)]);
        let bucket = Bucket::start(move |_| {
            std::thread::sleep(Duration::from_millis(delay_ms));
            None
        });
        let open = || pod_with_s3_key().open(&s3_storage(s3_bucket(&bucket.endpoint))).unwrap();
        let (_pod, archive) = (JournalPod::with_base_backup(&cluster, open()), open());
        let median_ms = |mut work: Box<dyn FnMut() + '_>| {
            let timed = |_| {
                let began = Instant::now();
                work();
                began.elapsed().as_secs_f64() * 1000.0
            };
            median((0..200).map(timed).collect())
        };
        let baseline = median_ms(Box::new(|| archive.storage.put("probe", vec![0; 1000].into()).unwrap()));
        for clients in [1, 16] {
            let client = || {
                let mut node = connect(cluster.primaries[0].addr());
                median_ms(Box::new(move || assert!(durable_increment(&mut node, "b", "50000").is_some())))
            };
            let measured = std::thread::scope(|scope| {
                let threads: Vec<_> = (0..clients).map(|_| scope.spawn(client)).collect();
                median(threads.into_iter().map(|thread| thread.join().unwrap()).collect())
            });
            println!(
                "| {delay_ms} ms | {clients} | {measured:.1} ms | {baseline:.1} ms | {:.2} |",
                measured / baseline
            );
        }
    }
}
