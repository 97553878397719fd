//! Compares the objects of a cluster with those that its spec asks for.

use std::collections::BTreeSet;

use ::kube::{Api, ResourceExt};
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::{ConfigMap, Service};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;

use crate::error::Result;
use crate::model::{Desired, Evictions, Object, Snapshot};
use crate::plan::analysis::evictions;
use crate::resources::{self, labels};
use crate::state::context::Ctx;
use crate::view::ClusterView;

/// Returns the objects that are missing or differ from the desired state, and another manager that
/// uses their names.
pub(super) async fn drifted(ctx: &Ctx, s: &Snapshot) -> Result<(BTreeSet<Object>, Option<String>)> {
    let desired = &s.desired;
    let (namespace, name) = (&desired.key.namespace, labels::common_name(&desired.key.name));
    let (mut out, mut foreign) = (BTreeSet::new(), None);
    for wanted in resources::services(desired, s.is_deserted()) {
        let name = wanted.name_any();
        match ctx.service(namespace, &name) {
            Some(live) if !resources::drifted(&wanted, live.as_ref()) => {}
            Some(_) => drop(out.insert(Object::Service)),
            None => {
                foreign = foreign.or(conflicting_manager::<Service>(ctx, desired, &name).await?);
                out.insert(Object::Service);
            }
        }
    }
    match ctx.config_map(namespace, &name) {
        Some(live) if !resources::drifted(&resources::config_map(desired), live.as_ref()) => {}
        Some(_) => drop(out.insert(Object::ConfigMap)),
        None => {
            foreign = foreign.or(conflicting_manager::<ConfigMap>(ctx, desired, &name).await?);
            out.insert(Object::ConfigMap);
        }
    }
    match ctx.policy(namespace, &name) {
        Some(live) if !resources::drifted(&resources::policy(desired), live.as_ref()) => {}
        Some(_) => drop(out.insert(Object::Policy)),
        None => {
            foreign = foreign.or(conflicting_manager::<NetworkPolicy>(ctx, desired, &name).await?);
            out.insert(Object::Policy);
        }
    }
    let secret = ctx.secret_meta(namespace, &labels::secret_name(&desired.key.name));
    let ours = secret.is_some_and(|s| s.annotations().get(labels::CLUSTER_UID) == Some(&desired.key.uid));
    if !ours || !s.credentials_known {
        out.insert(Object::Secret);
    }
    if budget_differs(ctx, desired, evictions::allowed(&ClusterView::new(s)), &mut foreign).await? {
        out.insert(Object::Budget);
    }
    Ok((out, foreign))
}

/// Whether the `PodDisruptionBudget` differs from the desired state. One that is not wanted should
/// not exist.
async fn budget_differs(
    ctx: &Ctx,
    desired: &Desired,
    evictions: Evictions,
    foreign: &mut Option<String>,
) -> Result<bool> {
    let (namespace, name) = (&desired.key.namespace, labels::common_name(&desired.key.name));
    match (desired.budget, ctx.budget(namespace, &name)) {
        (true, Some(live)) => Ok(resources::drifted(&resources::budget(desired, evictions), live.as_ref())),
        (true, None) => {
            if foreign.is_none() {
                *foreign = conflicting_manager::<PodDisruptionBudget>(ctx, desired, &name).await?;
            }
            Ok(true)
        }
        (false, live) => Ok(live.is_some_and(|l| l.metadata.deletion_timestamp.is_none())),
    }
}

/// Returns another manager that has an object with this name. The caches contain only objects with
/// the operator's label, so a missing one is read once from the API server.
pub(super) async fn conflicting_manager<K>(ctx: &Ctx, desired: &Desired, name: &str) -> Result<Option<String>>
where
    K: ::kube::Resource<Scope = NamespaceResourceScope>
        + Clone
        + std::fmt::Debug
        + serde::de::DeserializeOwned,
    K::DynamicType: Default,
{
    let api: Api<K> = Api::namespaced(ctx.clients.api.clone(), &desired.key.namespace);
    let Some(live) = api.get_metadata_opt(name).await? else { return Ok(None) };
    let kind = K::kind(&K::DynamicType::default()).into_owned();
    let managed_by = live.labels().get(labels::MANAGED_BY);
    let other_manager = managed_by.filter(|m| *m != labels::OPERATOR).map(|m| format!("is managed by {m}"));
    let owners = live.owner_references();
    let owner = owners.iter().find(|o| o.controller == Some(true) && o.uid != desired.key.uid);
    let other_owner = owner.map(|o| format!("belongs to {} {}", o.kind, o.name));
    Ok(other_manager.or(other_owner).map(|who| {
        format!("{kind} {name} {who}, so it is not changed; remove the objects of the other manager, or choose another name")
    }))
}
