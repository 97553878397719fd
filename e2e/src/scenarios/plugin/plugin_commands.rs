//! Runs each `kubectl valkey` command with exactly its documented permissions, with no permissions,
//! with a wrong cluster name, with the operator down, and against another operator's cluster.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use k8s_openapi::api::rbac::v1::Role;
use kube::Api;
use kube::api::{DeleteParams, Patch, PatchParams, PostParams};
use serde_json::json;

use super::forecasts::check_forecasts;
use super::program::{Plugin, RESTRICTED_ACCOUNT};
use crate::harness::context::TestContext;
use crate::harness::load::outage_report::LIMIT;
use crate::harness::operator::operator_install;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::clients::changes::wait_until_settled;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "kubectl valkey works with the permissions it lists, and changes match its plan",
    run: |context| run_all(context).boxed_local(),
};

/// The plugin's exit code when it cannot read a cluster.
const EXIT_UNREADABLE: i32 = 3;
/// Each command, the arguments that follow the cluster name, and the expected exit code.
const COMMANDS: [(&str, &[&str], i32); 14] = [
    ("status", &[], 0),
    ("plan", &["--set", "shards=4"], 0),
    ("check", &[], 0),
    ("pause", &[], 0),
    ("resume", &[], 0),
    ("rotate-passwords", &[], 0),
    ("failover", &["0"], 0),
    // No node has this ID.
    ("gone", &["0123456789012345678901234567890123456789"], 1),
    ("cli", &["--", "PING"], 0),
    ("logs", &["--tail", "1"], 0),
    ("top", &[], 0),
    ("bundle", &["-o", "/dev/null"], 0),
    ("probe", &["--for", "1s"], 0),
    ("restart", &[], 0),
];

async fn run_all(context: &TestContext) -> Result<()> {
    let sandbox = context.require_sandbox("runs kubectl with another account")?;
    let cluster = context.cluster(json!({ "shards": 3, "replicas": 1 })).await?;
    let plugin = Plugin::new(context, sandbox, &cluster.namespace).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    let began = Instant::now();
    for (command, extra_args, code) in COMMANDS {
        check_permissions(&plugin, context, command, extra_args, code).await.with_context(|| command)?;
    }
    context.say(format_args!("{} commands in {:.1} s", COMMANDS.len(), began.elapsed().as_secs_f64()));
    // Wait for the `restart` command's old Pods to go, or `check_forecasts` would count them as deleted
    // by its first change.
    wait_until_settled(&cluster).await?;
    check_typo_suggestions(&plugin)?;
    check_kubectl_conventions(&plugin)?;
    probe_during_flush(context, &plugin)?;
    check_forecasts(context, &plugin, &cluster).await?;
    // The drain below cordons this worker. It stays cordoned until the end, so that no member is moving back to it
    // when the operator stops.
    let worker = cluster.workers().await?.into_values().min().context("no worker")?;
    let result = async {
        probe_during_drain(context, &plugin, &worker)?;
        cluster.ready(began, LIMIT).await?;
        operator_install::scale_operator(&context.client, 0).await?;
        check_foreign_cluster(context, &plugin).await?;
        check_without_operator(&plugin)
    };
    let result = result.await;
    context.kubectl(&["uncordon", &worker]).await?;
    operator_install::scale_operator(&context.client, 2).await?;
    result
}

/// Runs a command without permissions, where it must fail with an explanation. Then runs it with exactly the
/// permissions that `kubectl valkey rights` prints for it, where it must exit with `code`.
async fn check_permissions(
    plugin: &Plugin,
    context: &TestContext,
    command: &str,
    extra_args: &[&str],
    code: i32,
) -> Result<()> {
    let args = [&[command, "demo"], extra_args].concat();
    let refused = plugin.run_restricted(&args)?;
    let printed = String::from_utf8_lossy(&refused.stderr);
    let explained = printed.contains("requires permission to get valkeyclusters")
        && printed.contains("kubectl valkey rights");
    ensure!(
        refused.status.code() == Some(EXIT_UNREADABLE) && explained,
        "the command should fail and explain the missing permission: {printed}"
    );
    let roles: Api<Role> = Api::namespaced(context.client.clone(), &plugin.namespace);
    let mut role: Role = serde_saphyr::from_str(&plugin.run(&["rights", command])?)?;
    role.metadata.name = Some(RESTRICTED_ACCOUNT.to_owned());
    roles.create(&PostParams::default(), &role).await?;
    // A new Role takes a moment to propagate.
    let result = eventually("the permissions to take effect", Duration::from_secs(5), async || {
        let output = plugin.run_restricted(&args)?;
        let printed = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.code() == Some(code), "{}: {printed}", output.status);
        Ok(())
    });
    let result = result.await;
    roles.delete(RESTRICTED_ACCOUNT, &DeleteParams::default()).await?;
    eventually("the Role's deletion to take effect", LIMIT, async || {
        ensure!(
            plugin.run_restricted(&["status", "demo"])?.status.code() == Some(EXIT_UNREADABLE),
            "the Role still grants access"
        );
        Ok(())
    })
    .await?;
    result
}

/// Checks that a misspelled cluster name or command gets a suggestion.
fn check_typo_suggestions(plugin: &Plugin) -> Result<()> {
    expect_all_reject(plugin, "dmo", "similar names: demo")?;
    expect_exit(plugin, &["status", "dmo"], EXIT_UNREADABLE, &plugin.namespace)?;
    expect_exit(plugin, &["statsu", "demo"], 2, "status")?;
    expect_exit(plugin, &["plan", "demo", "--set", "shards"], 2, "shards=5")?;
    let all = plugin.run(&["status", "-A"])?;
    ensure!(all.contains("demo"), "{all}");
    plugin.run(&["status", "demo", "--until", "Ready", "--timeout", "60s"]).map(drop)
}

/// Checks that kubectl's impersonation flags work, and that piped input reaches `valkey-cli`.
fn check_kubectl_conventions(plugin: &Plugin) -> Result<()> {
    expect_exit(
        plugin,
        &["status", "demo", "--as", "nobody"],
        EXIT_UNREADABLE,
        "requires permission to get valkeyclusters",
    )?;
    plugin.run(&["status", "demo", "--as", "nobody", "--as-group", "system:masters", "--as-uid", "7"])?;
    let echoed =
        plugin.shell("echo 'echo piped' | KUBECONFIG=missing:$KUBECONFIG kubectl valkey cli demo")?;
    ensure!(echoed.trim() == "piped", "{echoed}");
    Ok(())
}

/// Checks a command's exit code, and that its stderr contains `expected`.
fn expect_exit(plugin: &Plugin, args: &[&str], code: i32, expected: &str) -> Result<()> {
    let output = plugin.output(args)?;
    let printed = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.code() == Some(code) && printed.contains(expected),
        "{args:?}: {}: {printed}",
        output.status
    );
    Ok(())
}

/// Checks that every command rejects the cluster `name` with the `expected` message.
fn expect_all_reject(plugin: &Plugin, name: &str, expected: &str) -> Result<()> {
    COMMANDS.into_iter().try_for_each(|(command, extra_args, _)| {
        expect_exit(plugin, &[&[command, name], extra_args].concat(), EXIT_UNREADABLE, expected)
    })
}

/// Checks that while the operator is down, read-only commands still work, `check` reports a failure, and the
/// others time out with a suggested next step.
fn check_without_operator(plugin: &Plugin) -> Result<()> {
    for (command, extra_args, _) in COMMANDS {
        let args = [&[command, "demo"], extra_args].concat();
        match command {
            "check" => expect_exit(plugin, &args, 1, "")?,
            // Use a new node ID, because the status still holds the result for the ID in `COMMANDS`.
            "gone" => expect_timeout(plugin, &[command, "demo", &"f".repeat(40)])?,
            "pause" | "resume" | "rotate-passwords" | "failover" | "restart" => {
                expect_timeout(plugin, &args)?;
            }
            _ => expect_exit(plugin, &args, 0, "")?,
        }
    }
    Ok(())
}

fn expect_timeout(plugin: &Plugin, args: &[&str]) -> Result<()> {
    expect_exit(plugin, &[args, &["--timeout", "1s"]].concat(), 1, "kubectl valkey check demo")
}

/// Simulates another operator that manages the same resource kind, by writing a cluster's status. No
/// command may modify that cluster.
async fn check_foreign_cluster(context: &TestContext, plugin: &Plugin) -> Result<()> {
    let foreign = Cluster::existing(context.kubernetes(), &context.client, &plugin.namespace, "theirs");
    foreign.change(json!({ "shards": 1 })).await?;
    let manager = PatchParams { field_manager: Some("manager".to_owned()), ..PatchParams::default() };
    let status = Patch::Merge(json!({ "status": { "state": "Ready" } }));
    let before = foreign.api().patch_status(&foreign.name, &manager, &status).await?;
    expect_all_reject(plugin, &foreign.name, "belongs to another operator")?;
    ensure!(
        foreign.get().await?.metadata == before.metadata,
        "a command modified the other operator's cluster"
    );
    foreign.api().delete(&foreign.name, &DeleteParams::default()).await?;
    Ok(())
}

/// Flushes a shard while `probe` writes, and checks that it reports the lost writes.
fn probe_during_flush(context: &TestContext, plugin: &Plugin) -> Result<()> {
    let flush =
        ["kubectl", "valkey", "-n", &plugin.namespace, "cli", "demo", "--shard", "0", "--", "FLUSHALL"];
    let output = plugin.output(&[&["probe", "demo", "--for", "1s", "--while"], &flush[..]].concat())?;
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    ensure!(
        output.status.code() == Some(1) && !printed.contains("  0 lost  "),
        "{}: {printed}",
        output.status
    );
    context.say(format_args!("after FLUSHALL on a shard: {}", printed.lines().last().unwrap_or_default()));
    Ok(())
}

/// Drains a worker while the probe writes.
fn probe_during_drain(context: &TestContext, plugin: &Plugin, worker: &str) -> Result<()> {
    let drain = ["kubectl", "drain", worker, "--ignore-daemonsets", "--timeout=100s"];
    let result = plugin.run(&[&["probe", "demo", "--for", "1s", "--while"], &drain[..]].concat())?;
    let line = result.lines().last().unwrap_or_default();
    ensure!(line.contains("  0 lost  "), "{result}");
    context.say(line);
    Ok(())
}
