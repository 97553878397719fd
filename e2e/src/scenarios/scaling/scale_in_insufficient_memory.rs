//! Tests that a scale-in is refused if its data would not fit into the remaining shards, and a
//! memory limit if it is below the data. The status gives the bytes, and nothing is changed. With
//! more memory the scale-in succeeds.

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
    about: "a scale-in that would not fit is refused in bytes and touches nothing; with more memory it goes through",
    run: |context| run(context).boxed_local(),
};

/// Memory of each shard: two that are filled like this cannot take the data of the third.
const SMALL: &str = "32mb";
const LARGE: &str = "128mb";
/// 20 MB in each of three shards.
const KEYS: (usize, usize) = (3750, 16_000);
/// How long nothing may change after the refusal.
const WATCHED: Duration = Duration::from_secs(5);

async fn run(context: &TestContext) -> Result<()> {
    let cluster = context.cluster(spec(3, SMALL)).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    write_keys(context, &cluster, KEYS.0, KEYS.1).await?;
    let before = state(&cluster).await?;
    below_the_data(&cluster).await?;
    cluster.change(spec(2, SMALL)).await?;
    let generation = cluster.get().await?.metadata.generation;
    cluster.says("the status to say that it would not fit", LIMIT, refused).await?;
    tokio::time::sleep(WATCHED).await;
    let cr = cluster.get().await?;
    ensure!(refused(&cr), "the refusal is taken back: {:?}", cr.status);
    ensure!(cr.metadata.generation == generation, "the operator has changed the spec: {:?}", cr.spec);
    let after = state(&cluster).await?;
    ensure!(after == before, "the cluster was touched: {before:?} became {after:?}");
    context.say(format_args!("refused: {}", cr.status.unwrap_or_default().message));
    let began = Instant::now();
    cluster.change(spec(2, LARGE)).await?;
    cluster.ready(began, LIMIT).await.context("with more memory")?;
    cluster.whole(2, 0, LIMIT).await?;
    check_even_slots(&cluster, 2).await?;
    let left = count_keys(&cluster).await?;
    ensure!(usize::try_from(left) == Ok(KEYS.0), "{left} of {} keys are there", KEYS.0);
    context.say(format_args!(
        "with {LARGE} instead of {SMALL}: two shards after {:.1} s",
        began.elapsed().as_secs_f64()
    ));
    Ok(())
}

/// Tests a memory limit with which members would be killed while they copy 20 MB: none is created,
/// and the status says which limit is enough.
async fn below_the_data(cluster: &Cluster) -> Result<()> {
    let resources = json!({ "limits": { "memory": "32Mi" } });
    let low = json!({ "shards": 3, "replicas": 0, "config": { "maxmemory": SMALL }, "resources": resources });
    let before = cluster.uids().await?;
    cluster.change(low).await?;
    let refused = |cr: &ValkeyCluster| {
        cr.status
            .as_ref()
            .is_some_and(|s| s.reason == "WouldNotFit" && s.message.contains("limits.memory is 32 MiB"))
    };
    cluster.says("the status to say that the data does not fit", LIMIT, refused).await?;
    ensure!(cluster.uids().await? == before, "Pods were made or replaced");
    Ok(())
}

fn spec(shards: u16, memory: &str) -> Value {
    json!({ "shards": shards, "replicas": 0, "config": { "maxmemory": memory } })
}

/// Whether the status says in bytes what a remaining shard needs and what it has.
fn refused(cr: &ValkeyCluster) -> bool {
    let named = |message: &str| {
        ["shard 0 needs", "bytes of free memory", "bytes under maxmemory"].iter().all(|w| message.contains(w))
    };
    cr.status.as_ref().is_some_and(|s| s.reason == "WouldNotFit" && named(&s.message))
}

/// What must not change: the Pods, the slots that each server reports, and the keys.
#[derive(Debug, PartialEq, Eq)]
struct State {
    pods: BTreeSet<String>,
    slots: BTreeMap<SocketAddr, Vec<(u16, u16)>>,
    keys: i64,
}

async fn state(cluster: &Cluster) -> Result<State> {
    let nodes: Vec<SocketAddr> = cluster.addresses().await?.into_values().collect();
    let check = cluster.look_once(&nodes).await?;
    Ok(State {
        pods: cluster.uids().await?,
        slots: check.answered().map(|(at, _, me)| (at, me.slots.clone())).collect(),
        keys: count_keys(cluster).await?,
    })
}
