//! Measures how much time the operator adds to scaling an empty cluster.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::FutureExt;
use serde_json::json;

use crate::benchmark::measurement::{Measurement, Run};
use crate::benchmark::table::{Goal, Row, Table};
use crate::harness::context::TestContext;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::scaling::scale_shards::{LIMIT, kubectl_scale};

pub(super) const MEASUREMENT: Measurement = Measurement {
    name: "scaling_overhead",
    run: Run::OnSandbox(|context, table| run(context, table).boxed_local()),
};

/// The goal for the operator's overhead, in seconds.
const MAX_OVERHEAD_S: f64 = 2.0;
/// How long Valkey makes a newly started primary reject writes. It does not count as the operator's overhead.
const WRITABLE_DELAY: Duration = Duration::from_secs(2);

async fn run(context: &TestContext, table: &Table) -> Result<()> {
    let cluster = context.cluster(json!({ "shards": 3, "replicas": 1 })).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    for shards in [4, 3] {
        let overhead = measure_overhead(context, &cluster, shards).await?;
        let row = Row::new(format!("overhead of scaling an empty cluster to {shards} shards"), overhead);
        table.add(row.with_goal(Goal::AtMost(MAX_OVERHEAD_S)));
    }
    Ok(())
}

/// Scales an empty cluster and returns the operator's overhead: the time until the nodes report a healthy cluster
/// with `shards` shards, minus the unavoidable startup time of any new servers.
async fn measure_overhead(context: &TestContext, cluster: &Cluster, shards: u16) -> Result<Duration> {
    let known: Vec<SocketAddr> = cluster.addresses().await?.into_values().collect();
    let began = Instant::now();
    kubectl_scale(context, cluster, shards).await?;
    // When the operator's overhead starts to count: at once for a scale-in, otherwise once the new shard can
    // accept writes.
    let started = async {
        if shards < 4 {
            return Ok(began);
        }
        // The new shard has two servers.
        eventually("the new servers to answer", LIMIT, async || {
            let new: Vec<SocketAddr> =
                cluster.addresses().await?.into_values().filter(|a| !known.contains(a)).collect();
            let answered = cluster.check_nodes(&new).await?.answered().count();
            ensure!(answered == 2, "{answered} of 2 servers replied");
            Ok(Instant::now() + WRITABLE_DELAY)
        })
        .await
    };
    let healthy = async {
        cluster.wait_healthy(usize::from(shards), 1, LIMIT).await?;
        Ok::<_, anyhow::Error>(Instant::now())
    };
    let (started, healthy) = tokio::try_join!(started, healthy)?;
    cluster.ready(began, LIMIT).await?;
    Ok(healthy.saturating_duration_since(started))
}
