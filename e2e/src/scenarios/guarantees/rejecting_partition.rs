//! A firewall on the primary's worker answers with TCP resets, so a running primary looks like one
//! that has crashed.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;

use super::subject::SafeCluster;
use crate::harness::backup_storage::BackupStorage;
use crate::harness::context::TestContext;
use crate::harness::fault_guard::{cordon_worker, reject_valkey_ports};
use crate::harness::wait::eventually;
use crate::scenarios::failures::workers::leader_worker;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "with Safe, a replica takes over from a primary behind a rejecting firewall: one writer, no confirmed write lost",
    run: |context| run(context).boxed_local(),
};

/// Timeout for the first write on the promoted replica, which is expected within about 10 s.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(12);
/// How long the firewall stays up after the failover, to reveal any second writer.
const WATCH_DURATION: Duration = Duration::from_secs(10);

async fn run(context: &TestContext) -> Result<()> {
    let sandbox = context.require_sandbox("changes the firewall of a worker")?;
    let namespace = context.namespace().await?;
    let bucket = BackupStorage::bucket(context, &namespace).await?;
    // Keep the members off the worker of the operator's leader. If the leader shared the primary's worker, it could
    // still reach the primary despite the firewall, and would not start a failover.
    let cordon = cordon_worker(context, &leader_worker(context).await?).await?;
    let mut safe_cluster = SafeCluster::apply(context, &namespace, &bucket, (1, 1)).await?;
    safe_cluster.start_writers(context, sandbox).await?;
    cordon.repair()?;

    let primary = safe_cluster.cluster.primary_of(0).await?;
    let replica = safe_cluster.cluster.replica_of(0, &primary).await?;
    let workers = safe_cluster.cluster.workers().await?;
    let worker = workers.get(&primary).context("the primary has no worker")?;
    ensure!(workers.get(&replica) != Some(worker), "both members are on {worker}");
    let writers = safe_cluster.writers.first().context("there are no clients")?;

    let began = Instant::now();
    let firewall = reject_valkey_ports(sandbox, worker)?;
    let first_write =
        async || writers.history().first_write_on(&replica).context("the replica has accepted no writes");
    let first_write_at =
        eventually("the replica to take over", context.bound(FAILOVER_TIMEOUT), first_write).await?;
    tokio::time::sleep(WATCH_DURATION).await;
    firewall.repair()?;

    safe_cluster.wait_for_recovery(context).await?;
    let verdict = safe_cluster.verify().await?;
    let took = first_write_at.saturating_duration_since(began).as_secs_f64();
    context.say(format_args!("the replica took over after {took:.1} s; {}", verdict.counts));
    ensure!(verdict.violations.is_empty(), "{}", verdict.violations.join("; "));
    Ok(())
}
