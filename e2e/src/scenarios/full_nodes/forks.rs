//! Tests full syncs: the fork must not get the primary `OOMKilled`, a replica that already has data can
//! resync, and failed syncs are reported.

use anyhow::{Result, ensure};
use valkey_cluster_operator::api::ValkeyCluster;

use super::trial::{CaseRun, spec_with_memory_limit, with_field, with_policy};
use crate::harness::load::bulk_data::{BulkData, FillLevel, Values};
use crate::harness::load::overwrites::Overwrites;
use crate::harness::load::test_data::count_keys;
use crate::harness::server::Server;
use crate::harness::wait::eventually;

/// Restarts an idle, non-evicting cluster at `maxmemory`. On Valkey 8.1 and 9.1, a forked child that
/// compresses values of 8 to 30 kB uses as much extra memory as the data itself.
pub(super) async fn restart_at_maxmemory(trial: &CaseRun<'_>) -> Result<()> {
    let spec = spec_with_memory_limit(1, 1, "128Mi");
    let cluster = trial.cluster(spec.clone()).await?;
    BulkData::of(Values::Strings(10_000)).fill(&cluster, FillLevel::Full).await?;
    let (before, former) = (count_keys(&cluster).await?, cluster.primary_of(0).await?);
    cluster.change(with_field(&spec, "restartedAt", "now")).await?;
    trial.ensure_recovers_with_keys(&cluster, before).await?;
    ensure!(cluster.primary_of(0).await? != former, "{former} was not replaced");
    Ok(())
}

/// Gives a full cache of small values its first replica. While the primary has forked for the sync, each
/// write makes the kernel copy one to three 4 kB pages (copy-on-write).
pub(super) async fn replica_for_busy_cache(trial: &CaseRun<'_>) -> Result<()> {
    let spec = with_policy(&spec_with_memory_limit(1, 0, "256Mi"), "allkeys-lru");
    let cluster = trial.cluster(spec.clone()).await?;
    let data = BulkData::of(Values::Strings(300)).fill(&cluster, FillLevel::Full).await?;
    let before = count_keys(&cluster).await?;
    let overwrites = Overwrites::start(&cluster, &data).await?;
    cluster.change(with_field(&spec, "replicas", 1)).await?;
    trial.wait_until_healthy(&cluster).await?;
    trial.record_measurement(format_args!("{} overwrites/s", overwrites.stop().await?));
    trial.ensure_cache_recovers(&cluster, before).await
}

/// Forces a second full sync of a replica that holds 100 MB, by disconnecting it and overflowing the
/// backlog before it can reconnect.
pub(super) async fn second_full_sync(trial: &CaseRun<'_>) -> Result<()> {
    // Writes twice `ARGV[1]` bytes, the backlog size, to a single key.
    const BURST: &str = "for _ = 1, ARGV[1] / 50000 do server.call('SET', KEYS[1], ('x'):rep(100000)) end";
    let cluster = trial.cluster(spec_with_memory_limit(1, 1, "256Mi")).await?;
    BulkData::of(Values::Strings(10_000)).fill(&cluster, FillLevel::Bytes(100_000_000)).await?;
    let before = count_keys(&cluster).await?;
    let mut primary = Server::primary(&cluster, 0).await?;
    let backlog = primary.setting("repl-backlog-size").await?;
    primary.call(&["MULTI"]).await?;
    primary.call(&["CLIENT", "KILL", "TYPE", "replica"]).await?;
    primary.call(&["EVAL", BURST, "1", "burst", &backlog]).await?;
    primary.call(&["EXEC"]).await?;
    trial.ensure_recovers_with_keys(&cluster, before + 1).await
}

/// Aborts every sync of a new replica until the status reports the failures, then lets the sync finish.
pub(super) async fn failing_sync(trial: &CaseRun<'_>) -> Result<()> {
    let spec = spec_with_memory_limit(1, 0, "128Mi");
    let cluster = trial.cluster(spec.clone()).await?;
    BulkData::of(Values::Strings(1000)).fill(&cluster, FillLevel::Bytes(3_000_000)).await?;
    let before = count_keys(&cluster).await?;
    let mut primary = Server::primary(&cluster, 0).await?;
    // At 10 ms per key, the sync takes 30 s.
    primary.call(&["CONFIG", "SET", "rdb-key-save-delay", "10000"]).await?;
    cluster.change(with_field(&spec, "replicas", 1)).await?;
    eventually("the condition Degraded with the reason SyncFails", trial.limit, async || {
        if primary.info(["rdb_bgsave_in_progress"]).await? == [1] {
            primary.call(&["CLIENT", "KILL", "TYPE", "replica"]).await?;
        }
        let cr = cluster.get().await?;
        ensure!(degraded_reason(&cr) == Some("SyncFails"), "the reason is {:?}", degraded_reason(&cr));
        Ok(())
    })
    .await?;
    let [forks] = primary.info(["total_forks"]).await?;
    trial.record_measurement(format_args!("reported after {forks} forks"));
    primary.call(&["CONFIG", "SET", "rdb-key-save-delay", "0"]).await?;
    // A running child process keeps the old delay, so restart the sync.
    primary.call(&["CLIENT", "KILL", "TYPE", "replica"]).await?;
    trial.ensure_recovers_with_keys(&cluster, before).await
}

fn degraded_reason(cr: &ValkeyCluster) -> Option<&str> {
    let degraded = cr.status.as_ref()?.conditions.iter().find(|condition| condition.type_ == "Degraded")?;
    Some(&degraded.reason)
}
