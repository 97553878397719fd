//! Measures what idle clusters send over the network, and the CPU usage of their nodes and of both operator Pods.

use std::time::Duration;

use anyhow::Result;
use futures::FutureExt;
use serde_json::json;

use crate::benchmark::measurement::{Measurement, Run};
use crate::benchmark::table::{Figure, Goal, Row, Table};
use crate::harness::context::TestContext;
use crate::harness::idle_usage::quietest;
use crate::harness::load::outage_report::LIMIT;
use crate::harness::operator::operator_usage::cpu_seconds;

pub(super) const MEASUREMENT: Measurement = Measurement {
    name: "idle_traffic",
    run: Run::OnSandbox(|context, table| run(context, table).boxed_local()),
};

/// The number of shards, each with one replica, the failover mode, and the goal in kB/s. The pings of a 30×1 with
/// `Safe` would overload two cores.
const CASES: [(u16, &str, Option<f64>); 5] = [
    (3, "Fast", Some(150.0)),
    (3, "Safe", Some(300.0)),
    (6, "Fast", Some(500.0)),
    (6, "Safe", Some(1200.0)),
    (30, "Fast", None),
];
/// Delay after Ready, which outlasts the short ping interval.
const SETTLE_TIME: Duration = Duration::from_secs(20);
/// The measurement window, which covers one periodic reconciliation.
const SAMPLE_WINDOW: Duration = Duration::from_secs(45);

async fn run(context: &TestContext, table: &Table) -> Result<()> {
    let operator_seconds = async || anyhow::Ok(cpu_seconds(context).await?.values().sum::<f64>());
    for (shards, mode, goal) in CASES {
        let cluster = context
            .cluster(json!({ "shards": shards, "replicas": 1, "failoverPolicy": { "mode": mode } }))
            .await?;
        cluster.ready(cluster.applied, LIMIT).await?;
        tokio::time::sleep(SETTLE_TIME).await;
        let before = operator_seconds().await?;
        let usage = quietest(context, &cluster, SAMPLE_WINDOW).await?;
        let operator = (operator_seconds().await? - before) * 1000.0 / SAMPLE_WINDOW.as_secs_f64();
        let row = |what, value, unit| {
            Row::new(format!("idle {shards}×1 with `{mode}`: {what}"), Figure::new(value, unit))
        };
        let traffic = row("traffic", usage.kilobytes_per_second, "kB/s");
        table.add(goal.map(Goal::AtMost).into_iter().fold(traffic, Row::with_goal));
        table.add(row("CPU of the nodes", usage.millicores, "m"));
        table.add(row("CPU of the operator", operator, "m"));
        context.clean().await?;
    }
    Ok(())
}
