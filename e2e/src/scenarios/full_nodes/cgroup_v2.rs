//! Runs Valkey on a worker with cgroup v2, which charges socket buffers to a container and kills all of its processes
//! together. The worker is an emulated guest, so nothing here is timed. Each function in `ALL_CASES` is one test case.
//!
//! The cases compare keys and copies, but run no write checker. Its reconnections would swamp an emulated server.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use sandbox::link_faults::Rate;
use serde_json::{Value, json};
use valkey_cluster_operator::api::ValkeyCluster;
use valkey_cluster_operator::observe::kubernetes::observed_pod;

use super::cases::{FnCase, fn_case, run_selected};
use super::memory_loans::wait_for_own_limits;
use super::trial::{CaseRun, spec_with_memory_limit, with_field, with_policy};
use crate::harness::context::Suite::Ci;
use crate::harness::context::TestContext;
use crate::harness::fault_guard::{FaultGuard, cordon_worker, emulate_worker, slow_link};
use crate::harness::load::bulk_data::{BulkData, FillLevel, Values};
use crate::harness::load::overwrites::{Overwrites, Pace};
use crate::harness::load::test_data::count_keys;
use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::eventually;
use crate::scenarios::clients::changes::patch;
use crate::scenarios::failures::process_crash::cause_oom_kill;
use crate::scenarios::failures::workers::{leader_worker, separate_operators, workers_without_leader};
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "on cgroup v2, a cluster forms, survives an OOM kill, is resized, borrows memory and syncs when full",
    run: |context| run(context).boxed_local(),
};

const ALL_CASES: [FnCase; 5] = [
    fn_case("creation", Ci, |t| creation(t).boxed_local()).with_limit(LIMIT),
    fn_case("oom-kill", Ci, |t| oom_kill(t).boxed_local()).with_limit(LIMIT),
    fn_case("resize", Ci, |t| resize(t).boxed_local()).with_limit(LIMIT),
    fn_case("loan", Ci, |t| loan(t).boxed_local()).with_limit(LIMIT),
    fn_case("slow-sync", Ci, |t| slow_sync(t).boxed_local()).with_limit(LIMIT),
];

/// The timeout for each wait. An emulated worker takes half a minute to start a Pod, and moves 1 to 2 MB/s.
const LIMIT: Duration = Duration::from_mins(10);
/// The worker that becomes a guest.
const GUEST: &str = "w3";
/// The memory limit of a full cache.
const CACHE_BYTES: u64 = 128 << 20;
/// The rate of the slow replica's link, at which a full 128Mi node takes 80 s to sync.
const SLOW_RATE: Rate = Rate::mbit(8);

async fn run(context: &TestContext) -> Result<()> {
    let sandbox = context.require_sandbox("runs a worker in QEMU")?;
    let cordon = cordon_worker(context, GUEST).await?;
    context
        .kubectl(&["drain", GUEST, "--ignore-daemonsets", "--delete-emptydir-data", "--timeout=2m"])
        .await?;
    let guest = emulate_worker(sandbox, GUEST, &context.progress)?;
    cordon.repair()?;
    let result = run_selected(context, &ALL_CASES).await;
    guest.repair()?;
    result.and(separate_operators(context).await)
}

/// Checks that a 3×1 forms, and that its containers really are in cgroup v2.
async fn creation(trial: &CaseRun<'_>) -> Result<()> {
    let cluster = trial.cluster(on_guest(&spec_with_memory_limit(3, 1, "128Mi"))).await?;
    let data = BulkData::of(Values::Strings(1000)).fill(&cluster, FillLevel::Bytes(3_000_000)).await?;
    let primary = cluster.primary_of(0).await?;
    let is_killed_as_group = read_cgroup(trial, &cluster, &primary, "memory.oom.group").await? == 1;
    ensure!(is_killed_as_group, "the kubelet has not set memory.oom.group");
    ensure_kernel_limits(trial, &cluster, 128 << 20).await?;
    trial.ensure_recovers_with_keys(&cluster, data.count.try_into()?).await
}

/// Checks that an `OOMKilled` primary is replaced without losing a key, and that the history names the cause.
async fn oom_kill(trial: &CaseRun<'_>) -> Result<()> {
    let uncapped = json!({ "maxmemory": "0", "maxmemory-clients": "0" });
    let spec = with_field(&spec_with_memory_limit(1, 1, "96Mi"), "config", uncapped);
    // An OOM kill in the case's own namespace would fail the case.
    let cluster = trial.context.cluster(on_guest(&spec)).await?;
    trial.wait_until_healthy(&cluster).await?;
    BulkData::of(Values::Strings(1000)).fill(&cluster, FillLevel::Bytes(3_000_000)).await?;
    let (keys, primary) = (count_keys(&cluster).await?, cluster.primary_of(0).await?);
    cause_oom_kill(&cluster, &primary).await?;
    let is_listed = |cr: &ValkeyCluster| {
        let mut history = cr.status.iter().flat_map(|status| &status.history);
        history.any(|entry| entry.reason == "OOMKilled" && entry.pod == primary)
    };
    cluster.wait_for_status("the history to list the OOM kill", trial.limit, is_listed).await?;
    trial.ensure_recovers_with_keys(&cluster, keys).await
}

/// Checks that a higher limit is applied in place and a lower one by a rolling update, both under load.
async fn resize(trial: &CaseRun<'_>) -> Result<()> {
    let cluster = trial.cluster(on_guest(&spec_with_memory_limit(1, 0, "128Mi"))).await?;
    let data = BulkData::of(Values::Strings(12_000)).fill(&cluster, FillLevel::Percent(25)).await?;
    let (pods, keys) = (cluster.uids().await?, count_keys(&cluster).await?);
    let overwrites = Overwrites::start_at(Pace::Gentle, &cluster, &data).await?;
    let resize_to = async |mebibytes: u64| {
        patch(&cluster, json!({ "resources": { "limits": { "memory": format!("{mebibytes}Mi") } } })).await?;
        trial.wait_until_healthy(&cluster).await?;
        ensure_kernel_limits(trial, &cluster, mebibytes << 20).await
    };
    resize_to(256).await?;
    ensure!(cluster.uids().await? == pods, "the higher limit has replaced a Pod");
    resize_to(128).await?;
    overwrites.stop().await?;
    trial.ensure_recovers_with_keys(&cluster, keys).await
}

/// Checks that a full primary borrows memory for its first sync, and that the kernel takes it back.
async fn loan(trial: &CaseRun<'_>) -> Result<()> {
    let (cluster, data, _cordon) = create_full_cache(trial, "100%").await?;
    let (keys, primary) = (count_keys(&cluster).await?, cluster.primary_of(0).await?);
    let overwrites = Overwrites::start_at(Pace::Gentle, &cluster, &data).await?;
    patch(&cluster, json!({ "replicas": 1 })).await?;
    eventually("the primary to borrow memory", trial.limit, async || {
        let pod = observed_pod(&cluster.pod_api().get(&primary).await?).context("it is not a member")?;
        ensure!(pod.resources.borrowed_limit().is_some(), "it has {:?}", pod.resources);
        Ok(())
    })
    .await?;
    let borrowed = read_cgroup(trial, &cluster, &primary, "memory.max").await?;
    ensure!(borrowed > CACHE_BYTES, "memory.max is still {borrowed} during the loan");
    trial.record_measurement(format_args!("a limit of {} MiB during the loan", borrowed >> 20));
    trial.wait_until_healthy(&cluster).await?;
    wait_for_own_limits(trial, &cluster).await?;
    overwrites.stop().await?;
    let limit = read_cgroup(trial, &cluster, &primary, "memory.max").await?;
    ensure!(limit == CACHE_BYTES, "memory.max is {limit} after the loan");
    trial.ensure_cache_recovers(&cluster, keys).await
}

/// Checks that a full, busy primary that cannot borrow stays below its limit while it syncs to a slow replica, which
/// keeps the socket's send buffer full.
async fn slow_sync(trial: &CaseRun<'_>) -> Result<()> {
    let context = trial.context;
    let (cluster, data, _cordon) = create_full_cache(trial, "0%").await?;
    let replica_worker = third_worker(context).await?;
    let (keys, primary) = (count_keys(&cluster).await?, cluster.primary_of(0).await?);
    let mut server = Server::of_pod(&cluster, &primary).await?;

    let link = slow_link(context.require_sandbox("slows a link")?, &replica_worker, SLOW_RATE)?;
    let overwrites = Overwrites::start_at(Pace::Gentle, &cluster, &data).await?;
    patch(&cluster, json!({ "replicas": 1 })).await?;
    eventually("the snapshot to be sent", trial.limit, async || {
        let [forks, running] = server.info(["total_forks", "rdb_bgsave_in_progress"]).await?;
        ensure!(forks > running, "{running} of {forks} forks are still running");
        Ok(())
    })
    .await?;
    trial.record_measurement(format_args!("{} overwrites/s", overwrites.stop().await?));
    link.repair()?;

    trial.ensure_cache_recovers(&cluster, keys).await?;
    let [seconds, syncs] = server.info(["rdb_last_bgsave_time_sec", "sync_full"]).await?;
    let peak = read_cgroup(trial, &cluster, &primary, "memory.peak").await?;
    trial.record_measurement(format_args!(
        "a sync of {seconds} s, the primary at {} % of its limit",
        peak * 100 / CACHE_BYTES
    ));
    ensure!(syncs == 1, "the replica needed {syncs} full syncs");
    ensure!(peak < CACHE_BYTES, "the container has reached its limit");
    Ok(())
}

/// Creates a full cache whose only node is on the guest. Until the guard is dropped, a replica goes to the
/// [`third_worker`], because the leader's is cordoned.
async fn create_full_cache(
    trial: &CaseRun<'_>,
    max_borrowed: &str,
) -> Result<(Cluster, BulkData, FaultGuard)> {
    let context = trial.context;
    let leader_cordon = cordon_worker(context, &leader_worker(context).await?).await?;
    let cordon = cordon_worker(context, &third_worker(context).await?).await?;
    let spec = with_policy(&spec_with_memory_limit(1, 0, &CACHE_BYTES.to_string()), "allkeys-lru");
    let cluster = trial.cluster(with_field(&spec, "maxBorrowedMemory", max_borrowed)).await?;
    cordon.repair()?;
    let data = BulkData::of(Values::Strings(4000)).fill(&cluster, FillLevel::Full).await?;
    Ok((cluster, data, leader_cordon))
}

/// Returns the worker that is neither the guest nor that of the operator's leader.
async fn third_worker(context: &TestContext) -> Result<String> {
    let workers = workers_without_leader(context).await?;
    workers.into_iter().find(|worker| worker != GUEST).context("there are fewer than three workers")
}

/// Returns a copy of `spec` whose Pods run only on the guest.
fn on_guest(spec: &Value) -> Value {
    with_field(spec, "scheduling", json!({ "nodeSelector": { "kubernetes.io/hostname": GUEST } }))
}

/// Checks the memory limit that the kernel enforces on every server, in bytes.
async fn ensure_kernel_limits(trial: &CaseRun<'_>, cluster: &Cluster, expected: u64) -> Result<()> {
    for pod in cluster.addresses().await?.into_keys() {
        let limit = read_cgroup(trial, cluster, &pod, "memory.max").await?;
        ensure!(limit == expected, "memory.max of {pod} is {limit} instead of {expected}");
    }
    Ok(())
}

/// Reads a number from a file in the cgroup of a Pod's server. Fails on cgroup v1, which has no such files.
async fn read_cgroup(trial: &CaseRun<'_>, cluster: &Cluster, pod: &str, file: &str) -> Result<u64> {
    let path = format!("/sys/fs/cgroup/{file}");
    let text = trial
        .context
        .kubectl(&["exec", "-n", &cluster.namespace, pod, "-c", "server", "--", "cat", &path])
        .await?;
    text.trim().parse().with_context(|| format!("{path} of {pod} contains {text:?}"))
}
