//! Checks whether the cache has seen a write that keeps being repeated.
//!
//! A stalled watch makes the planner repeat a write just as another tool that reverts it does. Only a comparison with
//! the API server tells the two apart.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kube::api::ListParams;
use kube::runtime::reflector::Store;
use kube::{Api, Resource, ResourceExt};

use crate::model::repeats::Repeats;
use crate::model::{ApiStep, ClusterKey, Object};
use crate::resources::NamespacedObject;
use crate::resources::addresses::name_slices;
use crate::resources::labels::{self, CLUSTER_UID};
use crate::state::context::Ctx;

/// Timeout for the comparison. It only affects a message, so it must not hold up a repair for long.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Records whether the cache is current for a step that is about to be reported as undone. Call this before reading
/// the cache, so that the snapshot is at least as new.
pub(super) async fn check_cache(ctx: &Ctx, key: &ClusterKey, repeats: &mut Repeats) {
    let Some(step) = repeats.step_to_verify(ctx.clock.now()).cloned() else { return };
    let comparison = tokio::time::timeout(TIMEOUT, is_cache_current(ctx, key, &step)).await;
    repeats.record_cache_check(step, comparison == Ok(true), ctx.clock.now());
}

/// Whether the cache has the current version of all the cluster's objects of the kind that the step writes.
async fn is_cache_current(ctx: &Ctx, key: &ClusterKey, step: &ApiStep) -> bool {
    let stores = &ctx.stores;
    match step {
        ApiStep::Apply(Object::ConfigMap) => is_store_current(ctx, key, &stores.config_maps).await,
        ApiStep::Apply(Object::Policy) => is_store_current(ctx, key, &stores.policies).await,
        ApiStep::Apply(Object::Budget) => is_store_current(ctx, key, &stores.budgets).await,
        ApiStep::Apply(Object::Endpoints) => {
            let cached = stores.endpoint_slices.of(key);
            matches_api_server(ctx, key, &name_slices::managed_selector(), &cached).await
        }
        ApiStep::Apply(Object::Secret) | ApiStep::PublishCertificates(_) | ApiStep::RotatePasswords => {
            is_store_current(ctx, key, &stores.secrets).await
        }
        ApiStep::Apply(Object::Service)
        | ApiStep::ApplyService { .. }
        | ApiStep::RouteService { .. }
        | ApiStep::PublishUnready { .. }
        | ApiStep::DeleteService { .. } => is_store_current(ctx, key, &stores.services).await,
        _ => is_store_current(ctx, key, &stores.pods).await,
    }
}

async fn is_store_current<K: NamespacedObject>(ctx: &Ctx, key: &ClusterKey, store: &Store<K>) -> bool {
    let cached = store.state_filter(|object| {
        object.meta().namespace.as_ref() == Some(&key.namespace)
            && labels::is_managed(object)
            && object.labels().get(CLUSTER_UID) == Some(&key.uid)
    });
    matches_api_server(ctx, key, &labels::managed_selector(), &cached).await
}

/// Whether the cluster's objects that match `selector` are exactly the cached ones. False if the request fails.
async fn matches_api_server<K: NamespacedObject>(
    ctx: &Ctx,
    key: &ClusterKey,
    selector: &str,
    cached: &[Arc<K>],
) -> bool {
    let api = Api::<K>::namespaced(ctx.clients.api.clone(), &key.namespace);
    let of_cluster = ListParams::default().labels(&format!("{selector},{CLUSTER_UID}={}", key.uid));
    let Ok(live) = api.list_metadata(&of_cluster).await else { return false };
    versions(live.iter()) == versions(cached.iter().map(Arc::as_ref))
}

/// Returns the name and `resourceVersion` of each object.
fn versions<'a, K: Resource + 'a>(
    objects: impl Iterator<Item = &'a K>,
) -> BTreeSet<(String, Option<String>)> {
    objects.map(|object| (object.name_any(), object.resource_version())).collect()
}
