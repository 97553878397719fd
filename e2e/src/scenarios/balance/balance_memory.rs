//! Balances by memory when a few hash tags nearly fill one shard. In a second run, a client overwrites
//! the tagged keys at full speed while they migrate.

use anyhow::{Result, ensure};
use futures::FutureExt;
use serde_json::json;
use valkey_cluster_operator::model::balance::Measure;

use super::round::BalancedCluster;
use crate::harness::context::TestContext;
use crate::harness::load::bulk_data::{BulkData, FillLevel, Values};
use crate::harness::load::overwrites::Overwrites;
use crate::harness::load::test_data::count_keys;
use crate::harness::memory_watch::MemoryWatch;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "a few hash tags nearly fill a shard; one rebalancing round spreads the data, even under heavy writes",
    run: |context| run(context).boxed_local(),
};

/// The size of each half of the data. One half uses a few hash tags that all belong to shard 0, and the
/// other is spread over all slots. Together they fill shard 0 to 90 % of `maxmemory`.
const HALF_OF_DATA: FillLevel = FillLevel::Bytes(108_000_000);
/// The number of hash tags.
const TAGS: usize = 16;

async fn run(context: &TestContext) -> Result<()> {
    let (balanced, _) = create_nearly_full(context).await?;
    balanced.run_round().await?;
    balanced.check_settled().await?;
    balance_under_heavy_writes(context).await
}

/// Creates a cluster with a nearly full shard, and returns it with the tagged keys.
async fn create_nearly_full(context: &TestContext) -> Result<(BalancedCluster<'_>, BulkData)> {
    let balanced = BalancedCluster::new(context, Measure::Memory, json!({ "memory": "256Mi" })).await?;
    // Measure only once all data is there. A window that includes the fill underestimates the tagged slots.
    balanced.set(3, None).await?;
    let cluster = &balanced.cluster;
    BulkData::of(Values::Strings(1000)).fill(cluster, HALF_OF_DATA).await?;
    let tagged = BulkData::of(Values::Strings(4000)).in_shard(cluster, 0).await?.limit_hash_tags(TAGS);
    let tagged = tagged.fill(cluster, HALF_OF_DATA).await?;
    balanced.set(3, Some("Report")).await?;
    Ok((balanced, tagged))
}

/// Rebalances while a client overwrites keys at full speed. A node forks to migrate slots, and heavy writes
/// then add copy-on-write memory. Its *fork guard* prevents an OOM kill by pausing writes. So the longest time
/// without an acknowledged write is printed but not checked.
async fn balance_under_heavy_writes(context: &TestContext) -> Result<()> {
    let (balanced, tagged) = create_nearly_full(context).await?;
    let cluster = &balanced.cluster;
    let written = count_keys(cluster).await?;
    let writer = Overwrites::start(cluster, &tagged).await?;
    let mut memory = MemoryWatch::new(context, &cluster.namespace);
    memory.during(balanced.measure_round()).await?;
    let (rate, peak) = (writer.stop().await?, memory.peak_percent.unwrap_or(0));
    context
        .say(format_args!("{rate} overwrites per second; no Pod has used more than {peak} % of its limit"));
    let keys = count_keys(cluster).await?;
    ensure!(keys >= written, "{keys} of {written} keys are left");
    Ok(())
}
