//! Compares a backup with `valkey-cli --rdb`, and a restore with prepared `RESTORE` commands through
//! `valkey-cli --pipe`, on three shards. `just bench-transfer` runs it.

use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use ring::rand::{SecureRandom as _, SystemRandom};
use valkey_cluster_core::model::Slots;
use valkey_cluster_core::model::slots::slot_of;
use valkey_cluster_core::model::transfer::{Consistency, Task};
use valkey_cluster_core::protocol::rdb::{Entry, Reader};
use valkey_cluster_transfer::Value;
use valkey_cluster_transfer::archive::{Archive, ObjectStorage};

use crate::support::{Cluster, back_up, clusters, restore, valkey};

/// The test, which runs each transfer in a process of its own to measure its memory.
const NAME: &str = "benchmark::by_hand_transfers_are_compared_with_valkey_cli";
/// The numbers of keys, and the bytes of each value.
const DATA: [(usize, usize); 3] = [(1_000_000, 100), (75_000, 4000), (750_000, 4000)];

#[test]
#[ignore = "needs VALKEY_SERVERS and VALKEY_CLI"]
fn by_hand_transfers_are_compared_with_valkey_cli() {
    if let Ok(order) = std::env::var("TRANSFER") {
        return transfer_and_report(&order);
    }
    let [cluster] = clusters([Cluster::start(&valkey("9."), (3, 0), "rdbcompression no\nhz 10")]);
    println!("| data | transfer | seconds | of valkey-cli | share of its speed | peak memory |");
    for (keys, size) in DATA {
        let folder = tempfile::tempdir().unwrap();
        let file = |shard: usize, kind: &str| folder.path().join(format!("{shard}.{kind}"));
        let pipe = || {
            cluster.call_all("FLUSHALL SYNC");
            run_clients(&cluster, |shard, cli| {
                cli.arg("--pipe").stdin(File::open(file(shard, "in")).unwrap())
            })
        };
        let compare = |kind: &str, bar: f64| {
            let (seconds, peak) = transfer_in_child(kind, &cluster.task(), folder.path());
            let share = bar / seconds;
            println!("| {keys} × {size} B | {kind} | {seconds:.2} | {bar:.2} | {share:.2} | {peak} MiB |");
            let counts = cluster.call_all("DBSIZE").into_iter();
            let count: i64 =
                counts.map(|count| if let Value::Number(count) = count { count } else { 0 }).sum();
            assert_eq!(usize::try_from(count), Ok(keys));
        };
        (0..3).for_each(|shard| write_sets(shard, keys, size, &file(shard.into(), "in")));
        pipe();
        let bar = run_clients(&cluster, |shard, cli| cli.arg("--rdb").arg(file(shard, "rdb")));
        cluster.wait_for_forks();
        compare("backup", bar);
        (0..3).for_each(|shard| write_restores(&file(shard, "rdb"), &file(shard, "in")));
        let bar = pipe();
        cluster.call_all("FLUSHALL SYNC");
        compare("restore", bar);
    }
}

/// Runs one `valkey-cli` for each shard at the same time, and returns the seconds.
fn run_clients(cluster: &Cluster, prepare: impl Fn(usize, &mut Command) -> &mut Command) -> f64 {
    let (program, began) =
        (std::env::var("VALKEY_CLI").expect("VALKEY_CLI must name a valkey-cli"), Instant::now());
    let mut children = Vec::new();
    for (shard, primary) in cluster.primaries.iter().enumerate() {
        let mut cli = Command::new(&program);
        cli.args(["-h", &primary.ip.to_string(), "-p", &primary.addr().port().to_string()]);
        children.push(prepare(shard, &mut cli).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
    }
    assert!(children.iter_mut().all(|child| child.wait().unwrap().success()));
    began.elapsed().as_secs_f64()
}

/// Returns the seconds of a transfer, and its peak of resident memory in MiB.
fn transfer_in_child(kind: &str, task: &Task, folder: &Path) -> (f64, u64) {
    let mut child = Command::new(std::env::current_exe().unwrap());
    child.env("TRANSFER", serde_json::to_string(&(kind, task, folder)).unwrap());
    let output = child.args([NAME, "--ignored", "--nocapture"]).output().unwrap();
    let report = String::from_utf8_lossy(&output.stderr);
    serde_json::from_str(&report).unwrap_or_else(|_| panic!("{report}"))
}

fn transfer_and_report(order: &str) {
    let (kind, task, folder): (String, Task, String) = serde_json::from_str(order).unwrap();
    let storage = Box::new(ObjectStorage::on_volume(Path::new(&folder), "backups").unwrap());
    let (archive, began) = (Archive { storage, keys: None }, Instant::now());
    if kind == "backup" {
        back_up(&task, &archive, Consistency::Shard).unwrap();
    } else {
        restore(&task, &archive).unwrap();
    }
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let peak = status.split_whitespace().skip_while(|word| *word != "VmHWM:").nth(1).unwrap();
    eprintln!("[{}, {}]", began.elapsed().as_secs_f64(), peak.parse::<u64>().unwrap() >> 10);
}

/// Writes the commands that fill a shard with random hexadecimal digits, which compress to a half.
fn write_sets(shard: u16, keys: usize, size: usize, path: &Path) {
    let mut random = vec![0; 8 << 20];
    SystemRandom::new().fill(&mut random).unwrap();
    let (digits, slots) = (hex::encode(random), Slots::share(shard, 3));
    let mut to = BufWriter::new(File::create(path).unwrap());
    let names = (0..keys).map(|at| format!("key:{at}"));
    let own = names.filter(|key| slots.contains(slot_of(key.as_bytes())));
    for (key, value) in own.zip(digits.as_bytes().chunks_exact(size).cycle()) {
        write_command(&mut to, &[b"SET", key.as_bytes(), value]);
    }
}

fn write_restores(snapshot: &Path, path: &Path) {
    let mut reader = Reader::new(BufReader::new(File::open(snapshot).unwrap()), io::sink()).unwrap();
    let (mut to, mut payload) = (BufWriter::new(File::create(path).unwrap()), Vec::new());
    while let Some(Entry::Key(key)) = reader.next_entry().unwrap() {
        reader.read_value(&mut payload).unwrap();
        write_command(&mut to, &[b"RESTORE", &key.name, b"0", &payload, b"ABSTTL", b"REPLACE"]);
    }
}

fn write_command(to: &mut impl Write, words: &[&[u8]]) {
    write!(to, "*{}\r\n", words.len()).unwrap();
    for word in words {
        write!(to, "${}\r\n", word.len()).unwrap();
        to.write_all(word).and_then(|()| to.write_all(b"\r\n")).unwrap();
    }
}
