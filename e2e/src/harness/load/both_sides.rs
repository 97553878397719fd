//! A checker with clients on both sides of a cut: each member has two on its own worker, which write
//! whenever it accepts that. One of them has each write confirmed by all replicas.
//!
//! It measures for how long two nodes accepted writes for one slot, and how many were lost.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use kube::ResourceExt;
use ledger::resp::{Access, Connection, Fault, Reply, tag_for};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use valkey_cluster_operator::model::Slots;
use valkey_cluster_operator::resources::labels;

use crate::harness::context::TestContext;
use crate::harness::environment::worker_connector;
use crate::harness::fault_guard::parse_worker;
use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;

/// Pause between two writes of a client.
const PAUSE: Duration = Duration::from_millis(20);
/// Limit for a connection and for a reply.
const PATIENCE: Duration = Duration::from_secs(2);
/// Milliseconds for which a write waits for the replicas.
const CONFIRMATION_MS: &str = "200";

/// The running clients, which end when this is dropped.
pub(crate) struct BothSides {
    clients: JoinSet<Client>,
    stop: CancellationToken,
}

/// What the clients have found.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Findings {
    /// The longest time for which two nodes of a shard both accepted writes.
    pub(crate) overlap: Duration,
    /// The number of acknowledged writes.
    pub(crate) acknowledged: usize,
    /// The number of those that are lost.
    pub(crate) lost: usize,
    /// The number of lost ones that all replicas had confirmed.
    pub(crate) lost_although_confirmed: usize,
    /// The number of writes that were refused with `NOREPLICAS`.
    pub(crate) fenced: usize,
}

/// One client of one member.
struct Client {
    shard: u16,
    pod: String,
    key: String,
    /// The replicas that are to confirm each write; 0 if the client does not wait for them.
    replicas: i32,
    writes: Vec<Write>,
    /// The periods in which the node has accepted one write after another.
    periods: Vec<(Instant, Instant)>,
    fenced: usize,
}

/// An acknowledged write.
struct Write {
    value: String,
    is_confirmed: bool,
}

impl BothSides {
    /// Starts the clients of the present members.
    pub(crate) async fn start(context: &TestContext, cluster: &Cluster) -> Result<Self> {
        let sandbox = context.sandbox("connects from the workers")?;
        let (spec, workers) = (cluster.get().await?.spec, cluster.workers().await?);
        let (pods, mut clients, stop) = (cluster.pods().await?, JoinSet::new(), CancellationToken::new());
        for (pod, address) in cluster.addresses().await? {
            let index = pods.get(&pod).and_then(|pod| pod.labels().get(labels::SHARD_INDEX));
            let shard: u16 = index.context("a member without a shard")?.parse()?;
            let slot = Slots::share(shard, u16::try_from(spec.shards)?)
                .iter()
                .next()
                .context("a shard without slots")?;
            let worker = parse_worker(workers.get(&pod).context("a member without a worker")?)?;
            let access = cluster.encrypted(Access::through(worker_connector(sandbox, worker)));
            for replicas in BTreeSet::from([0, spec.replicas]) {
                let key = format!("{{{}}}both-sides", tag_for(slot));
                let client = Client {
                    shard,
                    pod: pod.clone(),
                    key,
                    replicas,
                    writes: Vec::new(),
                    periods: Vec::new(),
                    fenced: 0,
                };
                clients.spawn(client.run(access.clone(), address, stop.clone()));
            }
        }
        Ok(Self { clients, stop })
    }

    /// Stops the clients, and compares their writes with the data. The cluster must be whole.
    pub(crate) async fn finish(self, cluster: &Cluster) -> Result<Findings> {
        self.stop.cancel();
        let mut shards: BTreeMap<(u16, String), Vec<Client>> = BTreeMap::new();
        for client in self.clients.join_all().await {
            shards.entry((client.shard, client.key.clone())).or_default().push(client);
        }
        let mut found = Findings::default();
        for ((shard, key), clients) in shards {
            let kept = Server::primary(cluster, shard).await?.call(&["SMEMBERS", &key]).await?;
            let kept: BTreeSet<&str> =
                kept.items().unwrap_or_default().iter().filter_map(Reply::text).collect();
            for write in clients.iter().flat_map(|client| &client.writes) {
                let is_lost = !kept.contains(write.value.as_str());
                found.acknowledged += 1;
                found.lost += usize::from(is_lost);
                found.lost_although_confirmed += usize::from(is_lost && write.is_confirmed);
            }
            found.fenced += clients.iter().map(|client| client.fenced).sum::<usize>();
            for first in &clients {
                for second in clients.iter().filter(|second| second.pod != first.pod) {
                    found.overlap = found.overlap.max(common_time(&first.periods, &second.periods));
                }
            }
        }
        Ok(found)
    }
}

impl Client {
    async fn run(mut self, access: Access, address: SocketAddr, stop: CancellationToken) -> Self {
        let writing = async {
            let mut attempts = 0..;
            loop {
                // A node that does not reply is tried again, since its worker may return.
                if let Ok(mut node) = Connection::open(&access, address, PATIENCE).await {
                    let _ = self.write_until_lost(&mut node, &mut attempts).await;
                }
                tokio::time::sleep(10 * PAUSE).await;
            }
        };
        stop.run_until_cancelled(writing).await;
        self
    }

    async fn write_until_lost(
        &mut self,
        node: &mut Connection,
        attempts: impl Iterator<Item = u64>,
    ) -> Result<(), Fault> {
        let mut is_accepting = false;
        for attempt in attempts {
            let (value, sent) = (format!("{}/{}/{attempt}", self.pod, self.replicas), Instant::now());
            let reply = node.call(&["SADD", &self.key, &value], PATIENCE).await?;
            if let Some(error) = reply.error() {
                self.fenced += usize::from(error.starts_with("NOREPLICAS"));
                is_accepting = false;
            } else {
                // The node has accepted writes from the first reply until the last request.
                match self.periods.last_mut().filter(|_| is_accepting) {
                    Some((_, end)) => *end = sent,
                    None => self.periods.push((Instant::now(), Instant::now())),
                }
                is_accepting = true;
                let confirmation = self.confirm(node).await;
                self.writes.push(Write { value, is_confirmed: confirmation == Ok(true) });
                confirmation?;
            }
            tokio::time::sleep(PAUSE).await;
        }
        Ok(())
    }

    async fn confirm(&self, node: &mut Connection) -> Result<bool, Fault> {
        if self.replicas == 0 {
            return Ok(false);
        }
        let reply = node.call(&["WAIT", &self.replicas.to_string(), CONFIRMATION_MS], PATIENCE).await?;
        Ok(reply.number().is_some_and(|count| count >= i64::from(self.replicas)))
    }
}

/// Returns the time that lies in periods of both lists.
fn common_time(first: &[(Instant, Instant)], second: &[(Instant, Instant)]) -> Duration {
    let mut common = Duration::ZERO;
    for (start, end) in first {
        for (other_start, other_end) in second {
            common += end.min(other_end).saturating_duration_since(*start.max(other_start));
        }
    }
    common
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_time_in_which_both_accept_writes_counts() {
        let zero = Instant::now();
        let period = |from, to| (zero + Duration::from_secs(from), zero + Duration::from_secs(to));
        assert_eq!(common_time(&[period(0, 4)], &[period(5, 9)]), Duration::ZERO);
        assert_eq!(common_time(&[period(0, 4), period(8, 20)], &[period(1, 9)]), Duration::from_secs(4));
    }
}
