//! Drives a program from `e2e/clients/defaults/` and measures how changes affect its three clients: a
//! busy one that keeps writing and reading, an idle one that is only used after a change, and a
//! subscriber. The README in that directory describes the protocol.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::future::join_all;
use ledger::resp::{Access, Connection, SLOTS, tag_for};
use tokio::io::{AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use valkey_cluster_operator::util::mutex::lock;

use super::changes::CLIENT_WORKER;
use super::topology::{announced_hosts, service_address};
use crate::harness::context::TestContext;
use crate::harness::fault_guard::parse_worker;
use crate::harness::load::client_library::{Library, Process};
use crate::harness::load::pipelines::{Command, Pipelines};
use crate::harness::server::Server;
use crate::harness::valkey_cluster::{CLIENT_PORT, Cluster};
use crate::harness::wait::eventually;

/// The number of concurrent write loops (lanes). Each has its own slot, spread evenly over the slot
/// range.
const LANES: u16 = 8;
/// Timeout for a program to start on a busy machine.
const START_TIMEOUT: Duration = Duration::from_mins(3);
/// Timeout for a write or deletion to become visible on a busy machine.
const CLEAR_TIMEOUT: Duration = Duration::from_mins(1);
/// Timeout for a publisher to reach a node.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(1);
/// The value and name prefix of the read-only keys. They are written once, and the busy client keeps
/// reading them to detect wrong values.
const READ_ONLY_TEXT: &str = "constant";

/// A value or an error message.
type Reply = Result<String, String>;

/// How applications use a cluster.
#[derive(Clone, Copy)]
pub(crate) struct Usage {
    /// Whether they use a client for a single server, with the primary Service and `clientMode: Standalone`.
    pub(crate) is_standalone: bool,
    /// The time between two writes to a key.
    pub(crate) interval: Duration,
}

/// The impact of a change on an application.
#[derive(Default)]
pub(crate) struct Impact {
    /// The busy client's longest gap between successful write-and-read cycles on one slot.
    pub(super) busy: Duration,
    /// How long the idle client took to write to every key after the change.
    pub(super) idle: Duration,
    /// The subscriber's longest gap between two messages.
    pub(super) subscriber: Duration,
    /// How often the library returned each error.
    pub(super) errors: BTreeMap<String, u64>,
    /// Incorrect values returned for the read-only keys.
    pub(super) wrong_values: BTreeSet<String>,
    /// The clients that have not recovered.
    pub(super) stuck_clients: Vec<&'static str>,
}

impl Impact {
    pub(crate) fn longest_gap(&self) -> Duration {
        self.busy.max(self.idle).max(self.subscriber)
    }
}

impl fmt::Display for Impact {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [busy, idle, subscriber] = [self.busy, self.idle, self.subscriber].map(|gap| gap.as_secs_f64());
        let errors: u64 = self.errors.values().sum();
        write!(f, "busy {busy:.2} s, idle {idle:.2} s, subscriber {subscriber:.2} s, {errors} errors")?;
        match self.errors.iter().max_by_key(|(_, count)| **count) {
            Some((error, _)) => write!(f, ", most often {error:.160}"),
            None => Ok(()),
        }
    }
}

#[derive(Default)]
struct State {
    /// The number of requests sent so far, which is also the latest request's ID.
    requests: u64,
    /// The reply channels of unanswered requests, by request ID.
    waiting: BTreeMap<u64, oneshot::Sender<Reply>>,
    /// When each lane of the busy client last completed a write and a read.
    last_success: BTreeMap<u16, Instant>,
    /// When the subscriber last received a message.
    last_message: Option<Instant>,
    impact: Impact,
}

/// A program's stdin, and the state collected from its stdout.
struct Pipes {
    input: tokio::sync::Mutex<ChildStdin>,
    state: Mutex<State>,
    /// The time between two writes to a key.
    interval: Duration,
}

/// A running program, killed on drop.
pub(super) struct Application {
    /// Whether the program uses the settings that the manual recommends instead of the defaults.
    pub(super) is_tuned: bool,
    /// The unique channel that the program's subscriber listens on.
    channel: String,
    pipes: Arc<Pipes>,
    _tasks: JoinSet<()>,
    _process: Child,
}

impl Application {
    /// Starts the program with only the Service name and credentials, and waits until its three clients
    /// work.
    pub(super) async fn start(
        context: &TestContext,
        (library, program): (&Library, &Path),
        is_tuned: bool,
        (cluster, Usage { is_standalone, interval }): (&Cluster, Usage),
    ) -> Result<Self> {
        let sandbox = context.require_sandbox("runs applications in a worker's network")?;
        let service = format!("valkey-{}{}", cluster.name, if is_standalone { "-primary" } else { "" });
        let mut shell = sandbox.command_in_worker(parse_worker(CLIENT_WORKER)?, "sh")?;
        shell.env("HOST", format!("{service}.{}.svc.cluster.local", cluster.namespace));
        shell.env_remove("STANDALONE").envs(is_standalone.then_some(("STANDALONE", "yes")));
        let channel = format!("news-{:08x}", rand::random::<u32>());
        shell.env("CHANNEL", &channel);
        shell.env("VALKEY_USER", cluster.login.user.as_deref().unwrap_or_default());
        shell.env("VALKEY_PASSWORD", cluster.login.password.as_deref().unwrap_or_default());
        shell.env_remove("TUNED").envs(is_tuned.then_some(("TUNED", "yes")));
        let log = sandbox.instance().path(format!("client-{}.log", library.name));
        let Process { child, input, output } = library.spawn(shell, program, &log)?;
        let pipes = Arc::new(Pipes { input: input.into(), state: Mutex::default(), interval });
        let mut tasks = JoinSet::new();
        tasks.spawn(Arc::clone(&pipes).read(output));
        for lane in 0..LANES {
            tasks.spawn(Arc::clone(&pipes).keep_busy(lane));
        }
        // With `Standalone`, a publisher at a demoted primary's own address would keep it from readmitting clients.
        let addresses = if is_standalone {
            vec![service_address(context, cluster, &service).await?]
        } else {
            let hosts = announced_hosts(cluster).await?;
            hosts.iter().map(|host| Ok(SocketAddr::new(host.parse()?, CLIENT_PORT))).collect::<Result<_>>()?
        };
        // The publishers take turns.
        let round = interval / 2 * u32::try_from(addresses.len())?;
        for address in addresses {
            tasks.spawn(publish(cluster.client_access(), address, channel.clone(), round));
            tokio::time::sleep(interval / 2).await;
        }
        let application = Self { is_tuned, channel, pipes, _tasks: tasks, _process: child };
        let startup_impact = application.take_impact(START_TIMEOUT).await;
        ensure!(
            startup_impact.stuck_clients.is_empty(),
            "{} does not start: {startup_impact}; see {}",
            library.name,
            log.display()
        );
        Ok(application)
    }

    /// Whether the program's subscriber is connected to a node on `worker`.
    pub(super) async fn is_subscribed_on(&self, cluster: &Cluster, worker: &str) -> Result<bool> {
        for (pod, _) in cluster.workers().await?.iter().filter(|(_, on)| *on == worker) {
            let reply =
                Server::of_pod(cluster, pod).await?.call(&["PUBSUB", "CHANNELS", &self.channel]).await?;
            if reply.items().is_some_and(|channels| !channels.is_empty()) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Fills the cache `name` on every shard, and checks that the program can clear it. Some libraries clear
    /// asynchronously or read from replicas, so the reads are repeated.
    pub(super) async fn check_clearing(&self, name: &str) -> Result<()> {
        let prefix = format!("{name}:");
        let wait_for_value = async |expected: &str| {
            eventually(&format!("the cached values to be {expected:?}"), CLEAR_TIMEOUT, async || {
                for lane in 0..LANES {
                    let value = self.pipes.call(format!("idle get {}", key(&prefix, lane))).await;
                    ensure!(value.as_deref() == Some(expected), "{} is {value:?}", key(&prefix, lane));
                }
                Ok(())
            })
            .await
        };
        let call = async |command: String| {
            let reply = self.pipes.call(format!("idle {command}")).await;
            reply.with_context(|| format!("{command} failed: {:?}", lock(&self.pipes.state).impact.errors))
        };
        for lane in 0..LANES {
            call(format!("set {} 1", key(&prefix, lane))).await?;
        }
        wait_for_value("1").await?;
        call(format!("clear {name}")).await?;
        wait_for_value("").await
    }

    /// Wakes the idle client, waits up to `limit` for all clients to work, and returns the impact since
    /// the last call.
    pub(super) async fn take_impact(&self, limit: Duration) -> Impact {
        let (pipes, began) = (&self.pipes, Instant::now());
        let wake = async {
            let writes = join_all((0..LANES).map(|lane| pipes.write_until_acknowledged("idle", lane)));
            (tokio::time::timeout(limit, writes).await.is_ok(), began.elapsed())
        };
        let is_recent = |at: &Instant| *at > began;
        let busy = pipes.wait_until(limit, |s| {
            s.last_success.values().filter(|at| is_recent(at)).count() == usize::from(LANES)
        });
        let subscriber = pipes.wait_until(limit, |state| state.last_message.as_ref().is_some_and(is_recent));
        let ((is_awake, idle), busy, subscriber) = tokio::join!(wake, busy, subscriber);
        let clients = [("busy", busy), ("idle", is_awake), ("subscriber", subscriber)];
        let stuck_clients =
            clients.into_iter().filter(|(_, works)| !works).map(|(client, _)| client).collect();
        Impact { idle, stuck_clients, ..std::mem::take(&mut lock(&pipes.state).impact) }
    }
}

/// Writes the keys that applications only read, and waits until the replicas have them.
pub(super) async fn write_read_only_keys(cluster: &Cluster) -> Result<()> {
    let keys: Vec<(u16, String)> = (0..LANES).map(|lane| (slot(lane), key(READ_ONLY_TEXT, lane))).collect();
    let commands: Vec<Command<'_>> = keys
        .iter()
        .map(|(slot, key)| Command { slot: *slot, argv: vec!["SET", key, READ_ONLY_TEXT] })
        .collect();
    let mut pipelines = Pipelines::new(cluster, START_TIMEOUT).await?;
    let replies = pipelines.send(&commands).await?;
    ensure!(replies.iter().all(|reply| reply.error().is_none()), "the replies are {replies:?}");
    pipelines.wait_for_replicas(1).await.context("write the constant keys")
}

/// Keeps publishing through one address. Every address that applications use has a publisher, so any gap between
/// messages is caused by the subscriber, unless no address works.
async fn publish(access: Access, address: SocketAddr, channel: String, interval: Duration) {
    loop {
        if let Ok(mut node) = Connection::open(&access, address, PUBLISH_TIMEOUT).await {
            while node.call(&["PUBLISH", &channel, "hello"], PUBLISH_TIMEOUT).await.is_ok() {
                tokio::time::sleep(interval).await;
            }
        }
        tokio::time::sleep(interval).await;
    }
}

/// Returns the slot in the middle of the lane's share of the slot range.
fn slot(lane: u16) -> u16 {
    SLOTS / LANES * lane + SLOTS / LANES / 2
}

fn key(name: &str, lane: u16) -> String {
    format!("{name}:{{{}}}", tag_for(slot(lane)))
}

impl Pipes {
    async fn read(self: Arc<Self>, mut output: Lines<BufReader<ChildStdout>>) {
        while let Ok(Some(line)) = output.next_line().await {
            let mut state = lock(&self.state);
            if line == "message" {
                let gap = state.last_message.replace(Instant::now()).map_or_default(|at| at.elapsed());
                state.impact.subscriber = state.impact.subscriber.max(gap);
            } else if let Some((id, reply)) = parse_reply(&line)
                && let Some(caller) = state.waiting.remove(&id)
            {
                // The caller may have given up.
                let _ = caller.send(reply);
            }
        }
    }

    /// Sends a command to a client and returns the reply. On an error, counts it and returns `None`.
    async fn call(&self, command: String) -> Option<String> {
        let (sender, reply) = oneshot::channel();
        let id = {
            let state = &mut *lock(&self.state);
            state.requests += 1;
            state.waiting.insert(state.requests, sender);
            state.requests
        };
        self.input.lock().await.write_all(format!("{id} {command}\n").as_bytes()).await.ok()?;
        let count_error = |error| *lock(&self.state).impact.errors.entry(error).or_default() += 1;
        reply.await.ok()?.map_err(count_error).ok()
    }

    async fn write_until_acknowledged(&self, client: &str, lane: u16) {
        while self.call(format!("{client} set {} 1", key(client, lane))).await.is_none() {
            tokio::time::sleep(self.interval).await;
        }
    }

    async fn keep_busy(self: Arc<Self>, lane: u16) {
        loop {
            self.write_until_acknowledged("busy", lane).await;
            if let Some(value) = self.call(format!("busy get {}", key(READ_ONLY_TEXT, lane))).await {
                let mut state = lock(&self.state);
                let gap = state.last_success.insert(lane, Instant::now()).map_or_default(|at| at.elapsed());
                state.impact.busy = state.impact.busy.max(gap);
                state.impact.wrong_values.extend((value != READ_ONLY_TEXT).then_some(value));
            }
            tokio::time::sleep(self.interval).await;
        }
    }

    async fn wait_until(&self, limit: Duration, condition: impl Fn(&State) -> bool) -> bool {
        let holds =
            async || condition(&lock(&self.state)).then_some(()).context("the client has not recovered");
        eventually("a client to work", limit, holds).await.is_ok()
    }
}

/// Parses a line into a request ID and a reply. Returns `None` for a library's log output.
fn parse_reply(line: &str) -> Option<(u64, Reply)> {
    let mut fields = line.splitn(3, ' ');
    let (id, outcome, rest) =
        (fields.next()?.parse().ok()?, fields.next()?, fields.next().unwrap_or_default());
    match outcome {
        "ok" => Some((id, Ok(rest.to_owned()))),
        "error" => Some((id, Err(rest.to_owned()))),
        _ => None,
    }
}
