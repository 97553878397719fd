//! Checks that an object referenced by a cluster exists and is usable.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Secret, ServiceAccount};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use valkey_cluster_core::model::advice::Advice;
use valkey_cluster_core::resources::NamespacedObject;
use valkey_cluster_core::resources::needs::{Reference, ReferenceKind};

use crate::check_result::CheckResult;
use crate::connection::{Connection, describe_error};
use crate::namespace_cache::NamespaceCache;

/// Checks that the object exists and is usable. For an optional reference, a failure is only a warning (`Doubtful`).
pub(super) async fn try_reference(cache: &NamespaceCache, reference: &Reference) -> CheckResult<Advice> {
    let outcome = match reference.kind {
        ReferenceKind::Secret => match cache.secret(&reference.name).await {
            Ok(secret) => check_keys(reference, &secret_keys(secret)),
            Err(error) => classify_read_error(reference, &error, "get secrets"),
        },
        ReferenceKind::ConfigMap => {
            read_and_check(&cache.connection, reference, |map| check_keys(reference, &config_map_keys(map)))
                .await
        }
        ReferenceKind::Claim => {
            read_and_check(&cache.connection, reference, |claim| check_claim(&reference.name, &claim)).await
        }
        ReferenceKind::ServiceAccount => {
            read_and_check(&cache.connection, reference, |_: ServiceAccount| CheckResult::Allowed).await
        }
    };
    let (kind, name) = (reference.kind.to_string(), reference.name.clone());
    match outcome {
        CheckResult::Refused(why)
            if why == reference.advice_if_missing && cache.planned.contains(&(kind, name)) =>
        {
            CheckResult::Skipped(format!(
                "the {} {}, which this input creates",
                reference.kind, reference.name
            ))
        }
        CheckResult::Refused(why) if reference.is_optional => CheckResult::Doubtful(why),
        other => other,
    }
}

async fn read_and_check<K: NamespacedObject>(
    connection: &Connection,
    reference: &Reference,
    check: impl FnOnce(K) -> CheckResult<Advice>,
) -> CheckResult<Advice> {
    match connection.namespaced::<K>().get(&reference.name).await {
        Ok(object) => check(object),
        Err(error) => classify_read_error(reference, &error, &format!("get {}", K::plural(&()))),
    }
}

fn classify_read_error(reference: &Reference, error: &kube::Error, permission: &str) -> CheckResult<Advice> {
    if matches!(error, kube::Error::Api(status) if status.is_not_found()) {
        return CheckResult::Refused(reference.advice_if_missing.clone());
    }
    let why = describe_error(error, permission);
    CheckResult::Skipped(format!("the {} {}: {why}", reference.kind, reference.name))
}

/// Returns when a Secret was created, or last updated by a field manager that owns its data.
pub(super) async fn secret_written_at(cache: &NamespaceCache, name: &str) -> Option<Timestamp> {
    let secret = cache.secret(name).await.ok()?;
    let mut newest = secret.creation_timestamp()?.0;
    for entry in secret.managed_fields() {
        let (Some(fields), Some(time)) = (&entry.fields_v1, &entry.time) else { continue };
        if fields.0.get("f:data").is_some() || fields.0.get("f:stringData").is_some() {
            newest = newest.max(time.0);
        }
    }
    Some(newest)
}

/// Returns the Secret's keys, except those with a blank value, which count as missing.
fn secret_keys(secret: Secret) -> BTreeSet<String> {
    let entries = secret.data.into_iter().flatten();
    entries.filter(|(_, value)| !value.0.trim_ascii().is_empty()).map(|(key, _)| key).collect()
}

fn config_map_keys(map: ConfigMap) -> BTreeSet<String> {
    map.data.unwrap_or_default().into_keys().chain(map.binary_data.unwrap_or_default().into_keys()).collect()
}

/// Checks that the object has the required keys. Each entry of `keys` lists alternatives, of which one is enough.
fn check_keys(
    Reference { kind, name, keys, .. }: &Reference,
    existing_keys: &BTreeSet<String>,
) -> CheckResult<Advice> {
    match keys.iter().find(|alternatives| !alternatives.iter().any(|key| existing_keys.contains(key))) {
        Some(missing) => CheckResult::Refused(Advice::new(
            format!("the {kind} {name} has no key {}", missing.join(" or ")),
            "add it",
        )),
        None => CheckResult::Allowed,
    }
}

fn check_claim(name: &str, claim: &PersistentVolumeClaim) -> CheckResult<Advice> {
    if claim.metadata.deletion_timestamp.is_some() {
        return CheckResult::Refused(Advice::new(
            format!("the PersistentVolumeClaim {name} is being deleted"),
            "copy its files and use another claim",
        ));
    }
    match claim.status.as_ref().and_then(|status| status.phase.as_deref()) {
        Some("Lost") => CheckResult::Refused(Advice::new(
            format!("the PersistentVolumeClaim {name} has lost its volume"),
            "restore the volume, or use another claim",
        )),
        // Only a warning: the storage class may use `WaitForFirstConsumer`.
        Some("Pending") => {
            let class = claim.spec.as_ref().and_then(|spec| spec.storage_class_name.as_deref());
            let class =
                class.map_or("no StorageClass".to_owned(), |class| format!("the StorageClass {class:?}"));
            CheckResult::Doubtful(Advice::new(
                format!("the PersistentVolumeClaim {name} has {class}, and no volume yet"),
                "if this persists, recreate it with a class listed by kubectl get storageclass",
            ))
        }
        _ => CheckResult::Allowed,
    }
}
