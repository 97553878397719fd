//! Tests that a deleted or killed primary or replica is replaced under write load.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use kube::ResourceExt;
use serde_json::json;

use crate::harness::context::TestContext;
use crate::harness::fault_guard::kill_server;
use crate::harness::load::outage_report;
use crate::harness::load::outage_report::LIMIT;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "a lost replica or primary is replaced and the cluster fully recovers",
    run: |context| run(context).boxed_local(),
};

/// The maximum delay between full recovery and the `Ready` condition.
const MAX_READY_DELAY: Duration = Duration::from_secs(1);

/// Why the sandbox is needed.
const SANDBOX_REASON: &str = "kills processes on workers";

/// Which member is lost, and how.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Loss {
    ReplicaDeleted,
    PrimaryDeleted,
    ReplicaKilled,
    PrimaryKilled,
}

async fn run(context: &TestContext) -> Result<()> {
    let cluster = context.cluster(json!({ "shards": 3, "replicas": 1 })).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    let mut failures = Vec::new();
    for loss in [Loss::ReplicaDeleted, Loss::PrimaryDeleted, Loss::ReplicaKilled, Loss::PrimaryKilled] {
        if let (Loss::ReplicaKilled | Loss::PrimaryKilled, Err(why)) =
            (loss, context.require_sandbox(SANDBOX_REASON))
        {
            context.skip_part(&format!("recovery from {loss:?}"), &why);
            continue;
        }
        // Continue after a failure: all failures are reported at the end.
        if let Err(error) = check_member_loss(context, &cluster, loss).await {
            failures.push(format!("{loss:?}: {error:#}"));
        }
        cluster.wait_healthy(3, 1, LIMIT).await.with_context(|| format!("after {loss:?}"))?;
    }
    ensure!(failures.is_empty(), "{}", failures.join("; "));
    Ok(())
}

/// Deletes or kills a member of shard 1 under write load, and checks the recovery.
async fn check_member_loss(context: &TestContext, cluster: &Cluster, loss: Loss) -> Result<()> {
    let primary = cluster.primary_of(1).await?;
    let name = match loss {
        Loss::PrimaryDeleted | Loss::PrimaryKilled => primary,
        Loss::ReplicaDeleted | Loss::ReplicaKilled => cluster.replica_of(1, &primary).await?,
    };
    let pods = cluster.pods().await?;
    let uid = pods.get(&name).and_then(ResourceExt::uid).context("the Pod disappeared before the fault")?;
    let report = outage_report::measure_fault(context, cluster, (3, 1), &format!("{loss:?}"), async |_| {
        match loss {
            Loss::ReplicaDeleted | Loss::PrimaryDeleted => cluster.delete_pod(&name).await?,
            Loss::ReplicaKilled | Loss::PrimaryKilled => kill_server(context, cluster, &name).await?,
        }
        eventually("the lost Pod to be gone", LIMIT, async || {
            let left = cluster.pods().await?;
            ensure!(left.values().all(|p| p.uid().as_deref() != Some(&uid)), "{name} is still there");
            Ok(())
        })
        .await
    })
    .await?;
    context.say(report.history.summary());
    let ready_delay = report.ready.saturating_sub(report.recovery_time);
    ensure!(
        ready_delay < context.bound(MAX_READY_DELAY),
        "Ready came {ready_delay:?} after the cluster recovered"
    );
    match loss {
        // Writes that a killed primary had not replicated are lost; their number is reported above.
        Loss::PrimaryKilled => Ok(()),
        Loss::ReplicaDeleted | Loss::PrimaryDeleted | Loss::ReplicaKilled => report.ensure_nothing_lost(),
    }
}
