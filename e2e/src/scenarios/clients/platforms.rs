//! Creates, restarts and crashes a default cluster while simulating the networking of other platforms.
//! CI runs only the slow kube-proxy case.

use std::time::Instant;

use anyhow::{Context as _, Result, anyhow, ensure};
use futures::FutureExt;
use sandbox::{Platform, Sandbox};
use serde_json::json;

use super::changes::{CLIENT_WORKER, Change, LIMIT, wait_until_settled};
use super::topology::{announced_hosts, ensure_announces, wait_until_all_route};
use crate::harness::context::TestContext;
use crate::harness::fault_guard::{imitate, parse_worker};
use crate::harness::load::write_load::Load;
use crate::harness::wait::eventually;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "addresses work with a slow kube-proxy, nftables, IPVS, kube-dns and rejected EndpointSlices",
    run: |context| run(context).boxed_local(),
};

/// Each platform, with the oldest Kubernetes minor version (29 for 1.29) that it is tested on.
const PLATFORMS: [(Platform, u32); 5] = [
    (Platform::SlowProxy, 29),
    (Platform::Nftables, 31),
    (Platform::Ipvs, 29),
    (Platform::KubeDns, 29),
    (Platform::RestrictedSlices, 30),
];

async fn run(context: &TestContext) -> Result<()> {
    let sandbox = context.require_sandbox("changes kube-proxy, DNS and admission")?;
    let minor: u32 = context.client.apiserver_version().await?.minor.trim_end_matches('+').parse()?;
    for (platform, min_minor) in PLATFORMS.into_iter().take(context.times(1, PLATFORMS.len())) {
        let name = format!("{platform:?}");
        if let Some(why) =
            platform.unsupported_reason().or((minor < min_minor).then_some("Kubernetes is too old"))
        {
            context.skip_part(&name, &anyhow!(why));
            continue;
        }
        let imitation = imitate(sandbox, platform)?;
        restart_and_crash(context, &name).await.context(name.clone())?;
        if matches!(platform, Platform::KubeDns | Platform::RestrictedSlices) {
            fall_back_to_pod_hostnames(context, sandbox).await.context(name)?;
        }
        // Delete the clusters first. Restoring the network restarts kube-proxy, which takes 30 s on the
        // control plane and would miss route changes meanwhile.
        context.clean().await?;
        imitation.repair()?;
    }
    Ok(())
}

async fn restart_and_crash(context: &TestContext, platform: &str) -> Result<()> {
    let cluster = context.cluster(json!({ "shards": context.times(1, 2), "replicas": 1 })).await?;
    wait_until_settled(&cluster).await?;
    context.say(format_args!("{platform}, creation: {:.0?}", cluster.applied.elapsed()));
    let hosts = announced_hosts(&cluster).await?;
    wait_until_all_route(&cluster, &hosts).await?;
    let load = Load::start_confirmed(context, &cluster).await?;
    for change in [Change::Restart, Change::Crash] {
        let began = Instant::now();
        load.mark(change.name());
        change.make(context, &cluster).await?;
        context.say(format_args!("{platform}, {}: {:.0?}", change.name(), began.elapsed()));
        ensure_announces(&cluster, &hosts, &format!("after a {}", change.name())).await?;
        wait_until_all_route(&cluster, &hosts).await?;
        load.wait_for_writes().await?;
    }
    let (report, _) = load.end(context, platform).await?;
    ensure!(report.lost() == 0, "confirmed writes were lost: {}", report.summary());
    Ok(())
}

/// Checks that when stable hostnames do not resolve, the status reports it and clients get Pod
/// hostnames instead.
async fn fall_back_to_pod_hostnames(context: &TestContext, sandbox: &Sandbox) -> Result<()> {
    let networking = json!({ "discovery": { "preferredEndpointType": "Hostname" } });
    let cluster = context.cluster(json!({ "shards": 1, "replicas": 1, "networking": networking })).await?;
    for is_restarted in [false, true] {
        if is_restarted {
            Change::Restart.make(context, &cluster).await?;
        }
        wait_until_settled(&cluster).await?;
        eventually("clients to get the hostnames of Pods", LIMIT, async || {
            let conditions = cluster.get().await?.status.unwrap_or_default().conditions;
            ensure!(conditions.iter().any(|c| c.reason == "AddressUnusable"), "{conditions:?}");
            for host in announced_hosts(&cluster).await? {
                let mut lookup = sandbox.command_in_worker(parse_worker(CLIENT_WORKER)?, "getent")?;
                let resolves = lookup.args(["hosts", &host]).output()?.status.success();
                ensure!(host.starts_with("pod-") && resolves, "clients get {host}");
            }
            Ok(())
        })
        .await?;
    }
    Ok(())
}
