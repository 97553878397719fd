//! Tests how slot migration affects clients on real servers. Covers a large list, many small keys, a TTL,
//! counters, two-key scripts and transactions, blocked clients and subscribers. Set the environment variable
//! `KINDS=full` for a 256 MB list and a million keys.

use std::collections::BTreeSet;
use std::collections::btree_map::{BTreeMap, Entry};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use testkit::valkey::server_binaries;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;

use crate::execute::valkey::migrate_keys::BYTES_PER_SECOND;
use crate::execute::valkey::tests::TestCluster;
use crate::model::valkey_config::SLOT_MIGRATION_SINCE;
use crate::model::{MigrationState, NodeReport, NodeStep, Outcome, Slots};

/// The slot of all keys with the hash tag `{b}`.
const SLOT: &str = "3300";
/// Size of one element of the list, in bytes.
const ELEMENT_BYTES: usize = 64 << 10;
/// Time to live of the key that expires.
const TTL_MS: i64 = 600_000;

struct DatasetSize {
    /// Size of the large list, in bytes.
    list: usize,
    /// Number of small keys.
    keys: usize,
}

fn sizes() -> DatasetSize {
    let full = std::env::var("KINDS").is_ok_and(|kinds| kinds == "full");
    if full {
        DatasetSize { list: 256 << 20, keys: 1_000_000 }
    } else {
        DatasetSize { list: 16 << 20, keys: 20_000 }
    }
}

/// A minimal RESP client without timeouts.
struct RawClient(BufReader<TcpStream>);

impl RawClient {
    async fn open(addr: SocketAddr) -> Self {
        Self(BufReader::new(TcpStream::connect(addr).await.unwrap()))
    }

    async fn send(&mut self, argv: &[&[u8]]) {
        let mut out = format!("*{}\r\n", argv.len()).into_bytes();
        for arg in argv {
            out.extend(format!("${}\r\n", arg.len()).into_bytes());
            out.extend_from_slice(arg);
            out.extend(b"\r\n");
        }
        self.0.get_mut().write_all(&out).await.unwrap();
    }

    /// Returns the next reply as a string. Errors start with `-`, and array elements are joined by
    /// spaces.
    async fn next(&mut self) -> String {
        let (mut remaining, mut parts) = (1, Vec::new());
        while remaining > 0 {
            remaining -= 1;
            let mut line = String::new();
            self.0.read_line(&mut line).await.unwrap();
            let (kind, rest) = line.trim_end().split_at(1);
            match kind {
                "*" => remaining += rest.parse::<usize>().unwrap(),
                "$" if rest == "-1" => parts.push("nil".to_owned()),
                "$" => {
                    let mut bytes = vec![0; rest.parse::<usize>().unwrap() + 2];
                    self.0.read_exact(&mut bytes).await.unwrap();
                    parts.push(String::from_utf8_lossy(&bytes).trim_end().to_owned());
                }
                "-" => parts.push(format!("-{rest}")),
                _ => parts.push(rest.to_owned()),
            }
        }
        parts.join(" ")
    }

    async fn call(&mut self, args: &[&str]) -> String {
        self.send(&args.iter().map(|arg| arg.as_bytes()).collect::<Vec<_>>()).await;
        self.next().await
    }
}

/// A client application that follows redirects and retries rejected commands.
struct Application {
    node_addr: SocketAddr,
    open: BTreeMap<SocketAddr, RawClient>,
    /// The error codes received so far, such as `MOVED`.
    errors: BTreeSet<String>,
}

impl Application {
    fn new(node_addr: SocketAddr) -> Self {
        Self { node_addr, open: BTreeMap::new(), errors: BTreeSet::new() }
    }

    async fn connection(&mut self, addr: SocketAddr) -> &mut RawClient {
        match self.open.entry(addr) {
            Entry::Occupied(open) => open.into_mut(),
            Entry::Vacant(new) => new.insert(RawClient::open(addr).await),
        }
    }

    /// Sends a single command or a transaction, and retries until it succeeds.
    async fn run_ok(&mut self, commands: &[&[&str]]) {
        loop {
            let node_addr = self.node_addr;
            let Some(mut error) = self.first_error(node_addr, commands).await else { return };
            // An importing node serves one command for the slot after each `ASKING`.
            if let (Some(to), [single_command]) = (redirection(&error, "-ASK"), commands) {
                self.connection(to).await.call(&["ASKING"]).await;
                match self.first_error(to, &[*single_command]).await {
                    None => return,
                    Some(retry_error) => error = retry_error,
                }
            }
            self.node_addr = redirection(&error, "-MOVED").unwrap_or(self.node_addr);
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    /// Sends the commands and returns the first error.
    async fn first_error(&mut self, node_addr: SocketAddr, commands: &[&[&str]]) -> Option<String> {
        let mut first = None;
        for command in commands {
            let reply = self.connection(node_addr).await.call(command).await;
            if let Some(error) = reply.strip_prefix('-') {
                self.errors.insert(error.split_whitespace().next().unwrap().to_owned());
                first = first.or(Some(reply));
            }
        }
        first
    }
}

/// Returns the address in a redirection of this kind.
fn redirection(error: &str, kind: &str) -> Option<SocketAddr> {
    let mut fields = error.split_whitespace();
    (fields.next() == Some(kind)).then(|| fields.nth(1).unwrap().parse().unwrap())
}

/// The number of executions, the error codes seen, and the maximum latency.
type WorkloadStats = (u64, BTreeSet<String>, Duration);

/// Repeats the commands until `stop` is set.
fn spawn_workload(
    node_addr: SocketAddr,
    stop: &Arc<AtomicBool>,
    commands: &'static [&'static [&'static str]],
) -> JoinHandle<WorkloadStats> {
    let stop = Arc::clone(stop);
    tokio::spawn(async move {
        let (mut app, mut count, mut max_latency) = (Application::new(node_addr), 0, Duration::ZERO);
        while !stop.load(Ordering::Relaxed) {
            let began = Instant::now();
            app.run_ok(commands).await;
            max_latency = max_latency.max(began.elapsed());
            count += 1;
        }
        (count, app.errors, max_latency)
    })
}

const INCR: &[&[&str]] = &[&["INCR", "{b}count"]];
const SCRIPT: &[&[&str]] = &[&[
    "EVAL",
    "redis.call('INCR', KEYS[1]) return redis.call('INCR', KEYS[2])",
    "2",
    "{b}script1",
    "{b}script2",
]];
const MULTI: &[&[&str]] = &[&["MULTI"], &["INCR", "{b}multi1"], &["INCR", "{b}multi2"], &["EXEC"]];

/// The counters that the applications increment: one with `INCR`, two with the script and two with the
/// transaction.
const COUNTERS: [&str; 5] = ["{b}count", "{b}script1", "{b}script2", "{b}multi1", "{b}multi2"];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn migrates_mixed_workload_on_real_servers() {
    for program in server_binaries() {
        let (env, version) = TestCluster::formed(&program, &[]).await;
        let (sizes, is_atomic) = (sizes(), version >= SLOT_MIGRATION_SINCE);
        eprintln!("{version}: {} MB in a list, {} keys", sizes.list >> 20, sizes.keys);
        check_clients(&env, &sizes, is_atomic).await;
    }
}

async fn check_clients(env: &TestCluster, sizes: &DatasetSize, is_atomic: bool) {
    let (source, target) = (env.servers[0].addr(), env.servers[1].addr());
    write_dataset(source, sizes).await;
    let stop = Arc::new(AtomicBool::new(false));
    let applications = [INCR, SCRIPT, MULTI].map(|commands| spawn_workload(source, &stop, commands));
    let mut blocked = RawClient::open(source).await;
    blocked.send(&[b"BLPOP", b"{b}nothing", b"0"]).await;
    let mut shard_subscriber = RawClient::open(source).await;
    assert_eq!(shard_subscriber.call(&["SSUBSCRIBE", "{b}news"]).await, "ssubscribe {b}news 1");
    let received = spawn_subscriber(target, Arc::clone(&stop)).await;
    let published = spawn_publisher(source, Arc::clone(&stop));
    let began = Instant::now();
    let mut ttl_client = RawClient::open(source).await;
    assert_eq!(ttl_client.call(&["SET", "{b}ttl", "x", "PX", &TTL_MS.to_string()]).await, "OK");

    migrate_slot(env, sizes, is_atomic).await;
    eprintln!("  moved in {:?}", began.elapsed());
    // The blocked client and the shard subscriber are notified when the slot changes owner, and no earlier.
    let moved_error = format!("-MOVED {SLOT} {target}");
    assert_eq!(with_timeout("the blocked client to be woken", blocked.next()).await, moved_error);
    assert_eq!(
        with_timeout("the subscriber to be notified", shard_subscriber.next()).await,
        "sunsubscribe {b}news 0"
    );
    stop.store(true, Ordering::Relaxed);
    let (published, received) = (published.await.unwrap(), received.await.unwrap());
    assert_eq!(received, published, "every published message must be received");

    let mut node = RawClient::open(target).await;
    let remaining_ttl: i64 = node.call(&["PTTL", "{b}ttl"]).await.parse().unwrap();
    let max_ttl = TTL_MS - i64::try_from(began.elapsed().as_millis()).unwrap() + 100;
    assert!(
        (TTL_MS / 2..=max_ttl).contains(&remaining_ttl),
        "the {TTL_MS} ms TTL is at {remaining_ttl} ms after {:?}",
        began.elapsed()
    );
    assert_eq!(node.call(&["LLEN", "{b}list"]).await, (sizes.list / ELEMENT_BYTES).to_string());
    let counters_by_app = [&COUNTERS[..1], &COUNTERS[1..3], &COUNTERS[3..]];
    for ((application, keys), workload) in
        applications.into_iter().zip(counters_by_app).zip(["INCR", "EVAL", "MULTI"])
    {
        let (count, errors, max_latency) = application.await.unwrap();
        eprintln!("  {workload}: {count} runs, max latency {max_latency:?}, errors {errors:?}");
        assert!(count > 0);
        for key in keys {
            assert_eq!(
                node.call(&["GET", key]).await,
                count.to_string(),
                "{key}: each increment must apply once"
            );
        }
        let allowed_errors =
            if is_atomic { &["MOVED", "EXECABORT"][..] } else { &["MOVED", "ASK", "TRYAGAIN", "EXECABORT"] };
        assert!(
            errors.iter().all(|code| allowed_errors.contains(&code.as_str())),
            "{workload} received {errors:?}"
        );
    }
    // The other two keys are the list and the key with a TTL.
    let total_keys = sizes.keys + COUNTERS.len() + 2;
    assert_eq!(node.call(&["CLUSTER", "COUNTKEYSINSLOT", SLOT]).await, total_keys.to_string());
    assert_eq!(RawClient::open(source).await.call(&["DBSIZE"]).await, "0");
}

async fn with_timeout<T>(what: &str, work: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(10), work)
        .await
        .unwrap_or_else(|_| panic!("waited 10 s for {what}"))
}

/// Writes an incompressible list and many small keys.
async fn write_dataset(node_addr: SocketAddr, sizes: &DatasetSize) {
    let mut node = RawClient::open(node_addr).await;
    let mut random: u64 = 88_172_645_463_325_252;
    for _ in 0..sizes.list / ELEMENT_BYTES {
        let random_bytes = (0..ELEMENT_BYTES / 8).flat_map(|_| {
            random ^= random << 13;
            random ^= random >> 7;
            random ^= random << 17;
            random.to_le_bytes()
        });
        let element: Vec<u8> = random_bytes.collect();
        node.send(&[b"RPUSH", b"{b}list", &element]).await;
        node.next().await;
    }
    let script = "for i = tonumber(ARGV[1]), tonumber(ARGV[2]) do redis.call('SET', '{b}small' .. i, 'x') end return 1";
    for first in (0..sizes.keys).step_by(10_000) {
        let last = (first + 10_000).min(sizes.keys) - 1;
        let reply = node.call(&["EVAL", script, "1", "{b}", &first.to_string(), &last.to_string()]).await;
        assert_eq!(reply, "1");
    }
}

/// Subscribes and counts messages until the message "last" arrives, or until `stop` is set and none has arrived
/// for 5 s.
async fn spawn_subscriber(node_addr: SocketAddr, stop: Arc<AtomicBool>) -> JoinHandle<u64> {
    let mut node = RawClient::open(node_addr).await;
    assert_eq!(node.call(&["SUBSCRIBE", "news"]).await, "subscribe news 1");
    tokio::spawn(async move {
        let mut count = 0;
        loop {
            match tokio::time::timeout(Duration::from_secs(5), node.next()).await {
                Ok(text) if text == "message news last" => return count,
                Ok(_) => count += 1,
                Err(_) if stop.load(Ordering::Relaxed) => return count,
                Err(_) => {}
            }
        }
    })
}

/// Publishes messages until `stop` is set, and then the message "last". Returns the number sent before that
/// one.
fn spawn_publisher(node_addr: SocketAddr, stop: Arc<AtomicBool>) -> JoinHandle<u64> {
    tokio::spawn(async move {
        let (mut node, mut count) = (RawClient::open(node_addr).await, 0);
        while !stop.load(Ordering::Relaxed) {
            node.call(&["PUBLISH", "news", "x"]).await;
            count += 1;
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        node.call(&["PUBLISH", "news", "last"]).await;
        count
    })
}

async fn set_node_timeout(env: &TestCluster, node_timeout: Duration) {
    let ms = node_timeout.as_millis().to_string();
    let settings = BTreeMap::from([("cluster-node-timeout".to_owned(), ms)]);
    for i in 0..4 {
        env.run_ok(NodeStep::Configure { on: env.target(i), settings: settings.clone(), only_empty: false })
            .await;
    }
}

async fn migrate_slot(env: &TestCluster, sizes: &DatasetSize, is_atomic: bool) {
    let (on, to, slots): (_, _, Slots) = (env.target(0), env.target(1), SLOT.parse().unwrap());
    if is_atomic {
        // When the migration ends, the source deletes the slot's keys synchronously (6 s for a million
        // keys on a machine with eightfold overload). If nodes suspect each other during that time,
        // they reply `CLUSTERDOWN` to clients.
        if sizes.keys > 100_000 {
            set_node_timeout(env, Duration::from_secs(30)).await;
        }
        env.run_ok(NodeStep::MigrateSlots { on, to, slots }).await;
        let has_migration_ended = |n: &[NodeReport]| {
            !n[0].slot_migrations.is_empty()
                && n[0].slot_migrations.iter().all(|migration| migration.state != MigrationState::Running)
        };
        let nodes =
            env.wait_until("the migration has ended", |n| n.len() == 4 && has_migration_ended(n)).await;
        assert_eq!(nodes[0].slot_migrations[0].state, MigrationState::Done, "{:?}", nodes[0].slot_migrations);
        return;
    }
    let step = NodeStep::MigrateSlotsByKey { on, to, slots: slots.clone() };
    // A key that would block its nodes for longer than `cluster-node-timeout` is not moved, and the
    // error names it.
    let blocking_time = Duration::from_millis(sizes.list as u64 * 1000 / BYTES_PER_SECOND);
    set_node_timeout(env, blocking_time / 2).await;
    let until_failure = async {
        loop {
            if let Outcome::Failed(why) = env.executor.run(&step).await {
                return why.message;
            }
        }
    };
    let why = tokio::time::timeout(Duration::from_mins(5), until_failure)
        .await
        .expect("the large list should be rejected");
    assert!(why.contains(r#"the key "{b}list" is"#) && why.contains("cluster-node-timeout"), "{why}");
    set_node_timeout(env, (blocking_time * 4).max(Duration::from_secs(2))).await;
    // With the short timeout, nodes may have suspected each other, and then reply `CLUSTERDOWN`.
    env.wait_until("the cluster state is ok", |n| n.iter().all(|n| n.state_ok)).await;
    for _ in 0..3000 {
        env.run_ok(step.clone()).await;
        if env.wait_until("all nodes respond", |n| n.len() == 4).await[0].slots().and(&slots).is_empty() {
            return;
        }
    }
    panic!("the slot has not moved after 3000 steps");
}
