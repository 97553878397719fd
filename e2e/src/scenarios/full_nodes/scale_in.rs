//! Scales in clusters whose nodes are full. Acceptable outcomes are that the data fits, that primary and
//! replicas evict the same excess keys, or that the change is rejected.

use anyhow::Result;
use valkey_cluster_operator::api::ValkeyCluster;

use super::trial::{CaseRun, spec_with_memory_limit, with_field, with_policy, would_not_fit};
use crate::harness::load::bulk_data::{BulkData, FillLevel, Values};
use crate::harness::load::test_data::count_keys;

/// Scales in under `volatile-lru` while no key has a time to live, so that none can be evicted.
pub(super) async fn without_ttl(trial: &CaseRun<'_>, version: &str) -> Result<()> {
    let spec = with_policy(&spec_with_memory_limit(2, 0, "128Mi"), "volatile-lru");
    let spec = with_field(&spec, "image", format!("docker.io/valkey/valkey:{version}"));
    let cluster = trial.cluster(spec.clone()).await?;
    BulkData::of(Values::Strings(10_000)).fill(&cluster, FillLevel::Percent(80)).await?;
    let before = count_keys(&cluster).await?;
    cluster.change(with_field(&spec, "shards", 1)).await?;
    trial.wait_for_refusal(&cluster).await?;
    cluster.change(spec).await?;
    trial.ensure_recovers_with_keys(&cluster, before).await
}

/// Removes one of three shards, when one of the remaining shards is nearly full and the other is empty.
/// There is enough room in total, but the full shard cannot take half of the migrated data. The change
/// must be rejected or use a layout that fits.
pub(super) async fn uneven_targets(trial: &CaseRun<'_>) -> Result<()> {
    let spec = spec_with_memory_limit(3, 0, "128Mi");
    let cluster = trial.cluster(spec.clone()).await?;
    for (shard, percent) in [(0, 90), (2, 50)] {
        let data = BulkData::of(Values::Strings(10_000)).in_shard(&cluster, shard).await?;
        data.fill(&cluster, FillLevel::Percent(percent)).await?;
    }
    let before = count_keys(&cluster).await?;
    cluster.change(with_field(&spec, "shards", 2)).await?;
    let is_decided =
        |cr: &ValkeyCluster| would_not_fit(cr) || cr.status.as_ref().is_some_and(|s| s.shards == 2);
    cluster.wait_for_status("the scale-in to be refused or done", trial.limit, is_decided).await?;
    if would_not_fit(&cluster.get().await?) {
        trial.record_measurement("refused");
        cluster.change(spec).await?;
    }
    trial.ensure_recovers_with_keys(&cluster, before).await
}

/// Scales a full cache in by one shard, to `shards`. Its `maxmemory` is below 64 MiB.
///
/// On Valkey 9.1.2, a slot migration's target never evicts incoming keys, and does not propagate its
/// evictions to its replicas.
pub(super) async fn full_cache(trial: &CaseRun<'_>, shards: u16) -> Result<()> {
    let spec = with_policy(&spec_with_memory_limit(shards + 1, 1, "96Mi"), "allkeys-lru");
    let cluster = trial.cluster(spec.clone()).await?;
    BulkData::of(Values::Strings(25_000)).fill(&cluster, FillLevel::Full).await?;
    let capacity = count_keys(&cluster).await? * i64::from(shards) / i64::from(shards + 1);
    cluster.change(with_field(&spec, "shards", shards)).await?;
    trial.ensure_cache_recovers(&cluster, capacity).await
}
