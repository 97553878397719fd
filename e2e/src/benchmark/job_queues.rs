//! Measures how long job queue frameworks that lack Valkey Cluster support stall during planned changes,
//! compared with a crash.

use anyhow::Result;
use futures::FutureExt;

use crate::benchmark::measurement::{Measurement, Run};
use crate::benchmark::table::{Goal, Row, Table};
use crate::harness::context::TestContext;
use crate::scenarios::clients::changes::Change;
use crate::scenarios::clients::frameworks::FRAMEWORKS;
use crate::scenarios::clients::job_queues::Queues;

pub(super) const MEASUREMENT: Measurement = Measurement {
    name: "job_queues",
    run: Run::OnSandbox(|context, table| run(context, table).boxed_local()),
};

async fn run(context: &TestContext, table: &Table) -> Result<()> {
    let mut queues = Queues::start(context, true, FRAMEWORKS.len()).await?;
    let mut planned_gaps = Vec::new();
    for change in [Change::Failover, Change::Restart, Change::Drain] {
        planned_gaps.push((change, queues.measure_change(context, change).await?));
    }
    // Measure the crash last, because it may lose jobs.
    let crash_gaps = queues.measure_change(context, Change::Crash).await?;
    for (change, gaps) in planned_gaps {
        for ((library, gap), baseline) in FRAMEWORKS.iter().zip(gaps).zip(&crash_gaps) {
            let row = Row::new(format!("gap of {} in a {}", library.name, change.name()), gap);
            table.add(row.against("a crash", *baseline).with_goal(Goal::RatioAtMost(1.0)));
        }
    }
    Ok(())
}
