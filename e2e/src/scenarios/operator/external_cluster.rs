//! Tests that the harness works on an external Kubernetes cluster. The sandbox stands in for one, and is
//! accessed only through its kubeconfig.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use futures::FutureExt;
use kube::ResourceExt;
use serde_json::json;

use crate::external_cluster::{ExternalCluster, WriteCheckerPod};
use crate::harness::context::TestContext;
use crate::harness::load::write_load::{Load, ensure_redundancy};
use crate::harness::wait::eventually;
use crate::scenarios::lifecycle::create;
use crate::scenarios::scenario::Scenario;
use sandbox::cli::ClusterOptions;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "scenarios run with only a kubeconfig, with the write checker in a Pod",
    run: |context| run(context).boxed_local(),
};

/// Timeout for each wait.
const LIMIT: Duration = Duration::from_mins(2);
/// Timeout for the missing image to be reported. The kubelet does so within seconds.
const REPORT_TIMEOUT: Duration = Duration::from_secs(30);
/// An image that no registry has.
const MISSING_IMAGE: &str = "localhost/no-such-ledger:1";

async fn run(context: &TestContext) -> Result<()> {
    let sandbox = context.require_sandbox("treats the sandbox as an external cluster")?;
    let options = ClusterOptions { kubeconfig: Some(sandbox.kubeconfig()), ..ClusterOptions::default() };
    let external = ExternalCluster::open(options.clone(), &context.progress).await?;
    let without_image = ExternalCluster::open(
        ClusterOptions { ledger_image: Some(MISSING_IMAGE.to_owned()), ..options },
        &context.progress,
    )
    .await?;
    let external_context = TestContext::new(
        Arc::new(external.clone()),
        external.client(),
        context.suite,
        context.progress.clone(),
    );
    external_context.begin(SCENARIO.name());
    let result = check(&external_context, &without_image).await;
    let cleaned = external_context.clean().await;
    result.and(cleaned)
}

async fn check(external_context: &TestContext, without_image: &ExternalCluster) -> Result<()> {
    ensure!(
        external_context.require_sandbox("checks that the sandbox is unavailable").is_err(),
        "an external context should have no sandbox"
    );
    create::create_and_check(external_context, 3, 1).await.context("creating a cluster")?;
    check_replica_replacement(external_context).await.context("deleting a replica under write load")?;
    check_missing_image(external_context, without_image).await.context("an image that does not exist")
}

/// Replaces a replica while the write checker's Pod writes, and reads its report.
async fn check_replica_replacement(external_context: &TestContext) -> Result<()> {
    let cluster = external_context.cluster(json!({ "shards": 3, "replicas": 1 })).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    let load = Load::start(external_context, &cluster).await?;
    let name = cluster.replica_of(1, &cluster.primary_of(1).await?).await?;
    let uid = cluster.pods().await?.get(&name).and_then(ResourceExt::uid);
    load.mark("loss");
    cluster.delete_pod(&name).await?;
    eventually("the deleted Pod to be gone", LIMIT, async || {
        let left = cluster.pods().await?;
        ensure!(left.values().all(|pod| pod.uid() != uid), "{name} is still there");
        Ok(())
    })
    .await?;
    load.refresh_nodes(&cluster).await?;
    cluster.wait_healthy(3, 1, LIMIT).await?;
    load.wait_for_writes().await?;
    let (report, history) = load.end(external_context, "a replica replaced, write checker as a Pod").await?;
    ensure!(report.judged.acked > 0, "the write checker's Pod wrote nothing");
    ensure!(report.mark_ms("loss").is_some(), "the write checker's report should contain the `loss` mark");
    ensure!(report.lost() == 0, "acknowledged writes are lost: {}", report.summary());
    ensure!(!history.by_second().is_empty(), "the nodes were never sampled");
    ensure_redundancy(external_context, &history, "replacing the deleted Pod", 2)?;
    external_context.say(history.summary());
    Ok(())
}

/// Checks that the error for a missing write checker image includes the command to load it.
async fn check_missing_image(external_context: &TestContext, without_image: &ExternalCluster) -> Result<()> {
    let namespace = external_context.namespace().await?;
    let node = "127.0.0.1:6379".parse()?;
    let began = std::time::Instant::now();
    let Err(error) = WriteCheckerPod::start(without_image, &namespace, &[node], 0).await else {
        bail!("pulling {MISSING_IMAGE} should fail");
    };
    let text = format!("{error:#}");
    ensure!(
        text.contains(MISSING_IMAGE) && text.contains("kind load image-archive"),
        "the error should name the image and the load command: {text}"
    );
    ensure!(began.elapsed() < REPORT_TIMEOUT, "reporting the missing image took {:?}", began.elapsed());
    external_context.say(text);
    Ok(())
}
