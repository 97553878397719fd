//! Removing `spec.balance` normally restores even slot counts. If a cache's data would not fit that way,
//! the operator must keep the balanced layout until the cache gets more memory.

use std::time::Instant;

use anyhow::{Result, ensure};
use futures::FutureExt;
use serde_json::json;
use valkey_cluster_operator::api::ValkeyCluster;

use super::round::LIMIT;
use crate::harness::context::TestContext;
use crate::harness::load::bulk_data::{BulkData, FillLevel, Values};
use crate::harness::load::test_data::count_keys;
use crate::scenarios::scaling::scale_shards::check_even_slots;
use crate::scenarios::scenario::Scenario;
use crate::scenarios::transfer::steps::patch;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "large tenants are balanced; without spec.balance the cache keeps its layout until it has more memory",
    run: |context| run(context).boxed_local(),
};

/// The number of tenants, each with its own hash tag. Each holds more data than a single migration should move.
const TENANTS: usize = 6;

async fn run(context: &TestContext) -> Result<()> {
    let spec = json!({
        "shards": 2, "replicas": 0, "resources": { "limits": { "memory": "128Mi" } },
        "config": { "maxmemory-policy": "allkeys-lru" }, "balance": { "by": "Memory", "windowSeconds": 10 },
    });
    let cluster = context.cluster(spec).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    let tenants = BulkData::of(Values::Strings(1000)).in_shard(&cluster, 0).await?.limit_hash_tags(TENANTS);
    let tenants = tenants.fill(&cluster, FillLevel::Bytes(50_000_000)).await?;
    let is_balanced = |cr: &ValkeyCluster| {
        let balance = cr.status.as_ref().and_then(|status| status.balance.as_ref());
        balance.is_some_and(|balance| balance.reached_at.is_some())
    };
    cluster.wait_for_status("the tenants to be balanced", LIMIT, is_balanced).await?;
    tenants.fill(&cluster, FillLevel::Bytes(95_000_000)).await?;
    let written = count_keys(&cluster).await?;

    patch(&cluster, json!({ "spec": { "balance": null } })).await?;
    let is_refused =
        |cr: &ValkeyCluster| cr.status.as_ref().is_some_and(|status| status.reason == "WouldNotFit");
    cluster.wait_for_status("the even layout to be refused", LIMIT, is_refused).await?;
    context.say(cluster.get().await?.status.unwrap_or_default().message);

    patch(&cluster, json!({ "spec": { "resources": { "limits": { "memory": "256Mi" } } } })).await?;
    cluster.ready(Instant::now(), LIMIT).await?;
    check_even_slots(&cluster, 2).await?;
    let keys = count_keys(&cluster).await?;
    ensure!(keys == written, "{keys} of {written} keys are left");
    Ok(())
}
