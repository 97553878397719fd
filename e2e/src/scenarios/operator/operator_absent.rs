//! Evicts primaries while the operator is down, and measures lost writes and the write gap.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::FutureExt;
use kube::api::EvictParams;
use serde_json::json;

use crate::harness::context::{Suite, TestContext};
use crate::harness::load::write_load::Load;
use crate::harness::operator::operator_install;
use crate::harness::wait::eventually;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "a primary evicted while the operator is down fails over before it stops, even in a \
            single-shard cluster",
    run: |context| run(context).boxed_local(),
};

/// Timeout for each wait.
const LIMIT: Duration = Duration::from_mins(2);
/// A short grace period, in seconds, which the operator raises to its minimum of 30 s. A terminating Pod waits for
/// the operator's permission to exit, but only until 15 s before the period ends.
const SHORT_GRACE_SECS: u16 = 20;
/// The node timeout in milliseconds.
const NODE_TIMEOUT: &str = "2000";
/// The maximum write gap for Valkey's own election after a crash (measured: at most twice the node
/// timeout).
const MAX_ELECTION_GAP: Duration = Duration::from_secs(5);

async fn run(context: &TestContext) -> Result<()> {
    context.require_dedicated_operator("stops the operator").await?;
    evict_primary(context, "docker.io/valkey/valkey:9.1.2", 1).await?;
    if context.suite == Suite::Full {
        evict_primary(context, "docker.io/valkey/valkey:8.1.1", 3).await?;
    }
    Ok(())
}

async fn evict_primary(context: &TestContext, image: &str, shards: usize) -> Result<()> {
    let spec = json!({ "shards": shards, "replicas": 1, "image": image,
        "terminationGracePeriodSeconds": SHORT_GRACE_SECS,
        "config": { "cluster-node-timeout": NODE_TIMEOUT } });
    let cluster = context.cluster(spec).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    let load = Load::start(context, &cluster).await?;
    let primary = cluster.primary_of(0).await?;
    operator_install::scale_operator(&context.client, 0).await?;
    load.mark("evicted");
    let began = Instant::now();
    let result = async {
        cluster.pod_api().evict(&primary, &EvictParams::default()).await?;
        eventually("the Pod to be gone", LIMIT, async || {
            ensure!(!cluster.pods().await?.contains_key(&primary), "{primary} is still there");
            Ok(began.elapsed())
        })
        .await
    }
    .await;
    load.wait_for_writes().await?;
    operator_install::scale_operator(&context.client, 2).await?;
    let gone_after = result?;
    cluster.wait_healthy(shards, 1, LIMIT).await?;
    let what = format!("{image} without an operator, gone after {:.1} s", gone_after.as_secs_f64());
    let (report, _) = load.end(context, &what).await?;
    let gap = report.longest_gap();
    ensure!(gap < context.bound(MAX_ELECTION_GAP), "the longest gap is {gap:?}: {}", report.summary());
    ensure!(report.lost() == 0, "acknowledged writes are lost: {}", report.summary());
    Ok(())
}
