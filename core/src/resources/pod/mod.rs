//! Builds member Pods.
//!
//! A member is a bare, diskless Pod whose server is never restarted. A restarted primary would come
//! back empty at the same address, and its replicas would sync the empty dataset.

pub mod ids;
pub mod memory_limit;
mod parts;
pub mod plan;
pub(crate) mod pre_stop;
pub mod scheduling;
pub mod sidecars;
pub mod transfer;

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    ConfigMapVolumeSource, Container, EnvVar, EnvVarSource, KeyToPath, ObjectFieldSelector, Pod,
    PodReadinessGate, PodSecurityContext, PodSpec, SeccompProfile, SecretVolumeSource, Volume, VolumeMount,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::ResourceExt as _;
use serde_json::json;

use super::labels::{
    ANTI_AFFINITY, FAILURES, IMAGE, MODULES, PRESTARTED, READINESS_GATE, REPLACES, RESOURCES, REVISION,
    TEMPLATE, WORKER, all_nodes_name, alternate_host_name, certificates_name, common_name, member_labels,
    owned_metadata, secret_name,
};
use super::metadata::add_metadata;
use super::revision::short_hash;
use super::tls::secret;
use super::valkey_conf::{
    ACCESS_DIR, BUS_PORT, CLIENT_PORT, CONFIG_DIR, CONFIG_FILE, PRIMARY_FILE, USERS_FILE,
    load_module_argument,
};
use crate::model::rollout::Resources;
use crate::model::{Desired, Fingerprint, PodName, Revision, Shard};
use crate::resources::pod::ids::PodIds;
use crate::resources::pod::parts::{container_security, tcp_port, unless_empty};
use crate::resources::pod::plan::{PodPlan, SERVER};

/// Name of the certificate volume. A Pod without it does not use TLS.
pub const CERTIFICATES: &str = "certificates";
/// The mode of mounted files.
const GROUP_READABLE: i32 = 0o440;

/// Builds a member's Pod.
pub fn build_pod(desired: &Desired, revision: &Revision, plan: &PodPlan) -> Pod {
    let mut pod = pod_without_template_hash(desired, revision, plan);
    pod.annotations_mut().insert(TEMPLATE.to_owned(), template_hash(desired).to_string());
    pod
}

/// Returns what the builder makes of a spec, apart from what differs between members.
pub(super) fn template_pod(desired: &Desired) -> Pod {
    let plan = PodPlan::anywhere(PodName::new("member"), Shard(0), 0);
    pod_without_template_hash(desired, &Revision::default(), &plan)
}

/// Hashes all that the builder puts into a Pod, including what the revision leaves out, such as labels. The images of
/// the server and the exporter are left to the revision, because a canary and the executor substitute them.
pub fn template_hash(desired: &Desired) -> Fingerprint {
    let mut desired = sidecars::with_built_in_exporter(desired.clone(), String::new());
    desired.template.image.clear();
    Fingerprint::new(short_hash(&json!(template_pod(&desired))))
}

fn pod_without_template_hash(desired: &Desired, revision: &Revision, plan: &PodPlan) -> Pod {
    let (key, place) = (&desired.key, (plan.shard, plan.index));
    let mut pod_labels = member_labels(&key.name, &key.uid, &desired.template.image, place);
    if desired.template.scheduling.is_strict() && !plan.constraints.skips_anti_affinity {
        pod_labels.insert(ANTI_AFFINITY.to_owned(), "true".to_owned());
    }
    let mut annotations = BTreeMap::from([
        (REVISION.to_owned(), revision.to_string()),
        (RESOURCES.to_owned(), json!(Resources::from(&desired.template.resources)).to_string()),
        (IMAGE.to_owned(), desired.template.image.clone()),
        (FAILURES.to_owned(), plan.failures.to_string()),
    ]);
    annotations.extend(plan.worker.as_ref().map(|w| (WORKER.to_owned(), w.to_string())));
    annotations.extend(plan.constraints.replaces.as_ref().map(|uid| (REPLACES.to_owned(), uid.to_string())));
    annotations.extend(plan.constraints.prestarted.then(|| (PRESTARTED.to_owned(), "true".to_owned())));
    let paths: Vec<&str> = desired.template.modules.iter().map(|module| module.path.as_str()).collect();
    annotations.extend((!paths.is_empty()).then(|| (MODULES.to_owned(), paths.join("\n"))));
    let mut meta = ObjectMeta {
        labels: Some(pod_labels),
        annotations: Some(annotations),
        ..owned_metadata(desired, plan.name.to_string())
    };
    add_metadata(&mut meta, &desired.template.metadata);
    Pod { metadata: meta, spec: Some(pod_spec(desired, plan)), status: None }
}

fn pod_spec(desired: &Desired, plan: &PodPlan) -> PodSpec {
    let template = &desired.template;
    let scheduling = &template.scheduling;
    let overrides = template.containers.iter().find(|c| c.name == SERVER);
    let has_stable_names = desired.access.has_stable_addresses() && desired.host_names.is_some();
    let hostname =
        if has_stable_names { alternate_host_name(plan.shard, plan.index) } else { plan.name.to_string() };
    PodSpec {
        // A Pod only gets a DNS record if both fields are set. Always set them, so that hostname
        // discovery can be enabled without replacing Pods.
        hostname: Some(hostname),
        subdomain: Some(all_nodes_name(&desired.key.name)),
        containers: vec![sidecars::with_user_changes(server_container(desired), overrides)],
        init_containers: unless_empty(&sidecars::sidecar_containers(desired)),
        volumes: Some(pod_volumes(desired)),
        restart_policy: Some("Never".to_owned()),
        readiness_gates: Some(vec![PodReadinessGate { condition_type: READINESS_GATE.to_owned() }]),
        affinity: Some(scheduling::pod_affinity(desired, plan)),
        node_selector: Some(scheduling::node_selector(desired, plan)),
        tolerations: unless_empty(&scheduling.tolerations),
        topology_spread_constraints: unless_empty(&scheduling::spread_constraints(desired, plan)),
        priority_class_name: scheduling.priority_class_name.clone(),
        security_context: Some(pod_security(&template.pod_security_context, plan.ids)),
        image_pull_secrets: unless_empty(&template.image_pull_secrets),
        termination_grace_period_seconds: Some(pre_stop::grace_seconds(template.grace_seconds())),
        enable_service_links: Some(false),
        service_account_name: template.service_account.clone(),
        // If the spec names a ServiceAccount, its own automount setting applies.
        automount_service_account_token: template.service_account.is_none().then_some(false),
        ..Default::default()
    }
}

/// Returns the server's command line. Modules are passed here rather than in `valkey.conf`, because the kubelet
/// may mount a stale copy of its `ConfigMap`.
fn server_command(desired: &Desired) -> Vec<String> {
    let base = [
        "valkey-server",
        &format!("{CONFIG_DIR}/{CONFIG_FILE}"),
        "--cluster-announce-ip",
        "$(POD_IP)",
        "--cluster-announce-human-nodename",
        "$(POD_NAME)",
    ];
    // Escape `$` as `$$`, because the kubelet expands `$(NAME)`.
    let modules = desired.template.modules.iter().map(|m| load_module_argument(m).replace('$', "$$"));
    pre_stop::with_pre_stop_check(&base).into_iter().chain(modules).collect()
}

fn server_container(desired: &Desired) -> Container {
    let mount = |name: &str, path: &str| VolumeMount {
        name: name.to_owned(),
        mount_path: path.to_owned(),
        read_only: Some(true),
        ..Default::default()
    };
    let certificates = desired.template.tls.as_ref().map(|_| mount(CERTIFICATES, secret::DIR));
    let mounts = [mount("config", CONFIG_DIR), mount("access", ACCESS_DIR)].into_iter().chain(certificates);
    Container {
        name: SERVER.to_owned(),
        image: Some(desired.template.image.clone()),
        image_pull_policy: Some("IfNotPresent".to_owned()),
        command: Some(server_command(desired)),
        env: Some(vec![
            env_from_field("POD_IP", "status.podIP"),
            env_from_field("POD_NAME", "metadata.name"),
            env_from_field("POD_UID", "metadata.uid"),
        ]),
        lifecycle: Some(pre_stop::pre_stop_lifecycle(pre_stop::grace_seconds(
            desired.template.grace_seconds(),
        ))),
        ports: Some(vec![tcp_port("client", CLIENT_PORT), tcp_port("cluster-bus", BUS_PORT)]),
        resources: Some(desired.template.resources.clone()),
        security_context: Some(container_security()),
        termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
        volume_mounts: Some(mounts.collect()),
        ..Default::default()
    }
}

fn env_from_field(name: &str, path: &str) -> EnvVar {
    let source = ObjectFieldSelector { field_path: path.to_owned(), ..Default::default() };
    EnvVar {
        name: name.to_owned(),
        value_from: Some(EnvVarSource { field_ref: Some(source), ..Default::default() }),
        ..Default::default()
    }
}

/// Returns the volumes. They expose only the files that the node reads, so the operator's password is never
/// mounted.
fn pod_volumes(desired: &Desired) -> Vec<Volume> {
    let cluster = &desired.key.name;
    // Mount the whole Secret, because rotated certificates are added under new file names.
    let tls = desired.template.tls.as_ref();
    let certificates = tls.map(|_| secret_volume(CERTIFICATES, secret_source(&certificates_name(cluster))));
    let config_map = ConfigMapVolumeSource {
        name: common_name(cluster),
        items: Some(key_files(&[CONFIG_FILE])),
        default_mode: Some(GROUP_READABLE),
        optional: None,
    };
    let config = Volume { name: "config".to_owned(), config_map: Some(config_map), ..Default::default() };
    let access = SecretVolumeSource {
        items: Some(key_files(&[USERS_FILE, PRIMARY_FILE])),
        ..secret_source(&secret_name(cluster))
    };
    [config, secret_volume("access", access)].into_iter().chain(certificates).collect()
}

fn secret_volume(name: &str, source: SecretVolumeSource) -> Volume {
    Volume { name: name.to_owned(), secret: Some(source), ..Default::default() }
}

fn secret_source(secret: &str) -> SecretVolumeSource {
    SecretVolumeSource {
        secret_name: Some(secret.to_owned()),
        default_mode: Some(GROUP_READABLE),
        ..Default::default()
    }
}

/// Selects these keys, each as a file of the same name.
fn key_files(keys: &[&str]) -> Vec<KeyToPath> {
    keys.iter().map(|&key| KeyToPath { key: key.to_owned(), path: key.to_owned(), mode: None }).collect()
}

/// Returns the Pod's security context. Fields that the spec omits default to the restricted Pod
/// Security level.
fn pod_security(configured: &PodSecurityContext, ids: PodIds) -> PodSecurityContext {
    PodSecurityContext {
        run_as_non_root: configured.run_as_non_root.or(Some(true)),
        run_as_user: configured.run_as_user.or(Some(ids.user)),
        run_as_group: configured.run_as_group.or(ids.group),
        fs_group: configured.fs_group.or(Some(ids.fs_group)),
        seccomp_profile: configured
            .seccomp_profile
            .clone()
            .or_else(|| Some(SeccompProfile { type_: "RuntimeDefault".to_owned(), localhost_profile: None })),
        ..configured.clone()
    }
}

/// Returns the `spec.image` that a Pod was created from. Pods from earlier releases lack the
/// annotation, so their container's image is used.
pub fn requested_image(pod: &Pod) -> Option<&str> {
    let annotated = pod.metadata.annotations.as_ref().and_then(|annotations| annotations.get(IMAGE));
    annotated.map(String::as_str).or_else(|| server_image(pod))
}

/// Returns the image of the Pod's server container, which a webhook may have rewritten.
pub fn server_image(pod: &Pod) -> Option<&str> {
    pod.spec.iter().flat_map(|s| &s.containers).find(|c| c.name == SERVER)?.image.as_deref()
}
