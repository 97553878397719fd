//! Creates clusters of various sizes. Each must form in time, become Ready, be fully replicated
//! according to its nodes, and be spread over the workers.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use futures::FutureExt;
use k8s_openapi::api::core::v1::{Node, Pod};
use kube::api::ListParams;
use kube::{Api, ResourceExt};
use ledger::cluster_check::{ClusterCheck, Expected, info_fields};
use ledger::resp::Connection;
use serde_json::json;
use valkey_cluster_operator::model::node_timeout::NODE_TIMEOUT_MS;
use valkey_cluster_operator::resources::labels;

use crate::harness::context::TestContext;
use crate::harness::load::outage_report;
use crate::harness::results::Skipped;
use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::{DEFAULT_TIMEOUT, TICK, eventually};
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "clusters of various sizes form in seconds, fully replicated and spread over the workers",
    run: |context| run(context).boxed_local(),
};

/// Cluster sizes, as (shards, replicas per shard). CI uses the first three.
const CLUSTER_SIZES: [(usize, usize); 5] = [(1, 0), (3, 0), (3, 1), (3, 2), (6, 1)];
/// The maximum median time from the last server starting to the cluster being formed.
const MAX_FORMATION_TIME: Duration = Duration::from_secs(3);
/// Timeout for a Service to list a ready member, and for labels to be restored.
const UPDATE_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for creating any of these clusters, even on a busy machine.
const LIMIT: Duration = Duration::from_mins(2);

async fn run(context: &TestContext) -> Result<()> {
    let mut formations = Vec::new();
    for _ in 0..context.times(1, 20) {
        for (shards, replicas) in CLUSTER_SIZES.into_iter().take(context.times(3, CLUSTER_SIZES.len())) {
            formations.push(
                create_and_check(context, shards, replicas)
                    .await
                    .with_context(|| format!("{shards}x{replicas}"))?,
            );
        }
    }
    // To form clusters faster, the operator lowers the node timeout and introduces nodes to each other with
    // `CLUSTER MEET`. Each of the two only has to be seen in one cluster: on a busy machine, polling can miss the low
    // timeout, and gossip can connect the nodes before the operator does.
    ensure!(formations.iter().any(|f| f.had_low_node_timeout), "no cluster formed with a low node timeout");
    ensure!(
        formations.iter().any(|f| f.met_directly),
        "the operator should introduce nodes directly instead of relying on gossip"
    );
    let (since_reply, since_start): (Vec<_>, Vec<_>) = formations.iter().map(Formation::durations).unzip();
    let median = outage_report::median(since_start);
    context.say(format_args!(
        "median formation time: {:.2} s from the last server's first reply, {:.2} s from its start",
        outage_report::median(since_reply).as_secs_f64(),
        median.as_secs_f64()
    ));
    ensure!(
        median <= context.bound(MAX_FORMATION_TIME),
        "the median is above {:?}",
        context.bound(MAX_FORMATION_TIME)
    );
    Ok(())
}

/// Measurements of a cluster's formation. Times are relative to when the spec was applied.
pub(crate) struct Formation {
    /// When the last server started. This can be up to one second early.
    started: Duration,
    /// When the last server first replied.
    answered: Duration,
    /// When the nodes first reported a healthy cluster with all its shards.
    formed: Duration,
    /// Whether a node ran with less than the final node timeout.
    had_low_node_timeout: bool,
    /// Whether the operator sent more `CLUSTER MEET` commands than the minimum (one fewer than the number
    /// of nodes), instead of leaving the other pairs to gossip.
    met_directly: bool,
}

impl Formation {
    /// Returns how long formation took, measured from the last server's first reply and from its start.
    fn durations(&self) -> (Duration, Duration) {
        (self.formed.saturating_sub(self.answered), self.formed.saturating_sub(self.started))
    }
}

pub(crate) async fn create_and_check(
    context: &TestContext,
    shards: usize,
    replicas: usize,
) -> Result<Formation> {
    let cluster = context.cluster(json!({ "shards": shards, "replicas": replicas })).await?;
    let (formation, ready) =
        tokio::try_join!(measure_formation(&cluster, shards, replicas), kubectl_wait(context, &cluster))?;
    // `kubectl wait` has returned, so check once without retrying.
    let nodes: Vec<_> = cluster.addresses().await?.into_values().collect();
    let check = cluster.check_nodes_once(&nodes).await?;
    let problems = check.problems_against(&expected(shards, replicas));
    ensure!(
        problems.is_empty(),
        "the cluster should be healthy when kubectl wait returns: {}",
        problems.join("; ")
    );
    ensure!(
        check.covered_slots() == usize::from(ledger::resp::SLOTS),
        "only {} slots are covered",
        check.covered_slots()
    );
    check_with_cli(context, &cluster).await?;
    check_spread(context, &cluster, &check).await?;
    wait_for_endpoints(context, &cluster, shards * (1 + replicas)).await?;
    if (shards, replicas) == (3, 1) {
        check_altered_labels(context, &cluster).await.context("altered labels")?;
    }
    let (since_reply, since_start) = formation.durations();
    context.say(format_args!(
        "{shards}x{replicas}: the last server starts after {:.2} s, all answer after {:.2} s, formed {:.2} s later ({:.2} s after the start), Ready after {:.2} s",
        formation.started.as_secs_f64(),
        formation.answered.as_secs_f64(),
        since_reply.as_secs_f64(),
        since_start.as_secs_f64(),
        ready.as_secs_f64()
    ));
    context.clean().await?;
    Ok(formation)
}

fn expected(shards: usize, replicas: usize) -> Expected {
    Expected {
        shards: Some(shards),
        replicas: Some(replicas),
        node_timeout_ms: Some(u64::from(NODE_TIMEOUT_MS)),
    }
}

/// Waits for `Ready` with `kubectl wait`, and returns the time since the spec was applied.
async fn kubectl_wait(context: &TestContext, cluster: &Cluster) -> Result<Duration> {
    let vkc = format!("vkc/{}", cluster.name);
    let arguments = ["wait", "-n", &cluster.namespace, "--for=condition=Ready", &vkc, "--timeout=120s"];
    context.kubectl(&arguments).await?;
    Ok(cluster.applied.elapsed())
}

/// Polls the servers as soon as they have addresses, until they form one cluster.
async fn measure_formation(cluster: &Cluster, shards: usize, replicas: usize) -> Result<Formation> {
    let members = shards * (1 + replicas);
    let mut answered = BTreeSet::new();
    let mut all_answered_at: Option<Duration> = None;
    let mut had_low_node_timeout = false;
    while cluster.applied.elapsed() < LIMIT {
        let addresses: Vec<SocketAddr> = cluster.addresses().await?.into_values().collect();
        // Nodes cannot be queried until the Secret exists.
        if let Ok(check) = cluster.check_nodes(&addresses).await {
            answered.extend(check.answered().map(|(addr, _, _)| addr));
            let mut timeouts = check.answered().filter_map(|(_, facts, _)| facts.node_timeout_ms);
            had_low_node_timeout |= timeouts.any(|ms| ms < u64::from(NODE_TIMEOUT_MS));
            if all_answered_at.is_none() {
                all_answered_at = (answered.len() == members).then(|| cluster.applied.elapsed());
            }
            if let Some(last_reply) = all_answered_at
                && check.problems().is_empty()
                && check.shards().len() == shards
            {
                let formed = cluster.applied.elapsed();
                let started = last_start(cluster).await?.min(last_reply);
                let met_directly = count_meet_commands(cluster).await? >= u64::try_from(members)?;
                return Ok(Formation {
                    started,
                    answered: last_reply,
                    formed,
                    had_low_node_timeout,
                    met_directly,
                });
            }
        }
        tokio::time::sleep(TICK / 2).await;
    }
    bail!("no cluster formed; {} of {members} servers replied within {} s", answered.len(), LIMIT.as_secs())
}

/// Returns the total number of `CLUSTER MEET` commands that the nodes received.
async fn count_meet_commands(cluster: &Cluster) -> Result<u64> {
    let mut total = 0;
    for address in cluster.addresses().await?.into_values() {
        total += Server::at(cluster, address).await?.command_calls("cluster|meet").await?;
    }
    Ok(total)
}

/// Returns when the last server started, based on its uptime. Uptime is reported in whole seconds, so
/// the result can be up to one second early.
async fn last_start(cluster: &Cluster) -> Result<Duration> {
    let access = cluster.access().await?;
    let mut last = Duration::ZERO;
    for (pod, addr) in cluster.addresses().await? {
        let mut node = Connection::open(&access, addr, DEFAULT_TIMEOUT).await?;
        let info = node.call(&["INFO", "server"], DEFAULT_TIMEOUT).await?;
        let uptime = parse_uptime(info.text().unwrap_or_default())
            .with_context(|| format!("{pod} reports no uptime"))?;
        last = last.max(cluster.applied.elapsed().saturating_sub(uptime));
    }
    Ok(last)
}

fn parse_uptime(info: &str) -> Option<Duration> {
    let fields = info_fields(info);
    let number = |name: &str| fields.get(name)?.parse::<u64>().ok();
    let subsecond = Duration::from_micros(number("server_time_usec")? % 1_000_000);
    Some(Duration::from_secs(number("uptime_in_seconds")?) + subsecond)
}

/// Runs `valkey-cli --cluster check` in a Pod.
async fn check_with_cli(context: &TestContext, cluster: &Cluster) -> Result<()> {
    let pods = cluster.pods().await?;
    let pod = pods.keys().next().context("there is no Pod")?.clone();
    let began = Instant::now();
    let tls: &[&str] = if cluster.pki.is_some() { &["--tls", "--insecure"] } else { &[] };
    let cli = ["valkey-cli", "--cluster", "check", "127.0.0.1:6379"];
    let exec = ["exec", "-n", &cluster.namespace, &pod, "-c", "server", "--"];
    let text = context.kubectl(&[&exec[..], &cli[..], tls].concat()).await?;
    let agreed = text.contains("[OK] All nodes agree about slots configuration.");
    ensure!(
        agreed && text.contains("[OK] All 16384 slots covered."),
        "--cluster check after {:?} says: {text}",
        began.elapsed()
    );
    Ok(())
}

/// Waits until the cluster's main Service and its all-nodes Service each list all members as ready.
async fn wait_for_endpoints(context: &TestContext, cluster: &Cluster, members: usize) -> Result<()> {
    let ready = "-ojsonpath={.items[*].endpoints[?(@.conditions.ready==true)].addresses[0]}";
    for service in [labels::common_name(&cluster.name), labels::all_nodes_name(&cluster.name)] {
        let selector = format!("-lkubernetes.io/service-name={service}");
        eventually("the Service to list all members", context.bound(UPDATE_TIMEOUT), async || {
            let text = context
                .kubectl(&["get", "endpointslices", "-n", &cluster.namespace, &selector, ready])
                .await?;
            ensure!(
                text.split_whitespace().count() == members,
                "{service} should list {members} members, but lists {text:?}"
            );
            Ok(())
        })
        .await?;
    }
    Ok(())
}

/// On one Pod, removes the label that the operator's Pod watch selects on and changes the shard label, as a user
/// might. The operator must restore both labels without replacing the member.
async fn check_altered_labels(context: &TestContext, cluster: &Cluster) -> Result<()> {
    let before = cluster.uids().await?;
    let pods = cluster.pods().await?;
    let (pod, shard) = (cluster.primary_of(1).await?, format!("{}=2", labels::SHARD_INDEX));
    let remove_label = format!("{}-", labels::MANAGED_BY);
    context
        .kubectl(&["label", "-n", &cluster.namespace, "pod", &pod, "--overwrite", &remove_label, &shard])
        .await?;
    eventually("the Pod to have its labels again", context.bound(UPDATE_TIMEOUT), async || {
        let now = cluster.pods().await?;
        ensure!(
            now.get(&pod).map(ResourceExt::labels) == pods.get(&pod).map(ResourceExt::labels),
            "the labels of {pod} still differ"
        );
        Ok(())
    })
    .await?;
    ensure!(cluster.uids().await? == before, "a member was replaced");
    ensure!(cluster.primary_of(1).await? == pod, "{pod} is no longer the primary of shard 1");
    Ok(())
}

/// Checks that primaries are spread evenly over the workers, and that a shard's copies are on different
/// workers if there are enough.
async fn check_spread(context: &TestContext, cluster: &Cluster, check: &ClusterCheck) -> Result<()> {
    let (pods, addresses, workers) =
        (cluster.pods().await?, cluster.addresses().await?, cluster.workers().await?);
    let primaries: Vec<SocketAddr> = check.shards().iter().filter_map(|s| s.primary_addr).collect();
    let mut primaries_by_worker: BTreeMap<&String, usize> = zero_per_worker(&workers);
    for (pod, worker) in &workers {
        if addresses.get(pod).is_some_and(|a| primaries.contains(a)) {
            *primaries_by_worker.entry(worker).or_default() += 1;
        }
    }
    let (most, least) = (
        primaries_by_worker.values().max().copied().unwrap_or(0),
        primaries_by_worker.values().min().copied().unwrap_or(0),
    );
    ensure!(most - least <= 1, "primaries are spread unevenly over the workers: {primaries_by_worker:?}");
    let all = Api::<Node>::all(context.client.clone()).list(&ListParams::default()).await?.items;
    let is_schedulable = |node: &Node| {
        let spec = node.spec.as_ref();
        let tainted = spec
            .and_then(|s| s.taints.as_ref())
            .is_some_and(|all| all.iter().any(|t| t.effect != "PreferNoSchedule"));
        !tainted && spec.and_then(|s| s.unschedulable) != Some(true)
    };
    let copies = check.shards().iter().map(|s| 1 + s.replicas.len()).max().unwrap_or(0);
    if all.iter().filter(|node| is_schedulable(node)).count() < copies {
        let why = Skipped(format!("needs {copies} schedulable workers"));
        context.skip_part("the shard spread check", &why.into());
        return Ok(());
    }
    let shard = |pod: &Pod| pod.labels().get(labels::SHARD_INDEX).cloned();
    let mut placements = BTreeSet::new();
    for (name, pod) in &pods {
        let placement = (shard(pod), workers.get(name));
        ensure!(
            placements.insert(placement.clone()),
            "two copies of a shard are on one worker: {placement:?}"
        );
    }
    Ok(())
}

/// Returns every worker that has a Pod, with a count of zero.
fn zero_per_worker(workers: &BTreeMap<String, String>) -> BTreeMap<&String, usize> {
    workers.values().map(|worker| (worker, 0)).collect()
}
