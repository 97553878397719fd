//! Tests that the plugin explains a slow cluster and a crash, and that the crash report leaks no password.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use serde_json::{Value, json};
use tokio::task::JoinHandle;
use valkey_cluster_operator::api::history_status::HistoryKind;
use valkey_cluster_operator::model::valkey_config::SLOT_STATISTICS;

use super::program::Plugin;
use crate::harness::context::TestContext;
use crate::harness::fault_guard::{running_server, suspend_server};
use crate::harness::operator::operator_install::{NAMESPACE, SELECTOR};
use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::scenario::Scenario;
use crate::scenarios::transfer::steps::{condition, patch};

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "top names the cause of a load, and a crash keeps its stack trace but not its arguments",
    run: |context| run(context).boxed_local(),
};

const LIMIT: Duration = Duration::from_mins(2);
/// An argument of the crashing command.
const PASSWORD: &str = "correct-horse-battery-staple";
/// A script that takes longer than the slow log's threshold of 10 ms.
const SLOW_SCRIPT: &str = "for i = 1, 2e7 do end";

async fn run(context: &TestContext) -> Result<()> {
    let sandbox = context.require_sandbox("crashes processes on the workers")?;
    let config = json!({ "hide-user-data-from-log": "no" });
    let cluster = context.cluster(json!({ "shards": 1, "replicas": 1, "config": config })).await?;
    let plugin = Plugin::new(context, sandbox, &cluster.namespace).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    check_top(context, &cluster, &plugin).await?;

    let primary = cluster.primary_of(0).await?;
    let script = start_endless_script(&cluster, &primary).await?;
    // A paused cluster keeps the crashed Pod, so that the bundle includes its log. The pass that reports the pause
    // also finds the primary busy, so the history has two causes to choose from.
    patch(&cluster, json!({ "spec": { "paused": true } })).await?;
    cluster.wait_for_status("the pause", LIMIT, |cr| condition(cr, "Paused").is_some()).await?;
    crash(context, &cluster, &primary).await?;
    ensure!(script.await?.is_err(), "the script should end with the connection");
    let has_trace = |cr: &valkey_cluster_operator::api::ValkeyCluster| {
        cr.status.iter().flat_map(|status| &status.history).any(|entry| !entry.stack_trace.is_empty())
    };
    cluster.wait_for_status("the stack trace", LIMIT, has_trace).await?;
    let log = context.kubectl(&["logs", "-n", &cluster.namespace, &primary]).await?;
    ensure!(log.contains(PASSWORD), "the crash report should have the password:\n{log}");
    ensure_no_leak(context, &cluster, &plugin).await?;

    patch(&cluster, json!({ "spec": { "paused": null } })).await?;
    eventually("the crashed Pod to be deleted", LIMIT, async || {
        ensure!(!cluster.pods().await?.contains_key(&primary), "{primary} still exists");
        Ok(())
    })
    .await?;
    cluster.ready(Instant::now(), LIMIT).await?;
    ensure_no_leak(context, &cluster, &plugin).await?;
    check_history(context, &cluster, &plugin, &primary).await
}

/// Runs `top` while one client keeps running a slow script on a key with an escape sequence.
async fn check_top(context: &TestContext, cluster: &Cluster, plugin: &Plugin) -> Result<()> {
    let mut server = Server::primary(cluster, 0).await?;
    server.call(&["CLIENT", "SETNAME", "culprit"]).await?;
    server.attempt(&["AUTH", "stranger", "wrong"]).await?;
    let load = tokio::spawn(async move {
        while server.call(&["EVAL", SLOW_SCRIPT, "1", "{a}\u{1b}[2J"]).await.is_ok() {}
    });
    let output = tokio::task::block_in_place(|| plugin.run(&["top", "demo"]));
    load.abort();
    let output = output?;
    context.say(&output);
    let first_row = |header: &str| output.lines().skip_while(|line| !line.starts_with(header)).nth(1);
    // 15495 is the slot of the hash tag `{a}`.
    let expected = [
        ("COMMAND ", "eval"),
        ("SLOW LOG", "EVAL"),
        ("CLIENT ", "culprit"),
        ("SLOT ", "15495"),
        ("FAILED LOGIN", "stranger"),
    ];
    for (header, text) in expected {
        ensure!(first_row(header).is_some_and(|row| row.contains(text)), "{header} should begin with {text}");
    }
    let setting = Server::primary(cluster, 0).await?.setting(SLOT_STATISTICS).await?;
    ensure!(setting == "no", "top has left {SLOT_STATISTICS} on");
    Ok(())
}

/// Starts a script that has [`PASSWORD`] as an argument, and waits until the server answers `BUSY`.
async fn start_endless_script(cluster: &Cluster, pod: &str) -> Result<JoinHandle<Result<()>>> {
    let (mut caller, mut observer) =
        (Server::of_pod(cluster, pod).await?, Server::of_pod(cluster, pod).await?);
    caller.call(&["CONFIG", "SET", "busy-reply-threshold", "100"]).await?;
    let script =
        tokio::spawn(
            async move { caller.attempt(&["EVAL", "while true do end", "0", PASSWORD]).await.map(drop) },
        );
    eventually("the script to run", LIMIT, async || {
        observer.attempt(&["GET", "key"]).await?.error().map(drop).context("the server is not busy")
    })
    .await?;
    Ok(script)
}

/// Makes a server run an illegal instruction.
async fn crash(context: &TestContext, cluster: &Cluster, pod: &str) -> Result<()> {
    let sandbox = context.require_sandbox("crashes processes on the workers")?;
    let server = running_server(context, cluster, pod).await?;
    let suspension = suspend_server(sandbox, running_server(context, cluster, pod).await?)?;
    eventually("the server to stop", LIMIT, async || server.corrupt_code()).await?;
    suspension.repair()
}

async fn ensure_no_leak(context: &TestContext, cluster: &Cluster, plugin: &Plugin) -> Result<()> {
    let bundle = String::from_utf8_lossy(&plugin.output(&["bundle", "demo", "-o", "/dev/stdout"])?.stdout)
        .into_owned();
    ensure!(bundle.contains("STACK TRACE"), "the bundle has no stack trace");
    let objects = context.kubectl(&["get", "vkc,events", "-n", &cluster.namespace, "-o", "yaml"]).await?;
    let log = context.kubectl(&["logs", "-n", NAMESPACE, "-l", SELECTOR, "--tail=-1"]).await?;
    for (place, text) in [("bundle", bundle), ("status or an event", objects), ("operator's log", log)] {
        ensure!(!text.contains(PASSWORD), "the password is in the {place}");
    }
    Ok(())
}

async fn check_history(
    context: &TestContext,
    cluster: &Cluster,
    plugin: &Plugin,
    crashed: &str,
) -> Result<()> {
    let history = cluster.get().await?.status.unwrap_or_default().history;
    let exit = history.iter().find(|entry| entry.kind == HistoryKind::Exit).context("no exit is listed")?;
    ensure!(
        exit.pod == crashed
            && exit.reason == "Crashed"
            && !exit.worker.is_empty()
            && exit.downtime_ms.is_some(),
        "the crash should be listed with its failover: {history:?}"
    );
    let status = plugin.run(&["status", "demo"])?;
    context.say(&status);
    ensure!(status.contains("Crashed: signal"), "the status does not show the crash");
    let logs = plugin.run(&["logs", "demo"])?;
    ensure!(logs.contains("STACK TRACE") && logs.contains("valkey-server("), "no stack trace:\n{logs}");
    let audit = plugin.output(&["audit", "--fail-on", "crashes", "-o", "json", "-n", &cluster.namespace])?;
    let report: Value = serde_json::from_slice(&audit.stdout)?;
    ensure!(audit.status.code() == Some(1) && report.to_string().contains(crashed), "{audit:?}");
    plugin.run(&["audit", "--fail-on", "unknown", "-n", &cluster.namespace]).map(drop)
}
