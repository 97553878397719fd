//! Low-rate clients for one shard. Two clients connect to each member from each worker, and one of the two confirms
//! its writes with `WAITAOF`. A client ignores redirects and writes whenever its node accepts writes.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use ledger::cluster_check::info_fields;
use ledger::resp::{Access, Connection, Reply};
use sandbox::Sandbox;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use valkey_cluster_operator::model::Shard;
use valkey_cluster_operator::resources::labels::shard_and_index;
use valkey_cluster_operator::util::mutex::lock;

use super::history::{History, Term, Write};
use crate::harness::environment::worker_connector;
use crate::harness::valkey_cluster::Cluster;

/// Pause after a successful write without `WAITAOF`.
const PAUSE: Duration = Duration::from_millis(50);
/// Pause after a rejected write or a `WAITAOF`. Each `WAITAOF` makes the continuous backup send a request to
/// its storage.
const LONG_PAUSE: Duration = Duration::from_millis(250);
/// The interval between checks for new members.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(2);
/// Timeout for connecting and for each reply.
const TIMEOUT: Duration = Duration::from_secs(3);
/// The `WAITAOF` timeout in milliseconds. It must be less than [`TIMEOUT`].
const WAITAOF_TIMEOUT_MS: &str = "2000";

/// The running clients, which stop when this is dropped.
pub(super) struct Writers {
    history: Arc<Mutex<History>>,
    _discovery: JoinSet<()>,
}

impl Writers {
    /// Starts clients for current and future members. The clients that use `WAITAOF` add their values to the Valkey
    /// set at `key`.
    pub(super) fn start(sandbox: &Sandbox, cluster: &Cluster, shard: Shard, key: &str) -> Self {
        let (history, mut discovery) = (Arc::default(), JoinSet::new());
        let mut clients = Vec::new();
        for worker in sandbox.workers() {
            for uses_waitaof in [false, true] {
                let access = cluster.encrypted(Access::through(worker_connector(sandbox, worker)));
                clients.push(Client {
                    access,
                    key: key.to_owned(),
                    uses_waitaof,
                    history: Arc::clone(&history),
                });
            }
        }
        discovery.spawn(follow_members(cluster.clone(), shard, clients));
        Self { history, _discovery: discovery }
    }

    /// Whether a write that was sent after this time has been confirmed.
    pub(super) fn has_confirmation_since(&self, since: Instant) -> bool {
        lock(&self.history).confirmed.values().any(|sent| *sent > since)
    }

    /// Returns the writes that the clients have recorded so far.
    pub(super) fn history(&self) -> History {
        lock(&self.history).clone()
    }
}

/// Starts a clone of `clients` for each member as it appears. The clients keep running after the member's Pod is
/// deleted, because its server might still be running and accepting writes.
async fn follow_members(cluster: Cluster, shard: Shard, clients: Vec<Client>) {
    let (mut known, mut running) = (BTreeSet::new(), JoinSet::new());
    loop {
        if let Ok(Ok(members)) = timeout(TIMEOUT, cluster.addresses()).await {
            for (pod, address) in members {
                if shard_and_index(&pod).is_some_and(|(pod_shard, _)| pod_shard == shard)
                    && known.insert(address)
                {
                    for client in &clients {
                        running.spawn(client.clone().run(pod.clone(), address));
                    }
                }
            }
        }
        sleep(DISCOVERY_INTERVAL).await;
    }
}

#[derive(Clone)]
struct Client {
    access: Access,
    key: String,
    /// Whether the client confirms each write with `WAITAOF`.
    uses_waitaof: bool,
    history: Arc<Mutex<History>>,
}

impl Client {
    async fn run(self, pod: String, address: SocketAddr) {
        loop {
            if let Ok(mut node) = Connection::open(&self.access, address, TIMEOUT).await {
                while let Ok(pause) = self.write(&mut node, &pod).await {
                    sleep(pause).await;
                }
            }
            sleep(2 * LONG_PAUSE).await;
        }
    }

    /// Attempts one write, and returns the pause before the next.
    async fn write(&self, node: &mut Connection, pod: &str) -> Result<Duration> {
        let (value, plain_key) = (rand::random::<u64>().to_string(), format!("{}:plain", self.key));
        let command =
            if self.uses_waitaof { ["SADD", &self.key, &value] } else { ["SET", &plain_key, &value] };
        let sent = Instant::now();
        let replies = node.pipeline(&[&command, &["INFO", "replication"]], TIMEOUT).await?;
        let write = Write { sent, acknowledged: Instant::now() };
        if replies.first().and_then(Reply::error).is_some() {
            return Ok(LONG_PAUSE);
        }
        let info = info_fields(replies.last().and_then(Reply::text).unwrap_or_default());
        let replication_id = *info.get("master_replid").context("INFO has no replication ID")?;
        let term = Term { pod: pod.to_owned(), replication_id: replication_id.to_owned() };
        lock(&self.history).terms.entry(term).or_default().push(write);
        if !self.uses_waitaof {
            return Ok(PAUSE);
        }
        let reply = node.call(&["WAITAOF", "0", "1", WAITAOF_TIMEOUT_MS], TIMEOUT).await?;
        let copies = reply.items().and_then(|counts| counts.last()?.number());
        if copies > Some(0) {
            lock(&self.history).confirmed.insert(value, sent);
        }
        Ok(LONG_PAUSE)
    }
}
