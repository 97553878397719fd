//! Uses `spec.canaryShards` to limit an image update to zero shards and then to one. The other shards
//! must keep the old image, even when Pods crash or a worker is drained. The update is rolled back, and
//! finally completed.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use kube::api::DeleteParams;
use kubectl_valkey::forecast::Forecast;
use serde_json::json;
use valkey_cluster_operator::resources::labels::shard_and_index;

use crate::harness::context::TestContext;
use crate::harness::fault_guard::kill_server;
use crate::harness::load::write_load::Load;
use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::clients::changes::{Change, patch, wait_until_settled};
use crate::scenarios::plugin::program::Plugin;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "canaryShards limits a new image to some shards; the others keep the old image through \
            repairs and drains",
    run: |context| run(context).boxed_local(),
};

const OLD_IMAGE: &str = "docker.io/valkey/valkey:8.0";
const NEW_IMAGE: &str = "docker.io/valkey/valkey:8.1";
/// Timeout for each wait.
const LIMIT: Duration = Duration::from_mins(2);

async fn run(context: &TestContext) -> Result<()> {
    let sandbox = context.require_sandbox("runs the plugin")?;
    let cluster = context.cluster(json!({ "shards": 3, "replicas": 1, "image": OLD_IMAGE })).await?;
    wait_until_settled(&cluster).await?;
    let plugin = Plugin::new(context, sandbox, &cluster.namespace).await?;
    let load = Load::start(context, &cluster).await?;
    update(&plugin, &cluster, NEW_IMAGE, Some(0), [OLD_IMAGE, OLD_IMAGE, OLD_IMAGE]).await?;
    update(&plugin, &cluster, NEW_IMAGE, Some(1), [NEW_IMAGE, OLD_IMAGE, OLD_IMAGE]).await?;
    update(&plugin, &cluster, NEW_IMAGE, Some(0), [NEW_IMAGE, OLD_IMAGE, OLD_IMAGE]).await?;
    update(&plugin, &cluster, OLD_IMAGE, Some(0), [OLD_IMAGE, OLD_IMAGE, OLD_IMAGE]).await?;
    update(&plugin, &cluster, NEW_IMAGE, Some(1), [NEW_IMAGE, OLD_IMAGE, OLD_IMAGE]).await?;
    for command in ["status", "check"] {
        let printed = String::from_utf8(plugin.output(&[command, "demo"])?.stdout)?;
        ensure!(printed.contains("spec.canaryShards"), "{command} does not mention the canary:\n{printed}");
    }
    let _cordon = Change::Drain.make(context, &cluster).await?;
    ensure_images(&cluster, [NEW_IMAGE, OLD_IMAGE, OLD_IMAGE]).await.context("after a drain")?;
    load.stop_and_check_data(context, "a canary, its rollback and a drain", 2).await?;

    lose_shard(context, &cluster, 2).await?;
    ensure_images(&cluster, [NEW_IMAGE, OLD_IMAGE, OLD_IMAGE]).await.context("after the loss of a shard")?;
    update(&plugin, &cluster, NEW_IMAGE, None, [NEW_IMAGE, NEW_IMAGE, NEW_IMAGE]).await
}

/// Sets the image and `canaryShards`. Checks the resulting images, and that `plan` predicted the number
/// of replaced Pods.
async fn update(
    plugin: &Plugin,
    cluster: &Cluster,
    image: &str,
    canary_shards: Option<u16>,
    expected: [&str; 3],
) -> Result<()> {
    let change = format!("image={image},canaryShards={}", json!(canary_shards));
    let plan: Forecast =
        serde_json::from_str(&plugin.run(&["plan", "demo", "--set", &change, "-o", "json"])?)?;
    let before = cluster.uids().await?;
    patch(cluster, json!({ "image": image, "canaryShards": canary_shards })).await?;
    wait_until_settled(cluster).await?;
    let replaced = before.difference(&cluster.uids().await?).count();
    ensure!(
        replaced == plan.replaced,
        "{change} replaced {replaced} Pods, but plan predicted {}",
        plan.replaced
    );
    ensure_images(cluster, expected).await.context(change)
}

async fn ensure_images(cluster: &Cluster, expected: [&str; 3]) -> Result<()> {
    for (name, pod) in cluster.pods().await? {
        let (shard, _) = shard_and_index(&name).context("the Pod name is not a member name")?;
        let image = pod.spec.and_then(|spec| spec.containers.into_iter().next()?.image);
        ensure!(image.as_deref() == expected.get(usize::from(shard.0)).copied(), "{name} runs {image:?}");
    }
    Ok(())
}

/// Deletes both of a shard's Pods while the cluster is paused, so that only the status still records their image.
/// With the Pods gone, the operator has no proof that the nodes are dead. This function therefore declares them
/// dead with the `valkey.io/gone` annotation, then resumes the cluster and waits for it to settle.
async fn lose_shard(context: &TestContext, cluster: &Cluster, shard: u16) -> Result<()> {
    patch(cluster, json!({ "paused": true })).await?;
    wait_until_settled(cluster).await?;
    let primary = cluster.primary_of(shard).await?;
    let mut ids = Vec::new();
    for pod in [cluster.replica_of(shard, &primary).await?, primary] {
        let id = Server::of_pod(cluster, &pod).await?.call(&["CLUSTER", "MYID"]).await?;
        ids.push(id.text().context("the node ID should be a string")?.to_owned());
        kill_server(context, cluster, &pod).await?;
        cluster.pod_api().delete(&pod, &DeleteParams::default()).await?;
    }
    eventually("the shard's Pods to be gone", LIMIT, async || {
        ensure!(cluster.pods().await?.len() == 4, "the Pods still exist");
        Ok(())
    })
    .await?;
    let gone = format!("valkey.io/gone={}", ids.join(","));
    context.kubectl(&["annotate", "-n", &cluster.namespace, "vkc", &cluster.name, &gone]).await?;
    patch(cluster, json!({ "paused": false })).await?;
    wait_until_settled(cluster).await
}
