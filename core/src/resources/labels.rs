//! Names, labels and annotations that identify a cluster's objects.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::Resource;

use crate::api::ValkeyCluster;
use crate::api::crd::OPERATOR_LABEL;
use crate::model::pod::RoleLabel;
use crate::model::transfer::TransferKind;
use crate::model::{ClusterKey, Desired, PodName, Shard};

/// Label: name of the cluster.
pub const CLUSTER: &str = "valkey.io/cluster";
/// Label: the cluster's UID. Selectors use it to tell a recreated cluster from its predecessor of the
/// same name.
pub const CLUSTER_UID: &str = "valkey.io/cluster-uid";
/// Label: index of the Pod's shard.
pub const SHARD_INDEX: &str = "valkey.io/shard-index";
/// Label: index of the Pod within its shard. It does not depend on the role.
pub const NODE_INDEX: &str = "valkey.io/node-index";
/// Label: marks each shard's primary Pod. It mirrors the node's role, and the operator bases no
/// decisions on it. The scale subresource selects by it, because a `HorizontalPodAutoscaler` multiplies
/// its usage ratio by the number of matching Pods and so needs exactly one per shard.
pub const ROLE: &str = "valkey.io/role";
/// Value of [`ROLE`].
pub const PRIMARY: &str = RoleLabel::Primary.as_str();
/// Label: the Pod counts towards its shard's anti-affinity and spread constraints. Only set if
/// spreading is `Required`.
pub const ANTI_AFFINITY: &str = "valkey.io/apart";
/// Label: the Pod has exited or is terminating, and a new Pod of its shard may use its worker.
pub const DEPARTED: &str = "valkey.io/departed";
/// Backup or restore Pod label: the cluster's UID. These Pods have neither [`CLUSTER`] nor
/// [`CLUSTER_UID`], which Services and disruption budgets use to select members.
pub const TRANSFER_OF: &str = "valkey.io/transfer-of";
/// Backup or restore Pod annotation: the task, as JSON.
pub const TASK: &str = "valkey.io/task";
/// Restore Pod annotation: `true` while an import should follow its source, otherwise `false` or
/// `force`.
pub const FOLLOW: &str = "valkey.io/follow";
/// Pod or Service annotation: the labels and annotations added from the spec.
pub const ADDED_METADATA: &str = "valkey.io/given";
/// Service annotation: the name of the Pod that the operator has pointed the Service at.
pub const SELECTED_POD: &str = "valkey.io/leads-to";
/// Service annotation: the node that may announce the Service's IP as its own, as `NODE_ID POD_IP`.
pub const HOLDER: &str = "valkey.io/holder";
/// Pod annotation: the worker that the operator chose.
pub const WORKER: &str = "valkey.io/worker";
/// Pod annotation: the original `spec.image`. A webhook may rewrite the container's image to use a
/// mirror or digest.
pub const IMAGE: &str = "valkey.io/image";
/// Pod annotation: the module paths, one per line.
pub const MODULES: &str = "valkey.io/modules";
/// Pod annotation: the UID of the member being replaced, if that member is only being relocated.
pub const REPLACES: &str = "valkey.io/instead-of";
/// Pod annotation: `true` for a prestarted Pod.
pub const PRESTARTED: &str = "valkey.io/prestarted";
/// Pod annotation: identifies the version of the spec that the Pod runs, to detect outdated Pods.
pub const REVISION: &str = "valkey.io/revision";
/// Pod annotation: a hash of the whole template that the Pod was created from. It never changes.
pub const TEMPLATE: &str = "valkey.io/template";
/// Pod annotation: the `spec.resources` that the revision was computed from, as JSON.
pub const RESOURCES: &str = "valkey.io/resources";
/// Pod annotation: the in-place resize in progress, as JSON.
pub const RESIZE: &str = "valkey.io/resize";
/// Pod annotation: the memory that the Pod borrows for a fork, as JSON.
pub const MEMORY_LOAN: &str = "valkey.io/memory-loan";
/// Pod annotation: how many Pods in a row failed at startup before this one replaced them.
pub const FAILURES: &str = "valkey.io/failures";
/// System Secret annotation: a copy of `status.formed`.
pub const FORMED: &str = "valkey.io/formed";
/// Pod annotation: identifies the latest certificates. Changing it prompts the kubelet to refresh the Pod's
/// Secret volumes.
pub const CERTIFICATES: &str = "valkey.io/certificates";
/// Secret annotation: the [`ROTATE`](crate::api::annotations::ROTATE) value that the passwords were
/// generated for.
pub const ROTATED: &str = "valkey.io/rotated";
/// Annotation of a generated Secret: the earlier values of [`ROTATED`] as a JSON list, newest first.
pub const ROTATED_BEFORE: &str = "valkey.io/rotated-before";
/// Annotation on a generated Secret: `CLUSTER/USER`. It has no UID, so that a restored cluster keeps its passwords.
pub const GENERATED_FOR: &str = "valkey.io/generated-for";
/// System Secret annotation: when the exporter password was generated, in Unix milliseconds.
pub const EXPORTER_SINCE: &str = "valkey.io/exporter-since";
/// Pod annotation prefix: a setting's original value, from before `spec.config` first changed it at
/// runtime.
pub const ORIGINAL_VALUE_PREFIX: &str = "before.valkey.io/";
/// The Pod's readiness gate condition, which the operator sets.
pub const READINESS_GATE: &str = "valkey.io/member-ready";

/// Returns the readiness gate's message, which records the member's IP address. After a power loss, the
/// kubelet reports Pods as terminated but drops their IPs (Kubernetes 1.34), so only this message
/// identifies the dead node.
pub fn gate_message(address: std::net::IpAddr) -> String {
    format!("{GATE_MESSAGE_PREFIX}{address}")
}

/// Parses the IP address from a [`gate_message`].
pub fn address_in_gate_message(message: &str) -> Option<std::net::IpAddr> {
    message.strip_prefix(GATE_MESSAGE_PREFIX)?.parse().ok()
}

const GATE_MESSAGE_PREFIX: &str = "at ";

/// Recommended label: the manager of the object.
pub const MANAGED_BY: &str = "app.kubernetes.io/managed-by";
/// The operator's name, used as the [`MANAGED_BY`] value and the server-side apply field manager.
pub const OPERATOR: &str = "valkey-cluster-operator";

/// Recommended label: the version of Valkey. It is the only one that the spec may override, because
/// nothing selects by it.
pub const VERSION: &str = "app.kubernetes.io/version";

/// Recommended label: the object's role within its installation.
pub const COMPONENT: &str = "app.kubernetes.io/component";

/// Recommended label: the installation that the object belongs to.
const INSTANCE: &str = "app.kubernetes.io/instance";

/// Returns the label selector of all objects that the operator manages.
pub fn managed_selector() -> String {
    format!("{MANAGED_BY}={OPERATOR}")
}

/// Whether the operator manages this object.
pub fn is_managed<K: Resource>(object: &K) -> bool {
    object.meta().labels.as_ref().and_then(|l| l.get(MANAGED_BY)).is_some_and(|m| m == OPERATOR)
}

/// Returns the label selector for all of a cluster's member Pods.
pub fn pod_selector(key: &ClusterKey) -> String {
    format!("{CLUSTER}={},{CLUSTER_UID}={}", key.name, key.uid)
}

/// Returns the label selector for primary Pods, which the scale subresource uses.
pub fn primary_selector(key: &ClusterKey) -> String {
    format!("{},{ROLE}={PRIMARY}", pod_selector(key))
}

/// Name shared by the client Service, the `ConfigMap` and the members' `NetworkPolicy`.
pub fn common_name(cluster: &str) -> String {
    format!("valkey-{cluster}")
}

/// Name of a shard's `PodDisruptionBudget`. It cannot collide with another cluster's budgets.
pub fn budget_name(cluster: &str, shard: Shard) -> String {
    if shard == Shard(0) { common_name(cluster) } else { format!("internal-{cluster}-shard-{shard}") }
}

/// Name of the Service that lists all nodes, ready or not. It cannot collide with another cluster's
/// Services.
pub fn all_nodes_name(cluster: &str) -> String {
    format!("internal-{cluster}-nodes")
}

/// Returns the parent domain of the nodes' hostnames, or `None` if clients connect by IP address.
///
/// This is the domain of the all-nodes Service. The client Service has no DNS record for an unready
/// member, such as a terminating primary that is still serving.
pub fn host_domain(desired: &Desired) -> Option<String> {
    let (key, domain) = (&desired.key, desired.host_names.as_ref()?);
    Some(format!("{}.{}.svc.{domain}", all_nodes_name(&key.name), key.namespace))
}

/// Name of the `NetworkPolicy` for backup and restore Pods.
pub fn transfer_policy_name(cluster: &str) -> String {
    format!("internal-{cluster}-transfers")
}

/// Name of the Secret that holds the system users' passwords.
pub fn secret_name(cluster: &str) -> String {
    format!("internal-{cluster}-system-passwords")
}

/// Name of the certificate Secret that Pods mount.
pub fn certificates_name(cluster: &str) -> String {
    format!("internal-{cluster}-certificates")
}

/// Returns a member's Pod name. It is determined by the shard and index, so the API server rejects
/// duplicate Pods.
pub fn pod_name(cluster: &str, shard: Shard, index: u16) -> PodName {
    PodName::new(format!("valkey-{cluster}-{shard}-{index}"))
}

/// Returns the hostname for a Pod with a stable address. It differs from the Pod name, so that the DNS record
/// with the Pod name can point to the Service IP instead of the Pod IP.
pub fn alternate_host_name(shard: Shard, index: u16) -> String {
    format!("pod-{shard}-{index}")
}

/// Returns a backup, journal or restore Pod's name. Unlike a member's name, it does not end in two numbers.
pub fn transfer_pod_name(cluster: &str, kind: TransferKind) -> String {
    format!("valkey-{cluster}-{kind}")
}

/// Parses the shard and index from a Pod name.
pub fn shard_and_index(pod: &str) -> Option<(Shard, u16)> {
    let mut parts = pod.rsplit('-');
    let (index, shard) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
    Some((Shard(shard), index))
}

/// Returns the annotation key that stores a setting's original value.
pub fn original_value_annotation(key: &str) -> String {
    format!("{ORIGINAL_VALUE_PREFIX}{key}")
}

/// Returns the recommended labels (`app.kubernetes.io/…`) and those that identify the cluster.
pub fn cluster_labels(desired: &Desired) -> BTreeMap<String, String> {
    component_labels(&desired.key.name, &desired.key.uid, &desired.template.image, "cluster")
}

/// Returns the labels that identify a member. They never change.
pub fn member_labels(
    cluster: &str,
    uid: &str,
    image: &str,
    (shard, index): (Shard, u16),
) -> BTreeMap<String, String> {
    let mut labels = component_labels(cluster, uid, image, "server");
    labels.insert(SHARD_INDEX.to_owned(), shard.to_string());
    labels.insert(NODE_INDEX.to_owned(), index.to_string());
    labels
}

/// Returns the immutable labels that all members share. A Service with a cluster IP selects by all of them,
/// because on EKS an egress rule only allows traffic to a Service if its `podSelector` matches the Service's
/// selector.
pub fn member_selector(key: &ClusterKey) -> BTreeMap<String, String> {
    let mut labels = component_labels(&key.name, &key.uid, "", "server");
    labels.remove(VERSION);
    labels
}

fn component_labels(name: &str, uid: &str, image: &str, component: &str) -> BTreeMap<String, String> {
    let mut labels = recommended_labels("valkey", name, &image_version_label(image), component);
    labels.extend([(CLUSTER.to_owned(), name.to_owned()), (CLUSTER_UID.to_owned(), uid.to_owned())]);
    labels
}

/// Returns the six recommended Kubernetes labels.
pub fn recommended_labels(
    name: &str,
    instance: &str,
    version: &str,
    component: &str,
) -> BTreeMap<String, String> {
    [
        ("name", name),
        ("instance", instance),
        ("version", version),
        ("component", component),
        ("part-of", "valkey"),
    ]
    .map(|(key, value)| (format!("app.kubernetes.io/{key}"), value.to_owned()))
    .into_iter()
    .chain([(MANAGED_BY.to_owned(), OPERATOR.to_owned())])
    .collect()
}

/// Returns the metadata of an object that outlives the cluster object, and so has no owner.
///
/// The `app.kubernetes.io/instance` label is empty, because Argo CD prunes unowned objects that are not
/// in its manifests if this label matches an Application. Omitting the label is not enough: an apply
/// would not remove a value that an earlier release set in a separate write.
pub fn metadata_without_owner(desired: &Desired, name: String) -> ObjectMeta {
    let mut meta = object_metadata(desired, name);
    meta.labels.get_or_insert_default().insert(INSTANCE.to_owned(), String::new());
    meta
}

/// Whether an unowned object still has the non-empty instance label that earlier releases set.
pub fn has_legacy_instance_label(meta: &ObjectMeta) -> bool {
    meta.labels.as_ref().and_then(|l| l.get(INSTANCE)).is_some_and(|instance| !instance.is_empty())
}

/// Returns the common metadata for a cluster's objects, without an owner reference.
pub fn object_metadata(desired: &Desired, name: String) -> ObjectMeta {
    ObjectMeta {
        name: Some(name),
        namespace: Some(desired.key.namespace.clone()),
        labels: Some(cluster_labels(desired)),
        ..Default::default()
    }
}

/// Returns the metadata of an object that is garbage-collected with the cluster.
pub fn owned_metadata(desired: &Desired, name: String) -> ObjectMeta {
    ObjectMeta { owner_references: Some(owned_by(&desired.key)), ..object_metadata(desired, name) }
}

/// Returns the labels that select the Pods of a shard.
pub fn shard_selector(key: &ClusterKey, shard: Shard) -> BTreeMap<String, String> {
    BTreeMap::from([(CLUSTER_UID.to_owned(), key.uid.clone()), (SHARD_INDEX.to_owned(), shard.to_string())])
}

/// Returns a controller owner reference to the cluster, so that the object is garbage-collected with
/// it.
pub fn owned_by(key: &ClusterKey) -> Vec<OwnerReference> {
    vec![OwnerReference {
        api_version: ValkeyCluster::api_version(&()).into_owned(),
        kind: ValkeyCluster::kind(&()).into_owned(),
        name: key.name.clone(),
        uid: key.uid.clone(),
        controller: Some(true),
        block_owner_deletion: Some(true),
    }]
}

/// Returns the version of an image as a label value: its tag, or the start of its digest.
pub(super) fn image_version_label(image: &str) -> String {
    let (name, digest) = image.split_once('@').map_or((image, None), |(n, d)| (n, Some(d)));
    let tag = name.rsplit('/').next().and_then(|last| last.split_once(':')).map(|(_, tag)| tag);
    let hex = digest.map(|d| d.split_once(':').map_or(d, |(_, hex)| hex));
    let text: String = match (tag, hex) {
        (Some(tag), _) => tag.chars().take(63).collect(),
        (None, Some(hex)) => hex.chars().take(12).collect(),
        (None, None) => "latest".to_owned(),
    };
    let text: String =
        text.chars().map(|c| if c.is_ascii_alphanumeric() || "-_.".contains(c) { c } else { '_' }).collect();
    text.trim_matches(|c: char| !c.is_ascii_alphanumeric()).to_owned()
}

/// Returns the labels of the objects that belong to the operator itself.
pub fn operator_labels() -> BTreeMap<String, String> {
    let mut labels = recommended_labels(OPERATOR, OPERATOR, env!("CARGO_PKG_VERSION"), "operator");
    // The operator does not manage its own objects; kubectl applies them.
    labels.insert(crate::resources::labels::MANAGED_BY.to_owned(), "kubectl".to_owned());
    labels
}

/// Returns the label that uniquely identifies operator Pods. Installers do not rewrite it.
pub fn operator_selector() -> BTreeMap<String, String> {
    let (key, value) = OPERATOR_LABEL;
    [(key.to_owned(), value.to_owned())].into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_label_uses_tag_or_digest() {
        for (image, expected) in [
            ("docker.io/valkey/valkey:9.1.2", "9.1.2"),
            ("registry.example:5000/valkey", "latest"),
            ("registry.example:5000/valkey:8.1.1-alpine", "8.1.1-alpine"),
            ("valkey@sha256:0123456789abcdef", "0123456789ab"),
            ("valkey:9.0@sha256:0123456789abcdef", "9.0"),
            ("valkey:_odd_", "odd"),
        ] {
            assert_eq!(image_version_label(image), expected, "{image}");
        }
    }

    #[test]
    fn pod_name_encodes_shard_and_index() {
        for cluster in ["a", "a-1", "a-1-2"] {
            let name = pod_name(cluster, Shard(12), 3);
            assert_eq!(shard_and_index(name.as_str()), Some((Shard(12), 3)), "{name}");
        }
        for other in ["", "valkey", "valkey-a-0", "valkey-a-0-x"] {
            assert_eq!(shard_and_index(other), None, "{other}");
        }
    }

    #[test]
    fn longest_names_fit_kubernetes_limits() {
        let cluster = "a".repeat(crate::api::MAX_NAME);
        assert!(pod_name(&cluster, Shard(999), u16::MAX).as_str().len() <= 63);
        assert!(common_name(&cluster).len() <= 63);
        assert!(all_nodes_name(&cluster).len() <= 63);
        assert!(secret_name(&cluster).len() <= 253, "the Secret name should fit in 253 characters");
    }
}
