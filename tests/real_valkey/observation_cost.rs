//! Measures the traffic and time needed to observe 1,500 nodes. Each mock node has its own connection
//! and replies like a real server in a cluster of that size.
//!
//! `NODES=1500 cargo test --test real_valkey observation_cost -- --nocapture` prints the result.
//! The default is 300 nodes, because the first observation of 1,500 reads 300 MB.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use valkey_cluster_operator::model::addresses::PodAddresses;
use valkey_cluster_operator::model::{Moment, NodeReport, Observed, PodUid, Slots};
use valkey_cluster_operator::observe::sampled::{ProbeContext, ProbeOptions, observe_sampled};
use valkey_cluster_operator::observe::valkey::{Probe, ProbeLimits};
use valkey_cluster_operator::state::sampling::{ReportSampler, Sampling, ShardMembership};
use valkey_cluster_operator::valkey::{CommandTimeouts, ConnectOptions, ConnectionPool, FredConnector};

/// Number of nodes per shard: a primary and two replicas.
const NODES_PER_SHARD: u16 = 3;

/// A simulated cluster: the peer lists that its nodes return, and how many bytes they have sent.
struct Cluster {
    shards: u16,
    /// Each node's line in `CLUSTER NODES`.
    lines: Vec<String>,
    /// Recorded replies of one server: `CLUSTER INFO`, and `INFO` of a primary and of a replica.
    recorded: [String; 3],
    bytes_sent: AtomicU64,
    connections_opened: AtomicU64,
    /// The dataset size that each node reports, in bytes.
    data: AtomicU64,
}

/// Returns the loopback address of a node.
fn ip(node: u16) -> Ipv4Addr {
    Ipv4Addr::from(0x7F40_0000 + u32::from(node) + 1)
}

fn node_at(ip: Ipv4Addr) -> u16 {
    u16::try_from(u32::from(ip) - 0x7F40_0001).unwrap()
}

/// Returns a node's 40-digit ID. The hashed prefix keeps the IDs from sorting in node order.
fn id(node: u16) -> String {
    format!("{:08x}{node:032x}", u32::from(node).wrapping_mul(2_654_435_761))
}

/// Returns a `CLUSTER NODES` line. A `|` marks where the `myself` flag goes in the node's own reply.
fn line(shards: u16, node: u16) -> String {
    let (shard, copy) = (node / NODES_PER_SHARD, node % NODES_PER_SHARD);
    let (role, primary_id) = match copy {
        0 => ("master", "-".to_owned()),
        _ => ("slave", id(shard * NODES_PER_SHARD)),
    };
    let slots = if copy == 0 { format!(" {}", Slots::share(shard, shards)) } else { String::new() };
    let epoch = shard + 1;
    format!(
        "{} {}:6379@16379 |{role} {primary_id} 0 1795291946789 {epoch} connected{slots}\n",
        id(node),
        ip(node)
    )
}

fn recorded(name: &str) -> String {
    let path = format!("{}/core/src/protocol/testdata/9.1-{name}.txt", env!("CARGO_MANIFEST_DIR"));
    std::fs::read_to_string(path).unwrap()
}

fn bulk(text: &str) -> String {
    format!("${}\r\n{text}\r\n", text.len())
}

impl Cluster {
    fn new(shards: u16) -> Self {
        let lines = (0..shards * NODES_PER_SHARD).map(|node| line(shards, node)).collect();
        let recorded = ["cluster-info-formed", "info-primary", "info-replica"].map(recorded);
        Self {
            shards,
            lines,
            recorded,
            bytes_sent: AtomicU64::new(0),
            connections_opened: AtomicU64::new(0),
            data: AtomicU64::new(0),
        }
    }

    fn nodes(&self) -> u16 {
        self.shards * NODES_PER_SHARD
    }

    /// Returns a node's `CLUSTER NODES` reply.
    fn cluster_nodes(&self, own_index: u16) -> String {
        let mut out = String::with_capacity(self.lines.len() * 130);
        for (node, line) in self.lines.iter().enumerate() {
            let (before, after) = line.split_once('|').unwrap();
            out.push_str(before);
            out.push_str(if node == usize::from(own_index) { "myself," } else { "" });
            out.push_str(after);
        }
        out
    }

    /// Returns `CLUSTER INFO` for a cluster of this size, in the format of Valkey 9.1.2.
    fn info(&self, own_index: u16) -> String {
        let patch_line = |line: &str| match line.split_once(':') {
            Some(("cluster_known_nodes", _)) => format!("cluster_known_nodes:{}", self.nodes()),
            Some(("cluster_size", _)) => format!("cluster_size:{}", self.shards),
            Some(("cluster_current_epoch", _)) => format!("cluster_current_epoch:{}", self.shards),
            Some(("cluster_my_epoch", _)) => format!("cluster_my_epoch:{}", own_index / NODES_PER_SHARD + 1),
            _ => line.to_owned(),
        };
        self.recorded[0].lines().map(patch_line).collect::<Vec<_>>().join("\r\n")
    }

    /// Returns `INFO` with these sections.
    fn info_sections(&self, own_index: u16, requested: &[&str]) -> String {
        let primary = own_index.is_multiple_of(NODES_PER_SHARD);
        let text = &self.recorded[if primary { 1 } else { 2 }];
        let text = if primary {
            let replica_line = |n: u16| {
                format!(
                    "slave{}:ip={},port=6379,state=online,offset=4257,lag=1,type=replica",
                    n - 1,
                    ip(own_index + n)
                )
            };
            let replica_lines: Vec<String> = (1..NODES_PER_SHARD).map(replica_line).collect();
            text.lines()
                .map(|l| if l.starts_with("slave0:") { replica_lines.join("\r\n") } else { l.to_owned() })
                .collect::<Vec<_>>()
        } else {
            let host = format!("master_host:{}", ip(own_index - own_index % NODES_PER_SHARD));
            text.lines()
                .map(|l| if l.starts_with("master_host:") { host.clone() } else { l.to_owned() })
                .collect()
        };
        let mut out = String::new();
        let mut keep = false;
        for line in text {
            if let Some(name) = line.strip_prefix("# ") {
                keep = requested.iter().any(|w| w.eq_ignore_ascii_case(name.trim()));
            }
            if keep && line.starts_with("used_memory_dataset:") {
                write!(out, "used_memory_dataset:{}\r\n", self.data.load(Ordering::Relaxed)).unwrap();
            } else if keep {
                out.push_str(&line);
                out.push_str("\r\n");
            }
        }
        out
    }

    /// Returns `CLUSTER SLOT-STATS` with the default statistics for each slot.
    fn slot_stats(&self, own_index: u16) -> String {
        let slots = Slots::share(own_index / NODES_PER_SHARD, self.shards);
        let slot_entry = |slot: u16| format!("*2\r\n:{slot}\r\n%1\r\n$9\r\nkey-count\r\n:0\r\n");
        let all: String = slots.ranges().iter().flat_map(|r| r.first..=r.last).map(slot_entry).collect();
        format!("*{}\r\n{all}", slots.len())
    }

    fn reply_to(&self, own_index: u16, command: &str) -> String {
        match command {
            "CLUSTER NODES" => bulk(&self.cluster_nodes(own_index)),
            "CLUSTER INFO" => bulk(&self.info(own_index)),
            "CLUSTER MYID" => bulk(&id(own_index)),
            "CLUSTER SLOT-STATS SLOTSRANGE 0 16383" => self.slot_stats(own_index),
            "ACL GETUSER _replication" => {
                "%3\r\n+flags\r\n*1\r\n+on\r\n+passwords\r\n*0\r\n+commands\r\n+-@all +cluster|syncslots\r\n"
                    .to_owned()
            }
            "CLUSTER GETSLOTMIGRATIONS" => "*0\r\n".to_owned(),
            "ACL LIST" => format!("*1\r\n{}", bulk("user default on nopass ~* &* +@all")),
            greeting if greeting.starts_with("HELLO") => {
                "%2\r\n$6\r\nserver\r\n$6\r\nvalkey\r\n$5\r\nproto\r\n:3\r\n".to_owned()
            }
            greeting if greeting.starts_with("CLIENT") => ":7\r\n".to_owned(),
            info if info.starts_with("INFO ") => {
                bulk(&self.info_sections(own_index, &info.split(' ').skip(1).collect::<Vec<_>>()))
            }
            greeting if greeting.starts_with("INFO") => bulk("# Server\r\nvalkey_version:9.1.2\r\n"),
            settings if settings.starts_with("CONFIG GET") => {
                "%1\r\n+cluster-node-timeout\r\n+2000\r\n".to_owned()
            }
            _ => "+PONG\r\n".to_owned(),
        }
    }

    async fn serve(self: Arc<Self>, stream: TcpStream) {
        let IpAddr::V4(local_ip) = stream.local_addr().unwrap().ip() else { panic!("not IPv4: {stream:?}") };
        let (read, mut write) = stream.into_split();
        let mut read = BufReader::new(read);
        while let Some(command) = command(&mut read).await {
            let reply = self.reply_to(node_at(local_ip), &command);
            self.bytes_sent.fetch_add(reply.len() as u64, Ordering::Relaxed);
            if write.write_all(reply.as_bytes()).await.is_err() {
                return;
            }
        }
    }
}

async fn command(read: &mut BufReader<tokio::net::tcp::OwnedReadHalf>) -> Option<String> {
    let mut line = String::new();
    read.read_line(&mut line).await.ok().filter(|n| *n > 0)?;
    let Some(count) = line.trim().strip_prefix('*') else { return Some(line.trim().to_owned()) };
    let mut args = Vec::new();
    for _ in 0..count.parse().unwrap() {
        let mut length = String::new();
        read.read_line(&mut length).await.ok()?;
        let mut bytes = vec![0; length.trim()[1..].parse::<usize>().unwrap() + 2];
        read.read_exact(&mut bytes).await.ok()?;
        args.push(String::from_utf8(bytes).unwrap().trim().to_owned());
    }
    Some(args.join(" "))
}

/// Observes a cluster, keeping state between observations as the operator does.
struct Observer {
    probes: Vec<Probe>,
    shards: ShardMembership,
    sampler: ReportSampler,
    connection_pool: ConnectionPool,
    access: ConnectOptions,
    probe_limits: ProbeLimits,
}

impl Observer {
    fn new(cluster: &Cluster, port: u16) -> Self {
        let probe = |node: u16| {
            let addr = SocketAddr::new(IpAddr::V4(ip(node)), port);
            Probe { uid: PodUid::new(format!("u{node:04}")), addr, silent: false }
        };
        let long = Duration::from_mins(1);
        let limits = CommandTimeouts { connect: long, reply: long, long_reply: long };
        Self {
            probes: (0..cluster.nodes()).map(probe).collect(),
            shards: ShardMembership::default(),
            sampler: ReportSampler::default(),
            connection_pool: ConnectionPool::default(),
            access: ConnectOptions { limits, ..ConnectOptions::default() },
            probe_limits: ProbeLimits { connect: long, reply: long, ..ProbeLimits::default() },
        }
    }

    async fn observe_all(&mut self) -> Vec<NodeReport> {
        let options = ProbeOptions {
            pod_addresses: &PodAddresses::default(),
            settings: &["cluster-node-timeout".to_owned()],
            access: &self.access,
            connector: &FredConnector,
            connection_pool: &self.connection_pool,
            probe_limits: self.probe_limits,
            sampling: Sampling::default(),
        };
        let context =
            ProbeContext { now: Moment(0), shards: &self.shards, long_unreachable: &BTreeSet::new() };
        let observations = observe_sampled(&self.probes, &mut self.sampler, &context, &options).await;
        let reports: Vec<NodeReport> =
            observations.values().filter_map(Observed::reported).cloned().collect();
        assert_eq!(reports.len(), self.probes.len(), "not all nodes were seen");
        assert!(reports.iter().all(|n| n.peers.len() + 1 == self.probes.len()), "a peer list is incomplete");
        reports
    }
}

/// Observes all nodes once. Returns the bytes read, the duration and the reports.
async fn measure_observation(
    cluster: &Cluster,
    observer: &mut Observer,
    label: &str,
) -> (u64, Duration, Vec<NodeReport>) {
    let (read, began) = (cluster.bytes_sent.load(Ordering::Relaxed), Instant::now());
    let reports = observer.observe_all().await;
    let (read, took) = (cluster.bytes_sent.load(Ordering::Relaxed) - read, began.elapsed());
    println!(
        "{label} observation of {} nodes: {:.2} MB read in {:.2} s",
        reports.len(),
        read as f64 / 1e6,
        took.as_secs_f64()
    );
    (read, took, reports)
}

#[tokio::test(flavor = "multi_thread")]
async fn observation_reads_under_five_megabytes() {
    let _serial = crate::SERIAL.lock().await;
    let nodes: u16 = std::env::var("NODES").map_or(300, |n| n.parse().unwrap());
    let cluster = Arc::new(Cluster::new(nodes / NODES_PER_SHARD));
    let listener = TcpListener::bind("0.0.0.0:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let server = Arc::clone(&cluster);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            server.connections_opened.fetch_add(1, Ordering::Relaxed);
            tokio::spawn(Arc::clone(&server).serve(stream));
        }
    });
    let mut observer = Observer::new(&cluster, port);
    let (.., full_reports) = measure_observation(&cluster, &mut observer, "the first").await;
    assert!(full_reports.iter().all(|n| !n.peers.is_inferred()));
    let mut fastest = Duration::MAX;
    for data_bytes in 1..=3 {
        cluster.data.store(data_bytes, Ordering::Relaxed);
        let (read, took, sampled) = measure_observation(&cluster, &mut observer, "a later").await;
        let mut primaries = sampled.iter().filter(|n| !n.slots().is_empty());
        assert!(primaries.all(|n| n.memory.unwrap().data == data_bytes), "memory usage should be current");
        assert!(read < 5_000_000, "{read} bytes");
        assert!(sampled.iter().filter(|n| n.peers.is_inferred()).count() + 4 >= sampled.len());
        // Peer lists that were inferred, instead of read with `CLUSTER NODES`, must match those of the
        // first observation.
        let mut pairs = sampled.iter().zip(&full_reports).step_by(50);
        assert!(pairs.all(|(b, w)| b.role == w.role && b.peers.iter().eq(w.peers.iter())));
        fastest = fastest.min(took);
    }
    assert!(fastest < Duration::from_secs(10), "took {fastest:?}, over ten times the target");
    assert_eq!(
        cluster.connections_opened.load(Ordering::Relaxed),
        u64::from(cluster.nodes()),
        "connections should be reused"
    );
}
