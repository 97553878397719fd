//! Measures an application's write rate while nodes fork, and compares it with the rate before.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::fmt;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::Result;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::time::{interval, sleep};
use valkey_cluster_operator::valkey::protocol::Info;

use crate::harness::server::Server;
use crate::harness::valkey_cluster::{CLIENT_PORT, Cluster};

/// How long the rate is measured before the change.
const BASELINE_TIME: Duration = Duration::from_secs(2);
/// How often a node is asked whether it has forked. The fork for a slot migration lasts about 200 ms.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(25);
/// How often the Pods are listed.
const DISCOVERY_INTERVAL: Duration = Duration::from_millis(500);

/// The writes that were acknowledged in some period.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Writes {
    count: usize,
    time: Duration,
}

impl Writes {
    /// Returns the writes per second, or `None` for an empty period.
    pub(crate) fn per_second(self) -> Option<f64> {
        let count = f64::from(u32::try_from(self.count).ok()?);
        (!self.time.is_zero()).then(|| count / self.time.as_secs_f64())
    }
}

/// An application's writes before a change, and during its forks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ForkThroughput {
    before: Writes,
    pub(crate) during: Writes,
}

impl ForkThroughput {
    /// Returns the rate during the forks as a percentage of the rate before, or `None` if no fork was seen or nothing was written before.
    pub(crate) fn percent(self) -> Option<f64> {
        Some(100.0 * self.during.per_second()? / self.before.per_second().filter(|rate| *rate > 0.0)?)
    }
}

impl fmt::Display for ForkThroughput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.percent().zip(self.before.per_second()) {
            Some((percent, before)) => {
                write!(f, "{percent:.0}% of {before:.0} writes/s during {:.1?} of forks", self.during.time)
            }
            None => write!(f, "no writes during a fork to compare"),
        }
    }
}

/// Measures the write rate, and then runs `change` while watching every node. `acknowledged` returns the
/// application's total number of writes so far.
pub(crate) async fn measure_forks(
    cluster: &Cluster,
    acknowledged: impl Fn() -> usize,
    change: impl Future<Output = Result<()>>,
) -> Result<ForkThroughput> {
    let (began, count) = (Instant::now(), acknowledged());
    sleep(BASELINE_TIME).await;
    let before = Writes { count: acknowledged() - count, time: began.elapsed() };
    let watch = ForkWatch { cluster, acknowledged: &acknowledged, during: Cell::default() };
    tokio::select! {
        result = Box::pin(change) => result?,
        result = Box::pin(watch.watch_all_nodes()) => result?,
    }
    Ok(ForkThroughput { before, during: watch.during.get() })
}

struct ForkWatch<'a> {
    cluster: &'a Cluster,
    acknowledged: &'a dyn Fn() -> usize,
    during: Cell<Writes>,
}

impl ForkWatch<'_> {
    /// Watches current and future nodes. Returns only if the Pods cannot be listed.
    async fn watch_all_nodes(&self) -> Result<()> {
        let (mut watched, mut samplers) = (BTreeSet::new(), FuturesUnordered::new());
        let mut discovery = interval(DISCOVERY_INTERVAL);
        loop {
            tokio::select! {
                _ = discovery.tick() => {
                    for host in self.cluster.pods().await?.into_values().filter_map(|pod| pod.status?.pod_ip) {
                        let address = SocketAddr::new(host.parse()?, CLIENT_PORT);
                        if watched.insert(address) {
                            samplers.push(async move { (address, self.watch_node(address).await) });
                        }
                    }
                }
                // The node has stopped or has yet to start. It is watched again if its Pod is still listed.
                Some((address, _)) = samplers.next() => drop(watched.remove(&address)),
            }
        }
    }

    /// Adds up the writes between every two samples that both show a fork. Returns when the node stops responding.
    async fn watch_node(&self, address: SocketAddr) -> Result<()> {
        let mut server = Server::at(self.cluster, address).await?;
        let mut last_forked: Option<(Instant, usize)> = None;
        loop {
            let reply = server.call(&["INFO", "persistence"]).await?;
            let is_forked = Info::parse(reply.text().unwrap_or_default())?.full_syncs().is_forked;
            let forked = is_forked.then(|| (Instant::now(), (self.acknowledged)()));
            if let Some(((from, count_before), (to, count))) = last_forked.zip(forked) {
                let total = self.during.get();
                self.during.set(Writes {
                    count: total.count + count - count_before,
                    time: total.time + (to - from),
                });
            }
            last_forked = forked;
            sleep(SAMPLE_INTERVAL).await;
        }
    }
}
