//! Reads the per-node and primary Services, and checks that the names of Services yet to be created are free.

use std::collections::BTreeMap;
use std::sync::Arc;

use k8s_openapi::api::core::v1::Service;
use kube::Api;

use crate::model::addresses::PodAddresses;
use crate::model::addresses::external::{ServiceState, ServiceTarget};
use crate::model::{ClusterKey, Desired, KubernetesState, Snapshot};
use crate::observe::failed_reads::failed_read;
use crate::plan::analysis::addresses::services::{MAX_SERVICES_PER_PASS, desired_targets};
use crate::resources::addresses::services::{
    observed_service, parse_service_target, recorded_route, service_name,
};
use crate::resources::ownership;
use crate::state::context::Ctx;
use crate::view::ClusterView;

/// Returns the Pod IP of each node that announces a stable address instead of its Pod IP. Starts from the
/// `remembered` mapping, and updates it with the routes recorded on the Services.
pub(crate) fn pod_addresses(ctx: &Ctx, key: &ClusterKey, remembered: &PodAddresses) -> PodAddresses {
    let routes: Vec<_> =
        ctx.stores.cluster_services.of(key).iter().filter_map(|live| recorded_route(live)).collect();
    remembered.with_holders(routes.iter())
}

/// Compares the cluster's cached Services with the spec.
pub(crate) fn observe_services(
    services: &[Arc<Service>],
    desired: &Desired,
    state: &KubernetesState,
) -> BTreeMap<ServiceTarget, ServiceState> {
    let observe = |live: &Service| {
        let target = parse_service_target(&desired.key.name, live.metadata.name.as_ref()?)?;
        Some((target, ServiceState::Present(observed_service(desired, target, live, state))))
    };
    services.iter().filter_map(|live| observe(live)).collect()
}

/// Records in the snapshot whether the names for the next batch of missing Services are available. This
/// queries the API server, because the cache only holds objects with the operator's label.
pub(crate) async fn add_missing_services(ctx: &Ctx, snapshot: &mut Snapshot) {
    let targets = desired_targets(&ClusterView::new(snapshot)).into_iter();
    let missing: Vec<ServiceTarget> = targets
        .filter(|target| !snapshot.kubernetes.services.contains_key(target))
        .take(MAX_SERVICES_PER_PASS)
        .collect();
    let key = &snapshot.desired.key;
    let api: Api<Service> = Api::namespaced(ctx.clients.api.clone(), &key.namespace);
    for target in missing {
        let name = service_name(&key.name, target);
        let live = match api.get_metadata_opt(&name).await {
            Ok(live) => live,
            Err(error) => {
                snapshot.kubernetes.failed_reads.push(failed_read(ctx, &format!("Service {name}"), error));
                return;
            }
        };
        let conflict = live.and_then(|live| {
            ownership::other_cluster_conflict("Service", &live.metadata, &key.name)
                .or_else(|| ownership::ownership_conflict("Service", &live.metadata, &key.uid))
        });
        snapshot
            .kubernetes
            .services
            .insert(target, conflict.map_or(ServiceState::Absent, ServiceState::Foreign));
    }
}
