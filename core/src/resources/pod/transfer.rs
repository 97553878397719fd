//! The Pod of a backup, restore or import, or of the journal. Pure.
//!
//! It runs the image of the operator, with the security context, the pull secrets, the workers and
//! the metadata of the members. Secrets reach it only as files.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    Affinity, Container, DownwardAPIVolumeFile, DownwardAPIVolumeSource, EnvVar, KeyToPath,
    NodeSelectorRequirement, NodeSelectorTerm, ObjectFieldSelector, PersistentVolumeClaimVolumeSource, Pod,
    PodAffinity, PodAffinityTerm, PodSecurityContext, PodSpec, PreferredSchedulingTerm,
    ResourceFieldSelector, ResourceRequirements, SecretVolumeSource, Volume, VolumeMount,
    WeightedPodAffinityTerm,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta};

use super::ids::PodIds;
use super::scheduling::{LINUX, OS};
use super::{container_security, pod_security, unless_empty};
use crate::model::transfer::{Follow, Place, PodSettings, SecretUse, Task, Work};
use crate::model::{Desired, WorkerName};
use crate::resources::labels::{self, FOLLOW, TASK, TRANSFER_OF};
use crate::resources::metadata::add_metadata;
use crate::resources::system_users::{EXPORTER_USER, REPLICATION_USER};

/// Name of the container, and the subcommand that it runs.
pub const TRANSFER: &str = "transfer";
/// Port on which the Pod reports its progress.
pub const STATUS_PORT: u16 = 8080;
/// Path of that report.
pub const STATUS_PATH: &str = "/status";
/// Path of the report of the journal.
pub const JOURNAL_PATH: &str = "/journal";
/// Directory with one directory for each volume.
pub const MOUNTS: &str = "/var/run/valkey-transfer";

/// The directories in [`MOUNTS`], which are also the names of the volumes.
pub mod folders {
    /// The files [`TASK_FILE`], [`FOLLOW_FILE`] and [`MEMORY_FILE`].
    pub const TASK: &str = "task";
    /// The task as JSON.
    pub const TASK_FILE: &str = "task.json";
    /// The value of the annotation that tells an import to follow its source.
    pub const FOLLOW_FILE: &str = "follow";
    /// The memory limit of the container in bytes, or the memory of the worker if it has none.
    pub const MEMORY_FILE: &str = "memory";
    /// The two parts of the password for the members.
    pub const ACCESS: &str = "access";
    /// The certificates of the members.
    pub const CERTIFICATES: &str = "certificates";
    /// The volume with the backups.
    pub const BACKUPS: &str = "backups";
    /// The Secret with the login for the bucket or the imported server.
    pub const LOGIN: &str = "login";
    /// The Secret with the CA of the bucket or the imported server.
    pub const AUTHORITY: &str = "authority";
    /// The Secret with the encryption keys.
    pub const KEYS: &str = "keys";
    /// The Secret with the login for the proxy.
    pub const PROXY: &str = "proxy";
}

/// The environment variable with which glibc returns each freed buffer of 1 MiB or more to the
/// kernel (`mallopt(3)`). Otherwise it keeps them for each thread, and memory grows with the data.
pub const RETURN_BUFFERS: (&str, &str) = ("MALLOC_MMAP_THRESHOLD_", "1048576");

/// The label with which a Pod asks the webhook of Microsoft Entra Workload ID for an identity.
const AZURE_IDENTITY: &str = "azure.workload.identity/use";

/// Seconds that the Pod gets to end. It has nothing to save.
const GRACE_SECONDS: i64 = 5;
/// Seconds for which the Pod of the journal goes on until the next one has taken over.
pub const JOURNAL_GRACE_SECONDS: i64 = 60;

/// Returns the path of the progress together with the report of an import. That names keys, and the port is open
/// to all, so the path has something that only readers of the cluster's objects know.
pub fn import_status_path(task: &Task) -> String {
    format!("{STATUS_PATH}/{}", task.cluster.uid)
}

/// Returns the Pod that does this task with this image of the operator.
pub fn build_transfer_pod(
    desired: &Desired,
    task: &Task,
    settings: &PodSettings,
    image: String,
    ids: PodIds,
) -> Pod {
    let template = &desired.template;
    let scheduling = &template.scheduling;
    let volumes = transfer_volumes(task);
    let metadata = transfer_metadata(desired, task, &image);
    let mount = |volume: &Volume| VolumeMount {
        name: volume.name.clone(),
        mount_path: format!("{MOUNTS}/{}", volume.name),
        read_only: Some(
            volume.name != folders::BACKUPS
                || !matches!(task.work, Work::Backup { .. } | Work::Journal { .. }),
        ),
        ..VolumeMount::default()
    };
    let container = Container {
        name: TRANSFER.to_owned(),
        image: Some(image),
        image_pull_policy: Some("IfNotPresent".to_owned()),
        args: Some(vec![TRANSFER.to_owned()]),
        env: Some(vec![EnvVar {
            name: RETURN_BUFFERS.0.to_owned(),
            value: Some(RETURN_BUFFERS.1.to_owned()),
            value_from: None,
        }]),
        resources: Some(settings.resources.clone().unwrap_or_else(default_resources)),
        security_context: Some(container_security()),
        termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
        volume_mounts: Some(volumes.iter().map(mount).collect()),
        ..Container::default()
    };
    let security = pod_security(&template.pod_security_context, ids);
    // Otherwise the kubelet changes the group of every file on the volume at each start.
    let policy = security.fs_group_change_policy.clone().or(Some("OnRootMismatch".to_owned()));
    let mut node_affinity = scheduling.affinity.as_ref().and_then(|affinity| affinity.node_affinity.clone());
    if let Some(term) = away_from_unresponsive_workers(task) {
        let preferred =
            &mut node_affinity.get_or_insert_default().preferred_during_scheduling_ignored_during_execution;
        preferred.get_or_insert_default().push(term);
    }
    let affinity =
        Affinity { node_affinity, pod_affinity: beside_other_transfers(task), pod_anti_affinity: None };
    let is_journal = matches!(task.work, Work::Journal { .. });
    let linux = (OS.to_owned(), LINUX.to_owned());
    let spec = PodSpec {
        containers: vec![container],
        volumes: Some(volumes),
        restart_policy: Some("Never".to_owned()),
        affinity: Some(affinity).filter(|affinity| *affinity != Affinity::default()),
        node_selector: Some([linux].into_iter().chain(scheduling.node_selector.clone()).collect()),
        tolerations: unless_empty(&scheduling.tolerations, Vec::is_empty),
        security_context: Some(PodSecurityContext { fs_group_change_policy: policy, ..security }),
        image_pull_secrets: unless_empty(&template.image_pull_secrets, Vec::is_empty),
        termination_grace_period_seconds: Some(if is_journal {
            JOURNAL_GRACE_SECONDS
        } else {
            GRACE_SECONDS
        }),
        enable_service_links: Some(false),
        service_account_name: settings.service_account.clone(),
        automount_service_account_token: settings.service_account.is_none().then_some(false),
        ..PodSpec::default()
    };
    Pod { metadata, spec: Some(spec), status: None }
}

/// The scheduler keeps using a dead worker until it is `NotReady`, and favours it for being empty. This is only a
/// preference, because the worker may be healthy and the only one that fits.
fn away_from_unresponsive_workers(task: &Task) -> Option<PreferredSchedulingTerm> {
    // A field selector takes only one value.
    let is_not = |worker: &WorkerName| NodeSelectorRequirement {
        key: "metadata.name".to_owned(),
        operator: "NotIn".to_owned(),
        values: Some(vec![worker.to_string()]),
    };
    let fields: Vec<_> = task.order.avoided_workers.iter().map(is_not).collect();
    if fields.is_empty() {
        return None;
    }
    Some(PreferredSchedulingTerm {
        weight: 100,
        preference: NodeSelectorTerm { match_fields: Some(fields), match_expressions: None },
    })
}

/// The journal keeps its volume mounted, and only the Pods of one worker can share most volumes.
fn beside_other_transfers(task: &Task) -> Option<PodAffinity> {
    task.journal
        .as_ref()
        .and(task.work.storage())
        .filter(|storage| matches!(storage.place, Place::Volume(_)))?;
    let labels = BTreeMap::from([(TRANSFER_OF.to_owned(), task.cluster.uid.clone())]);
    let pod_affinity_term = PodAffinityTerm {
        label_selector: Some(LabelSelector { match_labels: Some(labels), match_expressions: None }),
        topology_key: "kubernetes.io/hostname".to_owned(),
        ..PodAffinityTerm::default()
    };
    Some(PodAffinity {
        preferred_during_scheduling_ignored_during_execution: Some(vec![WeightedPodAffinityTerm {
            pod_affinity_term,
            weight: 100,
        }]),
        required_during_scheduling_ignored_during_execution: None,
    })
}

fn transfer_metadata(desired: &Desired, task: &Task, image: &str) -> ObjectMeta {
    let (key, kind) = (&desired.key, task.work.kind());
    let version = labels::image_version_label(image);
    let mut all = labels::recommended_labels("valkey-transfer", &key.name, &version, kind.component());
    all.insert(TRANSFER_OF.to_owned(), key.uid.clone());
    let place = task.work.storage().map(|storage| &storage.place);
    if matches!(place, Some(Place::Azure(container)) if container.secret.is_none()) {
        all.insert(AZURE_IDENTITY.to_owned(), "true".to_owned());
    }
    let import = desired.restore.as_ref().filter(|_| task.following.is_some());
    let follow = import.map_or(Follow::Off, |restore| restore.follow);
    let annotations = BTreeMap::from([
        (TASK.to_owned(), serde_json::to_string(task).unwrap_or_default()),
        (FOLLOW.to_owned(), follow.annotation().to_owned()),
    ]);
    let mut metadata = ObjectMeta {
        name: Some(labels::transfer_pod_name(&key.name, kind)),
        namespace: Some(key.namespace.clone()),
        labels: Some(all),
        annotations: Some(annotations),
        owner_references: Some(labels::owned_by(key)),
        ..ObjectMeta::default()
    };
    add_metadata(&mut metadata, &desired.template.metadata);
    metadata
}

/// A quota on `requests.cpu` refuses a Pod without that request. A CPU limit would prolong the forks.
fn default_resources() -> ResourceRequirements {
    let amount = |resource: &str, amount: &str| (resource.to_owned(), Quantity(amount.to_owned()));
    ResourceRequirements {
        requests: Some([amount("cpu", "100m"), amount("memory", "128Mi")].into()),
        limits: Some([amount("memory", "1Gi")].into()),
        claims: None,
    }
}

fn transfer_volumes(task: &Task) -> Vec<Volume> {
    let cluster = &task.cluster.name;
    let mut access = secret_volume(folders::ACCESS, &labels::secret_name(cluster));
    let entry = |user: &str| KeyToPath { key: user.to_owned(), path: user.to_owned(), mode: None };
    access.secret.get_or_insert_default().items = Some([REPLICATION_USER, EXPORTER_USER].map(entry).to_vec());
    let mut volumes = vec![task_volume(), access];
    volumes
        .extend(task.tls.then(|| secret_volume(folders::CERTIFICATES, &labels::certificates_name(cluster))));
    if let Some(Place::Volume(claim)) = task.work.storage().map(|storage| &storage.place) {
        volumes.push(claim_volume(claim));
    }
    volumes.extend(task.work.secrets().iter().map(|need| secret_volume(folder_of(need.purpose), need.name)));
    volumes
}

/// Returns the directory in which a Secret of a storage is mounted.
pub fn folder_of(purpose: SecretUse) -> &'static str {
    match purpose {
        SecretUse::Login => folders::LOGIN,
        SecretUse::Authority => folders::AUTHORITY,
        SecretUse::Encryption => folders::KEYS,
        SecretUse::Proxy => folders::PROXY,
    }
}

/// Returns the volume with two annotations of the Pod and its memory limit. The kubelet updates it within seconds.
fn task_volume() -> Volume {
    let file = |(path, annotation): (&str, &str)| DownwardAPIVolumeFile {
        path: path.to_owned(),
        field_ref: Some(ObjectFieldSelector {
            field_path: format!("metadata.annotations['{annotation}']"),
            api_version: None,
        }),
        ..DownwardAPIVolumeFile::default()
    };
    let mut items = [(folders::TASK_FILE, TASK), (folders::FOLLOW_FILE, FOLLOW)].map(file).to_vec();
    let limit = ResourceFieldSelector {
        container_name: Some(TRANSFER.to_owned()),
        resource: "limits.memory".to_owned(),
        divisor: None,
    };
    items.push(DownwardAPIVolumeFile {
        path: folders::MEMORY_FILE.to_owned(),
        resource_field_ref: Some(limit),
        ..DownwardAPIVolumeFile::default()
    });
    Volume {
        name: folders::TASK.to_owned(),
        downward_api: Some(DownwardAPIVolumeSource { items: Some(items), default_mode: None }),
        ..Volume::default()
    }
}

/// Returns the volume of a Secret. It is optional, so that the Pod starts and names a missing one:
/// the kubelet would only wait.
fn secret_volume(folder: &str, secret: &str) -> Volume {
    let source = SecretVolumeSource {
        secret_name: Some(secret.to_owned()),
        default_mode: Some(0o440),
        optional: Some(true),
        items: None,
    };
    Volume { name: folder.to_owned(), secret: Some(source), ..Volume::default() }
}

fn claim_volume(claim: &str) -> Volume {
    let source = PersistentVolumeClaimVolumeSource { claim_name: claim.to_owned(), read_only: None };
    Volume { name: folders::BACKUPS.to_owned(), persistent_volume_claim: Some(source), ..Volume::default() }
}
