//! Writes test keys of a given size to the primaries, as an application would. The key names hash
//! across all slots.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};

use crate::harness::context::TestContext;
use crate::harness::valkey_cluster::Cluster;
use ledger::resp::{Access, Connection, Credentials, Reply, key_slot};

/// The prefix of all test keys.
pub(crate) const KEY_PREFIX: &str = "fill:";
/// Commands in one pipeline.
const PIPELINE_SIZE: usize = 200;
/// Timeout for a pipeline of large values, allowing for a busy machine.
const REPLY_TIMEOUT: Duration = Duration::from_secs(20);

/// Writes `count` keys of `size` bytes each, and reports how long that took.
///
/// # Errors
/// If a primary is unreachable or rejects a write.
pub(crate) async fn write_keys(
    context: &TestContext,
    cluster: &Cluster,
    count: usize,
    size: usize,
) -> Result<()> {
    let began = Instant::now();
    let access = application_access(cluster).await?;
    let value = "v".repeat(size);
    let writers = slot_owners(cluster).await?.into_iter().map(|(addr, slots)| {
        let (access, value) = (access.clone(), value.clone());
        async move { write(&access, addr, &slots, count, &value).await }
    });
    for written in futures::future::join_all(writers).await {
        written?;
    }
    let megabytes = count * size / 1_000_000;
    context.say(format_args!(
        "{count} keys of {size} bytes ({megabytes} MB) in {:.1} s",
        began.elapsed().as_secs_f64()
    ));
    Ok(())
}

/// Returns the connection settings of an unauthenticated application.
pub(crate) async fn application_access(cluster: &Cluster) -> Result<Access> {
    Ok(cluster.access().await?.with_login(Credentials::default()))
}

/// Returns each primary with its slots.
async fn slot_owners(cluster: &Cluster) -> Result<Vec<(SocketAddr, Vec<u16>)>> {
    let check = cluster.check_with_primaries().await?;
    let owners = check.answered().filter(|(_, _, me)| me.primary && !me.slots.is_empty());
    let owned = owners.map(|(addr, _, me)| (addr, me.slots.iter().flat_map(|(a, b)| *a..=*b).collect()));
    Ok(owned.collect())
}

/// Writes to the primary at `addr`, which owns `slots`. Of the keys `0..count`, skips those in other slots.
async fn write(access: &Access, addr: SocketAddr, slots: &[u16], count: usize, value: &str) -> Result<()> {
    let mut connection = Connection::open(access, addr, REPLY_TIMEOUT).await.map_err(anyhow::Error::msg)?;
    let slots: BTreeSet<u16> = slots.iter().copied().collect();
    let owned_keys: Vec<String> = (0..count).map(key).filter(|k| slots.contains(&key_slot(k))).collect();
    for keys in owned_keys.chunks(PIPELINE_SIZE) {
        let commands: Vec<[&str; 3]> = keys.iter().map(|k| ["SET", k.as_str(), value]).collect();
        let commands: Vec<&[&str]> = commands.iter().map(<[&str; 3]>::as_slice).collect();
        let replies = connection.pipeline(&commands, REPLY_TIMEOUT).await.map_err(anyhow::Error::msg)?;
        if let Some(error) = replies.iter().find_map(Reply::error) {
            bail!("{addr} rejected a write: {error}");
        }
    }
    Ok(())
}

/// Returns the name of key number `n`.
fn key(n: usize) -> String {
    format!("{KEY_PREFIX}{n}")
}

/// Returns the number of keys on all primaries.
///
/// # Errors
/// If a primary cannot be reached.
pub(crate) async fn count_keys(cluster: &Cluster) -> Result<i64> {
    let access = application_access(cluster).await?;
    let primaries = cluster.primary_addresses().await?;
    ensure!(!primaries.is_empty(), "there is no primary");
    let mut sum = 0;
    for addr in primaries {
        let mut connection =
            Connection::open(&access, addr, REPLY_TIMEOUT).await.map_err(anyhow::Error::msg)?;
        let reply = connection.call(&["DBSIZE"], REPLY_TIMEOUT).await.map_err(anyhow::Error::msg)?;
        sum += reply.number().with_context(|| format!("{addr} answers DBSIZE with {reply:?}"))?;
    }
    Ok(sum)
}
