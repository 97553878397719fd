//! Tests the exporter sidecar, with and without TLS. It logs in as a user that may only read
//! statistics. The operator's own binary can act as the exporter, and the operator also serves the same
//! metrics for all nodes.
//!
//! A nonexistent exporter image is reported in the status and does not affect the running servers. The
//! error clears as soon as the image is corrected.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use ledger::resp::Connector;
use sandbox::images::VALKEY;
use serde_json::{Value, json};
use valkey_cluster_operator::resources::pod::sidecars::METRICS_PORT;

use crate::harness::context::TestContext;
use crate::harness::load::write_load::{Load, MAX_WRITE_GAP};
use crate::harness::operator::operator_metrics;
use crate::harness::operator::operator_metrics::http_get;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::harness::{denied_commands, fault_guard};
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "every server is scraped with and without TLS; an unpullable exporter image is reported and harmless",
    run: |context| run(context).boxed_local(),
};

/// Timeout for each wait.
const LIMIT: Duration = Duration::from_mins(2);
const PERMISSION_ERROR: &str = "NOPERM";
/// The commands that the test exporter sends, each with a substring of the expected reply. The last two must
/// be denied.
const COMMANDS: [(&str, &str); 7] = [
    ("INFO", "connected_clients:"),
    ("CLUSTER INFO", "cluster_state:ok"),
    ("SLOWLOG LEN", ""),
    ("LATENCY LATEST", ""),
    ("LATENCY HISTOGRAM info", "info"),
    ("CONFIG GET primaryauth", PERMISSION_ERROR),
    ("GET key", PERMISSION_ERROR),
];

/// Returns the `spec.exporter` of the *test exporter*, a shell script that needs only Valkey's own image. On
/// each scrape, it sends `COMMANDS` to the server and returns the raw replies. Like a real exporter, it takes
/// the user, the password and whether to use TLS from the environment variables that the operator sets.
fn exporter(image: &str) -> Value {
    let script_line = |(command, _): &(&str, &str)| format!("echo '# {command}'; $ask {command} 2>&1;");
    let script = format!(
        r#"while read -r line && [ ${{#line}} -gt 1 ]; do :; done; export VALKEYCLI_AUTH="$REDIS_PASSWORD" REDISCLI_AUTH="$REDIS_PASSWORD"
        case "$REDIS_ADDR" in rediss:*) tls="--tls --insecure";; esac
        ask="valkey-cli --no-auth-warning $tls --user $REDIS_USER -h 127.0.0.1"
        printf 'HTTP/1.0 200 OK\r\n\r\n'; {}"#,
        COMMANDS.iter().map(script_line).collect::<String>()
    );
    let port = METRICS_PORT.to_string();
    json!({ "enabled": true, "image": image, "args": ["nc", "-ll", "-p", port, "-e", "sh", "-c", script] })
}

/// Returns a spec with the given exporter. The test exporter runs as PID 1 and ignores SIGTERM, so its
/// Pods linger for the whole grace period. The spec keeps that period short, and the test must not wait
/// for terminating Pods.
fn spec(exporter: &Value) -> Value {
    json!({ "shards": 2, "replicas": 1, "exporter": exporter, "terminationGracePeriodSeconds": 30 })
}

async fn run(context: &TestContext) -> Result<()> {
    let (namespace, image) = (context.namespace().await?, format!("{VALKEY}:9.1.2"));
    let plain = context.apply(&namespace, "plain", spec(&exporter(&image))).await?;
    let secured = context.apply_tls(&namespace, "secured", spec(&exporter(&image))).await?;
    for cluster in [&plain, &secured] {
        cluster.ready(cluster.applied, LIMIT).await?;
        let took =
            check_every_exporter(cluster).await.with_context(|| format!("cluster {}", cluster.name))?;
        // The test exporter's denied commands are intended, so hide them from the end-of-scenario check.
        denied_commands::clear_acl_logs(cluster).await?;
        context.say(format_args!("{}: four servers scraped in {:.2} s", cluster.name, took.as_secs_f64()));
    }
    check_default_exporter(context, &namespace).await?;
    for cluster in [&plain, &secured] {
        wait_for_node_metrics(context, cluster, None).await?;
    }
    check_suspended_replica(context, &plain).await?;
    check_unpullable_image(context, &plain).await
}

/// Tests the default exporter, which uses the operator's own image, with TLS.
async fn check_default_exporter(context: &TestContext, namespace: &str) -> Result<()> {
    let spec = json!({ "shards": 1, "replicas": 1, "exporter": { "enabled": true } });
    let cluster = context.apply_tls(namespace, "own", spec).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    for (pod, address) in cluster.addresses().await? {
        let text = scrape_exporter(&cluster, address).await?;
        for line in ["redis_up 1", "redis_cluster_state 1", "redis_acl_access_denied_cmd_total 0"] {
            ensure!(text.lines().any(|l| l == line), "{pod}: no {line} in {text}");
        }
    }
    Ok(())
}

/// Retries [`check_node_metrics`], because a scrape reports any slow node as down.
async fn wait_for_node_metrics(context: &TestContext, cluster: &Cluster, down: Option<&str>) -> Result<()> {
    eventually("the metrics of all nodes", LIMIT, async || check_node_metrics(context, cluster, down).await)
        .await
}

/// Checks the node metrics from each operator Pod: all nodes except `down` are up, and each shard has
/// one primary.
async fn check_node_metrics(context: &TestContext, cluster: &Cluster, down: Option<&str>) -> Result<()> {
    let members = cluster.pods().await?;
    let path = format!("/metrics/nodes/{}/{}", cluster.namespace, cluster.name);
    for (operator, text) in operator_metrics::pages_by_pod(context, &path).await? {
        let label = |line: &str, name: &str| {
            let value = line.split(&format!("{name}=\"")).nth(1)?.split('"').next()?;
            Some(value.to_owned())
        };
        let up: BTreeMap<_, _> = text
            .lines()
            .filter(|line| line.starts_with("redis_up{"))
            .filter_map(|line| Some((label(line, "pod")?, line)))
            .collect();
        ensure!(up.keys().eq(members.keys()), "{operator}: {:?} instead of {:?}", up.keys(), members.keys());
        let mismatch = up.iter().find(|(pod, line)| line.ends_with(" 0") != (down == Some(pod.as_str())));
        ensure!(mismatch.is_none(), "{operator}: {mismatch:?}");
        let mut primaries: Vec<_> = up
            .values()
            .filter(|line| line.contains(r#"role="master""#))
            .filter_map(|line| label(line, "shard"))
            .collect();
        primaries.sort();
        ensure!(primaries == ["0", "1"], "{operator}: the shards with a primary are {primaries:?}");
    }
    Ok(())
}

/// Briefly suspends a replica and checks that the metrics report it as down.
async fn check_suspended_replica(context: &TestContext, cluster: &Cluster) -> Result<()> {
    let sandbox = match context.require_sandbox("suspends a server") {
        Ok(sandbox) => sandbox,
        Err(why) => {
            context.skip_part("metrics of a server that does not respond", &why);
            return Ok(());
        }
    };
    let replica = cluster.replica_of(0, &cluster.primary_of(0).await?).await?;
    let stopped =
        fault_guard::suspend_server(sandbox, fault_guard::running_server(context, cluster, &replica).await?)?;
    wait_for_node_metrics(context, cluster, Some(&replica)).await?;
    stopped.repair()?;
    wait_for_node_metrics(context, cluster, None).await
}

/// Checks that every test exporter got the expected reply to each of `COMMANDS`. Returns how long the check took.
async fn check_every_exporter(cluster: &Cluster) -> Result<Duration> {
    let began = Instant::now();
    for (pod, address) in cluster.addresses().await? {
        let text = scrape_exporter(cluster, address).await?;
        for (command, expected) in COMMANDS {
            let reply = text
                .split(&format!("# {command}\n"))
                .nth(1)
                .with_context(|| format!("{pod}: no {command}: {text}"))?;
            let reply = reply.split("\n# ").next().unwrap_or_default();
            // `INFO` section headers also start with `#`, so search the whole text.
            let has_expected_text =
                if command == "INFO" { text.contains(expected) } else { reply.contains(expected) };
            let has_expected_access = reply.contains("NOPERM") == (expected == PERMISSION_ERROR);
            ensure!(has_expected_text && has_expected_access, "{pod}: {command} answers {reply:?}");
        }
    }
    Ok(began.elapsed())
}

/// Waits until the server's exporter sidecar responds, and returns its metrics.
async fn scrape_exporter(cluster: &Cluster, server: SocketAddr) -> Result<String> {
    let connector = cluster.plain_access().connector;
    let address = SocketAddr::new(server.ip(), u16::try_from(METRICS_PORT)?);
    eventually("the exporter to answer", LIMIT, async || scrape_metrics(&connector, address).await).await
}

/// Returns the metrics that a program serves at this address.
///
/// # Errors
/// If the HTTP request fails.
pub(crate) async fn scrape_metrics(connector: &Connector, address: SocketAddr) -> Result<String> {
    http_get(connector, address, "/metrics").await
}

/// Tests an image that cannot be pulled. The first new Pod reveals the error, and no running server is
/// removed.
async fn check_unpullable_image(context: &TestContext, cluster: &Cluster) -> Result<()> {
    let load = Load::start(context, cluster).await?;
    let before = cluster.pods().await?;
    cluster.change(spec(&exporter("registry.invalid/no/exporter:1"))).await?;
    let reported_after = cluster
        .wait_for_status("the status to report the exporter's image", LIMIT, |cr| {
            let conditions = cr.status.clone().unwrap_or_default().conditions;
            conditions
                .iter()
                .any(|c| c.reason == "ImagePullBackOff" && c.message.contains("registry.invalid"))
        })
        .await?;
    let corrected_at = Instant::now();
    let pods = cluster.pods().await?;
    ensure!(
        before.keys().all(|name| pods.contains_key(name)),
        "running servers were removed: {:?}",
        pods.keys()
    );
    cluster.change(spec(&json!({ "enabled": false }))).await?;
    cluster.ready(corrected_at, LIMIT * 2).await?;
    load.stop_and_check(context, "exporter corrected", 1, MAX_WRITE_GAP).await?;
    context.say(format_args!(
        "missing image reported after {:.1} s; all Pods replaced {:.1} s after the correction",
        reported_after.as_secs_f64(),
        corrected_at.elapsed().as_secs_f64()
    ));
    Ok(())
}
