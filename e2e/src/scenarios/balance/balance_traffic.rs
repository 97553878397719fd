//! Balances by traffic. Checks that a single hot key or short bursts move no slots, and that hot hash
//! tags cause one round of rebalancing. Then checks that the load stays balanced when scaling, and that
//! removing `spec.balance` restores even slot counts.

use anyhow::{Result, ensure};
use futures::FutureExt;
use serde_json::json;
use tokio::time::sleep;
use valkey_cluster_operator::model::balance::Measure;

use super::round::{BalancedCluster, HOT_TAGS, LIMIT, WINDOW, condition};
use crate::harness::context::{Suite, TestContext};
use crate::harness::load::skewed_load::{Requests, Skew, SkewedLoad};
use crate::harness::operator::operator_metrics::pages_by_pod;
use crate::harness::server::Server;
use crate::harness::wait::eventually;
use crate::scenarios::plugin::program::Plugin;
use crate::scenarios::scaling::scale_shards::check_even_slots;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "a hot key is only reported; hot hash tags are rebalanced once, and removing spec.balance reverts that",
    run: |context| run(context).boxed_local(),
};

const HOT_SLOT: u16 = 7777;
const HOT_KEY: Skew = Skew { slots: &[HOT_SLOT], percent: 90 };
const EVEN_LOAD: Skew = Skew { slots: &[], percent: 0 };

async fn run(context: &TestContext) -> Result<()> {
    let sandbox = context.require_sandbox("reads the metrics of the operator's Pods")?;
    let balanced = BalancedCluster::new(context, Measure::Traffic, json!({ "memory": "256Mi" })).await?;
    let plugin = Plugin::new(context, sandbox, &balanced.cluster.namespace).await?;
    let client = SkewedLoad::start(&balanced.cluster, Requests::Values, HOT_KEY);
    balanced.set(3, Some("Automatic")).await?;
    check_hot_key_reported(&balanced, &plugin).await?;
    if context.suite == Suite::Full {
        check_bursts_ignored(&balanced, &client).await?;
    }
    balanced.set(3, Some("Report")).await?;
    client.set(HOT_TAGS);
    balanced.wait_for_unbalanced("ReportOnly").await?;
    context.say(plugin.run(&["top", "demo", "--slots"])?);
    balanced.run_round().await?;
    balanced.check_settled().await?;
    if context.suite == Suite::Full {
        for shards in [4, 2, 3] {
            context.say(plugin.run(&["plan", "demo", "--set", &format!("shards={shards}")])?);
            balanced.set(shards, Some("Automatic")).await?;
            balanced.check_balanced(&format!("with {shards} shards")).await?;
        }
    }
    check_balance_removal(&balanced).await
}

async fn check_hot_key_reported(balanced: &BalancedCluster<'_>, plugin: &Plugin) -> Result<()> {
    let message = balanced.wait_for_unbalanced("HotSlot").await?;
    ensure!(message.contains(&format!("slot {HOT_SLOT} ")), "{message}");
    let namespace = &balanced.cluster.namespace;
    let cluster_labels = format!(r#"valkey_cluster="demo",valkey_namespace="{namespace}""#);
    let labels = format!(r#"{{cluster="demo",namespace="{namespace}",{cluster_labels}}}"#);
    let series = format!("valkey_operator_hottest_slot{labels} {HOT_SLOT}");
    // The series is published before the status, but can be missing again if the operator's next
    // observation of the cluster failed. So retry.
    eventually("the hottest slot in the metrics", LIMIT, async || {
        let pages = pages_by_pod(balanced.context, "/metrics").await?;
        let exporting_pods = pages.values().filter(|page| page.lines().any(|line| line == series)).count();
        ensure!(exporting_pods == 1, "{exporting_pods} operator Pods export {series}");
        Ok(())
    })
    .await?;
    let output = plugin.run(&["top", "demo", "--slots"])?;
    ensure!(output.contains(&HOT_SLOT.to_string()), "{output}");
    Ok(())
}

/// Checks that bursts on the hot tags, lasting a third of each measurement window, move no slots.
async fn check_bursts_ignored(balanced: &BalancedCluster<'_>, client: &SkewedLoad) -> Result<()> {
    client.set(EVEN_LOAD);
    balanced
        .cluster
        .wait_for_status("an even load", LIMIT, |cr| condition(cr, "Unbalanced").is_none())
        .await?;
    let before = balanced.cluster.get().await?.status;
    for _ in 0..5 {
        client.set(HOT_TAGS);
        sleep(WINDOW / 3).await;
        client.set(EVEN_LOAD);
        sleep(WINDOW * 2 / 3).await;
    }
    let now = balanced.cluster.get().await?.status;
    ensure!(
        now == before && now.as_ref().is_some_and(|s| s.balance.is_none()),
        "bursts changed the status: {}",
        json!(now)
    );
    Ok(())
}

/// Checks that removing `spec.balance` restores even slot counts and disables slot statistics.
async fn check_balance_removal(balanced: &BalancedCluster<'_>) -> Result<()> {
    let cluster = &balanced.cluster;
    balanced.set(3, None).await?;
    check_even_slots(cluster, 3).await?;
    eventually("slot statistics to be disabled", LIMIT, async || {
        for (pod, at) in cluster.addresses().await? {
            let value = Server::at(cluster, at).await?.setting("cluster-slot-stats-enabled").await?;
            ensure!(value == "no", "the setting is {value} on {pod}");
        }
        Ok(())
    })
    .await
}
