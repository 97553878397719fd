//! Gives a full, busy cache more memory. Its Pods are resized in place, and replaced only where Kubernetes cannot
//! do that. Each function in `ALL_CASES` is one test case.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use k8s_openapi::api::core::v1::Node;
use kube::Api;
use kube::api::PostParams;
use kubectl_valkey::forecast::Forecast;
use serde_json::json;
use valkey_cluster_operator::model::quantity::parse_whole_units;

use super::cases::{FnCase, fn_case, run_selected};
use super::changes_when_full::start_write_checker;
use super::trial::{CaseRun, spec_with_memory_limit, with_field, with_policy};
use crate::harness::context::Suite::{Ci, Full};
use crate::harness::load::bulk_data::{BulkData, FillLevel, Values};
use crate::harness::load::overwrites::Overwrites;
use crate::harness::load::test_data::count_keys;
use crate::harness::operator::operator_process::with_killable_operator;
use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::clients::changes::{patch, wait_until_settled};
use crate::scenarios::plugin::program::Plugin;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "a full cache is resized in place without forking or losing keys, with a rolling update as the fallback",
    run: |context| run_selected(context, &ALL_CASES).boxed_local(),
};

const ALL_CASES: [FnCase; 3] = [
    fn_case("as-planned", Ci, |t| resize_matches_plan(t).boxed_local()),
    fn_case("operator-killed", Full, |t| operator_killed(t).boxed_local()),
    fn_case("full-worker", Full, |t| full_worker(t).boxed_local()),
];

/// The expected `maxmemory` after the resize, in bytes: 65% of the new 1Gi limit.
const NEW_MAXMEMORY: u64 = 697_932_185;
/// How much of a worker's allocatable memory the filler Pod of `reserve_memory` leaves to other Pods, in bytes. It
/// is enough for the worker's current Pods, but not for resizing them.
const UNRESERVED_BYTES: u64 = 1200 << 20;

/// Checks that all Pods are resized in place (or replaced, before Kubernetes 1.33), and that
/// `kubectl valkey plan` predicts this.
async fn resize_matches_plan(trial: &CaseRun<'_>) -> Result<()> {
    let context = trial.context;
    let plugin = Plugin::new(context, context.require_sandbox("runs the plugin")?, &trial.namespace).await?;
    let (cluster, data) = create_full_cache(trial).await?;
    let plan = plugin.run(&["plan", "demo", "--set", "resources.limits.memory=1Gi", "-o", "json"])?;
    let plan: Forecast = serde_json::from_str(&plan)?;
    let can_resize =
        context.client.apiserver_version().await?.minor.trim_end_matches('+').parse::<u32>()? >= 33;
    let expected = if can_resize { (6, 0) } else { (0, 6) };
    ensure!((plan.resized, plan.replaced) == expected && !plan.drops_keys, "unexpected plan: {plan:?}");
    raise_memory_limit(trial, &cluster, &data, plan.replaced, async || Ok(())).await
}

/// Checks that no Pod is replaced although the operator is killed three times during the resize.
async fn operator_killed(trial: &CaseRun<'_>) -> Result<()> {
    with_killable_operator(
        trial.context,
        "kills an operator that runs outside Kubernetes",
        async |operator| {
            let (cluster, data) = create_full_cache(trial).await?;
            let kill = async || {
                operator
                    .kill_repeatedly(3, Duration::from_secs(2))
                    .await
                    .map(|kill_times| trial.record_measurement(kill_times))
            };
            raise_memory_limit(trial, &cluster, &data, 0, kill).await
        },
    )
    .await
}

/// Checks that when one worker has no room for the resize, only the Pods on that worker are replaced.
async fn full_worker(trial: &CaseRun<'_>) -> Result<()> {
    let (cluster, data) = create_full_cache(trial).await?;
    let workers = cluster.workers().await?;
    let worker = workers.values().next().context("no Pod has a worker")?;
    reserve_memory(trial, &cluster, worker, UNRESERVED_BYTES).await?;
    let unresizable = workers.values().filter(|other| *other == worker).count();
    raise_memory_limit(trial, &cluster, &data, unresizable, async || Ok(())).await
}

/// Creates a nearly full cache. It sets `purgeKeysOnRebalance`, so a resize that is mistaken for a
/// rolling update would delete all keys.
async fn create_full_cache(trial: &CaseRun<'_>) -> Result<(Cluster, BulkData)> {
    let spec = with_policy(&spec_with_memory_limit(3, 1, "256Mi"), "allkeys-lru");
    let cluster = trial.cluster(with_field(&spec, "purgeKeysOnRebalance", true)).await?;
    // At exactly `maxmemory`, the test clients' buffers would cause evictions.
    let data = BulkData::of(Values::Strings(12_000)).fill(&cluster, FillLevel::Percent(95)).await?;
    Ok((cluster, data))
}

/// Raises the memory limit to 1Gi under load, and runs `meanwhile` right after the request. Checks that no key
/// or write is lost, and that exactly `replaced` Pods are replaced.
async fn raise_memory_limit(
    trial: &CaseRun<'_>,
    cluster: &Cluster,
    data: &BulkData,
    replaced: usize,
    meanwhile: impl AsyncFnOnce() -> Result<()>,
) -> Result<()> {
    let (pods, keys, forks) =
        (cluster.uids().await?, count_keys(cluster).await?, count_forks(cluster).await?);
    let checker = start_write_checker(trial, cluster).await?;
    let overwrites = Overwrites::start(cluster, data).await?;
    let began = Instant::now();
    patch(cluster, json!({ "resources": { "limits": { "memory": "1Gi" } } })).await?;
    meanwhile().await?;
    trial.record_measurement(format_args!("Ready after {:.1?}", cluster.ready(began, trial.limit).await?));
    overwrites.stop().await?;
    let report = checker.stop().await?;
    trial.record_measurement(format_args!("longest gap {} ms", report.longest_gap().as_millis()));
    ensure!(report.lost() == 0, "acknowledged writes were lost: {}", report.summary());

    wait_until_settled(cluster).await?;
    let removed_uids: BTreeSet<String> = &pods - &cluster.uids().await?;
    ensure!(
        removed_uids.len() == replaced,
        "{} Pods were replaced instead of {replaced}",
        removed_uids.len()
    );
    for pod in cluster.addresses().await?.into_keys() {
        let memory_info = Server::of_pod(cluster, &pod).await?.info(["maxmemory", "evicted_keys"]).await?;
        ensure!(
            memory_info == [NEW_MAXMEMORY, 0],
            "{pod} has unexpected maxmemory or evicted_keys: {memory_info:?}"
        );
    }
    let left = count_keys(cluster).await?;
    ensure!(left >= keys, "{left} of {keys} keys are left");
    if replaced == 0 {
        ensure!(count_forks(cluster).await? == forks, "a node has forked");
        return Ok(());
    }
    let events = ["get", "events", "-n", &trial.namespace, "--field-selector=reason=ResizeFailed"];
    let failure_message =
        trial.context.kubectl(&[&events[..], &["-o=jsonpath={.items[0].message}"]].concat()).await?;
    trial.record_measurement(failure_message);
    Ok(())
}

async fn count_forks(cluster: &Cluster) -> Result<u64> {
    let mut total = 0;
    for pod in cluster.addresses().await?.into_keys() {
        let [forks] = Server::of_pod(cluster, &pod).await?.info(["total_forks"]).await?;
        total += forks;
    }
    Ok(total)
}

/// Starts an idle Pod that requests all of the worker's memory but `unreserved` bytes.
pub(super) async fn reserve_memory(
    trial: &CaseRun<'_>,
    cluster: &Cluster,
    worker: &str,
    unreserved: u64,
) -> Result<()> {
    let node = Api::<Node>::all(trial.context.client.clone()).get(worker).await?;
    let allocatable = node.status.and_then(|status| parse_whole_units(&status.allocatable?.get("memory")?.0));
    let request = allocatable.context("the worker reports no memory")?.saturating_sub(unreserved);
    let pod = json!({ "metadata": { "name": "filler" }, "spec": {
        "nodeName": worker, "terminationGracePeriodSeconds": 1,
        "securityContext": { "runAsNonRoot": true, "runAsUser": 999, "seccompProfile": { "type": "RuntimeDefault" } },
        "containers": [{ "name": "filler", "image": cluster.get().await?.spec.image, "command": ["sleep", "3600"],
            "resources": { "requests": { "memory": request.to_string() } },
            "securityContext": { "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] } } }] } });
    cluster.pod_api().create(&PostParams::default(), &serde_json::from_value(pod)?).await?;
    eventually("the filler Pod to run", trial.limit, async || {
        let status = cluster.pod_api().get("filler").await?.status.unwrap_or_default();
        ensure!(
            status.phase.as_deref() == Some("Running"),
            "the Pod is {:?}: {:?}",
            status.phase,
            status.message
        );
        Ok(())
    })
    .await
}
