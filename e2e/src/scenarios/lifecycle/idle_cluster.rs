//! Tests that the operator leaves a Ready cluster alone: no API writes, no changes, little network traffic
//! and almost no CPU use.

use std::collections::BTreeMap;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::Api;
use kube::api::ListParams;
use serde_json::{Value, json};

use crate::harness::context::Suite;
use crate::harness::context::TestContext;
use crate::harness::idle_usage::{measure_usage, wait_for_ping_interval};
use crate::harness::operator::operator_install;
use crate::harness::operator::operator_metrics::pages_by_pod;
use crate::harness::operator::operator_usage::cpu_seconds;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::installation::permissions::OPERATOR_ACCOUNT;
use crate::scenarios::scenario::Scenario;
use sandbox::Sandbox;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "an idle cluster causes no API writes, little traffic and almost no operator CPU use",
    run: |context| run(context).boxed_local(),
};

/// How long the cluster is observed.
const WATCH_DURATION: Duration = Duration::from_mins(1);
/// The ping interval of a settled cluster. By the time the nodes have it, the final events and status are written.
const IDLE_PING_INTERVAL: Duration = Duration::from_secs(3);
/// The most that the Pods may send together, in kB/s.
const MAX_TRAFFIC: f64 = 150.0;
/// The number of clusters with which `measure_many_clusters` measures the operator's CPU use.
const CLUSTER_COUNT: u32 = 20;
const SCRAPE_INTERVAL: Duration = Duration::from_secs(15);
/// The most CPU that an operator Pod may use, as a fraction of one core. It is doubled in CI, where machines can be
/// slow. The sandbox runs an unoptimised operator build.
const MAX_CPU_SHARE: f64 = 0.01;

async fn run(context: &TestContext) -> Result<()> {
    let sandbox = context.require_sandbox("reads the audit log and the kernel's CPU accounting")?;
    let cluster = context.cluster(json!({ "shards": 3, "replicas": 1 })).await?;
    cluster.ready(cluster.applied, Duration::from_mins(2)).await?;
    wait_for_budgets(context, &cluster).await?;
    wait_for_ping_interval(&cluster, IDLE_PING_INTERVAL).await?;
    let (versions, cpu_before) = (resource_versions(context, &cluster).await?, cpu_seconds(context).await?);
    let log_offset = std::fs::metadata(sandbox.audit_log_path())?.len();
    let traffic = lowest_traffic(context, &cluster).await?;
    let shares = cpu_shares(context, &cpu_before).await?;
    context.say(format_args!("the Pods send {traffic:.0} kB/s"));
    ensure!(traffic <= MAX_TRAFFIC, "the Pods send {traffic:.0} kB/s");
    let now = self::resource_versions(context, &cluster).await?;
    let changed: Vec<_> = now.iter().filter(|(k, v)| versions.get(*k) != Some(*v)).collect();
    ensure!(
        now.len() == versions.len() && changed.is_empty(),
        "objects changed while the cluster was idle: {changed:?}"
    );
    let writes = operator_writes(sandbox, log_offset, &cluster)?;
    ensure!(
        writes.is_empty(),
        "the operator sent API writes while the cluster was idle: {}",
        writes.join("; ")
    );
    let limit = if context.suite == Suite::Full { MAX_CPU_SHARE } else { 2.0 * MAX_CPU_SHARE };
    for (pod, share) in shares {
        context.say(format_args!("{pod}: {:.2} % of a core, no write", share * 100.0));
        ensure!(share < limit, "{pod} used {:.2} % of a core", share * 100.0);
    }
    if context.suite == Suite::Full { measure_many_clusters(context, &cluster).await } else { Ok(()) }
}

/// Returns the traffic in kB/s during the quietest quarter of [`WATCH_DURATION`]. On a shared machine, a late reply can
/// shorten the ping interval during the others. The benchmark `idle_traffic` reports the mean.
async fn lowest_traffic(context: &TestContext, cluster: &Cluster) -> Result<f64> {
    let mut lowest = f64::INFINITY;
    for _ in 0..4 {
        lowest = lowest.min(measure_usage(context, cluster, WATCH_DURATION / 4).await?.kilobytes_per_second);
    }
    Ok(lowest)
}

/// Waits until the disruption budgets count every Pod as healthy. The kubelets and the disruption
/// controller lag behind the cluster's `Ready` condition.
async fn wait_for_budgets(context: &TestContext, cluster: &Cluster) -> Result<()> {
    let budgets: Api<PodDisruptionBudget> = Api::namespaced(context.client.clone(), &cluster.namespace);
    eventually("the disruption budgets to count all Pods", Duration::from_mins(2), async || {
        let all = budgets.list(&ListParams::default()).await?;
        let healthy: i32 = all.iter().filter_map(|b| b.status.as_ref()).map(|s| s.current_healthy).sum();
        ensure!(usize::try_from(healthy)? == cluster.pods().await?.len(), "{healthy} Pods are healthy");
        Ok(())
    })
    .await
}

/// Prints the operator's CPU use with many clusters: first idle, then while its own and all nodes' metrics
/// are scraped.
async fn measure_many_clusters(context: &TestContext, first: &Cluster) -> Result<()> {
    for n in 1..CLUSTER_COUNT {
        let spec = json!({ "shards": 3, "replicas": 0 });
        let cluster = context.apply(&first.namespace, &format!("more-{n}"), spec).await?;
        cluster.ready(cluster.applied, Duration::from_mins(2)).await?;
    }
    for (what, paths) in [("idle", &[][..]), ("scraped", &["/metrics", "/metrics/nodes"][..])] {
        let cpu_before = cpu_seconds(context).await?;
        let mut bytes = 0;
        for _ in 0..WATCH_DURATION.as_secs() / SCRAPE_INTERVAL.as_secs() {
            let next = tokio::time::Instant::now() + SCRAPE_INTERVAL;
            for path in paths {
                bytes = pages_by_pod(context, path).await?.values().map(String::len).max().unwrap_or(0);
            }
            tokio::time::sleep_until(next).await;
        }
        for (pod, share) in cpu_shares(context, &cpu_before).await? {
            let share = share * 100.0;
            context.say(format_args!(
                "{CLUSTER_COUNT} clusters, {what}: {pod} {share:.2} % of a core, {bytes} bytes"
            ));
        }
    }
    Ok(())
}

/// Returns the resourceVersion of the cluster and of everything that belongs to it.
async fn resource_versions(context: &TestContext, cluster: &Cluster) -> Result<BTreeMap<String, String>> {
    let format =
        "-ojsonpath={range .items[*]}{.kind}/{.metadata.name} {.metadata.resourceVersion}{\"\\n\"}{end}";
    let kinds = "vkc,pods,services,configmaps,secrets,serviceaccounts,poddisruptionbudgets,networkpolicies";
    let text = context.kubectl(&["get", kinds, "-n", &cluster.namespace, format]).await?;
    let lines = text.lines().filter_map(|line| line.split_once(' '));
    let versions: BTreeMap<_, _> =
        lines.map(|(name, version)| (name.to_owned(), version.to_owned())).collect();
    for kind in ["PodDisruptionBudget/", "NetworkPolicy/"] {
        ensure!(
            versions.keys().any(|name| name.starts_with(kind)),
            "there is no {kind}: {:?}",
            versions.keys()
        );
    }
    Ok(versions)
}

/// Returns the operator's write requests in the audit log after byte offset `log_offset`.
///
/// Excludes Lease updates, and cleanup in the namespaces of earlier scenarios.
fn operator_writes(sandbox: &Sandbox, log_offset: u64, cluster: &Cluster) -> Result<Vec<String>> {
    let mut file = std::fs::File::open(sandbox.audit_log_path())?;
    file.seek(SeekFrom::Start(log_offset))?;
    let mut text = String::new();
    file.read_to_string(&mut text)?;
    let events = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let field =
        |event: &Value, path: &str| event.pointer(path).and_then(Value::as_str).unwrap_or("").to_owned();
    let namespaces = ["", operator_install::NAMESPACE, &cluster.namespace];
    let operator_events = events.filter(|event| field(event, "/user/username") == OPERATOR_ACCOUNT);
    let writes = operator_events.filter(|event| {
        !["get", "list", "watch"].contains(&field(event, "/verb").as_str())
            && field(event, "/objectRef/resource") != "leases"
            && namespaces.contains(&field(event, "/objectRef/namespace").as_str())
    });
    Ok(writes.map(|event| format!("{} {}", field(&event, "/verb"), field(&event, "/requestURI"))).collect())
}

/// Returns the fraction of a core that each operator Pod used during [`WATCH_DURATION`].
async fn cpu_shares(context: &TestContext, before: &BTreeMap<String, f64>) -> Result<Vec<(String, f64)>> {
    let now = cpu_seconds(context).await?.into_iter().map(|(pod, seconds)| {
        let before = before.get(&pod).with_context(|| format!("{pod} started during the measurement"))?;
        Ok((pod, (seconds - before) / WATCH_DURATION.as_secs_f64()))
    });
    now.collect()
}
