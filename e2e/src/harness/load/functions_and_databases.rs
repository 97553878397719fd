//! Additional data that must survive slot migration: functions, keys in a non-default database, and
//! `HyperLogLog`s on which a client keeps running `PFCOUNT`.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use ledger::resp::{Connection, Reply, tag_for};

use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::{DEFAULT_TIMEOUT, TICK};

/// How long the `PFCOUNT` client waits for a primary before moving on to the next.
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);
/// Distance between the slots that get a key.
const SLOT_STRIDE: usize = 512;
/// The non-default database.
const DATABASE: &str = "5";
/// A function library that must be available on every primary.
const LIBRARY: &str =
    "#!lua name=scenario\nserver.register_function('where', function(keys) return 'here' end)";

/// Opens a connection to each primary.
async fn connections(cluster: &Cluster) -> Result<Vec<Connection>> {
    let (access, addresses) = (cluster.client_access(), cluster.addresses().await?);
    let mut primaries = Vec::new();
    for primary in cluster.primaries().await? {
        let address = *addresses.get(&primary).with_context(|| format!("{primary} has no address"))?;
        primaries.push(Connection::open(&access, address, DEFAULT_TIMEOUT).await?);
    }
    Ok(primaries)
}

/// Sends a command to every primary.
async fn call_all_primaries(cluster: &Cluster, command: &[&str]) -> Result<Vec<Reply>> {
    let mut replies = Vec::new();
    for mut primary in connections(cluster).await? {
        replies.push(primary.call(command, DEFAULT_TIMEOUT).await?);
    }
    Ok(replies)
}

/// Loads the function on every primary, as a client does.
pub(crate) async fn load_function(cluster: &Cluster) -> Result<()> {
    let replies = call_all_primaries(cluster, &["FUNCTION", "LOAD", "REPLACE", LIBRARY]).await?;
    ensure!(replies.iter().all(|reply| reply.error().is_none()), "FUNCTION LOAD: {replies:?}");
    Ok(())
}

/// Checks that every primary has the function, including the primaries of new shards.
pub(crate) async fn ensure_function_on_all_primaries(cluster: &Cluster) -> Result<()> {
    let replies = call_all_primaries(cluster, &["FCALL", "where", "0"]).await?;
    ensure!(replies.iter().all(|reply| reply.text() == Some("here")), "FCALL: {replies:?}");
    Ok(())
}

/// Writes keys across the slots of the non-default database, and returns the key count.
pub(crate) async fn write_to_other_database(cluster: &Cluster) -> Result<i64> {
    for mut primary in connections(cluster).await? {
        primary.call(&["SELECT", DATABASE], DEFAULT_TIMEOUT).await?;
        for slot in (0..valkey_cluster_operator::model::SLOTS).step_by(SLOT_STRIDE) {
            // Ignore the redirects for slots owned by other primaries.
            primary.call(&["SET", &format!("{{{}}}aside", tag_for(slot)), "x"], DEFAULT_TIMEOUT).await?;
        }
    }
    keys_in_other_database(cluster).await
}

/// Returns the number of keys in the non-default database.
pub(crate) async fn keys_in_other_database(cluster: &Cluster) -> Result<i64> {
    let mut keys = 0;
    for mut primary in connections(cluster).await? {
        primary.call(&["SELECT", DATABASE], DEFAULT_TIMEOUT).await?;
        keys += primary
            .call(&["DBSIZE"], DEFAULT_TIMEOUT)
            .await?
            .number()
            .context("DBSIZE should return a number")?;
    }
    Ok(keys)
}

/// Runs `PFADD` and `PFCOUNT` on many slots forever. Although `PFCOUNT` looks like a read, it modifies
/// the key by caching its result there.
pub(crate) async fn run_pfcount_forever(cluster: &Cluster) -> Result<()> {
    let reply_timeout = REPLY_TIMEOUT + cluster.client_access().extra_latency;
    for number in 0_u64.. {
        for mut primary in connections(cluster).await? {
            for slot in (0..valkey_cluster_operator::model::SLOTS).step_by(SLOT_STRIDE) {
                let (set, element) = (format!("{{{}}}set", tag_for(slot)), number.to_string());
                let commands: [&[&str]; 2] = [&["PFADD", &set, &element], &["PFCOUNT", &set]];
                // A primary that is being removed may not reply.
                if primary.pipeline(&commands, reply_timeout).await.is_err() {
                    break;
                }
            }
        }
        tokio::time::sleep(TICK).await;
    }
    Ok(())
}
