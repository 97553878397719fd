//! Kills and immediately restarts the operator at random points during an upgrade and a drain. Each
//! change must still complete without losing acknowledged writes.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use serde_json::{Value, json};

use crate::harness::context::TestContext;
use crate::harness::load::write_load::{Load, MAX_WRITE_GAP};
use crate::harness::operator::operator_process::{RestartingOperator, with_killable_operator};
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "upgrades and drains complete without data loss when the operator is killed at random \
            points",
    run: |context| run(context).boxed_local(),
};

/// Approximate duration of an upgrade or a drain, over which the kills are spread.
const KILL_WINDOW: Duration = Duration::from_secs(8);
/// Number of kills during one change.
const KILLS: usize = 3;
/// Timeout for each wait.
const LIMIT: Duration = Duration::from_mins(4);
/// Two tags for the same version, so that every Pod is replaced and nothing else changes.
const IMAGE: &str = "docker.io/valkey/valkey:9.1.2";
const IMAGE_ALIAS: &str = "docker.io/valkey/valkey:9.1";

async fn run(context: &TestContext) -> Result<()> {
    let why = "runs and kills a local operator process in the cluster's network";
    with_killable_operator(context, why, async |operator| upgrade_and_drain(context, operator).await).await
}

async fn upgrade_and_drain(context: &TestContext, operator: &mut RestartingOperator<'_>) -> Result<()> {
    let cluster = context.cluster(spec(IMAGE)).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    let workers = context.workers().await?;
    let load = Load::start(context, &cluster).await?;
    for round in 0..context.times(1, 5) {
        let image = if round % 2 == 0 { IMAGE_ALIAS } else { IMAGE };
        let kill_summary =
            upgrade(&cluster, image, operator).await.with_context(|| format!("upgrade {round}"))?;
        context.say(format_args!("round {round}: upgraded, {kill_summary}"));
        let worker = workers.get(round % workers.len().max(1)).context("no worker")?;
        let drained = drain(context, &cluster, worker, operator).await;
        context.kubectl(&["uncordon", worker]).await?;
        let kill_summary = drained.with_context(|| format!("drain {round} of {worker}"))?;
        cluster.wait_healthy(3, 1, LIMIT).await?;
        context.say(format_args!("round {round}: drained {worker}, {kill_summary}"));
    }
    load.stop_and_check(context, "operator killed during upgrades and drains", 2, MAX_WRITE_GAP).await
}

fn spec(image: &str) -> Value {
    json!({ "shards": 3, "replicas": 1, "image": image })
}

/// Changes the image while the operator is killed repeatedly. Returns a description of the kills.
async fn upgrade(cluster: &Cluster, image: &str, operator: &mut RestartingOperator<'_>) -> Result<String> {
    let began = Instant::now();
    cluster.change(spec(image)).await?;
    let kill_summary = operator.kill_repeatedly(KILLS, KILL_WINDOW).await?;
    let result = async {
        cluster.ready(began, LIMIT).await?;
        cluster.wait_healthy(3, 1, LIMIT).await?;
        let old = cluster.pods().await?.into_iter().find(|(_, pod)| {
            let server = pod.spec.as_ref().and_then(|s| s.containers.first());
            let has_wrong_image = server.is_none_or(|c| c.image.as_deref() != Some(image));
            pod.metadata.deletion_timestamp.is_none() && has_wrong_image
        });
        ensure!(old.is_none(), "{:?} runs the wrong image", old.map(|(name, _)| name));
        Ok(())
    };
    result.await.map(|()| kill_summary.clone()).context(kill_summary)
}

/// Drains `worker` while the operator is killed repeatedly. Returns a description of the kills.
async fn drain(
    context: &TestContext,
    cluster: &Cluster,
    worker: &str,
    operator: &mut RestartingOperator<'_>,
) -> Result<String> {
    let arguments = ["drain", worker, "--ignore-daemonsets", "--timeout=170s"];
    let (drained, kill_summary) =
        tokio::join!(context.kubectl(&arguments), operator.kill_repeatedly(KILLS, KILL_WINDOW));
    let kill_summary = kill_summary?;
    let result = async {
        drained?;
        cluster.wait_healthy(3, 1, LIMIT).await?;
        eventually("the worker to be empty", LIMIT, async || {
            let left = cluster.workers().await?.into_values().filter(|w| w == worker).count();
            ensure!(left == 0, "{left} Pods are still on {worker}");
            Ok(())
        })
        .await
    };
    result.await.map(|()| kill_summary.clone()).context(kill_summary)
}
