//! Measures the active operator's memory and CPU usage while idle.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use futures::FutureExt;
use serde_json::json;

use crate::benchmark::measurement::{Measurement, Run};
use crate::benchmark::table::{Figure, Row, Table};
use crate::harness::context::TestContext;
use crate::harness::load::outage_report::LIMIT;
use crate::harness::operator::operator_install::{self, leader_pod};
use crate::harness::operator::operator_usage::{cpu_seconds, resident_mebibytes};

pub(super) const MEASUREMENT: Measurement =
    Measurement { name: "idle", run: Run::OnSandbox(|context, table| run(context, table).boxed_local()) };

/// The cluster counts to measure. Each cluster has three shards with one replica each.
const CLUSTER_COUNTS: [usize; 2] = [1, 5];
/// Delay after Ready, during which the final events and status may still be written.
const SETTLE_TIME: Duration = Duration::from_secs(3);
/// The measurement window, which covers one periodic reconciliation of each cluster.
const SAMPLE_WINDOW: Duration = Duration::from_secs(30);

async fn run(context: &TestContext, table: &Table) -> Result<()> {
    let sandbox = context.require_sandbox("reads the operator's resource usage from the kernel")?;
    // Restart the operator, because it retains memory allocated during earlier measurements.
    operator_install::restart_operator(sandbox, &context.client).await?;
    let namespace = context.namespace().await?;
    let mut existing = 0;
    for clusters in CLUSTER_COUNTS {
        for number in existing..clusters {
            let spec = json!({ "shards": 3, "replicas": 1 });
            let cluster = context.apply(&namespace, &format!("idle-{number}"), spec).await?;
            cluster.ready(cluster.applied, LIMIT).await?;
        }
        existing = clusters;
        tokio::time::sleep(SETTLE_TIME).await;
        let leader = leader_pod(&context.client).await?;
        let leader_cpu_seconds =
            async || cpu_seconds(context).await?.remove(&leader).context("the operator is gone");
        let (before, began) = (leader_cpu_seconds().await?, Instant::now());
        tokio::time::sleep(SAMPLE_WINDOW).await;
        let percent = 100.0 * (leader_cpu_seconds().await? - before) / began.elapsed().as_secs_f64();
        let memory = resident_mebibytes(context, &leader).await?;
        let description = format!("idle operator, {clusters} of 3×1");
        table.add(Row::new(format!("{description}: resident memory"), Figure::new(memory, "MiB")));
        table.add(Row::new(format!("{description}: CPU time"), Figure::new(percent, "% of a core")));
    }
    Ok(())
}
