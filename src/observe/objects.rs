//! Compares a cluster's live Kubernetes objects with the desired state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ::kube::{Api, Resource as _, ResourceExt};
use k8s_openapi::api::discovery::v1::EndpointSlice;

use super::failed_reads::failed_read;
use crate::model::{Advice, Desired, FailedRead, Object, Shard, Snapshot};
use crate::resources::addresses::name_slices;
use crate::resources::{self, NamespacedObject, disruption_budgets, labels, ownership};
use crate::state::context::Ctx;

/// How a live object compares with the desired one. Ordered from best to worst, so `max` combines results.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Comparison {
    Same,
    /// The object is missing or has drifted.
    Outdated,
    /// The object is not cached, and the live read failed.
    Unknown(FailedRead),
    /// The object belongs to someone else. The message describes the conflict.
    Foreign(Advice),
}

/// Records in the snapshot which managed objects are missing or have drifted, and any ownership
/// conflict.
pub(super) async fn add_outdated_objects(ctx: &Ctx, snapshot: &mut Snapshot) {
    let desired = &snapshot.desired;
    let (namespace, name) = (&desired.key.namespace, labels::common_name(&desired.key.name));
    let mut services = Comparison::Same;
    for expected in resources::build_services(desired, snapshot.has_lost_all_ready_members()) {
        let cached = ctx.service(namespace, &expected.name_any());
        services = services.max(compare_object(ctx, desired, &expected, cached).await);
    }
    let config_map =
        compare_object(ctx, desired, &resources::build_config_map(desired), ctx.config_map(namespace, &name))
            .await;
    let comparisons = [
        (Object::Service, services),
        (Object::ConfigMap, config_map),
        (Object::Policy, compare_policies(ctx, desired).await),
        (Object::Secret, compare_system_secret(ctx, snapshot)),
        (Object::Budget, compare_disruption_budgets(ctx, snapshot).await),
        (Object::Endpoints, compare_endpoint_slices(ctx, snapshot)),
    ];
    let certificate_conflict =
        || secret_conflict(ctx, desired, &labels::certificates_name(&desired.key.name));
    let (mut outdated, mut conflict) =
        (BTreeSet::new(), snapshot.secrets.certificates.as_ref().and_then(|_| certificate_conflict()));
    for (object, comparison) in comparisons {
        match comparison {
            Comparison::Same => {}
            Comparison::Outdated => drop(outdated.insert(object)),
            Comparison::Unknown(failure) => snapshot.kubernetes.failed_reads.push(failure),
            Comparison::Foreign(why) => conflict = conflict.or(Some(why)),
        }
    }
    snapshot.kubernetes.outdated_objects = outdated;
    snapshot.kubernetes.conflicting_manager = conflict;
}

/// Compares one object. A cache miss falls back to the API server, because the caches only hold objects
/// with the operator's label.
async fn compare_object<K: NamespacedObject>(
    ctx: &Ctx,
    desired: &Desired,
    expected: &K,
    cached: Option<Arc<K>>,
) -> Comparison {
    if let Some(live) = cached {
        if let Some(why) = ownership::other_cluster_conflict(&K::kind(&()), live.meta(), &desired.key.name) {
            return Comparison::Foreign(why);
        }
        return if resources::has_drifted(expected, live.as_ref()) {
            Comparison::Outdated
        } else {
            Comparison::Same
        };
    }
    let api: Api<K> = Api::namespaced(ctx.clients.api.clone(), &desired.key.namespace);
    let live = match api.get_metadata_opt(&expected.name_any()).await {
        Ok(live) => live,
        Err(error) => {
            let object = format!("{} {}", K::kind(&()), expected.name_any());
            return Comparison::Unknown(failed_read(ctx, &object, error));
        }
    };
    let conflict =
        live.and_then(|live| ownership::ownership_conflict(&K::kind(&()), &live.metadata, &desired.key.uid));
    conflict.map_or(Comparison::Outdated, Comparison::Foreign)
}

/// Compares an optional object, which should not exist if `expected` is `None`.
async fn compare_optional<K: NamespacedObject>(
    ctx: &Ctx,
    desired: &Desired,
    expected: Option<K>,
    cached: Option<Arc<K>>,
) -> Comparison {
    match (expected, cached) {
        (Some(expected), live) => compare_object(ctx, desired, &expected, live).await,
        (None, Some(live)) if live.meta().deletion_timestamp.is_none() => Comparison::Outdated,
        (None, _) => Comparison::Same,
    }
}

/// Compares the `NetworkPolicies` for member and transfer Pods.
async fn compare_policies(ctx: &Ctx, desired: &Desired) -> Comparison {
    let cached = |name: fn(&str) -> String| ctx.policy(&desired.key.namespace, &name(&desired.key.name));
    let expected = resources::build_network_policy(desired);
    let member_policy = compare_object(ctx, desired, &expected, cached(labels::common_name)).await;
    let expected = resources::build_transfer_policy(desired);
    let transfer_policy =
        compare_optional(ctx, desired, expected, cached(labels::transfer_policy_name)).await;
    member_policy.max(transfer_policy)
}

async fn compare_disruption_budgets(ctx: &Ctx, snapshot: &Snapshot) -> Comparison {
    let has_surplus = !surplus_budgets(ctx, snapshot).is_empty();
    let mut worst = if has_surplus { Comparison::Outdated } else { Comparison::Same };
    for shard in disruption_budgets::protected_shards(snapshot) {
        let expected = disruption_budgets::build(&snapshot.desired, shard);
        let cached = ctx.budget(&snapshot.desired.key.namespace, &expected.name_any());
        worst = worst.max(compare_object(ctx, &snapshot.desired, &expected, cached).await);
    }
    worst
}

/// Returns the names of surplus `PodDisruptionBudgets`: those beyond the shard count, or all if the spec disables
/// budgets. The highest shard comes first. Deleting them in this order leaves no gaps, so the search can stop at
/// the first missing budget beyond the shard count.
pub(crate) fn surplus_budgets(ctx: &Ctx, snapshot: &Snapshot) -> Vec<String> {
    let (key, shard_count) = (&snapshot.desired.key, disruption_budgets::shard_count(snapshot));
    let first_surplus = if snapshot.desired.budget { shard_count } else { 0 };
    let mut surplus = Vec::new();
    for index in first_surplus..u16::MAX {
        let name = labels::budget_name(&key.name, Shard(index));
        match ctx.budget(&key.namespace, &name) {
            Some(live) if live.meta().deletion_timestamp.is_none() => surplus.push(name),
            None if index >= shard_count => break,
            _ => {}
        }
    }
    surplus.reverse();
    surplus
}

fn compare_endpoint_slices(ctx: &Ctx, snapshot: &Snapshot) -> Comparison {
    let (outdated, surplus) = endpoint_slice_changes(ctx, snapshot);
    if outdated.is_empty() && surplus.is_empty() { Comparison::Same } else { Comparison::Outdated }
}

/// Returns the missing or drifted `EndpointSlices`, and the names of surplus slices.
pub(crate) fn endpoint_slice_changes(ctx: &Ctx, snapshot: &Snapshot) -> (Vec<EndpointSlice>, Vec<String>) {
    let cached = ctx.stores.endpoint_slices.of(&snapshot.desired.key);
    let mut live: BTreeMap<String, _> = cached.into_iter().map(|slice| (slice.name_any(), slice)).collect();
    let mut expected = name_slices::build_endpoint_slices(snapshot);
    expected.retain(|slice| {
        live.remove(&slice.name_any()).is_none_or(|live| resources::has_drifted(slice, &live))
    });
    (expected, live.into_keys().collect())
}

/// The system user Secret is up to date if its passwords have been read and it is annotated with this cluster's
/// UID.
fn compare_system_secret(ctx: &Ctx, s: &Snapshot) -> Comparison {
    let (key, name) = (&s.desired.key, labels::secret_name(&s.desired.key.name));
    let secret = ctx.secret_meta(&key.namespace, &name);
    if s.secrets.credentials_known
        && secret.is_some_and(|s| s.annotations().get(labels::CLUSTER_UID) == Some(&key.uid))
    {
        return Comparison::Same;
    }
    secret_conflict(ctx, &s.desired, &name).map_or(Comparison::Outdated, Comparison::Foreign)
}

/// Describes the conflict if a Secret with this name exists and belongs to someone else.
fn secret_conflict(ctx: &Ctx, desired: &Desired, name: &str) -> Option<Advice> {
    let secret = ctx.secret_meta(&desired.key.namespace, name)?;
    ownership::ownership_conflict("Secret", &secret.metadata, &desired.key.uid)
}
