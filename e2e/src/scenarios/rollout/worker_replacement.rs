//! Replaces a worker as a node pool upgrade does: adds a new worker, then drains and removes the old
//! one. Redundancy must never drop.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use k8s_openapi::api::core::v1::Node;
use kube::Api;
use kube::api::DeleteParams;
use serde_json::json;

use crate::harness::context::TestContext;
use crate::harness::load::write_load::{Load, MAX_WRITE_GAP};
use crate::harness::valkey_cluster::Cluster;
use crate::scenarios::scenario::Scenario;
use sandbox::{Sandbox, Worker};

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "replacing a worker under write load keeps every shard fully replicated",
    run: |context| run(context).boxed_local(),
};

/// Timeout for each wait.
const LIMIT: Duration = Duration::from_mins(3);

async fn run(context: &TestContext) -> Result<()> {
    let sandbox = context.require_sandbox("powers off and removes workers")?;
    let workers = context.workers().await?;
    let [old, .., new] = workers.as_slice() else { return Err(anyhow::anyhow!("fewer than two workers")) };
    let machine = |name: &str| sandbox.workers().find(|w| w.to_string() == *name).context("no such machine");
    let (old, new) = ((old.as_str(), machine(old)?), (new.as_str(), machine(new)?));
    let result = async {
        remove_worker(context, sandbox, new).await.context("remove the worker that will be added later")?;
        replace_worker(context, sandbox, old, new).await
    };
    let result = result.await;
    // Restore and uncordon all workers for the next scenario, whatever the result.
    let restarts =
        [old, new].map(|(_, m)| tokio::task::block_in_place(|| sandbox.start(m, &context.progress)));
    context.kubectl(&["uncordon", old.0, new.0]).await?;
    restarts.into_iter().collect::<Result<()>>()?;
    result
}

/// Drains a worker, powers it off, and deletes it from Kubernetes.
async fn remove_worker(
    context: &TestContext,
    sandbox: &Sandbox,
    (name, machine): (&str, Worker),
) -> Result<()> {
    context
        .kubectl(&["drain", name, "--ignore-daemonsets", "--delete-emptydir-data", "--timeout=170s"])
        .await?;
    tokio::task::block_in_place(|| sandbox.kill(machine))?;
    Api::<Node>::all(context.client.clone()).delete(name, &DeleteParams::default()).await?;
    Ok(())
}

/// Adds the worker `new` and removes `old` under write load. Each is a Kubernetes name and a sandbox machine.
async fn replace_worker(
    context: &TestContext,
    sandbox: &Sandbox,
    old: (&str, Worker),
    new: (&str, Worker),
) -> Result<()> {
    let cluster = context.cluster(json!({ "shards": 3, "replicas": 1 })).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    let load = Load::start(context, &cluster).await?;
    load.mark("added");
    ensure!(!context.workers().await?.iter().any(|w| w == new.0), "{} should not be registered yet", new.0);
    tokio::task::block_in_place(|| sandbox.start(new.1, &context.progress))?;
    let began = Instant::now();
    load.mark("drained and removed");
    remove_worker(context, sandbox, old).await?;
    let removal_time = began.elapsed();
    ensure!(count_members_on(&cluster, old.0).await? == 0, "members are still on {}", old.0);
    load.wait_for_writes().await?;
    cluster.wait_healthy(3, 1, LIMIT).await?;
    cluster.ready(began, LIMIT).await?;
    let moved = count_members_on(&cluster, new.0).await?;
    ensure!(moved > 0, "the new worker got no member");
    context.say(format_args!(
        "{} drained and removed in {:.1} s; the new worker {} has {moved} members",
        old.0,
        removal_time.as_secs_f64(),
        new.0
    ));
    load.stop_and_check(context, "worker upgrade", 2, MAX_WRITE_GAP).await
}

/// Returns the number of members on a worker.
async fn count_members_on(cluster: &Cluster, worker: &str) -> Result<usize> {
    Ok(cluster.workers().await?.into_values().filter(|w| w == worker).count())
}
