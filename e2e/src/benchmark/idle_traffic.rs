//! Measures what idle clusters send over the network, and the CPU usage of their nodes and of both operator Pods.

use std::time::Duration;

use anyhow::Result;
use futures::FutureExt;
use serde_json::json;

use crate::benchmark::measurement::{Measurement, Run};
use crate::benchmark::table::{Figure, Goal, Row, Table};
use crate::harness::backup_storage::BackupStorage;
use crate::harness::context::TestContext;
use crate::harness::idle_usage::{measure_usage, wait_for_ping_interval};
use crate::harness::load::outage_report::LIMIT;
use crate::harness::operator::operator_usage::cpu_seconds;
use crate::harness::valkey_cluster::Cluster;
use crate::scenarios::transfer::steps::wait_for_journal;

pub(super) const MEASUREMENT: Measurement = Measurement {
    name: "idle_traffic",
    run: Run::OnSandbox(|context, table| run(context, table).boxed_local()),
};

/// The number of shards, each with one replica, the kind of cluster, and the goal in kB/s. The pings of a 30×1 with
/// `Safe` would overload two cores.
const CASES: [(u16, Kind, Option<f64>); 5] = [
    (3, Kind::Default, Some(150.0)),
    (3, Kind::Store, Some(300.0)),
    (6, Kind::Default, Some(500.0)),
    (6, Kind::Store, Some(1200.0)),
    (30, Kind::Default, None),
];
/// The measurement window, which covers one periodic reconciliation.
const SAMPLE_WINDOW: Duration = Duration::from_secs(45);

#[derive(Clone, Copy, Debug)]
enum Kind {
    Default,
    /// With a continuous backup, and thus with `Safe`.
    Store,
}

/// Creates a cluster, and waits until it has settled.
async fn settled_cluster(context: &TestContext, shards: u16, kind: Kind) -> Result<Cluster> {
    let namespace = context.namespace().await?;
    let (backup, idle_interval_ms) = match kind {
        Kind::Default => (None, 3000),
        Kind::Store => {
            (Some(BackupStorage::bucket(context, &namespace).await?.continuous_backup("demo")), 800)
        }
    };
    let spec = json!({ "shards": shards, "replicas": 1, "backup": backup });
    let cluster = context.apply(&namespace, "demo", spec).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    if backup.is_some() {
        wait_for_journal(&cluster).await?;
    }
    wait_for_ping_interval(&cluster, Duration::from_millis(idle_interval_ms)).await?;
    Ok(cluster)
}

async fn run(context: &TestContext, table: &Table) -> Result<()> {
    let operator_seconds = async || anyhow::Ok(cpu_seconds(context).await?.values().sum::<f64>());
    for (shards, kind, goal) in CASES {
        let cluster = settled_cluster(context, shards, kind).await?;
        let before = operator_seconds().await?;
        let usage = measure_usage(context, &cluster, SAMPLE_WINDOW).await?;
        let operator = (operator_seconds().await? - before) * 1000.0 / SAMPLE_WINDOW.as_secs_f64();
        let row = |what, value, unit| {
            Row::new(format!("idle {shards}×1, {kind:?}: {what}"), Figure::new(value, unit))
        };
        let traffic = row("traffic", usage.kilobytes_per_second, "kB/s");
        table.add(goal.map(Goal::AtMost).into_iter().fold(traffic, Row::with_goal));
        table.add(row("CPU of the nodes", usage.millicores, "m"));
        table.add(row("CPU of the operator", operator, "m"));
        context.clean().await?;
    }
    Ok(())
}
