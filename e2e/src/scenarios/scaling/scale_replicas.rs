//! Changes the number of replicas of a running cluster under a write load.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::FutureExt;
use serde_json::json;

use crate::harness::context::TestContext;
use crate::harness::load::write_load::Load;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "adding and removing replicas neither loses nor interrupts writes",
    run: |context| run(context).boxed_local(),
};

/// Timeout for each wait.
const LIMIT: Duration = Duration::from_mins(2);
/// The maximum write gap. No failover is involved, so writes should never pause.
const MAX_WRITE_GAP: Duration = Duration::from_millis(500);

async fn run(context: &TestContext) -> Result<()> {
    let cluster = context.cluster(json!({ "shards": 3, "replicas": 1 })).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    let load = Load::start(context, &cluster).await?;
    for replicas in [2, 0, 1] {
        load.mark(&format!("replicas {replicas}"));
        let began = Instant::now();
        cluster.change(json!({ "shards": 3, "replicas": replicas })).await?;
        cluster.wait_healthy(3, replicas, LIMIT).await?;
        let ready = cluster.ready(began, LIMIT).await?;
        let pods = cluster.addresses().await?.len();
        ensure!(pods == 3 * (1 + replicas), "{pods} Pods for 3x{replicas}");
        context.say(format_args!("3x{replicas}: Ready after {:.1} s", ready.as_secs_f64()));
        load.wait_for_writes().await?;
    }
    let (report, _) = load.end(context, "3x1 to 3x2 to 3x0 to 3x1").await?;
    ensure!(report.lost() == 0, "acknowledged writes are lost: {}", report.summary());
    ensure!(
        report.longest_gap() < context.bound(MAX_WRITE_GAP),
        "the longest gap is {:?}",
        report.longest_gap()
    );
    Ok(())
}
