//! Checks that each replica has the same data as its primary, which equal replication offsets alone do
//! not prove.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use futures::future::try_join_all;

use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;

/// Timeout for the replicas to match their primary after writes stop. A full cache may still be evicting keys.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(30);
/// Approximate bytes read per script call. This much blocks the server for a few milliseconds.
const STEP_BYTES: u64 = 2 << 20;
/// Maximum number of keys read per script call.
const STEP_KEYS: u64 = 2000;

/// Runs one `SCAN` step and returns the next cursor and an order-independent checksum of the keys and
/// values. It replaces `DEBUG DIGEST`, because `DEBUG` is disabled on the servers.
const DIGEST_SCRIPT: &str = "#!lua flags=no-writes,allow-cross-slot-keys
local sum = 0
local function add(text) sum = (sum + tonumber(server.sha1hex(text):sub(1, 12), 16)) % 2^48 end
local step = server.call('SCAN', ARGV[1], 'COUNT', ARGV[2])
for _, key in ipairs(step[2]) do
  local value = server.pcall('GET', key)
  if type(value) == 'string' then
    add(key .. ' ' .. value)
  else
    local fields = server.call('HGETALL', key)
    for at = 1, #fields, 2 do add(key .. ' ' .. fields[at] .. ' ' .. fields[at + 1]) end
  end
end
return {step[1], sum}";
/// The checksum modulus, which must match the script.
const MODULUS: i64 = 1 << 48;

/// A summary of the strings and hashes in a node's database 0.
#[derive(Debug, PartialEq, Eq)]
struct DataSummary {
    keys: u64,
    digest: i64,
}

/// Waits until every replica has the same keys and values as its primary. Writes must have stopped.
pub(crate) async fn wait_for_equal_copies(cluster: &Cluster) -> Result<()> {
    eventually("all copies to be equal", CONVERGENCE_TIMEOUT, async || {
        let check = cluster.check().await?;
        let problems = check.problems();
        ensure!(problems.is_empty(), "{}", problems.join("; "));
        for shard in check.shards().iter().filter(|shard| !shard.replicas.is_empty()) {
            let replicas = shard.replicas.iter().map(|replica| replica.addr);
            compare(cluster, &shard.primary_addr.into_iter().chain(replicas).collect::<Vec<_>>()).await?;
        }
        Ok(())
    })
    .await
}

/// Compares the nodes of one shard. The first node is the primary.
async fn compare(cluster: &Cluster, nodes: &[SocketAddr]) -> Result<()> {
    let mut servers = try_join_all(nodes.iter().map(|node| Server::at(cluster, *node))).await?;
    // A full scan is slow, so only start it once the replicas have caught up.
    let offsets = try_join_all(servers.iter_mut().map(|server| server.info(["master_repl_offset"]))).await?;
    ensure!(are_equal(&offsets), "the replication offsets of {nodes:?} differ: {offsets:?}");
    let contents = try_join_all(servers.iter_mut().map(summarize_data)).await?;
    ensure!(are_equal(&contents), "the primary and the replicas {nodes:?} differ: {contents:?}");
    Ok(())
}

fn are_equal<T: PartialEq>(all: &[T]) -> bool {
    all.iter().all(|one| Some(one) == all.first())
}

async fn summarize_data(server: &mut Server) -> Result<DataSummary> {
    server.call(&["READONLY"]).await?;
    let keys = server.number(&["DBSIZE"]).await?;
    let [used] = server.info(["used_memory"]).await?;
    // Choose the `SCAN` count from the average memory per key, so that each call reads about `STEP_BYTES`.
    let count = (STEP_BYTES * keys / used.max(1)).clamp(1, STEP_KEYS).to_string();
    let (mut cursor, mut digest) = ("0".to_owned(), 0);
    loop {
        let reply = server.call(&["EVAL_RO", DIGEST_SCRIPT, "0", &cursor, &count]).await?;
        let Some([next, sum]) = reply.items() else { bail!("the script returns {reply:?}") };
        digest = (digest + sum.number().context("the script returns no sum")?) % MODULUS;
        next.text().context("the script returns no cursor")?.clone_into(&mut cursor);
        if cursor == "0" {
            return Ok(DataSummary { keys, digest });
        }
    }
}
