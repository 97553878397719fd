//! Measures the network traffic and CPU usage of a settled cluster's Pods.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use kube::ResourceExt as _;
use ledger::resp::Connection;
use sandbox::Container;
use valkey_cluster_operator::model::valkey_config::PING_INTERVAL;

use crate::harness::context::TestContext;
use crate::harness::fault_guard::parse_worker;
use crate::harness::load::outage_report::LIMIT;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;

/// What a cluster's members use together.
pub(crate) struct Usage {
    pub(crate) kilobytes_per_second: f64,
    /// Thousandths of a core.
    pub(crate) millicores: f64,
}

/// Watches a cluster for this long, and returns its mean usage.
///
/// # Errors
/// If a member is not running, or [`crate::harness::results::Skipped`] outside the sandbox.
pub(crate) async fn measure_usage(
    context: &TestContext,
    cluster: &Cluster,
    duration: Duration,
) -> Result<Usage> {
    let before = Counters::read(context, cluster).await?;
    tokio::time::sleep(duration).await;
    let after = Counters::read(context, cluster).await?;
    let seconds = (after.at - before.at).as_secs_f64();
    Ok(Usage {
        kilobytes_per_second: (after.sent_bytes - before.sent_bytes) / 1000.0 / seconds,
        millicores: (after.cpu_seconds - before.cpu_seconds) * 1000.0 / seconds,
    })
}

/// The kernel's counters, summed over a cluster's members.
struct Counters {
    at: Instant,
    sent_bytes: f64,
    cpu_seconds: f64,
}

impl Counters {
    async fn read(context: &TestContext, cluster: &Cluster) -> Result<Self> {
        let sandbox = context.require_sandbox("reads the kernel's network and CPU accounting")?;
        let mut sum = Self { at: Instant::now(), sent_bytes: 0.0, cpu_seconds: 0.0 };
        for (name, pod) in cluster.pods().await? {
            let server = Container { namespace: &cluster.namespace, pod: &name, name: "server" };
            sum.sent_bytes += sandbox.find(&server).await?.sent_bytes()?;
            let worker =
                pod.spec.as_ref().and_then(|spec| spec.node_name.as_ref()).context("a Pod has no worker")?;
            sum.cpu_seconds +=
                sandbox.pod_cpu_seconds(parse_worker(worker)?, &pod.uid().unwrap_or_default())?;
        }
        Ok(sum)
    }
}

/// Waits until every node has this ping interval.
///
/// # Errors
/// If that takes longer than [`LIMIT`].
pub(crate) async fn wait_for_ping_interval(cluster: &Cluster, interval: Duration) -> Result<()> {
    let (access, expected) = (cluster.access().await?, interval.as_millis().to_string());
    eventually(&format!("a ping interval of {expected} ms"), LIMIT, async || {
        for (name, addr) in cluster.addresses().await? {
            let mut node = Connection::open(&access, addr, LIMIT).await?;
            let reply = node.call(&["CONFIG", "GET", PING_INTERVAL], LIMIT).await?;
            let value = reply.items().and_then(|pair| pair.last()?.text());
            ensure!(value == Some(&expected), "{name} has {value:?}");
        }
        Ok(())
    })
    .await
}
