//! Tests processes that are killed under a write load. A replica takes over within milliseconds,
//! what a replica had is kept, and a shard that lost everything starts again empty.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use futures::FutureExt;
use futures::future::try_join_all;
use kube::ResourceExt;
use kube::api::DeleteParams;
use ledger::resp::Connection;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt as _;
use valkey_cluster_operator::resources::labels;

use crate::harness::context::Suite;
use crate::harness::context::TestContext;
use crate::harness::failovers::Failovers;
use crate::harness::fault_guard::kill_server;
use crate::harness::load::bulk_data::fill_one_shard;
use crate::harness::load::functions_and_databases;
use crate::harness::load::outage_report::{self, LIMIT, OutageReport, median, wait_for_new_primary};
use crate::harness::load::write_load::Load;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "a primary that dies is replaced at once; a shard that is lost starts empty, and the status reports it",
    run: |context| run(context).boxed_local(),
};

/// The longest time without an acknowledged write on any lane.
const GAP: Duration = Duration::from_millis(250);
/// Limit for a reply of a healthy server.
const ANSWER: Duration = Duration::from_secs(5);
/// Gives the server a new epoch, and makes it save its list of nodes.
const BUMP: [&str; 2] = ["CLUSTER", "BUMPEPOCH"];
/// Bytes of an argument that exceeds the memory limit of the servers in this scenario.
const LARGE: usize = 400 << 20;

/// A way in which a single primary fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Death {
    Killed,
    ForceDeleted,
    OutOfMemory,
    /// The volume of `nodes.conf` is full, and the list of nodes changes.
    DiskFull,
}

async fn run(context: &TestContext) -> Result<()> {
    check_every_failure(context, 1).await?;
    context.clean().await?;
    // With two replicas, one becomes the primary, and the other copies from it.
    match context.suite {
        Suite::Full => check_every_failure(context, 2).await,
        Suite::Ci => repeat_failure(context, &Shape::of(context, 2).await?, Death::Killed).await,
    }
    .context("3x2")
}

/// Tests every failure, on shards with this many replicas.
async fn check_every_failure(context: &TestContext, replicas: usize) -> Result<()> {
    let cluster = Shape::of(context, replicas).await?;
    for death in [Death::Killed, Death::ForceDeleted] {
        repeat_failure(context, &cluster, death).await?;
    }
    check_confirmed_writes(context, &cluster, Death::Killed).await?;
    let gap = one_primary(context, &cluster, 0, Death::DiskFull).await.context("no room for nodes.conf")?;
    ensure!(gap <= context.bound(GAP), "no room for nodes.conf: a gap of {gap:?}");
    whole_shard(context, &cluster).await.context("a whole shard")?;
    all_primaries(context, &cluster).await.context("all primaries")?;
    all_pods(context, &cluster).await.context("all Pods")?;
    let small = Shape::small(context, replicas).await?;
    repeat_failure(context, &small, Death::OutOfMemory).await?;
    check_confirmed_writes(context, &small, Death::OutOfMemory).await
}

/// A cluster of three shards with this many replicas each.
struct Shape {
    cluster: Cluster,
    replicas: usize,
}

impl Shape {
    /// Creates a cluster with data in shard 0, which each kind of failure hits first.
    async fn of(context: &TestContext, replicas: usize) -> Result<Self> {
        let shape = Self::with(context, replicas, json!({ "shards": 3, "replicas": replicas })).await?;
        fill_one_shard(&shape.cluster, 0).await?;
        Ok(shape)
    }

    /// Creates a cluster whose servers can be made to exceed their memory limit: neither the data
    /// nor the buffers of clients are limited.
    async fn small(context: &TestContext, replicas: usize) -> Result<Self> {
        let config = json!({ "maxmemory": "0", "maxmemory-clients": "0" });
        let spec = json!({ "shards": 3, "replicas": replicas, "config": config,
            "resources": { "limits": { "memory": "96Mi" } } });
        Self::with(context, replicas, spec).await
    }

    async fn with(context: &TestContext, replicas: usize, spec: Value) -> Result<Self> {
        let cluster = context.cluster(spec).await?;
        cluster.ready(cluster.applied, LIMIT).await?;
        Ok(Self { cluster, replicas })
    }

    fn size(&self) -> (usize, usize) {
        (3, self.replicas)
    }
}

/// Repeats one failure as often as the suite asks, and judges the median of the gaps.
async fn repeat_failure(context: &TestContext, cluster: &Shape, death: Death) -> Result<()> {
    let mut gaps = Vec::new();
    for round in 0..context.times(1, 10) {
        let shard = u16::try_from(round % 3)?;
        gaps.push(one_primary(context, cluster, shard, death).await.with_context(|| format!("{death:?}"))?);
    }
    let median = median(gaps);
    let of = cluster.replicas;
    context.say(format_args!("{death:?}, 3x{of}: median of the longest gaps {median:?}"));
    ensure!(median <= context.bound(GAP), "{death:?}, 3x{of}: a gap of {median:?}");
    Ok(())
}

/// Makes one primary fail, and returns the longest gap of the load.
async fn one_primary(context: &TestContext, shape: &Shape, shard: u16, death: Death) -> Result<Duration> {
    let load = Load::start(context, &shape.cluster).await?;
    let after = crash(context, shape, load, shard, death, "").await?;
    if death == Death::ForceDeleted {
        // The server ran on for a moment, and handed its role over.
        after.nothing_lost()?;
    }
    Ok(after.gap())
}

/// Checks that no write is lost that a replica had as well.
async fn check_confirmed_writes(context: &TestContext, shape: &Shape, death: Death) -> Result<()> {
    for round in 0..context.times(1, 3) {
        let load = Load::confirmed(context, &shape.cluster).await?;
        let after = crash(context, shape, load, u16::try_from(round)?, death, ", writes with WAIT 1").await?;
        after.nothing_lost().with_context(|| format!("{death:?}, with WAIT 1"))?;
    }
    Ok(())
}

async fn crash(
    context: &TestContext,
    shape: &Shape,
    load: Load,
    shard: u16,
    death: Death,
    how: &str,
) -> Result<OutageReport> {
    let cluster = &shape.cluster;
    let name = cluster.primary_of(shard).await?;
    let failovers = Failovers::so_far(cluster).await?;
    outage_report::measure_fault_under(
        context,
        cluster,
        load,
        shape.size(),
        &format!("{death:?}{how}"),
        async |_| {
            match death {
                Death::Killed => kill_server(context, cluster, &name).await?,
                Death::ForceDeleted => {
                    let now = DeleteParams::default().grace_period(0);
                    cluster.pod_api().delete(&name, &now).await?;
                }
                Death::OutOfMemory => out_of_memory(cluster, &name).await?,
                Death::DiskFull => fill_disk(context, cluster, (shard, &name)).await?,
            }
            wait_for_new_primary(cluster, shard, &name).await?;
            // The server of a force-deleted Pod keeps running, and hands over.
            if death != Death::ForceDeleted {
                failovers.ensure_forced(&name).await?;
            }
            Ok(())
        },
    )
    .await
}

/// Fills the volume of `nodes.conf`. The server cannot save its list of nodes, and ends in order as
/// soon as it has to, whatever is left of the file.
async fn fill_disk(context: &TestContext, cluster: &Cluster, (shard, name): (u16, &str)) -> Result<()> {
    // Fill all the space that is left: the last piece does not fit.
    let fill = "cat /dev/zero > /dev/shm/fill || true; echo >> /dev/shm/fill && exit 1 || true";
    let exec = ["exec", "-n", &cluster.namespace, name, "-c", "server", "--", "sh", "-c", fill];
    context.kubectl(&exec).await.context("/dev/shm is not full")?;
    let addr = cluster.address(name).await?;
    let mut connection = Connection::open(&cluster.open_access(), addr, ANSWER).await?;
    // The connection ends with the server.
    let Ok(answer) = connection.call(&BUMP, ANSWER).await else { return Ok(()) };
    ensure!(
        answer.text().is_some_and(|text| text.starts_with("STILL")),
        "{name} has nowhere to write its list of nodes, and answers {answer:?}"
    );
    // Its epoch may be the highest already. It has to save the list as soon as another node has a
    // higher one.
    let other = cluster.address(&cluster.primary_of((shard + 1) % 3).await?).await?;
    Connection::open(&cluster.open_access(), other, ANSWER).await?.call(&BUMP, ANSWER).await?;
    eventually("the server without room to end", LIMIT, async || {
        let answer = connection.call(&["PING"], ANSWER).await;
        ensure!(answer.is_err(), "{name} answers {answer:?}");
        Ok(())
    })
    .await
}

/// Sends an argument that is larger than the memory limit. The server receives it while it serves
/// other clients, until the kernel kills it: `maxmemory` limits the data, not what is being
/// received.
async fn out_of_memory(cluster: &Cluster, name: &str) -> Result<()> {
    let addr = cluster.address(name).await?;
    let mut socket = (cluster.open_access().connector)(addr).await?;
    let header = format!("*3\r\n$3\r\nSET\r\n$5\r\nlarge\r\n${LARGE}\r\n");
    let send = async {
        socket.write_all(header.as_bytes()).await?;
        let chunk = vec![b'x'; 1 << 20];
        for _ in 0..(LARGE >> 20) {
            socket.write_all(&chunk).await?;
        }
        Ok::<(), std::io::Error>(())
    };
    match tokio::time::timeout(LIMIT, send).await.context("the server neither takes the argument nor dies")? {
        Ok(()) => bail!("{name} took an argument of {LARGE} bytes in a container that may have far less"),
        // The connection ends with the server.
        Err(_) => Ok(()),
    }
}

/// Kills all members of a shard. Its data is lost, but the other shards go on, and the shard serves
/// again.
async fn whole_shard(context: &TestContext, shape: &Shape) -> Result<()> {
    let cluster = &shape.cluster;
    let members = members_of(cluster, 1).await?;
    functions_and_databases::load_function(cluster).await?;
    let strike = async |_: &Load| kill_all(context, cluster, &members).await;
    outage_report::measure_fault(context, cluster, shape.size(), "a whole shard", strike).await?;
    functions_and_databases::function_is_everywhere(cluster).await?;
    let args = ["get", "events", "-n", &cluster.namespace, "--field-selector=reason=ShardLost", "-o", "name"];
    eventually("the event ShardLost", LIMIT, async || {
        ensure!(!context.kubectl(&args).await?.trim().is_empty(), "there is none");
        Ok(())
    })
    .await
}

/// Kills all primaries. No node is left to vote, so the replicas take over when their primaries are
/// proven dead.
async fn all_primaries(context: &TestContext, shape: &Shape) -> Result<()> {
    let cluster = &shape.cluster;
    let mut names = Vec::new();
    for shard in 0..3 {
        names.push(cluster.primary_of(shard).await?);
    }
    let strike = async |_: &Load| kill_all(context, cluster, &names).await;
    outage_report::measure_fault(context, cluster, shape.size(), "all primaries", strike).await.map(drop)
}

/// Kills all Pods. The cluster starts again empty, and a client that knows only its former
/// addresses does not find it.
async fn all_pods(context: &TestContext, shape: &Shape) -> Result<()> {
    let cluster = &shape.cluster;
    let names: Vec<String> = cluster.pods().await?.into_keys().collect();
    let began = Instant::now();
    kill_all(context, cluster, &names).await?;
    cluster.whole(3, shape.replicas, LIMIT).await?;
    context.say(format_args!("all Pods: whole again after {:.1} s", began.elapsed().as_secs_f64()));
    cluster.ready(began, LIMIT).await.map(drop)
}

async fn members_of(cluster: &Cluster, shard: u16) -> Result<Vec<String>> {
    let ordinal = shard.to_string();
    let pods = cluster.pods().await?.into_iter();
    Ok(pods.filter(|(_, p)| p.labels().get(labels::SHARD_INDEX) == Some(&ordinal)).map(|(n, _)| n).collect())
}

async fn kill_all(context: &TestContext, cluster: &Cluster, names: &[String]) -> Result<()> {
    try_join_all(names.iter().map(|name| kill_server(context, cluster, name))).await?;
    Ok(())
}
