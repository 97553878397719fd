//! Reads the Services of single nodes, and who has the names of those that are missing.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Service;
use kube::{Api, ResourceExt};

use crate::error::Result;
use crate::model::external::{ServiceState, ServiceTarget};
use crate::model::{Desired, Snapshot};
use crate::plan::analysis::services::{MOST_IN_A_PASS, wanted_services};
use crate::resources::node_services::{observed_service, service_name, target_of_service};
use crate::resources::{labels, ownership};
use crate::state::context::Ctx;
use crate::view::ClusterView;

/// Returns the Services of the cluster that the cache has. `publish_all` is as for the Service for
/// clients.
pub(super) fn cached_services(
    ctx: &Ctx,
    desired: &Desired,
    publish_all: bool,
) -> BTreeMap<ServiceTarget, ServiceState> {
    let key = &desired.key;
    let is_own = |service: &Service| {
        service.labels().get(labels::CLUSTER_UID) == Some(&key.uid)
            && service.metadata.namespace.as_ref() == Some(&key.namespace)
    };
    let observe = |live: &Service| {
        let target = target_of_service(&key.name, live.metadata.name.as_ref()?)?;
        Some((target, ServiceState::Present(observed_service(desired, target, live, publish_all))))
    };
    ctx.stores.services.state_filter(is_own).iter().filter_map(|live| observe(live)).collect()
}

/// Adds to the snapshot whether the names of the next missing Services are free. The cache contains
/// only objects with the operator's label, so they are read from the API server.
pub(super) async fn add_missing_services(ctx: &Ctx, s: &mut Snapshot) -> Result<()> {
    if s.desired.access.external.is_none() && !s.desired.access.has_node_services {
        return Ok(());
    }
    let wanted = wanted_services(&ClusterView::new(s)).into_iter().flat_map(|wanted| wanted.targets);
    let missing: Vec<ServiceTarget> =
        wanted.filter(|target| !s.kubernetes.services.contains_key(target)).take(MOST_IN_A_PASS).collect();
    let key = &s.desired.key;
    let api: Api<Service> = Api::namespaced(ctx.clients.api.clone(), &key.namespace);
    for target in missing {
        let live = api.get_metadata_opt(&service_name(&key.name, target)).await?;
        let conflict = live.and_then(|live| {
            ownership::other_cluster_conflict("Service", &live.metadata, &key.name)
                .or_else(|| ownership::ownership_conflict("Service", &live.metadata, &key.uid))
        });
        s.kubernetes.services.insert(target, conflict.map_or(ServiceState::Absent, ServiceState::Foreign));
    }
    Ok(())
}
