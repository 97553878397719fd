//! Stops changes halfway with a quota or a rejected annotation. Neither may block a repair or the revert.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::FutureExt;
use serde_json::{Value, json};
use valkey_cluster_operator::api::ValkeyCluster;

use crate::harness::context::TestContext;
use crate::harness::valkey_cluster::Cluster;
use crate::scenarios::clients::changes::{crash_primary, patch};
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "a change that a quota or the API server stops blocks neither a repair nor its revert",
    run: |context| run(context).boxed_local(),
};

/// Timeout for each wait.
const LIMIT: Duration = Duration::from_mins(2);
/// An annotation that the API server rejects on a Pod, because there is no such container.
const REJECTED_ANNOTATION: &str = "container.apparmor.security.beta.kubernetes.io/valkey";

fn with_limit(memory: &str) -> Value {
    json!({ "shards": 1, "replicas": 1, "resources": { "limits": { "memory": memory }, "requests": { "cpu": "50m" } } })
}

async fn run(context: &TestContext) -> Result<()> {
    let cluster = context.cluster(with_limit("128Mi")).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    // There is room for one more Pod, or for resizing one of the two.
    context
        .kubectl(&["create", "quota", "team", "-n", &cluster.namespace, "--hard=limits.memory=384Mi"])
        .await?;

    let members = cluster.uids().await?;
    resize_halfway(&cluster).await?;
    revert(context, &cluster, with_limit("128Mi")).await?;
    ensure!(cluster.uids().await? == members, "the revert replaced a Pod");

    resize_halfway(&cluster).await?;
    crash_and_repair(context, &cluster).await?;
    revert(context, &cluster, with_limit("128Mi")).await?;

    let annotated =
        |value: Value| json!({ "podMetadata": { "annotations": { REJECTED_ANNOTATION: value } } });
    patch(&cluster, annotated(json!("runtime/default"))).await?;
    cluster.wait_for_status("the change to be seen", LIMIT, is_observed).await?;
    crash_and_repair(context, &cluster).await?;
    revert(context, &cluster, annotated(Value::Null)).await
}

fn is_observed(cr: &ValkeyCluster) -> bool {
    cr.status.as_ref().is_some_and(|status| status.observed_generation == cr.metadata.generation)
}

async fn resize_halfway(cluster: &Cluster) -> Result<()> {
    patch(cluster, with_limit("256Mi")).await?;
    let has_failed = |cr: &ValkeyCluster| {
        let mut conditions = cr.status.iter().flat_map(|status| &status.conditions);
        is_observed(cr) && conditions.any(|condition| condition.reason == "ResizeFailed")
    };
    cluster.wait_for_status("the resize to fail", LIMIT, has_failed).await.map(drop)
}

async fn crash_and_repair(context: &TestContext, cluster: &Cluster) -> Result<()> {
    let began = Instant::now();
    crash_primary(context, cluster).await?;
    cluster.wait_healthy(1, 1, LIMIT).await?;
    context.say(format_args!("repaired after {:.1?}", began.elapsed()));
    Ok(())
}

async fn revert(context: &TestContext, cluster: &Cluster, spec: Value) -> Result<()> {
    let began = Instant::now();
    patch(cluster, spec).await?;
    context.say(format_args!("reverted after {:.1?}", cluster.ready(began, LIMIT).await?));
    Ok(())
}
