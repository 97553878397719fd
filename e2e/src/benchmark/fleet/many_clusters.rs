//! Measures a forced failover among many clusters while all workers are relabelled, and what the
//! operator uses for these clusters. An unoptimised operator needs more than two cores for them.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt as _;
use kube::ResourceExt as _;
use sandbox::build_cache::Cache;
use sandbox::progress::Progress;
use sandbox::valkey_releases::valkey_roots;
use simulation::api_server::ApiServer;
use simulation::api_server::controller::{cluster, worker};
use tokio::task::{block_in_place, spawn_blocking};
use tokio::time::sleep;
use valkey_cluster_operator::api::{State, ValkeyCluster};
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
/// The numbers of clusters that are compared. Each cluster has three shards with one replica.
const FEW: usize = 20;
const MANY: usize = 200;
const MEMBERS: usize = 6;
/// The namespace of the cluster whose primaries die, and the name of every cluster.
const VICTIM: &str = "victim";
const NAME: &str = "c";
/// Deaths of which the median counts.
const DEATHS: usize = 7;
/// How long the CPU time is measured: the mean time between two passes of a settled cluster.
const AT_REST: Duration = Duration::from_secs(30);
/// Limit for each wait.
const LIMIT: Duration = Duration::from_mins(1);

async fn run(program: &Path, table: &Table) -> Result<()> {
    let roots = block_in_place(|| valkey_roots(&Cache::open()?, &Progress::hidden()))?;
    let valkey = roots.last().context("there is no version of Valkey")?;
    let api = ApiServer::default();
    api.keep_time();
    for number in 0..WORKERS {
        api.put(&worker(&worker_name(number)));
    }
    let [mut prototype, mut victim] =
        [PROTOTYPE, VICTIM].map(|namespace| Kubelet::new(&api, namespace, valkey));
    let operator = OperatorProcess::start(program, &api).await?;
    create_cluster(&api, PROTOTYPE, &mut prototype).await.with_context(|| operator.log_tail())?;
    create_cluster(&api, VICTIM, &mut victim).await.with_context(|| operator.log_tail())?;
    drop(operator);

    let operator = start_with_more_clusters(program, &api, FEW).await?;
    let among_few = median_failover(&api, &mut victim).await.with_context(|| operator.log_tail())?;
    let few_millicores = add_usage(&api, &operator, FEW, table).await?;
    drop(operator);

    let operator = start_with_more_clusters(program, &api, MANY).await?;
    let among_many = median_failover(&api, &mut victim).await.with_context(|| operator.log_tail())?;
    let row = Row::new(
        format!("dead primary to failover command, {MANY} clusters, {WORKERS} workers being relabelled"),
        among_many,
    );
    table.add(row.against(format!("{FEW} clusters"), among_few).with_goal(Goal::AtMost(50.0)));
    let many_millicores = add_usage(&api, &operator, MANY, table).await?;
    let row = Row::new(format!("idle CPU per cluster, {MANY} clusters"), many_millicores);
    table.add(row.against(format!("{FEW} clusters"), few_millicores).with_goal(Goal::RatioAtMost(1.0)));
    Ok(())
}

/// Adds the peak of the operator's memory so far, and its CPU time while nothing changes. Returns the CPU
/// time per cluster.
async fn add_usage(
    api: &ApiServer,
    operator: &OperatorProcess,
    clusters: usize,
    table: &Table,
) -> Result<Figure> {
    let before = operator.cpu_seconds()?;
    sleep(AT_REST).await;
    let millicores = (operator.cpu_seconds()? - before) / AT_REST.as_secs_f64() * 1000.0;
    let ready = api.all::<ValkeyCluster>().iter().filter(|cluster| is_ready(cluster)).count();
    ensure!(ready == clusters, "only {ready} clusters are Ready:\n{}", operator.log_tail());
    ensure!(!operator.has_tripped_fence_outside(VICTIM), "the fence of a healthy cluster has tripped");
    let of = format!("operator with {clusters} clusters of 3×1 and {WORKERS} workers");
    table.add(
        Row::new(format!("{of}: peak memory"), Figure::new(operator.peak_mebibytes()?, "MiB"))
            .with_goal(Goal::AtMost(256.0)),
    );
    table.add(
        Row::new(format!("{of}: idle CPU"), Figure::new(millicores, "millicores"))
            .with_goal(Goal::AtMost(300.0)),
    );
    Ok(Figure::new(millicores / f64::from(u32::try_from(clusters)?), "millicores"))
}

fn worker_name(number: usize) -> String {
    format!("w{:04}", number % WORKERS)
}

fn is_ready(cluster: &ValkeyCluster) -> bool {
    cluster.status.as_ref().is_some_and(|status| status.state == Some(State::Ready))
}

async fn create_cluster(api: &ApiServer, namespace: &str, kubelet: &mut Kubelet) -> Result<()> {
    let mut new = cluster(namespace, NAME);
    (new.metadata.uid, new.spec.replicas) = (Some(namespace.to_owned()), 1);
    api.put(&new);
    ready_pair(api, namespace, kubelet, None).await.map(drop)
}

/// Runs the Pods until the cluster is Ready with another primary of shard 0 than `dead`. Returns
/// the Pods of the primary and the replica of that shard.
async fn ready_pair(
    api: &ApiServer,
    namespace: &str,
    kubelet: &mut Kubelet,
    dead: Option<&str>,
) -> Result<(String, String)> {
    eventually("a cluster that is Ready", LIMIT, async || {
        kubelet.sync().await?;
        let ready = api.find(namespace, NAME).filter(is_ready).context("it is not Ready")?;
        let shard = ready.status.and_then(|status| status.topology.into_iter().next());
        let pair = shard.and_then(|shard| Some((shard.primary?.pod, shard.replicas.into_iter().next()?.pod)));
        pair.filter(|(primary, _)| Some(primary.as_str()) != dead).context("shard 0 is not whole again")
    })
    .await
}

/// Adds clusters up to this number, starts an operator for them, and waits until it is idle.
async fn start_with_more_clusters(program: &Path, api: &ApiServer, total: usize) -> Result<OperatorProcess> {
    let present = api.names::<ValkeyCluster>().len();
    let namespaces: Vec<String> = (present..total).map(|number| format!("copy-{number}")).collect();
    block_in_place(|| copy_prototype(api, &namespaces, (present * MEMBERS..).map(worker_name)))?;
    let operator = OperatorProcess::start(program, api).await?;
    eventually("the operator to observe every cluster", LIMIT, async || {
        let idle = operator.idle_namespaces().len();
        ensure!(idle == total, "it has nothing to do in {idle} of {total}");
        Ok(())
    })
    .await?;
    Ok(operator)
}

/// Kills one primary after another, each when half of the workers have got a new label. Returns the
/// median time until its replica has received `CLUSTER FAILOVER`.
async fn median_failover(api: &ApiServer, kubelet: &mut Kubelet) -> Result<Figure> {
    let (mut times, mut dead) = (Vec::new(), None::<String>);
    for _ in 0..DEATHS {
        let (primary, replica) = ready_pair(api, VICTIM, kubelet, dead.as_deref()).await?;
        let node = FredConnector.connect(kubelet.address_of(&replica)?, &ConnectOptions::default()).await?;
        let commanded = async || {
            anyhow::Ok(commands::info(node.as_ref(), &["commandstats"]).await?.calls("cluster|failover"))
        };
        let before = commanded().await?;
        relabel(api, 0..WORKERS / 2).await?;
        let rest = relabel(api, WORKERS / 2..WORKERS);
        let killed = Instant::now();
        kubelet.kill(&primary);
        while commanded().await? == before {
            ensure!(killed.elapsed() < LIMIT, "{replica} got no command to fail over");
            sleep(Duration::from_millis(1)).await;
        }
        times.push(killed.elapsed());
        rest.await?;
        kubelet.report_kill(&primary).await?;
        dead = Some(primary);
    }
    ready_pair(api, VICTIM, kubelet, dead.as_deref()).await?;
    Ok(Figure::new(median(times).as_secs_f64() * 1000.0, "ms"))
}

/// Starts to give these workers a new label, one in each millisecond at most.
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
