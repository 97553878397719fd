//! Tries what the Pod of a backup or restore needs, and changes nothing: its Secrets, its volume, and
//! the Pod itself as a dry run. Only that Pod can reach the storage.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret};
use kube::Api;
use valkey_cluster_core::model::transfer::{
    BackupSettings, Order, Origin, Place, PodSettings, SecretNeed, Task, TransferKind, Work, next_scheduled,
};
use valkey_cluster_core::model::{Desired, Moment, Slots};
use valkey_cluster_core::resources::pod::transfer::build_transfer_pod;

use crate::connection::{Connection, describe_error};
use crate::operator::Presence;
use crate::trials::{self, Trial};

/// Returns a result for each thing that the next backup needs; none without `spec.backup`.
pub async fn try_backup(connection: &Connection, desired: &Desired, now: Moment) -> Vec<Trial> {
    let Some(BackupSettings { storage, schedule, keep, consistency, pod, .. }) = desired.backup.clone()
    else {
        return Vec::new();
    };
    let mut all = try_transfer(connection, desired, Work::Backup { storage, keep, consistency }, &pod).await;
    all.extend(schedule.and_then(|schedule| next_scheduled(&schedule, now).err()).map(Trial::Refused));
    all
}

/// Returns a result for each thing that the restore of a backup or of RDB files needs; none without one.
pub async fn try_restore(connection: &Connection, desired: &Desired) -> Vec<Trial> {
    match &desired.restore {
        Some(restore) => try_transfer(connection, desired, restore.work.clone(), &restore.pod).await,
        None => Vec::new(),
    }
}

async fn try_transfer(
    connection: &Connection,
    desired: &Desired,
    work: Work,
    pod: &PodSettings,
) -> Vec<Trial> {
    let Some(storage) = work.storage() else { return Vec::new() };
    let mut all = Vec::new();
    let secrets: Api<Secret> = Api::namespaced(connection.client.clone(), &connection.namespace);
    for need in storage.secrets() {
        all.push(match secrets.get_opt(need.name).await {
            Ok(secret) => judge_secret(&need, secret.as_ref()),
            Err(error) => Trial::NotTried(format!(
                "the Secret {}: {}",
                need.name,
                describe_error(&error, "get secrets")
            )),
        });
    }
    if let Place::Volume(claim) = &storage.place {
        all.push(try_claim(connection, claim).await);
    }
    all.push(try_pod(connection, desired, work, pod).await);
    all
}

/// Judges whether a Secret has the keys that a storage needs.
pub fn judge_secret(need: &SecretNeed<'_>, secret: Option<&Secret>) -> Trial {
    let Some(secret) = secret else { return Trial::Refused(need.absence()) };
    let has = |key: &&str| {
        let value = secret.data.as_ref().and_then(|data| data.get(*key));
        value.is_some_and(|value| !value.0.trim_ascii().is_empty())
    };
    match need.keys.iter().find(|alternatives| !alternatives.iter().any(has)) {
        Some(keys) => {
            Trial::Refused(format!("the Secret {} has no key {}; add it", need.name, keys.join(" or ")))
        }
        None => Trial::Allowed,
    }
}

async fn try_claim(connection: &Connection, name: &str) -> Trial {
    let claims: Api<PersistentVolumeClaim> =
        Api::namespaced(connection.client.clone(), &connection.namespace);
    match claims.get_metadata_opt(name).await {
        Ok(Some(_)) => Trial::Allowed,
        Ok(None) => Trial::Refused(format!("the PersistentVolumeClaim {name} does not exist; create it")),
        Err(error) => Trial::NotTried(format!(
            "the volume {name}: {}",
            describe_error(&error, "get persistentvolumeclaims")
        )),
    }
}

/// The dry run also finds a `ServiceAccount` that does not exist.
async fn try_pod(connection: &Connection, desired: &Desired, work: Work, settings: &PodSettings) -> Trial {
    let kind = work.kind();
    let task = Task {
        cluster: desired.key.clone(),
        seeds: Vec::new(),
        tls: desired.template.tls.is_some(),
        memory: None,
        slots: Slots::all(),
        reshard_to: None,
        origin: Origin::default(),
        module_limits: BTreeMap::new(),
        journal: None,
        following: None,
        work,
        order: Order::default(),
    };
    // Without the right to see the operator, any image shows the verdict of quotas and Pod Security.
    let image = Presence::read(connection).await.image().unwrap_or_else(|| desired.template.image.clone());
    let mut pod = build_transfer_pod(desired, &task, settings, image, trials::pod_ids(connection).await);
    let name = pod.metadata.name.take().unwrap_or_default();
    // The real Pod has been admitted, and a quota would count both.
    if connection.pods().get_metadata_opt(&name).await.is_ok_and(|found| found.is_some()) {
        return Trial::Allowed;
    }
    pod.metadata.name = Some(format!("{name}-trial"));
    let field = if kind == TransferKind::Backup { "spec.backup" } else { "spec.restore" };
    match trials::try_to_create(connection, pod).await {
        Trial::Allowed => Trial::Allowed,
        Trial::Refused(why) => Trial::Refused(format!(
            "the Pod of the {kind} is not admitted: {why}; correct that, {field}.resources or {field}.serviceAccountName"
        )),
        Trial::NotTried(why) => Trial::NotTried(format!("whether the Pod of the {kind} is admitted: {why}")),
    }
}
