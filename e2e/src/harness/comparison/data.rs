//! Reads the keys and function libraries of every node in a cluster, and compares them.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use ledger::resp::{Access, Reply};

use super::nodes::{LIMIT, Nodes, ShardNodes};
use crate::harness::contents::Contents;
use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::{DEFAULT_TIMEOUT, eventually};

/// Everything that clients have stored on a node, or on all primaries.
#[derive(Default)]
pub(crate) struct Data {
    pub(crate) contents: Contents,
    /// The source code of each function library, whose first line gives its name.
    pub(super) libraries: BTreeSet<String>,
}

impl Data {
    async fn of_node(access: &Access, address: SocketAddr) -> Result<Self> {
        Ok(Self {
            libraries: libraries(access, address).await?,
            contents: Contents::at(access, [address]).await?,
        })
    }

    /// Checks that `other` is the same, apart from what expired between the two readings.
    pub(crate) fn ensure_equal(&self, other: &Self) -> Result<()> {
        self.contents.ensure_equal_until_expiry(&other.contents)?;
        ensure_same_libraries(&self.libraries, &other.libraries)
    }
}

/// One reading of all nodes in a cluster.
#[derive(Default)]
pub(crate) struct ClusterData {
    pub(crate) primaries: Data,
    /// The number of replicas that were read.
    pub(super) replicas: usize,
    /// Describes each replica that differs from its primary.
    pub(super) differing_replicas: Vec<String>,
}

impl ClusterData {
    /// Reads every node. A reading is repeated if the cluster was unhealthy or changed meanwhile, but not if it finds a
    /// difference between a replica and its primary.
    ///
    /// # Errors
    /// If no reading succeeds within three minutes, or the primaries keep having different libraries.
    pub(crate) async fn of(cluster: &Cluster) -> Result<Self> {
        eventually("a reading of all nodes", LIMIT, async || {
            let nodes = Nodes::of(cluster).await?;
            let data = Self::read(&nodes).await?;
            ensure!(Nodes::of(cluster).await?.shards == nodes.shards, "slots or roles changed meanwhile");
            Ok(data)
        })
        .await
    }

    async fn read(nodes: &Nodes) -> Result<Self> {
        let (access, mut all) = (&nodes.access, Self::default());
        all.primaries.libraries = agreed_libraries(nodes).await?;
        for shard in &nodes.shards {
            wait_for_replicas(access, shard).await?;
            let primary = Data::of_node(access, shard.primary).await?;
            for replica in &shard.replicas {
                all.replicas += 1;
                if let Err(difference) = primary.ensure_equal(&Data::of_node(access, *replica).await?) {
                    let primary = shard.primary;
                    all.differing_replicas
                        .push(format!("the replica {replica} of {primary} differs: {difference:#}"));
                }
            }
            all.primaries.contents.extend(primary.contents);
        }
        Ok(all)
    }
}

/// Waits until the replicas have applied everything that their primary has written so far.
async fn wait_for_replicas(access: &Access, shard: &ShardNodes) -> Result<()> {
    let [written] = Server::with_access(access, shard.primary).await?.info(["master_repl_offset"]).await?;
    for address in &shard.replicas {
        let mut replica = Server::with_access(access, *address).await?;
        eventually("a replica to catch up", DEFAULT_TIMEOUT, async || {
            let [applied] = replica.info(["slave_repl_offset"]).await?;
            ensure!(applied >= written, "{address} is at offset {applied} of {written}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}

/// Waits until the operator has copied the last change of a library to all primaries, which is a write of its own.
pub(super) async fn wait_for_libraries(cluster: &Cluster) -> Result<()> {
    let read = async || agreed_libraries(&Nodes::of(cluster).await?).await;
    eventually("healthy primaries with the same libraries", LIMIT, read).await.map(drop)
}

/// Returns the libraries of the primaries.
///
/// # Errors
/// If they differ, as they do until the operator has copied a change.
async fn agreed_libraries(nodes: &Nodes) -> Result<BTreeSet<String>> {
    let mut all =
        try_join_all(nodes.shards.iter().map(|shard| libraries(&nodes.access, shard.primary))).await?;
    let last = all.pop().context("there is no primary")?;
    for other in &all {
        ensure_same_libraries(&last, other).context("the primaries differ")?;
    }
    Ok(last)
}

async fn libraries(access: &Access, address: SocketAddr) -> Result<BTreeSet<String>> {
    let reply = Server::with_access(access, address).await?.call(&["FUNCTION", "LIST", "WITHCODE"]).await?;
    // `library_code` is the last field.
    let code = |library: &Reply| Some(library.items()?.last()?.text()?.to_owned());
    let libraries = reply.items().and_then(|libraries| libraries.iter().map(code).collect());
    libraries.with_context(|| format!("{address} answers FUNCTION LIST with {reply:?}"))
}

fn ensure_same_libraries(expected: &BTreeSet<String>, found: &BTreeSet<String>) -> Result<()> {
    let missing: Vec<&String> = expected.difference(found).collect();
    let extra: Vec<&String> = found.difference(expected).collect();
    ensure!(expected == found, "the libraries {missing:?} are missing, and {extra:?} are extra");
    Ok(())
}
