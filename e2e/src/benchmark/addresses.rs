//! Compares nodes that announce Service IPs (stable addresses) with nodes that announce Pod IPs: throughput,
//! and the write gap (the time without an acknowledged write) during planned failovers and crashes.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::FutureExt;
use ledger::resp::key_slot;
use serde_json::json;

use crate::benchmark::measurement::{Measurement, Run};
use crate::benchmark::table::{Figure, Goal, Row, Table};
use crate::benchmark::write_gap::gap_during;
use crate::harness::context::TestContext;
use crate::harness::load::outage_report::{LIMIT, median};
use crate::harness::load::pipelines::{Command, Pipelines};
use crate::harness::valkey_cluster::Cluster;
use crate::scenarios::clients::changes::{crash_primary, wait_until_settled};
use crate::scenarios::rollout::pod_template::run_planned_failover;

pub(super) const MEASUREMENT: Measurement = Measurement {
    name: "addresses",
    run: Run::OnSandbox(|context, table| run(context, table).boxed_local()),
};

/// Number of samples per median. Measurements alternate between the two clusters.
const ROUNDS: usize = 5;
/// Number of round trips in the throughput test. Each carries a single command, so network latency
/// dominates.
const ROUND_TRIPS: u32 = 20_000;

#[derive(Clone, Copy)]
enum Workload {
    PlannedFailover,
    Crash,
    Writes,
}

async fn run(context: &TestContext, table: &Table) -> Result<()> {
    let (stable, pod_addressed) = (create(context, "Service").await?, create(context, "Pod").await?);
    for workload in [Workload::Writes, Workload::PlannedFailover, Workload::Crash] {
        let (mut times, mut baselines) = (Vec::new(), Vec::new());
        for _ in 0..ROUNDS {
            times.push(measure(context, &stable, workload).await?);
            baselines.push(measure(context, &pod_addressed, workload).await?);
        }
        let (time, baseline) = (median(times), median(baselines));
        let gap_row = |event| {
            let row = Row::new(format!("gap of a {event} with stable addresses"), time);
            row.against("Pod addresses", baseline).with_goal(Goal::RatioAtMost(1.5))
        };
        let rate = |time: Duration| Figure::new(f64::from(ROUND_TRIPS) / time.as_secs_f64(), "writes/s");
        table.add(match workload {
            Workload::PlannedFailover => gap_row("planned failover"),
            Workload::Crash => gap_row("crash"),
            Workload::Writes => Row::new("one connection through a stable address", rate(time))
                .against("a Pod address", rate(baseline))
                .with_goal(Goal::RatioAtLeast(0.67)),
        });
    }
    Ok(())
}

async fn create(context: &TestContext, addresses: &str) -> Result<Cluster> {
    let cluster = context
        .cluster(json!({ "shards": 3, "replicas": 1, "networking": { "addresses": addresses } }))
        .await?;
    wait_until_settled(&cluster).await?;
    Ok(cluster)
}

async fn measure(context: &TestContext, cluster: &Cluster, workload: Workload) -> Result<Duration> {
    match workload {
        Workload::Writes => time_writes(cluster).await,
        Workload::PlannedFailover => gap_during(cluster, planned_failover(context, cluster)).await,
        Workload::Crash => gap_during(cluster, crash_primary(context, cluster)).await,
    }
}

async fn time_writes(cluster: &Cluster) -> Result<Duration> {
    let mut pipelines = Pipelines::new(cluster, LIMIT).await?;
    let write = [Command { slot: key_slot("key"), argv: vec!["SET", "key", "value"] }];
    let began = Instant::now();
    for _ in 0..ROUND_TRIPS {
        let replies = pipelines.send(&write).await?;
        ensure!(replies.iter().all(|reply| reply.error().is_none()), "the reply is {replies:?}");
    }
    Ok(began.elapsed())
}

/// Runs a planned failover, then removes the annotation that requested it.
async fn planned_failover(context: &TestContext, cluster: &Cluster) -> Result<()> {
    run_planned_failover(context, cluster).await?;
    let resource = format!("vkc/{}", cluster.name);
    context
        .kubectl(&["annotate", "-n", &cluster.namespace, &resource, "valkey.io/hand-over-"])
        .await
        .map(drop)
}
