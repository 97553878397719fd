//! Names, labels and annotations that identify the objects of a cluster. Pure.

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
/// Label: UID of the cluster. Members are selected by it, because a later cluster of the same name
/// has another UID.
pub const CLUSTER_UID: &str = "valkey.io/cluster-uid";
/// Label: index of the Pod's shard.
pub const SHARD_INDEX: &str = "valkey.io/shard-index";
/// Label: index of the Pod within its shard. It does not depend on the role.
pub const NODE_INDEX: &str = "valkey.io/node-index";
/// Label: set on exactly one Pod of each shard, that of the primary. It follows the role, and no
/// decision depends on it. A `HorizontalPodAutoscaler` multiplies by the Pods that the selector of
/// the scale subresource matches, so that selector must match one Pod per shard.
pub const ROLE: &str = "valkey.io/role";
/// Value of [`ROLE`].
pub const PRIMARY: &str = RoleLabel::Primary.as_str();
/// Label: the Pod counts as one of the copies of its shard that the scheduler keeps apart. Set only
/// if the spec requires that.
pub const APART: &str = "valkey.io/apart";
/// Label of the Pod of a backup or restore: UID of the cluster. It has neither [`CLUSTER`] nor
/// [`CLUSTER_UID`], by which Services and the disruption budgets select members.
pub const TRANSFER_OF: &str = "valkey.io/transfer-of";
/// Annotation of that Pod: its task as JSON.
pub const TASK: &str = "valkey.io/task";
/// Annotation of that Pod: `true` while an import is to follow its source, and else `false` or `force`.
pub const FOLLOW: &str = "valkey.io/follow";
/// Annotation of a Pod or of the Service: the labels and annotations that the spec added.
pub const ADDED_METADATA: &str = "valkey.io/given";
/// Annotation of a Service that the operator routes: the name of the Pod that it selects.
pub const LEADS_TO: &str = "valkey.io/leads-to";
/// Annotation of that Service: the id of a node and the address of its Pod, with a space between.
pub const HOLDER: &str = "valkey.io/holder";
/// Annotation of a Pod: the worker that was requested for it.
pub const WORKER: &str = "valkey.io/worker";
/// Annotation of a Pod: `spec.image` as it was written. A webhook may change the name in the
/// container to that of a mirror or to a digest.
pub const IMAGE: &str = "valkey.io/image";
/// Annotation of a Pod with modules: their paths, one in each line.
pub const MODULES: &str = "valkey.io/modules";
/// Annotation of a Pod: UID of the member that it replaces, if that member only has to move.
pub const INSTEAD_OF: &str = "valkey.io/instead-of";
/// Annotation of a Pod: `true` if it was created as a replacement before its turn.
pub const PRESTARTED: &str = "valkey.io/prestarted";
/// Annotation of a pod: its revision.
pub const REVISION: &str = "valkey.io/revision";
/// Annotation of a Pod: the `spec.resources` in its revision, as JSON.
pub const RESOURCES: &str = "valkey.io/resources";
/// Annotation of a Pod: its unfinished in-place resize, as JSON.
pub const RESIZE: &str = "valkey.io/resize";
/// Annotation of a Pod: how many of its predecessors failed in a row right after their start.
pub const FAILURES: &str = "valkey.io/failures";
/// Annotation of the Secret: copy of `status.formed`.
pub const FORMED: &str = "valkey.io/formed";
/// Annotation of a Pod: the latest certificates that its kubelet was notified of.
pub const CERTIFICATES: &str = "valkey.io/certificates";
/// Annotation of the Secret: the value of [`ROTATE`](crate::api::annotations::ROTATE) for which its
/// passwords were generated.
pub const ROTATED: &str = "valkey.io/rotated";
/// Annotation on a generated Secret: `CLUSTER/USER`. It has no UID, so that a restored cluster keeps its passwords.
pub const GENERATED_FOR: &str = "valkey.io/generated-for";
/// Annotation of the Secret: when the password of the exporters was generated, in milliseconds
/// since 1970.
pub const EXPORTER_SINCE: &str = "valkey.io/exporter-since";
/// Prefix of annotations of a Pod: the value that its node had for a setting before `spec.config`
/// first changed it live.
pub const BEFORE: &str = "before.valkey.io/";
/// Condition of a Pod that the operator writes and that the readiness of the Pod depends on.
pub const READINESS_GATE: &str = "valkey.io/member-ready";

/// Returns the message of that condition: the address of the member. After a power loss, the
/// kubelet reports that its containers have ended, but no longer their addresses (Kubernetes 1.34).
/// Only this message then shows which node is dead.
pub fn gate_message(address: std::net::IpAddr) -> String {
    format!("{AT}{address}")
}

/// Returns the address in such a message.
pub fn address_in_gate_message(message: &str) -> Option<std::net::IpAddr> {
    message.strip_prefix(AT)?.parse().ok()
}

const AT: &str = "at ";

/// Recommended label: the manager of the object.
pub const MANAGED_BY: &str = "app.kubernetes.io/managed-by";
/// Name of the operator, as value of [`MANAGED_BY`] and as field manager of server-side apply.
pub const OPERATOR: &str = "valkey-cluster-operator";

/// Recommended label: the version of Valkey. It is the only one that the spec may override, because
/// nothing selects by it.
pub const VERSION: &str = "app.kubernetes.io/version";

/// Recommended label: what the object is within its installation.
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

/// Returns the label selector of the Pods of a cluster, whatever their role.
pub fn pod_selector(key: &ClusterKey) -> String {
    format!("{CLUSTER}={},{CLUSTER_UID}={}", key.name, key.uid)
}

/// Returns the label selector of the Pods that run a primary, which the scale subresource counts.
pub fn primary_selector(key: &ClusterKey) -> String {
    format!("{},{ROLE}={PRIMARY}", pod_selector(key))
}

/// Name of the Service and of the `ConfigMap`.
pub fn common_name(cluster: &str) -> String {
    format!("valkey-{cluster}")
}

/// Name of the `PodDisruptionBudget` of a shard. No budget of another cluster can have this name.
pub fn budget_name(cluster: &str, shard: Shard) -> String {
    if shard == Shard(0) { common_name(cluster) } else { format!("internal-{cluster}-shard-{shard}") }
}

/// Name of the Service that lists all nodes, ready or not. No Service of another cluster can have
/// this name.
pub fn nodes_name(cluster: &str) -> String {
    format!("internal-{cluster}-nodes")
}

/// Returns the domain that the host names of a cluster's nodes have in common; `None` if clients
/// connect to addresses.
///
/// It is that of the Service that lists all nodes: a member that is not ready, such as a
/// terminating primary that still serves, has no name under the Service for clients.
pub fn host_domain(desired: &Desired) -> Option<String> {
    let (key, domain) = (&desired.key, desired.host_names.as_ref()?);
    Some(format!("{}.{}.svc.{domain}", nodes_name(&key.name), key.namespace))
}

/// Name of the `NetworkPolicy` of the Pods of backups and restores.
pub fn transfer_policy_name(cluster: &str) -> String {
    format!("internal-{cluster}-transfers")
}

/// Name of the Secret with the passwords of the system users.
pub fn secret_name(cluster: &str) -> String {
    format!("internal-{cluster}-system-passwords")
}

/// Name of the Secret with the certificates that pods mount.
pub fn certificates_name(cluster: &str) -> String {
    format!("internal-{cluster}-certificates")
}

/// Returns the name of a Pod. It depends only on the place of the Pod, so that the API server
/// refuses a second one for the same place as a duplicate.
pub fn pod_name(cluster: &str, shard: Shard, index: u16) -> PodName {
    PodName::new(format!("valkey-{cluster}-{shard}-{index}"))
}

/// Returns the host name of a Pod whose own name belongs to a stable address in DNS.
pub fn other_host_name(shard: Shard, index: u16) -> String {
    format!("pod-{shard}-{index}")
}

/// Returns the name of the Pod of a transfer. It does not end in two numbers, as those of members
/// do.
pub fn transfer_pod_name(cluster: &str, kind: TransferKind) -> String {
    format!("valkey-{cluster}-{kind}")
}

/// Returns the shard and the index in the name of a Pod.
pub fn shard_and_index(pod: &str) -> Option<(Shard, u16)> {
    let mut parts = pod.rsplit('-');
    let (index, shard) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
    Some((Shard(shard), index))
}

/// Returns the annotation with the earlier value of a setting.
pub fn former_value_annotation(key: &str) -> String {
    format!("{BEFORE}{key}")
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

/// Returns the labels that all members have for life. A Service with a cluster IP selects by all of them, because
/// EKS matches the `podSelector` of an egress rule against the Service's selector.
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

/// Returns the six recommended labels of Kubernetes.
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
/// Its label `app.kubernetes.io/instance` is empty: Argo CD deletes each object without an owner
/// that has the name of an Application there and is not in its manifests. The label is not left
/// out, because an apply does not remove what another write of an earlier release has set.
pub fn metadata_without_owner(desired: &Desired, name: String) -> ObjectMeta {
    let mut meta = object_metadata(desired, name);
    meta.labels.get_or_insert_default().insert(INSTANCE.to_owned(), String::new());
    meta
}

/// Whether an object without an owner has the label of an earlier release.
pub fn looks_like_part_of_an_application(meta: &ObjectMeta) -> bool {
    meta.labels.as_ref().and_then(|l| l.get(INSTANCE)).is_some_and(|instance| !instance.is_empty())
}

/// Returns the metadata of an object of the cluster, without an owner.
pub fn object_metadata(desired: &Desired, name: String) -> ObjectMeta {
    ObjectMeta {
        name: Some(name),
        namespace: Some(desired.key.namespace.clone()),
        labels: Some(cluster_labels(desired)),
        ..Default::default()
    }
}

/// Returns the reference that makes the cluster the controller of an object, so that the object is
/// deleted with the cluster.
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
pub fn own_labels() -> BTreeMap<String, String> {
    let mut labels = recommended_labels(OPERATOR, OPERATOR, env!("CARGO_PKG_VERSION"), "operator");
    // The operator does not manage its own objects; kubectl applies them.
    labels.insert(crate::resources::labels::MANAGED_BY.to_owned(), "kubectl".to_owned());
    labels
}

/// Returns the selector of the operator's Deployment, which is immutable. Nothing else selects by
/// it, because installers change these labels.
pub fn deployment_selector() -> BTreeMap<String, String> {
    ["name", "instance"].map(|key| (format!("app.kubernetes.io/{key}"), OPERATOR.to_owned())).into()
}

/// Returns the label that only Pods of the operator have, and that no installer changes.
pub fn operator_selector() -> BTreeMap<String, String> {
    let (key, value) = OPERATOR_LABEL;
    [(key.to_owned(), value.to_owned())].into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_of_an_image_is_its_tag_or_the_start_of_its_digest() {
        for (image, wanted) in [
            ("docker.io/valkey/valkey:9.1.2", "9.1.2"),
            ("registry.example:5000/valkey", "latest"),
            ("registry.example:5000/valkey:8.1.1-alpine", "8.1.1-alpine"),
            ("valkey@sha256:0123456789abcdef", "0123456789ab"),
            ("valkey:9.0@sha256:0123456789abcdef", "9.0"),
            ("valkey:_odd_", "odd"),
        ] {
            assert_eq!(image_version_label(image), wanted, "{image}");
        }
    }

    #[test]
    fn a_name_tells_the_place_of_its_pod() {
        for cluster in ["a", "a-1", "a-1-2"] {
            let name = pod_name(cluster, Shard(12), 3);
            assert_eq!(shard_and_index(name.as_str()), Some((Shard(12), 3)), "{name}");
        }
        for other in ["", "valkey", "valkey-a-0", "valkey-a-0-x"] {
            assert_eq!(shard_and_index(other), None, "{other}");
        }
    }

    #[test]
    fn the_longest_names_are_host_names_and_labels() {
        let cluster = "a".repeat(crate::api::MAX_NAME);
        assert!(pod_name(&cluster, Shard(999), u16::MAX).as_str().len() <= 63);
        assert!(common_name(&cluster).len() <= 63);
        assert!(nodes_name(&cluster).len() <= 63);
        assert!(secret_name(&cluster).len() <= 253, "a Secret's name is no host name and no label");
    }
}
