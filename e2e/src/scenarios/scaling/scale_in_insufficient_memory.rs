//! Tests that a scale-in or a lower memory limit is rejected if the data would not fit. The status
//! reports the sizes, and nothing changes. With more memory, the scale-in succeeds.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use serde_json::{Value, json};
use valkey_cluster_operator::api::ValkeyCluster;

use super::scale_shards::{LIMIT, check_even_slots};
use crate::harness::context::TestContext;
use crate::harness::load::test_data::{count_keys, write_keys};
use crate::harness::valkey_cluster::Cluster;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "a scale-in is rejected if the data would not fit, and succeeds with more memory",
    run: |context| run(context).boxed_local(),
};

/// A `maxmemory` that is too small for two shards to absorb the third shard's data.
const SMALL_MAXMEMORY: &str = "32mb";
const LARGE_MAXMEMORY: &str = "128mb";
/// The key count and the value size in bytes, for 20 MB in each of three shards.
const KEYS: (usize, usize) = (3750, 16_000);
/// How long to check that nothing changes after the rejection.
const WATCH_DURATION: Duration = Duration::from_secs(5);

async fn run(context: &TestContext) -> Result<()> {
    let cluster = context.cluster(spec(3, SMALL_MAXMEMORY)).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    write_keys(context, &cluster, KEYS.0, KEYS.1).await?;
    let before = state(&cluster).await?;
    check_low_memory_limit(&cluster).await?;
    cluster.change(spec(2, SMALL_MAXMEMORY)).await?;
    let generation = cluster.get().await?.metadata.generation;
    cluster.wait_for_status("the status to reject the scale-in", LIMIT, is_rejected).await?;
    tokio::time::sleep(WATCH_DURATION).await;
    let cr = cluster.get().await?;
    ensure!(is_rejected(&cr), "the scale-in should still be rejected: {:?}", cr.status);
    ensure!(cr.metadata.generation == generation, "the operator has changed the spec: {:?}", cr.spec);
    let after = state(&cluster).await?;
    ensure!(after == before, "the cluster should be unchanged, but {before:?} became {after:?}");
    context.say(format_args!("refused: {}", cr.status.unwrap_or_default().message));
    let began = Instant::now();
    cluster.change(spec(2, LARGE_MAXMEMORY)).await?;
    cluster.ready(began, LIMIT).await.context("with more memory")?;
    cluster.wait_healthy(2, 0, LIMIT).await?;
    check_even_slots(&cluster, 2).await?;
    let left = count_keys(&cluster).await?;
    ensure!(usize::try_from(left) == Ok(KEYS.0), "{left} of {} keys remain", KEYS.0);
    context.say(format_args!(
        "with {LARGE_MAXMEMORY} instead of {SMALL_MAXMEMORY}: two shards after {:.1} s",
        began.elapsed().as_secs_f64()
    ));
    Ok(())
}

/// Sets a memory limit at which new members would be `OOMKilled` while syncing 20 MB. No Pod is
/// created, and the status suggests a sufficient limit.
async fn check_low_memory_limit(cluster: &Cluster) -> Result<()> {
    let resources = json!({ "limits": { "memory": "32Mi" } });
    let low = json!({ "shards": 3, "replicas": 0, "config": { "maxmemory": SMALL_MAXMEMORY }, "resources": resources });
    let before = cluster.uids().await?;
    cluster.change(low).await?;
    let is_rejected = |cr: &ValkeyCluster| {
        cr.status
            .as_ref()
            .is_some_and(|s| s.reason == "WouldNotFit" && s.message.contains("limits.memory is 32 MiB"))
    };
    cluster.wait_for_status("the status to say that the data does not fit", LIMIT, is_rejected).await?;
    ensure!(cluster.uids().await? == before, "no Pod should be created or replaced");
    Ok(())
}

fn spec(shards: u16, memory: &str) -> Value {
    json!({ "shards": shards, "replicas": 0, "config": { "maxmemory": memory } })
}

/// Whether the status rejects the scale-in, and reports how much memory a remaining shard needs and how much
/// it has.
fn is_rejected(cr: &ValkeyCluster) -> bool {
    let reports_sizes = |message: &str| {
        ["shard 0 needs", "bytes of free memory", "bytes under maxmemory"].iter().all(|w| message.contains(w))
    };
    cr.status.as_ref().is_some_and(|s| s.reason == "WouldNotFit" && reports_sizes(&s.message))
}

/// The state that must not change: the Pods, each server's slots, and the key count.
#[derive(Debug, PartialEq, Eq)]
struct ClusterSnapshot {
    pods: BTreeSet<String>,
    slots: BTreeMap<SocketAddr, Vec<(u16, u16)>>,
    keys: i64,
}

async fn state(cluster: &Cluster) -> Result<ClusterSnapshot> {
    let nodes: Vec<SocketAddr> = cluster.addresses().await?.into_values().collect();
    let check = cluster.check_nodes_once(&nodes).await?;
    Ok(ClusterSnapshot {
        pods: cluster.uids().await?,
        slots: check.answered().map(|(at, _, me)| (at, me.slots.clone())).collect(),
        keys: count_keys(cluster).await?,
    })
}
