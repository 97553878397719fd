//! Observes podless nodes: nodes that appear in their peers' node lists but have no Pod in the cache.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use k8s_openapi::api::core::v1::Pod as KubePod;
use kube::Api;

use super::kubernetes;
use super::valkey::{self, Probe, ProbeLimits};
use crate::kubernetes::watch::triggers::owning_cluster;
use crate::model::{NodeId, NodeReport, Observed, PodUid, Snapshot, valkey_config};
use crate::state::ClusterMemory;
use crate::state::context::Ctx;
use crate::valkey::ConnectOptions;
use crate::view::{ClusterView, history};

/// Adds the podless nodes to the snapshot. A node that turns out to have a Pod is added as a member
/// instead.
pub(super) async fn add_podless_nodes(
    ctx: &Ctx,
    snapshot: &mut Snapshot,
    memory: &ClusterMemory,
    is_urgent: bool,
) {
    let Some(access) = memory.access() else { return };
    snapshot.valkey.podless_nodes = probe_podless_nodes(ctx, snapshot, &access).await;
    add_unwatched_members(ctx, snapshot, &access, is_urgent).await;
}

/// Checks whether podless nodes are alive. Probes those that peers still list, and those last seen on a lost
/// worker (Kubernetes Node) that has come back.
async fn probe_podless_nodes(
    ctx: &Ctx,
    snapshot: &Snapshot,
    access: &ConnectOptions,
) -> BTreeMap<NodeId, Observed<NodeReport>> {
    let view = ClusterView::new(snapshot);
    let (mut addresses, mut known_unreachable) = (BTreeMap::new(), BTreeMap::new());
    let listed =
        view.listed_ids_without_reply().iter().filter_map(|id| Some((*id, view.peer_lists().address(id)?)));
    for (id, ip) in history::nodes_on_returned_workers(&view).chain(listed) {
        // If a member at this address was just unreachable, reuse that result rather than wait for
        // another timeout.
        let unreachable_member =
            view.members_at(ip).iter().find(|m| matches!(m.observed, Observed::Unreachable(_)));
        match unreachable_member {
            Some(m) => drop(known_unreachable.insert(id.clone(), m.observed.clone())),
            None => drop(addresses.insert(id.clone(), SocketAddr::new(ip, ctx.ports.client))),
        }
    }
    let mut observation =
        valkey::observe_podless_nodes(&addresses, access, ctx.connector.as_ref(), &ProbeLimits::default())
            .await;
    snapshot.pod_addresses().restore_pod_ips_in_reports(&mut observation);
    observation.extend(known_unreachable);
    observation
}

/// Adds members whose Pods are missing from the cache, for example because a user removed the label
/// that the watch selects on. Each node reports its Pod name, so the Pod can be fetched directly.
///
/// Does nothing if the pass is `urgent` and any podless node is unresponsive, so that a failover does not wait
/// for the API server.
async fn add_unwatched_members(ctx: &Ctx, snapshot: &mut Snapshot, access: &ConnectOptions, urgent: bool) {
    let (responsive, silent): (Vec<_>, Vec<_>) =
        snapshot.valkey.podless_nodes.iter().partition(|(_, node)| node.reported().is_some());
    if responsive.is_empty() || (urgent && !silent.is_empty()) {
        return;
    }
    let view = ClusterView::new(snapshot);
    let probe = |id: &NodeId| {
        let addr = SocketAddr::new(view.peer_lists().address(id)?, ctx.ports.client);
        // The Pod's UID is not known yet, so the node ID stands in for it as the key of the result.
        Some(Probe { uid: PodUid::new(id.as_str()), addr, silent: false })
    };
    let probes: Vec<Probe> = responsive.into_iter().filter_map(|(id, _)| probe(id)).collect();
    let setting_names = valkey_config::settings_to_read(&snapshot.desired, snapshot.kubernetes.pods.values());
    let connector = ctx.connector.as_ref();
    let mut observation =
        valkey::observe_nodes(&probes, &setting_names, access, connector, &ProbeLimits::default()).await;
    snapshot.pod_addresses().restore_pod_ips_in_reports(&mut observation);
    let api: Api<KubePod> = Api::namespaced(ctx.clients.api.clone(), &snapshot.desired.key.namespace);
    for (id, observation) in observation {
        let name = observation
            .reported()
            .and_then(NodeReport::pod)
            .filter(|name| !snapshot.kubernetes.pods.contains_key(name));
        let Some(name) = name else { continue };
        let live = api.get_opt(name.as_str()).await.unwrap_or_else(|error| {
            tracing::debug!(%error, pod = %name, "failed to read a pod missing from the watch cache");
            None
        });
        let owned_pod = live.filter(|p| owning_cluster(p).is_some_and(|o| o.uid == snapshot.desired.key.uid));
        // Compare addresses, because a new Pod may reuse the name of a force-deleted Pod that is still
        // running.
        let probed_ip = probes.iter().find(|p| p.uid == id).map(|p| p.addr.ip());
        if let Some(pod) =
            owned_pod.as_ref().and_then(kubernetes::observed_pod).filter(|pod| pod.ip == probed_ip)
        {
            snapshot.valkey.podless_nodes.remove(&NodeId::new(id.as_str()));
            snapshot.valkey.nodes.insert(pod.uid.clone(), observation);
            snapshot.kubernetes.pods.insert(name, pod);
        }
    }
}
