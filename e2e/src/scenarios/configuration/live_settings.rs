//! Tests that settings are applied to running servers, and reverted when removed from the spec, without
//! replacing any Pods.
//!
//! Settings that the servers reject are reported immediately. Data stays within the Pods' effective
//! memory limit.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use k8s_openapi::api::core::v1::LimitRange;
use kube::api::{Api, PostParams};
use ledger::resp::{Connection, Reply};
use serde_json::json;
use valkey_cluster_operator::api::{ValkeyCluster, ValkeyClusterStatus};

use crate::harness::context::TestContext;
use crate::harness::load::test_data::write_keys;
use crate::harness::memory_watch::MemoryWatch;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::{DEFAULT_TIMEOUT, eventually};
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "spec.config is applied and reverted without replacing Pods; data stays within a LimitRange",
    run: |context| run(context).boxed_local(),
};

/// Timeout for each wait.
const LIMIT: Duration = Duration::from_mins(2);
/// Timeout for a changed setting to reach every server.
const APPLY_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for the status to report rejected settings.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);

async fn run(context: &TestContext) -> Result<()> {
    let cluster = context.cluster(json!({ "shards": 3, "replicas": 1 })).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    let uids = cluster.uids().await?;
    let desired = [("maxmemory-policy", "allkeys-lru"), ("cluster-node-timeout", "3000")];
    let mut before = BTreeMap::new();
    for (key, _) in desired {
        before.insert(key, setting_on_every_node(&cluster, key).await?);
    }
    let config: BTreeMap<&str, &str> = desired.into_iter().collect();
    let began = Instant::now();
    cluster.change(json!({ "shards": 3, "replicas": 1, "config": config })).await?;
    for (key, value) in desired {
        eventually(&format!("{key} {value} on every node"), context.bound(APPLY_TIMEOUT), async || {
            for (pod, actual) in setting_on_every_node(&cluster, key).await? {
                ensure!(actual == value, "the value on {pod} is {actual:?}");
            }
            Ok(())
        })
        .await?;
    }
    let took = began.elapsed();
    cluster.ready(began, LIMIT).await?;
    context.say(format_args!("two settings applied to six nodes after {:.2} s", took.as_secs_f64()));
    let began = Instant::now();
    cluster.change(json!({ "shards": 3, "replicas": 1, "config": {} })).await?;
    for (key, _) in desired {
        let original = before.get(key).cloned().unwrap_or_default();
        eventually(
            &format!("{key} to be reverted on every node"),
            context.bound(APPLY_TIMEOUT),
            async || {
                ensure!(
                    setting_on_every_node(&cluster, key).await? == original,
                    "the values are still {:?}",
                    setting_on_every_node(&cluster, key).await?
                );
                Ok(())
            },
        )
        .await?;
    }
    let took = began.elapsed();
    cluster.ready(began, LIMIT).await?;
    context.say(format_args!("both settings reverted after {:.2} s", took.as_secs_f64()));
    check_refused_settings(context, &cluster).await.context("settings that servers refuse")?;
    let began = Instant::now();
    let config = json!({ "notify-keyspace-events": "xE", "io-threads": "2", "databases": "4" });
    cluster.change(json!({ "shards": 3, "replicas": 1, "config": config })).await?;
    for (key, value) in [("notify-keyspace-events", "xE"), ("io-threads", "2")] {
        eventually(&format!("{key} {value} on every node"), context.bound(APPLY_TIMEOUT), async || {
            let actual = setting_on_every_node(&cluster, key).await?;
            ensure!(actual.values().all(|v| v == value), "{actual:?}");
            Ok(())
        })
        .await?;
    }
    cluster.ready(began, LIMIT).await?;
    ensure!(cluster.uids().await? == uids, "Pods were replaced");
    check_limit_range(context).await.context("a memory limit from a LimitRange")
}

/// Checks that all rejected settings are reported within seconds, with the servers' error messages, and
/// that the cluster stays Ready.
async fn check_refused_settings(context: &TestContext, cluster: &Cluster) -> Result<()> {
    let config = json!({ "notify-keyspace-events": "xe", "maxmemory-policy": "lru", "maxmemory": "100Mi", "hz": "abc",
        "no-such-thing": "1" });
    cluster.change(json!({ "shards": 3, "replicas": 1, "config": config })).await?;
    let expected_messages =
        ["must be one of the following", "use 100mb", "hz \"abc\"", "no setting \"no-such-thing\""];
    let took = cluster
        .wait_for_status("all refused settings in the status", context.bound(REPORT_TIMEOUT), |cr| {
            let status = cr.status.clone().unwrap_or_default();
            let ready = status.conditions.iter().any(|c| c.type_ == "Ready" && c.status == "True");
            ready
                && status.reason == "SettingRefused"
                && expected_messages.iter().all(|w| status.message.contains(w))
        })
        .await?;
    context.say(format_args!("four refused settings reported after {:.2} s", took.as_secs_f64()));
    Ok(())
}

/// Tests a `LimitRange` that gives the Pods a limit that is not in the spec: writes fail with an
/// error, and no process is killed.
async fn check_limit_range(context: &TestContext) -> Result<()> {
    let namespace = context.namespace().await?;
    let range: LimitRange = serde_json::from_value(
        json!({ "metadata": { "name": "defaults" }, "spec": { "limits": [
        { "type": "Container", "default": { "memory": "64Mi" }, "defaultRequest": { "memory": "32Mi" } }] } }),
    )?;
    Api::<LimitRange>::namespaced(context.client.clone(), &namespace)
        .create(&PostParams::default(), &range)
        .await?;
    // Watch for OOM kills directly. Comparing Pod UIDs would not work, because a replica that falls
    // behind is also replaced.
    MemoryWatch::new(context, &namespace).during(overfill(context, &namespace)).await
}

/// Checks that `maxmemory` is 65% of the 64 MiB limit, and that writes beyond it are rejected and reported.
async fn overfill(context: &TestContext, namespace: &str) -> Result<()> {
    let cluster = context.apply(namespace, "demo", json!({ "shards": 1, "replicas": 1 })).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    let expected = ((64_u64 << 20) * 65 / 100).to_string();
    let maxmemory = setting_on_every_node(&cluster, "maxmemory").await?;
    ensure!(maxmemory.values().all(|v| *v == expected), "maxmemory is {maxmemory:?} and not {expected}");
    let error =
        write_keys(context, &cluster, 8_000, 10_000).await.err().context("80 MB should not fit in 64 MiB")?;
    ensure!(format!("{error:#}").contains("OOM command not allowed"), "{error:#}");
    // The operator checks an idle cluster only every 30 s, so change the spec to make it check now.
    cluster
        .change(json!({ "shards": 1, "replicas": 1, "podMetadata": { "labels": { "scenario": "live" } } }))
        .await?;
    let is_memory_full = |cr: &ValkeyCluster| {
        let reports_full =
            |s: &ValkeyClusterStatus| s.reason == "MemoryFull" && s.message.contains("(41.5 MiB)");
        cr.status.as_ref().is_some_and(reports_full)
    };
    cluster.wait_for_status("the status to say that memory is full", LIMIT, is_memory_full).await?;
    context.say(format_args!("64 MiB LimitRange: maxmemory {expected}, writes refused and reported"));
    Ok(())
}

/// Returns the value of a setting on every node.
async fn setting_on_every_node(cluster: &Cluster, key: &str) -> Result<BTreeMap<String, String>> {
    let access = cluster.access().await?;
    let mut values = BTreeMap::new();
    for (pod, addr) in cluster.addresses().await? {
        let mut node = Connection::open(&access, addr, DEFAULT_TIMEOUT).await?;
        let reply = node.call(&["CONFIG", "GET", key], DEFAULT_TIMEOUT).await?;
        let value = reply.items().and_then(|items| items.get(1)).and_then(Reply::text).unwrap_or_default();
        values.insert(pod, value.to_owned());
    }
    Ok(values)
}
