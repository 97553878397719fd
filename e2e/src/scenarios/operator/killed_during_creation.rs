//! Kills and immediately restarts the operator at random points during cluster creation, which must
//! still complete.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use serde_json::json;

use crate::harness::context::TestContext;
use crate::harness::operator::operator_process::{RestartingOperator, with_killable_operator};
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "cluster creation completes when the operator is killed at random points",
    run: |context| run(context).boxed_local(),
};

/// The period over which the kills are spread. Creating a cluster takes about half as long.
const KILL_WINDOW: Duration = Duration::from_secs(9);
/// Number of kills during one creation.
const KILLS: usize = 3;
/// Timeout for each wait.
const LIMIT: Duration = Duration::from_mins(2);

async fn run(context: &TestContext) -> Result<()> {
    let why = "runs and kills a local operator process in the cluster's network";
    with_killable_operator(context, why, async |operator| create_clusters(context, operator).await).await
}

async fn create_clusters(context: &TestContext, operator: &mut RestartingOperator<'_>) -> Result<()> {
    for round in 0..context.times(1, 20) {
        let cluster = context.cluster(json!({ "shards": 3, "replicas": 1 })).await?;
        let kill_summary = operator.kill_repeatedly(KILLS, KILL_WINDOW).await?;
        let ready = cluster.ready(cluster.applied, LIMIT).await.with_context(|| kill_summary.clone())?;
        cluster.wait_healthy(3, 1, LIMIT).await.with_context(|| kill_summary.clone())?;
        let pods = cluster.pods().await?.len();
        ensure!(pods == 6, "{pods} Pods, {kill_summary}");
        context.say(format_args!("round {round}: {kill_summary}, Ready after {:.1} s", ready.as_secs_f64()));
        // Start the next round with an operator that has nothing to do.
        context.clean().await?;
    }
    Ok(())
}
