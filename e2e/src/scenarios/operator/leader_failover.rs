//! Deletes the operator leader during cluster creation. The standby picks up where it left off.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::FutureExt;
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::DeleteParams;
use serde_json::json;

use crate::harness::context::TestContext;
use crate::harness::operator::operator_install;
use crate::harness::wait::eventually;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "the standby operator takes over during cluster creation and completes it",
    run: |context| run(context).boxed_local(),
};

/// The maximum time to finish creating the cluster. The Lease must expire first, because the old leader
/// could not release it.
const MAX_TAKEOVER_TIME: Duration = Duration::from_secs(20);
/// Timeout for each wait.
const LIMIT: Duration = Duration::from_mins(2);

async fn run(context: &TestContext) -> Result<()> {
    context.require_dedicated_operator("deletes the operator's leader Pod").await?;
    let leader = operator_install::leader_pod(&context.client).await?;
    let cluster = context.cluster(json!({ "shards": 3, "replicas": 1 })).await?;
    eventually("the first Pod", LIMIT, async || {
        ensure!(!cluster.pods().await?.is_empty(), "no Pod was created");
        Ok(())
    })
    .await?;
    let pods: Api<Pod> = Api::namespaced(context.client.clone(), operator_install::NAMESPACE);
    let deleted_at = Instant::now();
    pods.delete(&leader, &DeleteParams::default().grace_period(0)).await?;
    let initial_pods = cluster.uids().await?;
    let ready = cluster.ready(deleted_at, LIMIT).await?;
    cluster.wait_healthy(3, 1, LIMIT).await?;
    let now = cluster.uids().await?;
    ensure!(now.len() == 6, "expected 6 Pods, found {}", now.len());
    ensure!(initial_pods.is_subset(&now), "the new leader replaced Pods that the old leader had created");
    let new_leader = operator_install::leader_pod(&context.client).await?;
    ensure!(new_leader != leader, "{leader} still holds the lease");
    context.say(format_args!(
        "{new_leader} took over from {leader}, Ready {:.1} s after the deletion",
        ready.as_secs_f64()
    ));
    ensure!(
        ready < context.bound(MAX_TAKEOVER_TIME),
        "the takeover took longer than {:?}",
        context.bound(MAX_TAKEOVER_TIME)
    );
    operator_install::scale_operator(&context.client, 2).await
}
