//! Tests server failures during a control plane outage. Repairs that do not need the API server happen
//! immediately, and the rest once it is back.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use kube::ResourceExt;
use sandbox::Sandbox;
use serde_json::json;
use valkey_cluster_operator::model::node_timeout::NODE_TIMEOUT_MS;
use valkey_cluster_operator::resources::labels;

use crate::harness::context::Suite;
use crate::harness::context::TestContext;
use crate::harness::fault_guard::{kill_operator, kill_server, running_server, suspend_component};
use crate::harness::load::outage_report::{self, LIMIT, median, wait_for_new_primary};
use crate::harness::load::write_load::Load;
use crate::harness::operator::operator_install;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "failovers proceed while the API server hangs, etcd is slow, or the operator is down",
    run: |context| run(context).boxed_local(),
};

/// The maximum write gap, the same as for any crash.
const MAX_WRITE_GAP: Duration = Duration::from_millis(250);
/// The maximum write gap if the standby operator has to promote the replica. The standby first gives the leader 0.3
/// s to promote it.
const MAX_STANDBY_GAP: Duration = Duration::from_millis(700);
/// The maximum write gap with Valkey's own election, which starts after the idle ping interval and the node timeout.
const MAX_ELECTION_GAP: Duration = Duration::from_millis(NODE_TIMEOUT_MS as u64 * 3 / 2 + 3000);
/// How long to wait for the Lease to expire before killing servers.
const LEASE_EXPIRY: Duration = Duration::from_secs(14);
/// The pause after killing each primary during the API server outage.
const KILL_INTERVAL: Duration = Duration::from_secs(3);
/// How long etcd is suspended, and how long it runs in between.
const ETCD_STALL: Duration = Duration::from_millis(700);
/// The number of times that etcd is suspended.
const ETCD_STALL_COUNT: usize = 20;

async fn run(context: &TestContext) -> Result<()> {
    let sandbox = context.require_sandbox("stops parts of the control plane")?;
    let cluster = context.cluster(json!({ "shards": 3, "replicas": 1 })).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    api_server_outage(context, sandbox, &cluster).await.context("the API server hangs")?;
    kill_leader_and_primary(context, &cluster).await.context("the operator leader dies, too")?;
    if context.suite == Suite::Ci {
        return Ok(());
    }
    slow_etcd(context, sandbox, &cluster).await.context("etcd is slow")?;
    no_operator(context, &cluster).await.context("the operator is down")
}

/// Kills two primaries, one after another, while the API server hangs and the lease has expired.
async fn api_server_outage(context: &TestContext, sandbox: &Sandbox, cluster: &Cluster) -> Result<()> {
    let outage = match context.suite {
        Suite::Ci => Duration::from_secs(30),
        Suite::Full => Duration::from_mins(2),
    };
    let (mut names, mut servers) = (Vec::new(), Vec::new());
    for shard in 0..2 {
        let name = cluster.primary_of(shard).await?;
        servers.push(running_server(context, cluster, &name).await?);
        names.push(name);
    }
    let report =
        outage_report::measure_fault(context, cluster, (3, 1), "API server outage", async |load: &Load| {
            let hung = suspend_component(sandbox, "kube-apiserver")?;
            tokio::time::sleep(LEASE_EXPIRY).await;
            for server in &servers {
                load.mark("death");
                sandbox.signal_running(server, nix::sys::signal::Signal::SIGKILL)?;
                tokio::time::sleep(KILL_INTERVAL).await;
            }
            load.wait_for_writes().await.context("without the API server")?;
            tokio::time::sleep(outage.saturating_sub(LEASE_EXPIRY + 2 * KILL_INTERVAL)).await;
            hung.repair()?;
            for (shard, former) in (0..).zip(&names) {
                wait_for_role_label(cluster, shard, &wait_for_new_primary(cluster, shard, former).await?)
                    .await?;
            }
            Ok(())
        })
        .await?;
    let gap = report.gap();
    ensure!(gap <= context.bound(MAX_WRITE_GAP), "writes stalled for {gap:?}");
    Ok(())
}

/// Waits until the Pod `primary` has the primary role label, which the operator can only set through the API server.
async fn wait_for_role_label(cluster: &Cluster, shard: u16, primary: &str) -> Result<()> {
    eventually("the new primary to be recorded", LIMIT, async || {
        let pods = cluster.pods().await?;
        let role = pods.get(primary).and_then(|p| p.labels().get(labels::ROLE));
        ensure!(
            role.is_some_and(|r| r == labels::PRIMARY),
            "{primary} is the primary of shard {shard}, but its role label is {role:?}"
        );
        Ok(())
    })
    .await
}

/// Kills a primary and deletes a replica while every write to etcd takes most of a second.
async fn slow_etcd(context: &TestContext, sandbox: &Sandbox, cluster: &Cluster) -> Result<()> {
    let primary = cluster.primary_of(0).await?;
    let replica = cluster.replica_of(1, &cluster.primary_of(1).await?).await?;
    let report = outage_report::measure_fault(context, cluster, (3, 1), "etcd is slow", async |_| {
        for stall in 0..ETCD_STALL_COUNT {
            let hung = suspend_component(sandbox, "etcd")?;
            tokio::time::sleep(ETCD_STALL).await;
            hung.repair()?;
            tokio::time::sleep(ETCD_STALL).await;
            match stall {
                3 => kill_server(context, cluster, &primary).await?,
                6 => cluster.delete_pod(&replica).await?,
                _ => {}
            }
        }
        Ok(())
    })
    .await?;
    let gap = report.gap();
    ensure!(gap <= context.bound(MAX_WRITE_GAP), "writes stalled for {gap:?}");
    Ok(())
}

/// Kills the operator leader and a primary at the same time. The standby sees the failure and acts
/// without waiting for the Lease.
async fn kill_leader_and_primary(context: &TestContext, cluster: &Cluster) -> Result<()> {
    let mut gaps = Vec::new();
    for round in 0..context.times(1, 5) {
        let shard = u16::try_from(round % 3)?;
        let name = cluster.primary_of(shard).await?;
        let leader = eventually("an operator leader", LIMIT, async || {
            operator_install::leader_pod(&context.client).await
        })
        .await?;
        let report = outage_report::measure_fault(
            context,
            cluster,
            (3, 1),
            "the operator leader killed with a primary",
            async |_| {
                kill_operator(context, &leader).await?;
                kill_server(context, cluster, &name).await?;
                wait_for_new_primary(cluster, shard, &name).await?;
                Ok(())
            },
        )
        .await?;
        gaps.push(report.gap());
        operator_install::scale_operator(&context.client, 2).await?;
    }
    let gap = median(gaps);
    ensure!(gap <= context.bound(MAX_STANDBY_GAP), "writes stalled for {gap:?}");
    Ok(())
}

/// Kills a primary while the operator is down. Valkey elects a new primary, and the operator finishes
/// the repair when it returns.
async fn no_operator(context: &TestContext, cluster: &Cluster) -> Result<()> {
    let name = cluster.primary_of(2).await?;
    operator_install::scale_operator(&context.client, 0).await?;
    let result =
        outage_report::measure_fault(context, cluster, (3, 1), "no operator", async |load: &Load| {
            kill_server(context, cluster, &name).await?;
            wait_for_new_primary(cluster, 2, &name).await?;
            load.wait_for_writes().await.context("without an operator")?;
            operator_install::scale_operator(&context.client, 2).await
        })
        .await;
    // Restore two operators for the next scenario, whatever the result.
    operator_install::scale_operator(&context.client, 2).await?;
    let gap = result?.gap();
    ensure!(gap <= context.bound(MAX_ELECTION_GAP), "writes stalled for {gap:?}");
    Ok(())
}
