//! Reads the Services of single nodes and of the primary, and who has the names of those that are
//! missing.

use std::collections::BTreeMap;
use std::sync::Arc;

use k8s_openapi::api::core::v1::Service;
use kube::Api;

use crate::model::addresses::PodAddresses;
use crate::model::addresses::external::{ServiceState, ServiceTarget};
use crate::model::{ClusterKey, Desired, KubernetesState, Snapshot};
use crate::observe::failed_reads::failed_read;
use crate::plan::analysis::addresses::services::{MOST_IN_A_PASS, wanted_targets};
use crate::resources::addresses::services::{
    observed_service, recorded_route, service_name, target_of_service,
};
use crate::resources::ownership;
use crate::state::context::Ctx;
use crate::view::ClusterView;

/// Returns where the nodes run that announce stable addresses, with those that are `remembered`.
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
        let target = target_of_service(&desired.key.name, live.metadata.name.as_ref()?)?;
        Some((target, ServiceState::Present(observed_service(desired, target, live, state))))
    };
    services.iter().filter_map(|live| observe(live)).collect()
}

/// Adds to the snapshot whether the names of the next missing Services are free. The cache contains
/// only objects with the operator's label, so they are read from the API server.
pub(crate) async fn add_missing_services(ctx: &Ctx, s: &mut Snapshot) {
    let wanted = wanted_targets(&ClusterView::new(s)).into_iter();
    let missing: Vec<ServiceTarget> =
        wanted.filter(|target| !s.kubernetes.services.contains_key(target)).take(MOST_IN_A_PASS).collect();
    let key = &s.desired.key;
    let api: Api<Service> = Api::namespaced(ctx.clients.api.clone(), &key.namespace);
    for target in missing {
        let name = service_name(&key.name, target);
        let live = match api.get_metadata_opt(&name).await {
            Ok(live) => live,
            Err(error) => {
                s.kubernetes.failed_reads.push(failed_read(ctx, &format!("Service {name}"), error));
                return;
            }
        };
        let conflict = live.and_then(|live| {
            ownership::other_cluster_conflict("Service", &live.metadata, &key.name)
                .or_else(|| ownership::ownership_conflict("Service", &live.metadata, &key.uid))
        });
        s.kubernetes.services.insert(target, conflict.map_or(ServiceState::Absent, ServiceState::Foreign));
    }
}
