//! Measures the memory and the CPU time of the active operator while nothing happens.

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

/// The numbers of clusters, each of three shards with one replica.
const CLUSTERS: [usize; 2] = [1, 5];
/// The last events and the last status may still be written for this long after Ready.
const QUIET: Duration = Duration::from_secs(3);
/// How long the operator is observed, which includes a pass for each settled cluster.
const WATCHED: Duration = Duration::from_secs(30);

async fn run(context: &TestContext, table: &Table) -> Result<()> {
    let sandbox = context.sandbox("reads the kernel's account of the operator")?;
    // A process keeps memory that earlier measurements have made it allocate.
    operator_install::restart_operator(sandbox, &context.client).await?;
    let namespace = context.namespace().await?;
    let mut existing = 0;
    for clusters in CLUSTERS {
        for number in existing..clusters {
            let spec = json!({ "shards": 3, "replicas": 1 });
            let cluster = context.apply(&namespace, &format!("idle-{number}"), spec).await?;
            cluster.ready(cluster.applied, LIMIT).await?;
        }
        existing = clusters;
        tokio::time::sleep(QUIET).await;
        let leader = leader_pod(&context.client).await?;
        let used = async || cpu_seconds(context).await?.remove(&leader).context("the operator is gone");
        let (before, began) = (used().await?, Instant::now());
        tokio::time::sleep(WATCHED).await;
        let percent = 100.0 * (used().await? - before) / began.elapsed().as_secs_f64();
        let memory = resident_mebibytes(context, &leader).await?;
        let what = format!("idle operator, {clusters} of 3×1");
        table.add(Row::new(format!("{what}: resident memory"), Figure::new(memory, "MiB")));
        table.add(Row::new(format!("{what}: CPU time"), Figure::new(percent, "% of a core")));
    }
    Ok(())
}
