//! The planned changes that an external client must survive.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use kube::api::ListParams;
use serde_json::json;

use super::exposed_cluster::ExposedCluster;
use super::sample::GATEWAY;
use crate::harness::fault_guard::cordon_worker;
use crate::scenarios::rollout::pod_template::run_planned_failover;

/// The last Valkey release series that cannot announce a separate client port.
pub(super) const VALKEY_8: &str = "docker.io/valkey/valkey:8.1.1";
/// The image to upgrade to. Its tag differs from the default image's, so the change replaces all Pods whether they
/// run `VALKEY_8` or the default image.
const UPGRADE_IMAGE: &str = "docker.io/valkey/valkey:9.1";

/// A planned change to a cluster that is exposed to external clients.
#[derive(Clone, Copy)]
pub(super) enum Change {
    PlannedFailover,
    Drain,
    Upgrade,
    ScaleOut,
}

impl Change {
    pub(super) const ALL: [Self; 4] = [Self::PlannedFailover, Self::Drain, Self::Upgrade, Self::ScaleOut];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::PlannedFailover => "planned failover",
            Self::Drain => "drain",
            Self::Upgrade => "upgrade",
            Self::ScaleOut => "scale-out",
        }
    }

    /// Makes the change, and waits until it is complete.
    pub(super) async fn make(self, exposed: &mut ExposedCluster<'_>) -> Result<()> {
        let result = match self {
            Self::PlannedFailover => run_planned_failover(exposed.context, &exposed.cluster).await,
            Self::Drain => drain(exposed).await,
            Self::Upgrade => upgrade(exposed).await,
            Self::ScaleOut => exposed.change(json!({ "shards": 4 })).await,
        };
        result.context(self.name())
    }
}

/// Drains a worker that hosts a primary, preferring a worker that also hosts a gateway Pod.
async fn drain(exposed: &ExposedCluster<'_>) -> Result<()> {
    let ExposedCluster { context, cluster, .. } = exposed;
    let gateway_selector = ListParams::default().labels(&format!("app.kubernetes.io/name={GATEWAY}"));
    let gateways = cluster.pod_api().list(&gateway_selector).await?.items;
    let with_gateway: BTreeSet<String> = gateways.into_iter().filter_map(|pod| pod.spec?.node_name).collect();
    let (workers, primaries) = (cluster.workers().await?, cluster.primaries().await?);
    let with_primary = primaries.iter().filter_map(|pod| workers.get(pod));
    let worker =
        with_primary.max_by_key(|worker| with_gateway.contains(*worker)).context("no primary is running")?;
    let cordon = cordon_worker(context, worker).await?;
    context.kubectl(&["drain", worker, "--ignore-daemonsets", "--timeout=230s"]).await?;
    exposed.wait_until_settled().await?;
    ensure!(cluster.workers().await?.values().all(|other| other != worker), "members are left on {worker}");
    if with_gateway.contains(worker) {
        context.say(format_args!("{worker} hosted a primary and a gateway Pod"));
    }
    cordon.repair()
}

async fn upgrade(exposed: &mut ExposedCluster<'_>) -> Result<()> {
    let before = exposed.cluster.uids().await?;
    exposed.change(json!({ "image": UPGRADE_IMAGE })).await?;
    let pods = exposed.cluster.pods().await?;
    let mut active_pods = pods.values().filter(|pod| pod.metadata.deletion_timestamp.is_none());
    let is_new = |uid: &String| !before.contains(uid);
    ensure!(active_pods.all(|pod| pod.metadata.uid.as_ref().is_some_and(is_new)), "old Pods are left");
    Ok(())
}
