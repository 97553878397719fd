//! Builds transfer Pods, which run a backup, restore, import or the journal.
//!
//! They run the operator's image, and inherit the members' security context, pull secrets, worker
//! selection and metadata. Secrets are only passed as files.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    Affinity, Container, DownwardAPIVolumeFile, DownwardAPIVolumeSource, EnvVar, NodeSelectorTerm,
    ObjectFieldSelector, PersistentVolumeClaimVolumeSource, Pod, PodAffinity, PodSecurityContext, PodSpec,
    PreferredSchedulingTerm, ResourceFieldSelector, ResourceRequirements, SecretVolumeSource, Volume,
    VolumeMount, WeightedPodAffinityTerm,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use super::ids::PodIds;
use super::parts::{container_security, env_var, unless_empty};
use super::scheduling::{HOSTNAME, LINUX, OS, affinity_term, node_requirement};
use super::{key_files, pod_security, secret_source, secret_volume};
use crate::model::quantity::{MEMORY, parse_whole_units};
use crate::model::transfer::{Follow, Place, PodSettings, SecretUse, Task, TransferKind, Work};
use crate::model::{Desired, WorkerName};
use crate::resources::labels::{self, FOLLOW, TASK, TRANSFER_OF};
use crate::resources::metadata::add_metadata;
use crate::resources::system_users::{EXPORTER_USER, REPLICATION_USER};

/// Name of the container, and the subcommand that it runs.
pub const TRANSFER: &str = "transfer";
/// Port on which the Pod reports its progress.
pub const STATUS_PORT: u16 = 8080;
/// HTTP path for the progress report.
pub const STATUS_PATH: &str = "/status";
/// HTTP path for the journal report.
pub const JOURNAL_PATH: &str = "/journal";
/// Parent directory of all volume mounts.
pub const MOUNTS: &str = "/var/run/valkey-transfer";

/// The subdirectories of [`MOUNTS`], which double as volume names.
pub mod folders {
    /// The files [`TASK_FILE`], [`FOLLOW_FILE`] and [`MEMORY_FILE`].
    pub const TASK: &str = "task";
    /// The Pod's task, as JSON.
    pub const TASK_FILE: &str = "task.json";
    /// The value of the annotation that tells an import to follow its source.
    pub const FOLLOW_FILE: &str = "follow";
    /// The container's memory limit in bytes, or the worker's memory if there is no limit.
    pub const MEMORY_FILE: &str = "memory";
    /// The replication and exporter users' passwords. The Pod derives its own Valkey password from them.
    pub const ACCESS: &str = "access";
    /// The members' TLS certificates.
    pub const CERTIFICATES: &str = "certificates";
    /// The backup volume.
    pub const BACKUPS: &str = "backups";
    /// The credentials Secret for the bucket or import source.
    pub const LOGIN: &str = "login";
    /// The CA Secret for the bucket or import source.
    pub const AUTHORITY: &str = "authority";
    /// The encryption key Secret.
    pub const KEYS: &str = "keys";
    /// The proxy credentials Secret.
    pub const PROXY: &str = "proxy";
}

/// Environment variable that makes glibc return freed buffers of 1 MiB or more to the kernel
/// (`mallopt(3)`). Otherwise they stay in per-thread arenas, and memory usage grows with the data.
pub const MMAP_THRESHOLD_ENV: (&str, &str) = ("MALLOC_MMAP_THRESHOLD_", "1048576");

/// Environment variable with the most snapshots to transfer at once. Without it, the memory limit alone decides.
pub const MAX_STREAMS_ENV: &str = "VALKEY_TRANSFER_MAX_STREAMS";
/// The memory that a Pod needs for each snapshot that it copies at full speed, in bytes.
pub const MEMORY_PER_STREAM: u64 = 128 << 20;
/// The number of streams that the default resources allow, and that one CPU core is shared among.
pub const DEFAULT_STREAMS: u64 = 8;

/// Label that opts a Pod in to the Microsoft Entra Workload ID webhook.
const AZURE_IDENTITY: &str = "azure.workload.identity/use";

/// Annotations that keep the Cluster Autoscaler and Karpenter from evicting a load, which would start over while the
/// shards stay closed.
const AGAINST_CONSOLIDATION: [(&str, &str); 2] =
    [("cluster-autoscaler.kubernetes.io/safe-to-evict", "false"), ("karpenter.sh/do-not-disrupt", "true")];

/// Termination grace period. It is short because the Pod has no state to save.
const GRACE_SECONDS: i64 = 5;
/// Termination grace period for the journal Pod, which keeps recording until its replacement takes
/// over.
pub const JOURNAL_GRACE_SECONDS: i64 = 60;

/// Returns the HTTP path that serves the progress along with the import report. The report contains key
/// names and the port is unauthenticated, so the path includes the cluster's UID, which takes
/// Kubernetes read access to learn.
pub fn import_status_path(task: &Task) -> String {
    format!("{STATUS_PATH}/{}", task.cluster.uid)
}

/// Builds the Pod that runs `task`, a backup, restore, import or journal job, with the operator's `image`.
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
        env: Some(variables(settings)),
        resources: Some(settings.resources.clone().unwrap_or_else(default_resources)),
        security_context: Some(container_security()),
        termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
        volume_mounts: Some(volumes.iter().map(mount).collect()),
        ..Container::default()
    };
    let security = pod_security(&template.pod_security_context, ids);
    // Default to `OnRootMismatch`, or the kubelet changes the group of every file on the volume at each start.
    let policy = security.fs_group_change_policy.clone().or(Some("OnRootMismatch".to_owned()));
    let mut node_affinity = scheduling.affinity.as_ref().and_then(|affinity| affinity.node_affinity.clone());
    if let Some(term) = avoid_unresponsive_workers(task) {
        let preferred =
            &mut node_affinity.get_or_insert_default().preferred_during_scheduling_ignored_during_execution;
        preferred.get_or_insert_default().push(term);
    }
    let affinity =
        Affinity { node_affinity, pod_affinity: colocation_affinity(task), pod_anti_affinity: None };
    let is_journal = matches!(task.work, Work::Journal { .. });
    let linux = (OS.to_owned(), LINUX.to_owned());
    let spec = PodSpec {
        containers: vec![container],
        volumes: Some(volumes),
        restart_policy: Some("Never".to_owned()),
        affinity: Some(affinity).filter(|affinity| *affinity != Affinity::default()),
        node_selector: Some([linux].into_iter().chain(scheduling.node_selector.clone()).collect()),
        tolerations: unless_empty(&scheduling.tolerations),
        security_context: Some(PodSecurityContext { fs_group_change_policy: policy, ..security }),
        image_pull_secrets: unless_empty(&template.image_pull_secrets),
        termination_grace_period_seconds: Some(if is_journal {
            JOURNAL_GRACE_SECONDS
        } else {
            GRACE_SECONDS
        }),
        // The members wait for a load, and `WAITAOF` waits for the journal.
        priority_class_name: scheduling
            .priority_class_name
            .clone()
            .filter(|_| is_journal || task.work.kind() == TransferKind::Restore),
        enable_service_links: Some(false),
        service_account_name: settings.service_account.clone(),
        automount_service_account_token: settings.service_account.is_none().then_some(false),
        ..PodSpec::default()
    };
    Pod { metadata, spec: Some(spec), status: None }
}

fn variables(settings: &PodSettings) -> Vec<EnvVar> {
    let mut variables = vec![env_var(MMAP_THRESHOLD_ENV.0, MMAP_THRESHOLD_ENV.1)];
    let streams = settings.resources.as_ref().and_then(max_streams);
    variables.extend(streams.map(|streams| env_var(MAX_STREAMS_ENV, &streams.to_string())));
    variables
}

/// Returns the most streams that these resources support, if the memory limit does not tell. Streams that compete
/// for a CPU limit only prolong each other's forks. Without a memory limit, the Pod sees its worker's memory, but is
/// only entitled to its request.
fn max_streams(resources: &ResourceRequirements) -> Option<u64> {
    let amount = |amounts: &Option<BTreeMap<String, Quantity>>, name: &str| {
        parse_whole_units(&amounts.as_ref()?.get(name)?.0)
    };
    let by_cpu = amount(&resources.limits, "cpu").map(|cores| cores.saturating_mul(DEFAULT_STREAMS));
    let by_request = match amount(&resources.limits, MEMORY) {
        Some(_) => None,
        None => Some(amount(&resources.requests, MEMORY).unwrap_or(0) / MEMORY_PER_STREAM),
    };
    by_cpu.into_iter().chain(by_request).min().map(|streams| streams.max(DEFAULT_STREAMS))
}

/// Returns a node affinity term that avoids unresponsive workers. The scheduler keeps using a dead
/// worker until it is `NotReady`, and favours it for being empty. This is only a preference, because
/// the worker may be healthy and the only one that fits.
fn avoid_unresponsive_workers(task: &Task) -> Option<PreferredSchedulingTerm> {
    // A field selector takes only one value.
    let exclude = |worker: &WorkerName| node_requirement("metadata.name", "NotIn", vec![worker.to_string()]);
    let fields: Vec<_> = task.order.avoided_workers.iter().map(exclude).collect();
    if fields.is_empty() {
        return None;
    }
    Some(PreferredSchedulingTerm {
        weight: 100,
        preference: NodeSelectorTerm { match_fields: Some(fields), match_expressions: None },
    })
}

/// Returns a preference for the worker that runs the cluster's other transfer Pods, if there is a journal and the
/// storage is a volume. The journal Pod keeps that volume mounted, and most volumes can only be attached to one
/// worker.
fn colocation_affinity(task: &Task) -> Option<PodAffinity> {
    task.journal
        .as_ref()
        .and(task.work.storage())
        .filter(|storage| matches!(storage.place, Place::Volume(_)))?;
    let labels = BTreeMap::from([(TRANSFER_OF.to_owned(), task.cluster.uid.clone())]);
    let pod_affinity_term = affinity_term(HOSTNAME, labels);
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
    let mut pod_labels = labels::recommended_labels("valkey-transfer", &key.name, &version, kind.component());
    pod_labels.insert(TRANSFER_OF.to_owned(), key.uid.clone());
    let place = task.work.storage().map(|storage| &storage.place);
    if matches!(place, Some(Place::Azure(container)) if container.secret.is_none()) {
        pod_labels.insert(AZURE_IDENTITY.to_owned(), "true".to_owned());
    }
    let import = desired.restore.as_ref().filter(|_| task.following.is_some());
    let follow = import.map_or(Follow::Off, |restore| restore.follow);
    let mut annotations = BTreeMap::from([
        (TASK.to_owned(), serde_json::to_string(task).unwrap_or_default()),
        (FOLLOW.to_owned(), follow.annotation().to_owned()),
    ]);
    if kind == TransferKind::Restore {
        annotations.extend(AGAINST_CONSOLIDATION.map(|(key, value)| (key.to_owned(), value.to_owned())));
    }
    let mut metadata = ObjectMeta {
        labels: Some(pod_labels),
        annotations: Some(annotations),
        ..labels::owned_metadata(desired, labels::transfer_pod_name(&key.name, kind))
    };
    add_metadata(&mut metadata, &desired.template.metadata);
    metadata
}

/// Returns the default resources. They include a CPU request, because a `requests.cpu` quota rejects
/// Pods without one. There is no CPU limit, because throttling would keep the nodes' snapshot forks
/// alive for longer.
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
    let mut access = optional_secret_volume(folders::ACCESS, &labels::secret_name(cluster));
    access.secret.get_or_insert_default().items = Some(key_files(&[REPLICATION_USER, EXPORTER_USER]));
    let mut volumes = vec![task_volume(), access];
    volumes.extend(
        task.tls.then(|| optional_secret_volume(folders::CERTIFICATES, &labels::certificates_name(cluster))),
    );
    if let Some(Place::Volume(claim)) = task.work.storage().map(|storage| &storage.place) {
        volumes.push(claim_volume(claim));
    }
    volumes.extend(
        task.work
            .secrets()
            .iter()
            .map(|secret| optional_secret_volume(secret_directory(secret.purpose), secret.name)),
    );
    volumes
}

/// Returns the mount directory for a storage Secret.
pub fn secret_directory(purpose: SecretUse) -> &'static str {
    match purpose {
        SecretUse::Login => folders::LOGIN,
        SecretUse::Authority => folders::AUTHORITY,
        SecretUse::Encryption => folders::KEYS,
        SecretUse::Proxy => folders::PROXY,
    }
}

/// Returns a downward API volume that exposes the `TASK` and `FOLLOW` annotations and the memory limit as files.
/// The kubelet updates them within seconds of a change.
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

/// Returns a Secret volume. It is optional, so that the Pod starts and reports a missing Secret instead
/// of staying Pending.
fn optional_secret_volume(folder: &str, secret: &str) -> Volume {
    secret_volume(folder, SecretVolumeSource { optional: Some(true), ..secret_source(secret) })
}

fn claim_volume(claim: &str) -> Volume {
    let source = PersistentVolumeClaimVolumeSource { claim_name: claim.to_owned(), read_only: None };
    Volume { name: folders::BACKUPS.to_owned(), persistent_volume_claim: Some(source), ..Volume::default() }
}
