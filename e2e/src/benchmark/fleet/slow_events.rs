//! Measures how quickly the operator reacts to a change while the API server is slow to accept Kubernetes
//! Events.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::FutureExt as _;
use k8s_openapi::api::core::v1::Pod;
use simulation::api_server::controller::{cluster, worker};
use simulation::api_server::{ApiServer, Fault};
use tokio::time::sleep;

use super::operator_process::OperatorProcess;
use crate::benchmark::measurement::{Measurement, Run};
use crate::benchmark::table::{Figure, Goal, Row, Table};
use crate::harness::load::outage_report::median;

pub(in crate::benchmark) const MEASUREMENT: Measurement = Measurement {
    name: "slow_events",
    run: Run::WithProgram(|program, table| run(program, table).boxed_local()),
};

/// Latency injected into each event write.
const EVENT_LATENCY: Duration = Duration::from_secs(10);
/// Number of samples per median.
const SAMPLES: usize = 9;
/// Delay before each change, so that reconciliation of the previous change can finish.
const SETTLE_TIME: Duration = Duration::from_millis(300);
/// Timeout for one step.
const STEP_TIMEOUT: Duration = Duration::from_mins(1);

async fn run(program: &Path, table: &Table) -> Result<()> {
    let baseline = milliseconds_to_next_step(program, Duration::ZERO).await?;
    let delayed = milliseconds_to_next_step(program, EVENT_LATENCY).await?;
    let row = Row::new("next step while events take 10 s to write", delayed);
    table.add(row.against("events without delay", baseline).with_goal(Goal::RatioAtMost(1.5)));
    Ok(())
}

/// Adds shards one at a time and returns the median time until a new shard's first Pod exists. Each Pod
/// creation emits an event.
async fn milliseconds_to_next_step(program: &Path, delay: Duration) -> Result<Figure> {
    let api = ApiServer::default();
    api.use_real_timestamps();
    api.put(&worker("w1"));
    api.fault(move |call| (call.resource == "events" && call.verb != "list").then_some(Fault::Delay(delay)));
    let operator = OperatorProcess::start(program, &api).await?;
    let (mut resource, mut times) = (cluster("ns", "c"), Vec::new());
    for _ in 0..=SAMPLES {
        let new_pod = format!("valkey-c-{}-0", resource.spec.shards);
        resource.spec.shards += 1;
        sleep(SETTLE_TIME).await;
        api.put(&resource);
        let began = Instant::now();
        while api.value::<Pod>("ns", &new_pod).is_none() {
            ensure!(began.elapsed() < STEP_TIMEOUT, "{new_pod} was not created:\n{}", operator.log_tail());
            sleep(Duration::from_millis(1)).await;
        }
        times.push(began.elapsed());
    }
    // Drop the first sample, which includes creating the cluster.
    Ok(Figure::new(median(times.split_off(1)).as_secs_f64() * 1000.0, "ms"))
}
