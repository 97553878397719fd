//! Tests the alerts and dashboards with a real Prometheus that scrapes the operator as in production.
//! Only the alert durations are shortened.
//!
//! Healthy and deleted clusters raise no alerts. Each fault raises only its own alert, which resolves
//! when the fault ends. Every dashboard query returns data, and the queries in the autoscaler samples
//! match what the primaries report.
//!
//! Alerts are sped up but Pod startup is not, so scraping starts only after the clusters have formed,
//! and each fault lasts until its alert has fired. Planned changes are covered by `incidents`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use k8s_openapi::api::core::v1::Namespace;
use kube::api::{DeleteParams, ListParams};
use kube::{Api, ResourceExt as _};
use ledger::resp::Connection;
use serde_json::{Value, json};
use valkey_cluster_operator::api::ValkeyCluster;
use valkey_cluster_operator::valkey::protocol::Info;

use crate::harness::context::TestContext;
use crate::harness::fault_guard::kill_server;
use crate::harness::load::test_data::{application_access, write_keys};
use crate::harness::operator::operator_install;
use crate::harness::prometheus::{Alert, Prometheus, monitoring_file, scaling_queries};
use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::scenario::Scenario;
use crate::scenarios::transfer::steps::patch;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "each fault raises its alert in Prometheus and no other, healthy clusters raise none, and every panel has data",
    run: |context| run(context).boxed_local(),
};

/// Timeout for each wait.
const LIMIT: Duration = Duration::from_mins(2);
/// All alert durations are divided by this factor, so minutes become seconds.
const ALERT_SPEEDUP: u32 = 60;
/// Timeout for an alert to fire or resolve. The slowest alert here takes 15 s after the speedup, and
/// the operator observes a settled cluster every 20 to 40 s.
const ALERT_TIMEOUT: Duration = Duration::from_mins(1);
/// How long healthy clusters are watched.
const QUIET_PERIOD: Duration = Duration::from_secs(5);
/// Long enough for at least one evaluation of the alert rules.
const EVALUATION_PERIOD: Duration = Duration::from_secs(2);
/// Timeout for a node's reply.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// The ranges in autoscaler queries are divided by this factor, so rates cover 10 s.
const RATE_SPEEDUP: u32 = 12;
/// How long clients write before the autoscaler queries run: the rate window plus one scrape.
const WRITE_DURATION: Duration = Duration::from_secs(12);
/// The size of each write in bytes, and the pause after writing once to every primary.
const WRITE_SIZE_AND_PAUSE: (usize, Duration) = (50_000, Duration::from_millis(20));

/// The clusters are named after their faults: unschedulable Pods, full memory and an expiring certificate.
const PENDING_CLUSTER: &str = "starved";
const FULL_CLUSTER: &str = "full";
const EXPIRING_CLUSTER: &str = "expiring";
/// The label that the Pods of [`PENDING_CLUSTER`] require of their workers.
const WORKER_LABEL: &str = "example.com/alerts";
/// The empty `cluster` label of alerts about the operator itself.
const NO_CLUSTER: &str = "";

/// The alerts that must fire in this scenario, each with its cluster.
const EXPECTED_ALERTS: [(&str, &str); 6] = [
    ("ValkeyPodPending", PENDING_CLUSTER),
    ("ValkeyWritesFailing", PENDING_CLUSTER),
    ("ValkeyShardDataLost", PENDING_CLUSTER),
    ("ValkeyWritesFailing", FULL_CLUSTER),
    ("ValkeyCertificateExpiresNow", EXPIRING_CLUSTER),
    ("ValkeyOperatorNoLeader", NO_CLUSTER),
];

async fn run(context: &TestContext) -> Result<()> {
    let sandbox = context.require_sandbox("runs Prometheus next to the control plane")?;
    let namespace = context.namespace().await?;
    label_workers(context, &format!("{WORKER_LABEL}=yes")).await?;
    let selecting =
        json!({ "shards": 3, "replicas": 0, "scheduling": { "nodeSelector": { WORKER_LABEL: "yes" } } });
    let starved = context.apply(&namespace, PENDING_CLUSTER, selecting).await?;
    let full = context.apply(&namespace, FULL_CLUSTER, spec_with_maxmemory("32mb")).await?;
    let expiring =
        context.apply_tls(&namespace, EXPIRING_CLUSTER, json!({ "shards": 1, "replicas": 0 })).await?;
    let prometheus =
        tokio::task::block_in_place(|| Prometheus::start(sandbox, ALERT_SPEEDUP, &context.progress))?;
    wait_for_earlier_cleanup(context).await?;
    for cluster in [&starved, &full, &expiring] {
        cluster.ready(cluster.applied, LIMIT).await?;
    }
    prometheus.scrape_operator(&context.client).await?;
    wait_until_quiet(&prometheus, QUIET_PERIOD).await?;
    let began = Instant::now();
    tokio::try_join!(
        check_unschedulable_pod(context, &prometheus, &starved),
        check_full_memory(context, &prometheus, &full),
        check_certificate_expiry(context, &prometheus, &expiring),
    )?;
    delete(context, &prometheus, &expiring).await?;
    check_operator_down(context, &prometheus).await?;
    // This also checks that the deleted cluster is not mistaken for one that no operator manages, which
    // would raise an alert.
    wait_until_quiet(&prometheus, EVALUATION_PERIOD).await?;
    let fired = prometheus.fired().await?;
    let expected = EXPECTED_ALERTS.map(|(alert, cluster)| (alert.to_owned(), cluster.to_owned()));
    ensure!(fired == BTreeSet::from(expected), "these alerts have fired: {fired:?}");
    context.say(format_args!(
        "{} alerts fired and resolved in {:.0} s, and no others",
        fired.len(),
        began.elapsed().as_secs_f64()
    ));
    check_scaling_queries(context, &prometheus, &full).await?;
    check_panels(context, &prometheus).await
}

/// Waits until clusters from earlier scenarios are gone, because their metrics still show faults.
pub(super) async fn wait_for_earlier_cleanup(context: &TestContext) -> Result<()> {
    let terminating = ListParams::default().fields("status.phase=Terminating");
    eventually("earlier clusters to be deleted", LIMIT, async || {
        for namespace in Api::<Namespace>::all(context.client.clone()).list(&terminating).await? {
            let name = namespace.name_any();
            let clusters = Api::<ValkeyCluster>::namespaced(context.client.clone(), &name);
            let left = clusters.list_metadata(&ListParams::default()).await?.items.len();
            ensure!(left == 0, "{left} clusters remain in namespace {name:?}");
        }
        Ok(())
    })
    .await
}

/// Returns a spec with the given `maxmemory`. Load reporting is enabled so that the load panels have
/// data.
fn spec_with_maxmemory(memory: &str) -> Value {
    let balance = json!({ "by": "Traffic", "mode": "Report", "windowSeconds": 10 });
    json!({ "shards": 3, "replicas": 1, "config": { "maxmemory": memory }, "balance": balance })
}

/// Waits until no alert has been firing or pending for `time`. A single slow scrape can make an alert
/// pending, but it must clear on a healthy cluster.
async fn wait_until_quiet(prometheus: &Prometheus, time: Duration) -> Result<()> {
    let began = Instant::now();
    eventually("a period without alerts", ALERT_TIMEOUT, async || {
        ensure!(began.elapsed() >= time, "the quiet period has not elapsed");
        let alerts = prometheus.active_during(time).await?;
        ensure!(alerts.is_empty(), "these alerts are firing or pending: {alerts:?}");
        Ok(())
    })
    .await
}

/// Waits until exactly these alerts fire for a cluster.
async fn wait_for_alerts(prometheus: &Prometheus, cluster: &str, alerts: &[&str]) -> Result<()> {
    let expected: BTreeSet<Alert> =
        alerts.iter().map(|alert| ((*alert).to_owned(), cluster.to_owned())).collect();
    eventually(&format!("the alerts {expected:?}"), ALERT_TIMEOUT, async || {
        let mut firing = prometheus.firing().await?;
        firing.retain(|(_, alert_cluster)| alert_cluster == cluster);
        ensure!(firing == expected, "these alerts are firing: {firing:?}");
        Ok(())
    })
    .await
}

/// Sets (`NAME=value`) or removes (`NAME-`) a label on all workers.
async fn label_workers(context: &TestContext, label: &str) -> Result<()> {
    context.kubectl(&["label", "nodes", "--all", "--overwrite", label]).await.map(drop)
}

/// Restarts the cluster while no worker matches its selector, so that not even the previous Pod template can be
/// scheduled. Then kills a primary that has no replica. Its shard is down until the workers match again, and then
/// comes back empty.
async fn check_unschedulable_pod(
    context: &TestContext,
    prometheus: &Prometheus,
    cluster: &Cluster,
) -> Result<()> {
    label_workers(context, &format!("{WORKER_LABEL}-")).await?;
    patch(cluster, json!({ "spec": { "restartedAt": "now" } })).await?;
    wait_for_alerts(prometheus, PENDING_CLUSTER, &["ValkeyPodPending"]).await?;
    let primary = cluster.primary_of(0).await?;
    kill_server(context, cluster, &primary).await?;
    wait_for_alerts(prometheus, PENDING_CLUSTER, &["ValkeyWritesFailing"]).await?;
    label_workers(context, &format!("{WORKER_LABEL}=yes")).await?;
    // `ValkeyShardDataLost` resolves on its own, possibly before the shard is back. So look for it among all
    // alerts that have fired, not only those that are firing now.
    eventually("the alert about lost data", ALERT_TIMEOUT, async || {
        let fired = prometheus.fired().await?;
        ensure!(fired.iter().any(|(alert, _)| alert == "ValkeyShardDataLost"), "only {fired:?} have fired");
        Ok(())
    })
    .await?;
    cluster.ready(Instant::now(), LIMIT).await?;
    wait_for_alerts(prometheus, PENDING_CLUSTER, &[]).await
}

/// Fills every shard's memory, then raises `maxmemory`.
async fn check_full_memory(context: &TestContext, prometheus: &Prometheus, cluster: &Cluster) -> Result<()> {
    let error =
        write_keys(context, cluster, 120_000, 1000).await.err().context("120 MB should not fit in 96 MB")?;
    ensure!(format!("{error:#}").contains("OOM"), "{error:#}");
    read_hits_and_misses(cluster).await?;
    wait_for_alerts(prometheus, FULL_CLUSTER, &["ValkeyWritesFailing"]).await?;
    read_hits_and_misses(cluster).await?;
    cluster.change(spec_with_maxmemory("128mb")).await?;
    wait_for_alerts(prometheus, FULL_CLUSTER, &[]).await
}

/// Reads both existing and missing keys to produce a hit rate.
async fn read_hits_and_misses(cluster: &Cluster) -> Result<()> {
    let access = application_access(cluster).await?;
    let keys: Vec<String> = (0..2000).map(|n| format!("fill:{}", n * 100)).collect();
    let commands: Vec<[&str; 2]> = keys.iter().map(|key| ["GET", key.as_str()]).collect();
    let commands: Vec<&[&str]> = commands.iter().map(<[&str; 2]>::as_slice).collect();
    for address in cluster.addresses().await?.into_values() {
        let mut node = Connection::open(&access, address, REPLY_TIMEOUT).await.map_err(anyhow::Error::msg)?;
        // Redirects for other shards' keys are ignored.
        node.pipeline(&commands, REPLY_TIMEOUT).await.map_err(anyhow::Error::msg)?;
    }
    Ok(())
}

/// Issues a certificate that expires in less than two days, and renews it.
async fn check_certificate_expiry(
    context: &TestContext,
    prometheus: &Prometheus,
    cluster: &Cluster,
) -> Result<()> {
    let pki = cluster.pki.as_ref().context("the cluster has no TLS")?;
    pki.issue_expiring_in(&context.client, pki.first(), 2).await?;
    wait_for_alerts(prometheus, EXPIRING_CLUSTER, &["ValkeyCertificateExpiresNow"]).await?;
    pki.issue(&context.client, pki.first()).await?;
    wait_for_alerts(prometheus, EXPIRING_CLUSTER, &[]).await
}

/// Deletes a cluster and waits for Prometheus to see the deletion.
async fn delete(context: &TestContext, prometheus: &Prometheus, cluster: &Cluster) -> Result<()> {
    let clusters = Api::<ValkeyCluster>::namespaced(context.client.clone(), &cluster.namespace);
    clusters.delete(&cluster.name, &DeleteParams::default()).await?;
    let labels = format!(r#"valkey_namespace="{}",valkey_cluster="{}""#, cluster.namespace, cluster.name);
    let deletion_query = format!("max(valkey_operator_cluster_deleted{{{labels}}})");
    eventually("the cluster's deletion metric", ALERT_TIMEOUT, async || {
        prometheus.value(&deletion_query, 1).await
    })
    .await?;
    Ok(())
}

/// Stops the operator until its alert fires, then restarts it.
async fn check_operator_down(context: &TestContext, prometheus: &Prometheus) -> Result<()> {
    operator_install::scale_operator(&context.client, 0).await?;
    let fired = wait_for_alerts(prometheus, NO_CLUSTER, &["ValkeyOperatorNoLeader"]).await;
    operator_install::scale_operator(&context.client, 2).await?;
    fired?;
    prometheus.scrape_operator(&context.client).await
}

/// Checks each query in the autoscaler samples against the primaries' `INFO`. A query that included
/// replicas or replication traffic would return nearly double.
async fn check_scaling_queries(
    context: &TestContext,
    prometheus: &Prometheus,
    cluster: &Cluster,
) -> Result<()> {
    let queries = scaling_queries(&cluster.namespace, &cluster.name)?;
    let comparisons = eventually("the autoscaler queries to match INFO", ALERT_TIMEOUT, async || {
        let reported = measure_primary_load(cluster).await?;
        let mut comparisons = Vec::new();
        for query in &queries {
            let (expected_value, tolerance) =
                reported.get(query.metric.as_str()).context("an unknown metric")?;
            let actual = prometheus.value(&query.expression, RATE_SPEEDUP).await?;
            let comparison = format!(
                "{} of {} is {actual:.3}; INFO gives {expected_value:.3}",
                query.metric, query.sender
            );
            ensure!(
                actual > 0.0 && (actual - expected_value).abs() <= expected_value * tolerance,
                "{comparison}"
            );
            comparisons.push(comparison);
        }
        Ok(comparisons)
    });
    for comparison in comparisons.await? {
        context.say(format_args!("{comparison}"));
    }
    Ok(())
}

/// Writes steadily to all primaries. For each autoscaler metric, returns the sum over the primaries and
/// a relative tolerance, since Prometheus samples at different times.
async fn measure_primary_load(cluster: &Cluster) -> Result<BTreeMap<&'static str, (f64, f64)>> {
    let (mut servers, mut keys) = (Vec::new(), Vec::new());
    for pod in cluster.primaries().await? {
        let mut server = Server::of_pod(cluster, &pod).await?;
        keys.push(server.call(&["RANDOMKEY"]).await?.text().context("a primary has no key")?.to_owned());
        servers.push(server);
    }
    let ((bytes, pause), began) = (WRITE_SIZE_AND_PAUSE, Instant::now());
    let value = "x".repeat(bytes);
    let [_, cpu_before, traffic_before] = sum_of_counters(&mut servers).await?;
    while began.elapsed() < WRITE_DURATION {
        for (server, key) in servers.iter_mut().zip(&keys) {
            server.call(&["SET", key, &value]).await?;
        }
        tokio::time::sleep(pause).await;
    }
    let [memory, cpu_seconds, traffic] = sum_of_counters(&mut servers).await?;
    let seconds = began.elapsed().as_secs_f64();
    Ok(BTreeMap::from([
        ("valkey_memory_bytes", (memory, 0.1)),
        ("valkey_main_thread_cores", ((cpu_seconds - cpu_before) / seconds, 0.3)),
        ("valkey_traffic_bytes_per_second", ((traffic - traffic_before) / seconds, 0.3)),
    ]))
}

/// Sums the servers' used memory, main-thread CPU seconds, and client traffic in bytes.
async fn sum_of_counters(servers: &mut [Server]) -> Result<[f64; 3]> {
    let [mut memory, mut cpu_seconds, mut traffic] = [0.0; 3];
    for server in servers {
        let info = Info::parse(server.call(&["INFO"]).await?.text().unwrap_or_default())?;
        let get = |name| info.number::<f64>(name);
        memory += get("used_memory")?;
        cpu_seconds += get("used_cpu_user_main_thread")? + get("used_cpu_sys_main_thread")?;
        traffic += get("total_net_input_bytes")? + get("total_net_output_bytes")?
            - get("total_net_repl_output_bytes")?;
    }
    Ok([memory, cpu_seconds, traffic])
}

/// Checks that every dashboard query returned a number at some point during this scenario.
async fn check_panels(context: &TestContext, prometheus: &Prometheus) -> Result<()> {
    for name in ["fleet", "cluster"] {
        let dashboard = monitoring_file(&format!("{name}.json"))?;
        let queries = eventually("data in all panels", ALERT_TIMEOUT, async || {
            let results = query_dashboard(prometheus, &dashboard).await?;
            let empty: Vec<_> = results.iter().filter(|(_, result)| !has_number(result)).collect();
            ensure!(empty.is_empty(), "panels without data: {empty:#?}");
            Ok(results.len())
        });
        context.say(format_args!("{} queries of the dashboard {name} have data", queries.await?));
    }
    Ok(())
}

/// Sends all queries of a dashboard, with all clusters selected, and returns the result of each.
async fn query_dashboard(prometheus: &Prometheus, dashboard: &Value) -> Result<BTreeMap<String, Value>> {
    let panels = dashboard.get("panels").and_then(Value::as_array).into_iter().flatten();
    let targets = panels.filter_map(|panel| panel.get("targets")?.as_array()).flatten();
    let mut results = BTreeMap::new();
    for query in targets.filter_map(|target| target.get("expr")?.as_str()) {
        let selected = query.replace("$namespace", ".*").replace("$cluster", ".*");
        let result = prometheus.range(&selected.replace("$__rate_interval", "10s")).await?;
        results.insert(query.to_owned(), result);
    }
    Ok(results)
}

/// Whether a query result contains a finite number, as opposed to only NaN (from 0/0) or infinity.
fn has_number(result: &Value) -> bool {
    let series = result.as_array().into_iter().flatten();
    let points = series.filter_map(|series| series.get("values")?.as_array()).flatten();
    let mut values = points.filter_map(|point| point.get(1)?.as_str()?.parse::<f64>().ok());
    values.any(f64::is_finite)
}
