//! Balances by CPU while the members are at their CPU limit, and prints the throughput before and after
//! rebalancing. The client sends half of its requests to six hot slots, all in one shard.

use anyhow::Result;
use futures::FutureExt;
use serde_json::json;
use valkey_cluster_operator::model::balance::Measure;

use super::round::{BalancedCluster, HOT_TAGS, WINDOW};
use crate::harness::context::TestContext;
use crate::harness::load::skewed_load::{Requests, SkewedLoad};
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "six hash tags use half of the CPU time; one rebalancing round spreads the load and raises throughput",
    run: |context| run(context).boxed_local(),
};

async fn run(context: &TestContext) -> Result<()> {
    let balanced =
        BalancedCluster::new(context, Measure::Cpu, json!({ "cpu": "250m", "memory": "256Mi" })).await?;
    let client = SkewedLoad::start(&balanced.cluster, Requests::Scripts, HOT_TAGS);
    balanced.wait_for_unbalanced("ReportOnly").await?;
    let before = client.rate(WINDOW).await?;
    balanced.run_round().await?;
    let after = client.rate(WINDOW).await?;
    context.say(format_args!(
        "{before:.0} requests per second before, {after:.0} after: {:.2} times",
        after / before
    ));
    balanced.check_settled().await
}
