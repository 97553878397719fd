//! Measures upgrade times. An empty cluster is compared with its creation time, and a populated cluster
//! with the time that Pod startup and full syncs take without an operator.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use kube::api::PostParams;
use serde_json::{Value, json};

use crate::benchmark::measurement::{Measurement, Run};
use crate::benchmark::table::{Goal, Row, Table};
use crate::harness::context::TestContext;
use crate::harness::load::bulk_data::{BulkData, FillLevel, Values, random_text};
use crate::harness::load::outage_report::{LIMIT, median};
use crate::harness::server::Server;
use crate::harness::valkey_cluster::{CLIENT_PORT, Cluster};
use crate::harness::wait::eventually;

/// The upgrade of a cluster without keys.
pub(super) const EMPTY: Measurement = Measurement {
    name: "upgrade_empty",
    run: Run::OnSandbox(|context, table| upgrade_empty(context, table).boxed_local()),
};

/// The upgrade of a shard with 1 GB of data.
pub(super) const WITH_DATA: Measurement = Measurement {
    name: "upgrade_with_data",
    run: Run::OnSandbox(|context, table| upgrade_with_data(context, table).boxed_local()),
};

/// Two tags of the same image, so that switching replaces all Pods without changing the version.
const OLD_IMAGE: &str = "docker.io/valkey/valkey:9.1.2";
const NEW_IMAGE: &str = "docker.io/valkey/valkey:9.1";
/// Number of samples per median. Each creates and upgrades an empty cluster.
const ROUNDS: usize = 3;
/// Total size of all values, in bytes.
const DATA_BYTES: usize = 1_000_000_000;
const VALUE_BYTES: usize = 10_000;
/// Number of keys per `MSET` when filling an unmanaged server.
const KEYS_PER_BATCH: usize = 50;
/// Shell command for an unmanaged server with the same full sync settings as cluster members.
const UNMANAGED_SERVER_COMMAND: &str = "exec valkey-server --protected-mode no --save '' --rdbcompression no \
                           --repl-diskless-sync-delay 0 --repl-diskless-load swapdb";

async fn upgrade_empty(context: &TestContext, table: &Table) -> Result<()> {
    let spec = json!({ "shards": 3, "replicas": 1, "image": OLD_IMAGE });
    let (mut creations, mut upgrades) = (Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        let cluster = context.cluster(spec.clone()).await?;
        creations.push(cluster.ready(cluster.applied, LIMIT).await?);
        upgrades.push(upgrade(&cluster, spec.clone()).await?);
        context.clean().await?;
    }
    let creation = median(creations);
    let row = |description, time| Row::new(description, time).against("its creation", creation);
    table.add(row("upgrade of an empty 3×1", median(upgrades)).with_goal(Goal::RatioAtMost(1.8)));
    Ok(())
}

async fn upgrade_with_data(context: &TestContext, table: &Table) -> Result<()> {
    let spec = json!({ "shards": 1, "replicas": 1, "image": OLD_IMAGE, "resources": { "limits": { "memory": "2Gi" } } });
    let cluster = context.cluster(spec.clone()).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    let data =
        BulkData::of(Values::Strings(VALUE_BYTES)).fill(&cluster, FillLevel::Bytes(DATA_BYTES)).await?;
    let time = upgrade(&cluster, spec).await?;
    let keys = Server::primary(&cluster, 0).await?.number(&["DBSIZE"]).await?;
    ensure!(usize::try_from(keys)? == data.count, "{keys} of {} keys are left", data.count);

    let (source, first_start) = start_unmanaged_server(&cluster, "source").await?;
    let (target, second_start) = start_unmanaged_server(&cluster, "target").await?;
    fill_unmanaged_server(&cluster, source, data.count).await?;
    let sync = time_unmanaged_sync(&cluster, source, target).await?;
    context.say(format_args!(
        "unmanaged sync {sync:.2?}, Pod startups {first_start:.2?} and {second_start:.2?}"
    ));
    // The upgrade replaces both members, and each replacement needs a Pod startup and a full sync.
    let baseline = 2 * sync + first_start + second_start;
    let row =
        Row::new("upgrade of a 1×1 with 1 GB", time).against("two bare syncs and two Pod starts", baseline);
    table.add(row.with_goal(Goal::RatioAtMost(1.3)));
    Ok(())
}

/// Applies `spec` with [`NEW_IMAGE`], and returns the time until the cluster is Ready with new Pods.
async fn upgrade(cluster: &Cluster, mut spec: Value) -> Result<Duration> {
    spec.as_object_mut()
        .context("the spec should be an object")?
        .insert("image".to_owned(), NEW_IMAGE.into());
    let (before, began) = (cluster.addresses().await?, Instant::now());
    cluster.change(spec).await?;
    let time = cluster.ready(began, LIMIT).await?;
    let after = cluster.addresses().await?;
    ensure!(after.iter().all(|(pod, at)| before.get(pod) != Some(at)), "an old Pod remains: {after:?}");
    Ok(time)
}

/// Starts an unmanaged server in the cluster's namespace. Returns its address and the time until
/// Kubernetes reported that address and the server replied.
async fn start_unmanaged_server(cluster: &Cluster, name: &str) -> Result<(SocketAddr, Duration)> {
    let pod = json!({ "metadata": { "name": name }, "spec": {
        "terminationGracePeriodSeconds": 1,
        "securityContext": { "runAsNonRoot": true, "runAsUser": 999, "seccompProfile": { "type": "RuntimeDefault" } },
        "containers": [{ "name": "server", "image": NEW_IMAGE, "command": ["sh", "-c", UNMANAGED_SERVER_COMMAND],
            "securityContext": { "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] } } }] } });
    let (pods, began) = (cluster.pod_api(), Instant::now());
    pods.create(&PostParams::default(), &serde_json::from_value(pod)?).await?;
    eventually("an unmanaged server to start", LIMIT, async || {
        let ip =
            pods.get(name).await?.status.and_then(|status| status.pod_ip).context("the Pod has no IP")?;
        let address = SocketAddr::new(ip.parse()?, CLIENT_PORT);
        Server::at(cluster, address).await?.call(&["PING"]).await?;
        Ok((address, began.elapsed()))
    })
    .await
}

async fn fill_unmanaged_server(cluster: &Cluster, address: SocketAddr, keys: usize) -> Result<()> {
    let mut server = Server::at(cluster, address).await?;
    let names: Vec<String> = (0..keys).map(|number| format!("bulk:{number}")).collect();
    for names in names.chunks(KEYS_PER_BATCH) {
        let pairs = names.iter().flat_map(|name| [name.as_str(), random_text(VALUE_BYTES)]);
        server.call(&["MSET"].into_iter().chain(pairs).collect::<Vec<_>>()).await?;
    }
    Ok(())
}

/// Returns the time from `REPLICAOF` until the target has all of the source's keys.
async fn time_unmanaged_sync(cluster: &Cluster, source: SocketAddr, target: SocketAddr) -> Result<Duration> {
    let keys = Server::at(cluster, source).await?.number(&["DBSIZE"]).await?;
    let (mut replica, began) = (Server::at(cluster, target).await?, Instant::now());
    replica.call(&["REPLICAOF", &source.ip().to_string(), &source.port().to_string()]).await?;
    eventually("the unmanaged sync to finish", LIMIT, async || {
        let copied = replica.number(&["DBSIZE"]).await?;
        ensure!(copied == keys, "the replica has {copied} of {keys} keys");
        Ok(began.elapsed())
    })
    .await
}
