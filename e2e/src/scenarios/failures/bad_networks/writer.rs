//! Clients that write to one address from a worker's network, and so are not affected by other workers' links.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use ledger::resp::{Access, Connection, Reply, tag_for};
use sandbox::Sandbox;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, sleep};
use valkey_cluster_operator::util::mutex::lock;

use crate::harness::environment::worker_connector;
use crate::harness::fault_guard::parse_worker;
use crate::harness::load::bulk_data::random_text;
use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::{DEFAULT_TIMEOUT, eventually};

/// The time between writes.
pub(super) const WRITE_INTERVAL: Duration = Duration::from_millis(50);
/// The size of a bulk value. At one per [`WRITE_INTERVAL`], they make 4 Mbit/s.
const BULK_BYTES: usize = 25_000;
/// Timeout for connecting and for each reply.
const TIMEOUT: Duration = Duration::from_secs(3);
/// The `WAITAOF` timeout in milliseconds. It must be less than [`TIMEOUT`].
const WAITAOF_TIMEOUT_MS: &str = "2000";

/// What a client writes, and when a write counts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Writes {
    /// Numbers, which count once the primary has replied.
    Acknowledged,
    /// Numbers, which count once `WAITAOF` has confirmed them.
    Confirmed,
    /// Like `Acknowledged`, with enough other data to saturate a slow link.
    Bulky,
}

/// Where a client runs, and where it writes.
#[derive(Clone, Copy)]
pub(super) struct Route<'a> {
    pub(super) worker: &'a str,
    pub(super) address: SocketAddr,
    pub(super) slot: u16,
}

/// A running client that adds numbers to a set. It stops when dropped.
pub(super) struct Writer {
    client: Client,
    task: JoinSet<()>,
}

#[derive(Clone)]
struct Client {
    access: Access,
    address: SocketAddr,
    key: String,
    writes: Writes,
    /// The numbers that count, each with the time of its reply.
    log: Arc<Mutex<Vec<(Instant, String)>>>,
}

impl Writer {
    /// Starts the client, and waits until a write counts.
    pub(super) async fn start(
        sandbox: &Sandbox,
        cluster: &Cluster,
        route: Route<'_>,
        writes: Writes,
    ) -> Result<Self> {
        let client = Client {
            access: cluster
                .encrypted(Access::through(worker_connector(sandbox, parse_worker(route.worker)?))),
            address: route.address,
            key: format!("{{{}}}{}", tag_for(route.slot), rand::random::<u64>()),
            writes,
            log: Arc::default(),
        };
        let mut task = JoinSet::new();
        task.spawn(client.clone().run());
        let this = Self { client, task };
        this.wait_for_steady_writes(Duration::ZERO, DEFAULT_TIMEOUT).await?;
        Ok(this)
    }

    /// Waits until writes have counted for `span`, without one that timed out.
    pub(super) async fn wait_for_steady_writes(&self, span: Duration, limit: Duration) -> Result<()> {
        let began = Instant::now();
        eventually("writes to succeed steadily", limit, async || {
            let last = lock(&self.client.log).last().map(|(at, _)| *at);
            ensure!(last.is_some_and(|last| last > began + span), "no write has succeeded recently");
            let gap = self.longest_gap_since(Instant::now().checked_sub(span).unwrap_or(began));
            ensure!(gap < Duration::from_millis(WAITAOF_TIMEOUT_MS.parse()?), "writes stalled for {gap:.1?}");
            Ok(())
        })
        .await
    }

    /// Returns the longest time without a write that counts, from `since` until now.
    pub(super) fn longest_gap_since(&self, since: Instant) -> Duration {
        let (mut previous, mut longest) = (since, Duration::ZERO);
        for (at, _) in lock(&self.client.log).iter().filter(|(at, _)| *at > since) {
            longest = longest.max(*at - previous);
            previous = *at;
        }
        longest.max(previous.elapsed())
    }

    /// Stops the client, and returns how many of the writes that count are missing on a shard's primary.
    pub(super) async fn stop_and_count_lost(mut self, cluster: &Cluster, shard: u16) -> Result<usize> {
        self.task.shutdown().await;
        let read =
            async || Server::primary(cluster, shard).await?.call(&["SMEMBERS", &self.client.key]).await;
        let stored = eventually("the primary to list the numbers", DEFAULT_TIMEOUT, read).await?;
        let stored: BTreeSet<&str> =
            stored.items().unwrap_or_default().iter().filter_map(Reply::text).collect();
        Ok(lock(&self.client.log).iter().filter(|(_, number)| !stored.contains(number.as_str())).count())
    }

    /// Stops the client, and checks that a shard's primary has every write that counts.
    pub(super) async fn stop_and_ensure_none_lost(self, cluster: &Cluster, shard: u16) -> Result<()> {
        let lost = self.stop_and_count_lost(cluster, shard).await?;
        ensure!(lost == 0, "{lost} writes are lost");
        Ok(())
    }
}

impl Client {
    async fn run(self) {
        let mut ticks = interval(WRITE_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        loop {
            if let Ok(mut node) = Connection::open(&self.access, self.address, TIMEOUT).await {
                while self.write(&mut node).await.is_ok() {
                    ticks.tick().await;
                }
            }
            sleep(WRITE_INTERVAL).await;
        }
    }

    async fn write(&self, node: &mut Connection) -> Result<()> {
        if self.writes == Writes::Bulky {
            node.call(&["SET", &format!("{}:bulk", self.key), random_text(BULK_BYTES)], TIMEOUT).await?;
        }
        let number = rand::random::<u64>().to_string();
        let reply = node.call(&["SADD", &self.key, &number], TIMEOUT).await?;
        ensure!(reply.error().is_none(), "{reply:?}");
        if self.writes == Writes::Confirmed {
            let reply = node.call(&["WAITAOF", "0", "1", WAITAOF_TIMEOUT_MS], TIMEOUT).await?;
            ensure!(reply.items().and_then(|counts| counts.last()?.number()) > Some(0), "{reply:?}");
        }
        lock(&self.log).push((Instant::now(), number));
        Ok(())
    }
}
