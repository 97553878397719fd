//! Tests servers that are neither healthy nor dead: a slow server, a server busy with a script, and a
//! server that rejects the operator's login. Then tests a replica that has lost the cluster bus, and
//! new replicas that load their data slowly.
//!
//! Each is reported in the status and none is replaced. Other shards are unaffected, and the cluster is
//! healthy again as soon as its servers recover.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use futures::FutureExt;
use ledger::resp::Connection;
use sandbox::{RunningContainer, Sandbox};
use serde_json::json;
use valkey_cluster_operator::api::ValkeyCluster;
use valkey_cluster_operator::model::Slots;
use valkey_cluster_operator::resources::system_users::OPERATOR_USER;

use crate::harness::context::{Suite, TestContext};
use crate::harness::denied_commands;
use crate::harness::fault_guard::{BUS_PORT, block_port, running_server, suspend_server};
use crate::harness::load::outage_report::LIMIT;
use crate::harness::load::test_data::write_keys;
use crate::harness::load::write_load::{Load, MAX_WRITE_GAP, longest_gap_outside};
use crate::harness::valkey_cluster::Cluster;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "slow, busy, isolated, loading and locked servers are reported, not replaced, and affect no other shard",
    run: |context| run(context).boxed_local(),
};

/// How long the slow server is suspended each time, well below the node timeout.
const SUSPEND_TIME: Duration = Duration::from_millis(700);
/// How long the slow server runs in between.
const RUN_TIME: Duration = Duration::from_millis(100);
/// A script that ends only when it is killed.
const ENDLESS_SCRIPT: &str = "while true do end";
/// Timeout for a healthy node's reply.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// A user that can re-enable the operator's user, which this scenario disables. The operator ignores
/// users whose names start with an underscore.
const RESCUE_USER: &str = "_helper";
/// The total number of keys, and the value size in bytes. The values are too short to be compressed.
const KEY_COUNT_AND_SIZE: (usize, usize) = (100_000, 20);
/// A new replica's loading delay per key, in microseconds. Loading takes 20 s in total, and the replica
/// responds to clients about every 20 ms.
const KEY_LOAD_DELAY: &str = "600";
/// The shard whose primary is slow.
const SLOW_SHARD: u16 = 0;

async fn run(context: &TestContext) -> Result<()> {
    let sandbox = context.require_sandbox("makes a server slow")?;
    let cluster = context.cluster(json!({ "shards": 3, "replicas": 1 })).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    let slow = cluster.primary_of(SLOW_SHARD).await?;
    let busy = cluster.replica_of(1, &cluster.primary_of(1).await?).await?;
    let locked_out = cluster.replica_of(2, &cluster.primary_of(2).await?).await?;
    let before = cluster.uids().await?;
    let load = Load::start(context, &cluster).await?;
    load.mark("degraded");
    let server = running_server(context, &cluster, &slow).await?;
    let script = begin_script(&cluster, &busy).await?;
    let mut rescue_connection = disable_operator_user(&cluster, &locked_out).await?;
    let expected_messages =
        [(&slow, "slow responses"), (&busy, "busy with a script"), (&locked_out, "failed to authenticate")];
    let reported = cluster.wait_for_status("all three servers to be reported", LIMIT, |cr| {
        expected_messages.iter().all(|(pod, what)| is_reported_degraded(cr, pod, what))
    });
    let took = tokio::select! {
        result = suspend_repeatedly(sandbox, &server) => bail!("suspending the server failed: {result:?}"),
        took = reported => took,
    };
    // Restore the servers, whatever the result.
    load.mark("recovered");
    let recovered_at = Instant::now();
    let status = cluster.get().await?.status.unwrap_or_default();
    rescue_connection.call(&["ACL", "SETUSER", OPERATOR_USER, "on"], REPLY_TIMEOUT).await?;
    connect_to_pod(&cluster, &busy).await?.call(&["SCRIPT", "KILL"], REPLY_TIMEOUT).await?;
    drop(script);
    let took = took?;
    cluster.wait_healthy(3, 1, LIMIT).await.context("after restoring the servers")?;
    cluster.ready(recovered_at, LIMIT).await?;
    context.say(format_args!(
        "reported after {:.1} s ({}: {}), Ready {:.1} s after the servers recovered",
        took.as_secs_f64(),
        status.reason,
        status.message,
        recovered_at.elapsed().as_secs_f64()
    ));
    if context.suite == Suite::Full {
        check_replica_without_bus(context, sandbox, &cluster)
            .await
            .context("a replica without the cluster bus")?;
    }
    ensure!(cluster.uids().await? == before, "Pods were replaced: there were {before:?}");
    ensure!(cluster.primary_of(SLOW_SHARD).await? == slow, "the slow primary {slow} was demoted");
    // Clear the operator's failed logins, which were intentional.
    denied_commands::clear_acl_logs(&cluster).await?;
    let (report, _) = load.end(context, "degraded servers").await?;
    ensure!(report.lost() == 0, "acknowledged writes were lost: {}", report.summary());
    let gap = longest_gap_outside(&report, &Slots::share(SLOW_SHARD, 3));
    context.say(format_args!("longest gap of the other shards: {} ms", gap.as_millis()));
    ensure!(
        gap < context.bound(MAX_WRITE_GAP),
        "a shard with a healthy primary had a write gap of {gap:?}: {}",
        report.summary()
    );
    check_loading_replicas(context, &cluster).await.context("slowly loading replicas")
}

/// Tests new replicas that reply `LOADING`. They are reported in the status and left alone, and nothing
/// else is affected.
async fn check_loading_replicas(context: &TestContext, cluster: &Cluster) -> Result<()> {
    write_keys(context, cluster, KEY_COUNT_AND_SIZE.0, KEY_COUNT_AND_SIZE.1).await?;
    let before = cluster.uids().await?;
    let load = Load::start(context, cluster).await?;
    // A loading server normally answers clients only after every two megabytes. Lower that interval, so
    // that it stays responsive despite the delay per key.
    let slow_loading =
        json!({ "key-load-delay": KEY_LOAD_DELAY, "loading-process-events-interval-bytes": "1024" });
    cluster.change(json!({ "shards": 3, "replicas": 2, "config": slow_loading })).await?;
    let began = Instant::now();
    // The new replicas have member index 2, so their Pod names end in `-2`.
    let reports_loading = |cr: &ValkeyCluster| is_reported_degraded(cr, "-2", "loading data");
    let took =
        cluster.wait_for_status("the status to report the loading replicas", LIMIT, reports_loading).await?;
    cluster.wait_healthy(3, 2, LIMIT).await.context("after the replicas finished loading")?;
    cluster.ready(began, LIMIT).await?;
    context.say(format_args!(
        "loading replicas reported after {:.1} s, Ready after {:.1} s",
        took.as_secs_f64(),
        began.elapsed().as_secs_f64()
    ));
    let after = cluster.uids().await?;
    ensure!(before.iter().all(|uid| after.contains(uid)), "Pods were replaced: {before:?}, now {after:?}");
    ensure!(after.len() == before.len() + 3, "expected exactly three new Pods: {before:?}, now {after:?}");
    load.stop_and_check(context, "loading replicas", 2, MAX_WRITE_GAP).await
}

/// Tests a replica that has lost the cluster bus. It rejects client commands but keeps replicating.
async fn check_replica_without_bus(
    context: &TestContext,
    sandbox: &Sandbox,
    cluster: &Cluster,
) -> Result<()> {
    let pod = cluster.replica_of(SLOW_SHARD, &cluster.primary_of(SLOW_SHARD).await?).await?;
    let worker = cluster.workers().await?.remove(&pod).with_context(|| format!("{pod} is not scheduled"))?;
    let bus_block = block_port(sandbox, &worker, cluster.address(&pod).await?.ip(), BUS_PORT)?;
    let reported = |cr: &ValkeyCluster| is_reported_degraded(cr, &pod, "CLUSTERDOWN");
    let took = cluster.wait_for_status("the status to report CLUSTERDOWN", LIMIT, reported).await?;
    let recovered_at = Instant::now();
    bus_block.repair()?;
    cluster.wait_healthy(3, 1, LIMIT).await?;
    cluster.ready(recovered_at, LIMIT).await?;
    context.say(format_args!(
        "{pod} reported after {:.1} s without the cluster bus, Ready {:.1} s after the repair",
        took.as_secs_f64(),
        recovered_at.elapsed().as_secs_f64()
    ));
    Ok(())
}

/// Whether the `Degraded` condition has a message about `pod` that contains `what`.
fn is_reported_degraded(cr: &ValkeyCluster, pod: &str, what: &str) -> bool {
    let conditions = cr.status.iter().flat_map(|s| &s.conditions);
    let degraded = conditions.filter(|c| c.type_ == "Degraded").flat_map(|c| c.message.split("; "));
    degraded.into_iter().any(|part| part.contains(pod) && part.contains(what))
}

/// Repeatedly suspends and resumes the server until the future is dropped.
async fn suspend_repeatedly(sandbox: &Sandbox, server: &RunningContainer) -> Result<()> {
    loop {
        let stopped = suspend_server(sandbox, server.clone())?;
        tokio::time::sleep(SUSPEND_TIME).await;
        stopped.repair()?;
        tokio::time::sleep(RUN_TIME).await;
    }
}

/// Starts a script that runs forever, on a connection that never gets a reply.
async fn begin_script(cluster: &Cluster, pod: &str) -> Result<tokio::task::JoinHandle<()>> {
    let mut connection = connect_to_pod(cluster, pod).await?;
    Ok(tokio::spawn(async move {
        // Ignore the result: the script never finishes, so the call always fails.
        let _ = connection.call(&["EVAL", ENDLESS_SCRIPT, "0"], LIMIT).await;
    }))
}

/// Disables the operator's ACL user, as an administrator might by mistake. Returns a connection that
/// can re-enable it.
async fn disable_operator_user(cluster: &Cluster, pod: &str) -> Result<Connection> {
    let at = cluster.address(pod).await?;
    let mut connection = Connection::open(&cluster.access().await?, at, REPLY_TIMEOUT).await?;
    let create_user = ["ACL", "SETUSER", RESCUE_USER, "on", "nopass", "+acl|setuser", "+client|kill"];
    // Close the operator's open connections, which it would otherwise use to re-enable its user.
    let disconnect = ["CLIENT", "KILL", "USER", OPERATOR_USER];
    let commands: [&[&str]; 4] = [
        &create_user,
        &["AUTH", RESCUE_USER, "none"],
        &["ACL", "SETUSER", OPERATOR_USER, "off"],
        &disconnect,
    ];
    for answer in connection.pipeline(&commands, REPLY_TIMEOUT).await? {
        ensure!(answer.error().is_none(), "{pod}: {:?}", answer.error());
    }
    Ok(connection)
}

async fn connect_to_pod(cluster: &Cluster, pod: &str) -> Result<Connection> {
    Ok(Connection::open(&cluster.client_access(), cluster.address(pod).await?, REPLY_TIMEOUT).await?)
}
