//! Measures the operator's resource usage and failover latency with many clusters, both when idle and
//! while all workers are being relabelled. An unoptimised operator needs more than two cores for this.
//!
//! Only two clusters have servers of their own: the *victim*, whose primaries are killed, and the *prototype*. The
//! others are copies of the prototype's objects that point to its servers.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt as _;
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use kube::ResourceExt as _;
use sandbox::build_cache::Cache;
use sandbox::progress::Progress;
use sandbox::valkey_releases::valkey_roots;
use simulation::api_server::ApiServer;
use simulation::api_server::controller::{cluster, worker};
use tokio::task::{block_in_place, spawn_blocking};
use tokio::time::sleep;
use valkey_cluster_operator::api::{State, ValkeyCluster};
use valkey_cluster_operator::model::valkey_config::PING_INTERVAL;
use valkey_cluster_operator::valkey::{ConnectOptions, Connector as _, FredConnector, commands};

use super::bystanders::{PROTOTYPE, copy_prototype};
use super::kubelet::Kubelet;
use super::operator_process::OperatorProcess;
use crate::benchmark::measurement::{Measurement, Run};
use crate::benchmark::table::{Figure, Goal, Row, Table};
use crate::harness::load::outage_report::median;
use crate::harness::wait::eventually;

pub(in crate::benchmark) const MEASUREMENT: Measurement = Measurement {
    name: "many_clusters",
    run: Run::WithProgram(|program, table| run(program, table).boxed_local()),
};

const WORKERS: usize = 1000;
/// The fleet sizes to compare. Each cluster has three shards with one replica each.
const SMALL_FLEET: usize = 20;
const LARGE_FLEET: usize = 200;
const SHARDS: usize = 3;
const MEMBERS: usize = 2 * SHARDS;
/// The namespace of the cluster whose primaries are killed. All clusters share the name `CLUSTER_NAME`.
const VICTIM_NAMESPACE: &str = "victim";
const CLUSTER_NAME: &str = "c";
/// Number of primary crashes per median.
const CRASHES: usize = 7;
/// Time from startup to the first periodic reconciliations. Measuring earlier would understate idle CPU usage.
const WARM_UP: Duration = Duration::from_secs(40);
/// How long idle CPU usage is measured. Covers at least one periodic reconciliation of every cluster.
const IDLE_WINDOW: Duration = Duration::from_mins(1);
/// Timeout for each wait.
const WAIT_TIMEOUT: Duration = Duration::from_mins(1);

async fn run(program: &Path, table: &Table) -> Result<()> {
    let roots = block_in_place(|| valkey_roots(&Cache::open()?, &Progress::hidden()))?;
    let valkey = roots.last().context("no Valkey version is available")?;
    let api = ApiServer::default();
    api.use_real_timestamps();
    for number in 0..WORKERS {
        api.put(&worker(&worker_name(number)));
    }
    let [mut prototype, mut victim] =
        [PROTOTYPE, VICTIM_NAMESPACE].map(|namespace| Kubelet::new(&api, namespace, valkey));
    let operator = OperatorProcess::start(program, &api).await?;
    create_cluster(&api, PROTOTYPE, &mut prototype).await.with_context(|| operator.log_tail())?;
    create_cluster(&api, VICTIM_NAMESPACE, &mut victim).await.with_context(|| operator.log_tail())?;
    drop(operator);

    let few = measure(program, &api, SMALL_FLEET, &prototype, &mut victim).await?;
    let many = measure(program, &api, LARGE_FLEET, &prototype, &mut victim).await?;
    let row = |metric: &str, figure: fn(&Results) -> Figure| {
        Row::new(format!("{LARGE_FLEET} clusters of 3×1, {WORKERS} workers: {metric}"), figure(&many))
            .against(format!("{SMALL_FLEET} clusters"), figure(&few))
    };
    table.add(row("peak memory", |r| r.peak_memory).with_goal(Goal::AtMost(256.0)));
    table.add(row("idle CPU", |r| r.idle_cpu).with_goal(Goal::AtMost(300.0)));
    table.add(row("idle CPU per cluster", |r| r.idle_cpu_per_cluster).with_goal(Goal::RatioAtMost(1.0)));
    table.add(row("dead primary to failover command", |r| r.failover).with_goal(Goal::AtMost(50.0)));
    table.add(
        row("the same while workers are relabelled", |r| r.failover_while_relabelling)
            .with_goal(Goal::AtMost(50.0)),
    );
    Ok(())
}

/// The results for one fleet size.
struct Results {
    peak_memory: Figure,
    idle_cpu: Figure,
    idle_cpu_per_cluster: Figure,
    /// Median time from killing a primary until its replica receives `CLUSTER FAILOVER`.
    failover: Figure,
    /// Like `failover`, but while all workers are being relabelled.
    failover_while_relabelling: Figure,
}

/// Starts a new operator that manages `clusters` clusters, lets it idle, and then kills primaries.
async fn measure(
    program: &Path,
    api: &ApiServer,
    clusters: usize,
    prototype: &Kubelet,
    victim: &mut Kubelet,
) -> Result<Results> {
    let config_changes = count_config_changes(prototype).await?;
    let operator = start_with_more_clusters(program, api, clusters).await?;
    sleep(WARM_UP).await;
    let before = operator.cpu_seconds()?;
    sleep(IDLE_WINDOW).await;
    let millicores = (operator.cpu_seconds()? - before) / IDLE_WINDOW.as_secs_f64() * 1000.0;
    let failover = median_failover(api, victim, 0).await.with_context(|| operator.log_tail())?;
    let failover_while_relabelling =
        median_failover(api, victim, WORKERS).await.with_context(|| operator.log_tail())?;

    let ready = api.all::<ValkeyCluster>().iter().filter(|cluster| is_ready(cluster)).count();
    ensure!(ready == clusters, "only {ready} clusters are Ready:\n{}", operator.log_tail());
    ensure!(
        count_config_changes(prototype).await? == config_changes,
        "a healthy cluster has run CONFIG SET, as it does when a fence trips or is renewed late"
    );
    Ok(Results {
        peak_memory: Figure::new(operator.peak_mebibytes()?, "MiB"),
        idle_cpu: Figure::new(millicores, "millicores"),
        idle_cpu_per_cluster: Figure::new(millicores / f64::from(u32::try_from(clusters)?), "millicores"),
        failover,
        failover_while_relabelling,
    })
}

/// Returns the total number of `CONFIG SET` calls on a cluster's servers.
async fn count_config_changes(kubelet: &Kubelet) -> Result<u64> {
    let mut count = 0;
    for address in kubelet.addresses() {
        let node = FredConnector.connect(address, &ConnectOptions::default()).await?;
        count += commands::info(node.as_ref(), &["commandstats"]).await?.calls("config|set");
    }
    Ok(count)
}

fn worker_name(number: usize) -> String {
    format!("w{:04}", number % WORKERS)
}

fn is_ready(cluster: &ValkeyCluster) -> bool {
    cluster.status.as_ref().is_some_and(|status| status.state == Some(State::Ready))
}

async fn create_cluster(api: &ApiServer, namespace: &str, kubelet: &mut Kubelet) -> Result<()> {
    let mut resource = cluster(namespace, CLUSTER_NAME);
    (resource.metadata.uid, resource.spec.replicas) = (Some(namespace.to_owned()), Some(1));
    // With a fixed ping interval, only a fence calls `CONFIG SET`. The clusters also share their servers.
    resource.spec.config.insert(PING_INTERVAL.to_owned(), "3000".into());
    api.put(&resource);
    wait_for_ready_shard(api, namespace, kubelet, 0, None).await.map(drop)
}

/// Syncs the simulated kubelet until the cluster is Ready and `dead_primary` is no longer a primary. Returns the
/// names of the shard's primary and replica Pods.
async fn wait_for_ready_shard(
    api: &ApiServer,
    namespace: &str,
    kubelet: &mut Kubelet,
    shard: usize,
    dead_primary: Option<&str>,
) -> Result<(String, String)> {
    eventually("the cluster to be Ready", WAIT_TIMEOUT, async || {
        kubelet.sync().await?;
        let ready = api.find(namespace, CLUSTER_NAME).filter(is_ready).context("the cluster is not Ready")?;
        let topology = ready.status.context("the cluster has no status")?.topology;
        let mut primaries = topology.iter().filter_map(|shard| shard.primary.as_ref());
        ensure!(
            primaries.all(|primary| Some(primary.pod.as_str()) != dead_primary),
            "the status is outdated"
        );
        let shard = topology.into_iter().nth(shard);
        let pair = shard.and_then(|shard| Some((shard.primary?.pod, shard.replicas.into_iter().next()?.pod)));
        pair.context("the shard is incomplete")
    })
    .await
}

/// Grows the fleet to `total` clusters, starts an operator, and waits until it has found nothing to do for each of
/// them.
async fn start_with_more_clusters(program: &Path, api: &ApiServer, total: usize) -> Result<OperatorProcess> {
    let existing = api.names::<ValkeyCluster>().len();
    let namespaces: Vec<String> = (existing..total).map(|number| format!("copy-{number}")).collect();
    block_in_place(|| copy_prototype(api, &namespaces, (existing * MEMBERS..).map(worker_name)))?;
    let operator = OperatorProcess::start(program, api).await?;
    eventually("the operator to observe every cluster", WAIT_TIMEOUT, async || {
        let idle = operator.idle_namespaces().len();
        ensure!(idle == total, "{idle} of {total} clusters are reconciled");
        Ok(())
    })
    .await?;
    Ok(operator)
}

/// Kills primaries one at a time. Around each kill, `relabel_count` workers are relabelled (half before, half
/// after) to flood the operator with Node events. Returns the median time from the kill until the replica
/// receives `CLUSTER FAILOVER`.
async fn median_failover(api: &ApiServer, kubelet: &mut Kubelet, relabel_count: usize) -> Result<Figure> {
    let (mut times, mut dead_primary) = (Vec::new(), None::<String>);
    // Rotate through the shards, because repeated crashes in one shard delay its replacement Pod.
    for shard in (0..SHARDS).cycle().take(CRASHES) {
        let (primary, replica) =
            wait_for_ready_shard(api, VICTIM_NAMESPACE, kubelet, shard, dead_primary.as_deref()).await?;
        relabel(api, 0..relabel_count / 2).await?;
        let second_half = relabel(api, relabel_count / 2..relabel_count);
        let killed_at = Timestamp::now();
        kubelet.kill(&primary);
        // Read the time from the replica's log, because frequent polling would compete with the operator for CPU.
        let failover_at = eventually("the failover command", WAIT_TIMEOUT, async || {
            forced_failover_time(&kubelet.log_tail(&replica)?)
        })
        .await?;
        times.push(Duration::try_from(failover_at.duration_since(killed_at))?);
        second_half.await?;
        kubelet.report_kill(&primary).await?;
        dead_primary = Some(primary);
    }
    wait_for_ready_shard(api, VICTIM_NAMESPACE, kubelet, 0, dead_primary.as_deref()).await?;
    Ok(Figure::new(median(times).as_secs_f64() * 1000.0, "ms"))
}

/// Returns when a server accepted `CLUSTER FAILOVER FORCE`, to the millisecond.
fn forced_failover_time(log: &str) -> Result<Timestamp> {
    let prefix =
        log.lines().rev().find_map(|line| line.split_once(" * Forced failover user request accepted"));
    let (prefix, _) = prefix.context("the replica has not logged a forced failover")?;
    let (_pid_and_role, time) = prefix.split_once(' ').context("the log line has no time")?;
    Ok(TimeZone::UTC.to_timestamp(DateTime::strptime("%d %b %Y %H:%M:%S%.f", time)?)?)
}

/// Relabels the given workers in the background, at most one per millisecond.
fn relabel(api: &ApiServer, numbers: std::ops::Range<usize>) -> tokio::task::JoinHandle<()> {
    let (api, value) = (api.clone(), rand::random::<u32>().to_string());
    spawn_blocking(move || {
        for number in numbers {
            let mut changed = worker(&worker_name(number));
            changed.labels_mut().insert("round".to_owned(), value.clone());
            api.put(&changed);
            std::thread::sleep(Duration::from_millis(1));
        }
    })
}
