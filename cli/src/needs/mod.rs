//! Checks a cluster's prerequisites in its namespace without changing anything. Reads the objects that
//! the cluster references, and dry-runs the creation of the objects it would own. `resources::needs`
//! lists both. Each `try_*` function checks one kind of prerequisite.

pub mod quota;
mod references;
mod source_service;

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{ResourceQuota, Service};
use k8s_openapi::jiff::Timestamp;
use kube::api::ListParams;
use kube::{Resource, ResourceExt as _};
use valkey_cluster_core::model::FailureKind;
use valkey_cluster_core::model::advice::Advice;
use valkey_cluster_core::model::transfer::next_scheduled;
use valkey_cluster_core::model::{Desired, Moment};
use valkey_cluster_core::resources::needs::{NeededPod, Needs, Purpose, ReferenceKind};
use valkey_cluster_core::resources::{NamespacedObject, labels};

use self::references::{secret_written_at, try_reference};
use self::source_service::try_source_service;
use crate::check_result::{CheckResult, dry_run};
use crate::connection::{Connection, Known, value_or_reason};
use crate::egress::egress_obstacle;
use crate::namespace_cache::NamespaceCache;
use crate::operator::OperatorState;

/// Returns a cluster's prerequisites in the selected namespace.
pub async fn read_needs(cache: &NamespaceCache, operator: &OperatorState, desired: &Desired) -> Needs {
    // If the operator's image cannot be read, any image will do for testing quotas and Pod Security.
    let image = operator.image().unwrap_or_else(|| desired.template.image.clone());
    Needs::of(desired, &image, cache.pod_ids().await)
}

/// Returns the quotas of the namespace.
///
/// # Errors
/// If they cannot be listed.
pub async fn read_quotas(connection: &Connection) -> Known<Vec<ResourceQuota>> {
    let quotas = connection.namespaced::<ResourceQuota>();
    Ok(value_or_reason(quotas.list(&ListParams::default()).await, "list resourcequotas")?.items)
}

fn pods_for<'a>(needs: &'a Needs, purposes: &'a [Purpose]) -> impl Iterator<Item = &'a NeededPod> {
    needs.pods.iter().filter(|needed| purposes.contains(&needed.purpose))
}

/// Checks that the objects referenced by the member Pods, such as Secrets, exist and are usable.
pub async fn try_member_references(cache: &NamespaceCache, needs: &Needs) -> Vec<CheckResult<Advice>> {
    let mut results = Vec::new();
    for reference in pods_for(needs, &[Purpose::Member]).flat_map(|needed| &needed.references) {
        add_once(&mut results, try_reference(cache, reference).await);
    }
    results
}

/// Checks whether quotas, policies and webhooks would admit one more member Pod.
pub async fn try_new_member(connection: &Connection, needs: &Needs) -> CheckResult {
    let Some(needed) = pods_for(needs, &[Purpose::Member]).next() else { return CheckResult::Allowed };
    // Strip the placeholder Pod name from the error message.
    let name_prefix = format!("pods {:?} is forbidden: ", needed.pod.name_any());
    match dry_run_create(connection, needed.pod.clone()).await {
        CheckResult::Refused(why) => CheckResult::Refused(why.replace(&name_prefix, "")),
        other => other,
    }
}

/// Returns one result per prerequisite of the next backup; empty without `spec.backup`.
pub async fn try_backup(
    cache: &NamespaceCache,
    desired: &Desired,
    needs: &Needs,
) -> Vec<CheckResult<Advice>> {
    let mut results = try_transfers(cache, needs, &[Purpose::Backup, Purpose::Journal]).await;
    let schedule = desired.backup.as_ref().and_then(|backup| backup.schedule.as_ref());
    if let Some(Err(why)) =
        schedule.map(|text| next_scheduled(text, Moment(Timestamp::now().as_millisecond())))
    {
        results.push(CheckResult::Refused(why));
    }
    results
}

/// Returns when each backup Secret was last updated. Skips unreadable Secrets, which [`try_backup`]
/// reports.
pub async fn read_backup_secrets(cache: &NamespaceCache, needs: &Needs) -> BTreeMap<String, Timestamp> {
    let mut updated_at = BTreeMap::new();
    for reference in pods_for(needs, &[Purpose::Backup]).flat_map(|needed| &needed.references) {
        if reference.kind == ReferenceKind::Secret
            && !reference.is_optional
            && let Some(at) = secret_written_at(cache, &reference.name).await
        {
            updated_at.insert(reference.name.clone(), at);
        }
    }
    updated_at
}

/// Returns one result per prerequisite of a restore or import; empty without `spec.restore`.
pub async fn try_restore(cache: &NamespaceCache, needs: &Needs) -> Vec<CheckResult<Advice>> {
    try_transfers(cache, needs, &[Purpose::Restore]).await
}

/// Checks the prerequisites of the backup, journal or restore Pods, as selected by `purposes`. The storage itself is
/// not tested, because only those Pods can reach it.
async fn try_transfers(
    cache: &NamespaceCache,
    needs: &Needs,
    purposes: &[Purpose],
) -> Vec<CheckResult<Advice>> {
    let mut results = Vec::new();
    for needed in pods_for(needs, purposes) {
        let mut lacks_account = false;
        for reference in &needed.references {
            let outcome = try_reference(cache, reference).await;
            lacks_account |=
                reference.kind == ReferenceKind::ServiceAccount && matches!(outcome, CheckResult::Refused(_));
            add_once(&mut results, outcome);
        }
        // The dry run would only report the missing service account again.
        if !lacks_account {
            add_once(&mut results, try_transfer_pod(&cache.connection, needed).await);
        }
        add_once(&mut results, try_source_service(&cache.connection, needed).await);
        add_once(&mut results, try_egress(cache, needs, needed).await);
    }
    results
}

/// Checks egress against the namespace's policies, including those that the operator would create.
/// Blocked egress is only a warning, because not every CNI plugin enforces policies.
async fn try_egress(cache: &NamespaceCache, needs: &Needs, needed: &NeededPod) -> CheckResult<Advice> {
    let mut policies = match cache.network_policies().await {
        Ok(policies) => policies.clone(),
        Err(_) if egress_obstacle(&needs.policies, needed).is_none() => return CheckResult::Allowed,
        Err(why) => {
            return CheckResult::Skipped(format!(
                "whether a NetworkPolicy allows egress to the storage: {why}"
            ));
        }
    };
    policies.retain(|policy| !labels::is_managed(policy));
    policies.extend(needs.policies.iter().cloned());
    egress_obstacle(&policies, needed).map_or(CheckResult::Allowed, CheckResult::Doubtful)
}

/// Checks whether the API server would admit a backup, journal or restore Pod.
async fn try_transfer_pod(connection: &Connection, needed: &NeededPod) -> CheckResult<Advice> {
    // If the real Pod exists, it has already been admitted, and a dry run would count against the quota
    // a second time.
    if connection.pods().get_metadata_opt(&needed.pod.name_any()).await.is_ok_and(|pod| pod.is_some()) {
        return CheckResult::Allowed;
    }
    let (pod_kind, field) = match needed.purpose {
        Purpose::Restore => ("restore", "spec.restore"),
        Purpose::Journal => ("journal", "spec.backup"),
        Purpose::Backup | Purpose::Member => ("backup", "spec.backup"),
    };
    match dry_run_create(connection, with_generated_name(needed.pod.clone())).await {
        CheckResult::Allowed => CheckResult::Allowed,
        CheckResult::Refused(why) | CheckResult::Doubtful(why) => CheckResult::Refused(Advice::new(
            format!("the {pod_kind} Pod cannot be created: {why}"),
            format!(
                "raise the quota, relax the policy, or adjust {field}.resources or \
                 {field}.serviceAccountName"
            ),
        )),
        CheckResult::Skipped(why) => {
            CheckResult::Skipped(format!("whether the {pod_kind} Pod can be created: {why}"))
        }
    }
}

/// Dry-runs the network policies and one Service of each type. Quota errors are ignored because the
/// objects may already exist; [`quota`] checks quotas instead.
pub async fn try_network_objects(connection: &Connection, needs: &Needs) -> Vec<CheckResult> {
    let mut services: Vec<&Service> = needs.services.iter().collect();
    services.dedup_by_key(|service| service.spec.as_ref().and_then(|spec| spec.type_.clone()));
    let mut results = Vec::new();
    for service in services {
        let outcome = dry_run_create(connection, with_generated_name(service.clone())).await;
        add_once(&mut results, ignore_quota_errors(outcome, "a Service"));
    }
    for policy in &needs.policies {
        let outcome = dry_run_create(connection, with_generated_name(policy.clone())).await;
        add_once(&mut results, ignore_quota_errors(outcome, "the NetworkPolicy for spec.networking"));
    }
    results
}

fn ignore_quota_errors(outcome: CheckResult, subject: &str) -> CheckResult {
    match outcome {
        CheckResult::Refused(why) if FailureKind::of_api_error(&why) == FailureKind::QuotaExceeded => {
            CheckResult::Allowed
        }
        CheckResult::Refused(why) => CheckResult::Refused(format!("{subject} cannot be created: {why}")),
        CheckResult::Skipped(why) => CheckResult::Skipped(format!("whether {subject} can be created: {why}")),
        other => other,
    }
}

/// Dry-runs the creation of the first required Service that is not in `live`, the cluster's existing Services. Returns
/// its name and the result; `None` if all required Services exist.
pub async fn try_missing_service(
    connection: &Connection,
    needs: &Needs,
    live: &[Service],
) -> Option<(String, CheckResult)> {
    let missing = needs
        .services
        .iter()
        .find(|required| live.iter().all(|other| other.name_any() != required.name_any()))?;
    // If someone else's Service has taken the name, return nothing: the status already reports that conflict.
    if matches!(connection.namespaced::<Service>().get_metadata_opt(&missing.name_any()).await, Ok(Some(_))) {
        return None;
    }
    Some((missing.name_any(), dry_run_create(connection, missing.clone()).await))
}

fn add_once<Why: PartialEq>(results: &mut Vec<CheckResult<Why>>, outcome: CheckResult<Why>) {
    if !results.contains(&outcome) {
        results.push(outcome);
    }
}

/// Uses `generateName`, so that the API server picks an unused name of valid length.
fn with_generated_name<K: Resource>(mut object: K) -> K {
    let meta = object.meta_mut();
    meta.generate_name = meta.name.take().map(|name| format!("{name}-"));
    object
}

async fn dry_run_create<K: NamespacedObject>(connection: &Connection, mut object: K) -> CheckResult {
    // An owner reference would require an extra permission, and a new cluster has no UID yet.
    object.meta_mut().owner_references = None;
    let api = connection.namespaced::<K>();
    CheckResult::of(api.create(&dry_run(), &object).await, &format!("create {}", K::plural(&())))
}
