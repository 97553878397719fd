//! Tests the return of a partitioned worker that hosted primaries of several clusters. Primaries move
//! back only once the worker's connections carry data again, so that writes do not stall.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::future::{join_all, try_join_all};

use crate::harness::context::TestContext;
use crate::harness::environment::RunningChecker;
use crate::harness::fault_guard::partition_worker;
use crate::harness::load::outage_report::{LIMIT, median};
use crate::harness::load::write_load::MAX_WRITE_GAP;
use crate::harness::valkey_cluster::Cluster;
use crate::scenarios::failures::workers::{
    create_healthy_cluster, primary_on, wait_for_worker, workers_without_leader,
};
use ledger::WriteReport;
use sandbox::Sandbox;

/// The environment variable that sets how many write gaps to measure. Each return of the worker yields one per
/// cluster. If the variable is set, the `worker_failure` scenario runs only this test.
const RETURNS_ENV_VAR: &str = "RETURNS";
/// The maximum number of clusters that run concurrently. Each yields one measurement per return of the worker.
const CONCURRENT_CLUSTERS: usize = 5;
/// How long the worker is partitioned. TCP retransmits 12.6 s and 25.4 s after the partition starts, so
/// if the partition ends between those times, open connections stay stalled although the network works
/// again.
const PARTITION_DURATION: Duration = Duration::from_secs(17);
/// How long writes are observed after a return.
const WATCH_DURATION: Duration = Duration::from_mins(1);
/// The name of the timestamp, recorded in the write checker's report, at which the worker returns.
pub(crate) const RETURN_MARK: &str = "back";

/// Returns the count from [`RETURNS_ENV_VAR`], if that variable is set.
pub(crate) fn requested_count() -> Result<Option<usize>> {
    let Ok(text) = std::env::var(RETURNS_ENV_VAR) else { return Ok(None) };
    text.parse().map(Some).with_context(|| format!("{RETURNS_ENV_VAR}={text} is not a number"))
}

/// Returns the longest write gap since the worker returned.
pub(crate) fn gap_since_return(report: &WriteReport) -> Result<Duration> {
    let returned_at = report.mark_ms(RETURN_MARK).context("the return was not marked")?;
    Ok(Duration::from_secs_f64(report.window(returned_at, f64::INFINITY).longest_gap_ms / 1000.0))
}

/// Takes at least `times` measurements of the write gap after a worker returns, and checks the longest.
pub(crate) async fn check_returns(context: &TestContext, sandbox: &Sandbox, times: usize) -> Result<()> {
    let clusters =
        try_join_all((0..times.min(CONCURRENT_CLUSTERS)).map(|_| create_healthy_cluster(context, 1))).await?;
    let mut gaps = Vec::new();
    while gaps.len() < times {
        gaps.extend(measure_return(context, sandbox, &clusters).await?);
        for cluster in &clusters {
            cluster.wait_healthy(3, 1, LIMIT).await?;
            cluster.ready(Instant::now(), LIMIT).await?;
        }
    }
    let (longest, count) = (gaps.iter().max().copied().unwrap_or_default(), gaps.len());
    let long_gaps = gaps.iter().filter(|gap| **gap > MAX_WRITE_GAP).count();
    context.say(format_args!(
        "longest gaps in {count} worker returns: median {:?}, maximum {longest:?}, {long_gaps} above {MAX_WRITE_GAP:?}",
        median(gaps)
    ));
    ensure!(
        longest <= context.bound(MAX_WRITE_GAP),
        "writes stalled for {longest:?} after a worker returned"
    );
    context.clean().await
}

/// Partitions and reconnects a worker, and returns each cluster's longest write gap afterwards.
async fn measure_return(
    context: &TestContext,
    sandbox: &Sandbox,
    clusters: &[Cluster],
) -> Result<Vec<Duration>> {
    let worker = workers_without_leader(context).await?.pop().context("at least two workers are needed")?;
    let mut checkers: Vec<Box<dyn RunningChecker>> = Vec::new();
    for cluster in clusters {
        // Fails unless the worker hosts a primary of this cluster.
        primary_on(cluster, |w| w == worker).await?;
        let nodes: Vec<_> = cluster.addresses().await?.into_values().collect();
        checkers.push(context.kubernetes().start_write_checker(cluster.application(), &nodes, 0).await?);
    }
    try_join_all(checkers.iter().map(|checker| checker.wait_for_writes())).await?;
    let partition = partition_worker(sandbox, &worker)?;
    tokio::time::sleep(PARTITION_DURATION).await;
    partition.repair()?;
    for checker in &checkers {
        checker.mark(RETURN_MARK);
    }
    tokio::time::sleep(WATCH_DURATION).await;
    let reports = try_join_all(checkers.into_iter().map(RunningChecker::stop)).await?;
    wait_for_worker(context, &worker).await?;
    let gaps: Vec<Duration> = reports.iter().map(gap_since_return).collect::<Result<_>>()?;
    let with_primary = join_all(clusters.iter().map(|cluster| primary_on(cluster, |w| w == worker))).await;
    let with_primary = with_primary.iter().filter(|primary| primary.is_ok()).count();
    context.say(format_args!(
        "{worker} is back and hosts primaries for {with_primary} of {} clusters again: gaps {gaps:?}",
        clusters.len()
    ));
    Ok(gaps)
}
