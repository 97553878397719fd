//! Changes the image of running Pods, as a new admission webhook would, so that the kubelet restarts their containers.
//! CI only does that while no operator can replace them, which loses the shard.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use k8s_openapi::api::core::v1::Pod;
use serde_json::json;

use super::steps::{LIMIT, create_filled_cluster, expect_refill, increment_durably};
use crate::harness::backup_storage::BackupStorage;
use crate::harness::context::{Suite, TestContext};
use crate::harness::operator::operator_install::scale_operator;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "a Pod whose image changes is replaced, and a shard whose containers all restart is refilled",
    run: |context| run(context).boxed_local(),
};

const IMAGE: &str = "docker.io/valkey/valkey:9.1";
/// Another name of the same image.
const REWRITTEN_IMAGE: &str = "valkey/valkey:9.1";
const COUNTERS: [&str; 1] = ["count"];

async fn run(context: &TestContext) -> Result<()> {
    context.require_dedicated_operator("stops the operator").await?;
    let namespace = context.namespace().await?;
    let bucket = BackupStorage::bucket(context, &namespace).await?;
    // Without an operator, the preStop hooks wait for most of this time. A replacement needs more than the minimum.
    let grace_seconds = context.times(30, 45);
    let spec = json!({ "shards": 1, "replicas": 1, "image": IMAGE, "terminationGracePeriodSeconds": grace_seconds,
        "failoverPolicy": { "mode": "Safe" }, "backup": { "storage": bucket.spec, "continuous": true } });
    let cluster = create_filled_cluster(context, &namespace, spec).await?;
    increment_durably(&cluster, &COUNTERS, 1).await?;
    let mut count = 1;
    if context.suite == Suite::Full {
        count += 1;
        restart_with_operator(context, &cluster, count).await?;
    }
    expect_refill(&cluster, restart_without_operator(context, &cluster)).await?;
    increment_durably(&cluster, &COUNTERS, count + 1).await
}

/// Checks that the members are replaced without a loss, and raises the counter to `count`.
async fn restart_with_operator(context: &TestContext, cluster: &Cluster, count: i64) -> Result<()> {
    let old = rewrite_images(context, cluster).await?;
    eventually("the Pods to be replaced", LIMIT, async || {
        ensure!(cluster.uids().await?.is_disjoint(&old), "some old Pods remain");
        Ok(())
    })
    .await?;
    increment_durably(cluster, &COUNTERS, count).await?;
    let status = cluster.get().await?.status.context("the cluster has no status")?;
    ensure!(status.last_loss.is_none(), "the replacement lost data: {:?}", status.last_loss);
    Ok(())
}

/// Gives every member another name of its image, and returns their UIDs.
async fn rewrite_images(context: &TestContext, cluster: &Cluster) -> Result<BTreeSet<String>> {
    let (uids, image) = (cluster.uids().await?, format!("server={REWRITTEN_IMAGE}"));
    for pod in cluster.pods().await?.keys() {
        context.kubectl(&["set", "image", "-n", &cluster.namespace, &format!("pod/{pod}"), &image]).await?;
    }
    Ok(uids)
}

async fn restart_without_operator(context: &TestContext, cluster: &Cluster) -> Result<()> {
    let has_stopped = |pod: &Pod| {
        let mut containers = pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
        containers.any(|server| {
            server.restart_count > 0 || server.state.as_ref().is_some_and(|s| s.terminated.is_some())
        })
    };
    scale_operator(&context.client, 0).await?;
    let restarts = async {
        rewrite_images(context, cluster).await?;
        eventually("the containers to restart", LIMIT, async || {
            ensure!(cluster.pods().await?.values().all(has_stopped), "some preStop hooks are still running");
            Ok(())
        })
        .await
    };
    let result = restarts.await;
    scale_operator(&context.client, 2).await.and(result)
}
