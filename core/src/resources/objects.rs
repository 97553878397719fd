//! Builds a cluster's headless Services, `ConfigMap` and system Secret.

use std::collections::BTreeMap;
use std::fmt::Debug;

use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::{ConfigMap, Secret, Service, ServicePort, ServiceSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::Resource;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::labels::{
    self, ADDED_METADATA, CLUSTER, CLUSTER_UID, all_nodes_name, common_name, owned_metadata, secret_name,
};
use super::metadata;
use super::system_users::Credentials;
use super::valkey_conf::{self, BUS_PORT, CLIENT_PORT, CONFIG_FILE};
use crate::api::annotations::DEFAULTS;
use crate::model::{Desired, EffectiveSpec};

/// A kind of namespaced object that can be read from and written to the API server.
pub trait NamespacedObject:
    Resource<Scope = NamespaceResourceScope, DynamicType = ()> + Clone + Debug + Serialize + DeserializeOwned
{
}
impl<K> NamespacedObject for K where
    K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>
        + Clone
        + Debug
        + Serialize
        + DeserializeOwned
{
}

/// Builds the client Service and the Service that lists all nodes, ready or not.
///
/// The client Service normally lists ready members. If none are ready, for example because all are
/// terminating but still serving, `publish_all` makes it list every member. Any member can return the
/// slot map, whereas an empty Service would leave clients unable to connect.
pub fn build_services(desired: &Desired, publish_all: bool) -> [Service; 2] {
    let mut clients = build_client_service(desired);
    if let Some(spec) = &mut clients.spec {
        spec.publish_not_ready_addresses = Some(publish_all);
    }
    // Add a redundant label to the selector, because some admission policies reject two Services with the same
    // selector.
    let mut all_nodes = headless_spec(desired, true);
    all_nodes
        .selector
        .get_or_insert_default()
        .insert(labels::MANAGED_BY.to_owned(), labels::OPERATOR.to_owned());
    let nodes = Service {
        metadata: owned_metadata(desired, all_nodes_name(&desired.key.name)),
        spec: Some(all_nodes),
        status: None,
    };
    [clients, nodes]
}

/// Builds the client Service, which lists the ready members.
pub fn build_client_service(desired: &Desired) -> Service {
    let mut meta = owned_metadata(desired, common_name(&desired.key.name));
    metadata::add_metadata(&mut meta, &desired.template.service);
    // `ADDED_METADATA` lists the custom labels and annotations. Set it even if empty, so that removing the last
    // one from the spec is detected as drift.
    meta.annotations.get_or_insert_default().entry(ADDED_METADATA.to_owned()).or_default();
    Service { metadata: meta, spec: Some(headless_spec(desired, false)), status: None }
}

/// Returns the spec of a headless Service. Its selector contains the UID, because Pods left over
/// from an earlier cluster of the same name are not part of this one.
fn headless_spec(desired: &Desired, publish_unready: bool) -> ServiceSpec {
    let port = |name: &str, port: i32| ServicePort {
        name: Some(name.to_owned()),
        port,
        protocol: Some("TCP".to_owned()),
        target_port: Some(IntOrString::String(name.to_owned())),
        ..Default::default()
    };
    ServiceSpec {
        type_: Some("ClusterIP".to_owned()),
        cluster_ip: Some("None".to_owned()),
        publish_not_ready_addresses: Some(publish_unready),
        selector: Some(BTreeMap::from([
            (CLUSTER.to_owned(), desired.key.name.clone()),
            (CLUSTER_UID.to_owned(), desired.key.uid.clone()),
        ])),
        ports: Some(vec![port("client", CLIENT_PORT), port("cluster-bus", BUS_PORT)]),
        ..Default::default()
    }
}

/// Returns the `ConfigMap` with `valkey.conf`, which a node reads when it starts.
pub fn build_config_map(desired: &EffectiveSpec) -> ConfigMap {
    ConfigMap {
        metadata: owned_metadata(desired, common_name(&desired.key.name)),
        data: Some(BTreeMap::from([(CONFIG_FILE.to_owned(), valkey_conf::valkey_conf(desired))])),
        ..Default::default()
    }
}

/// Builds the Secret that holds the system users' passwords. It has no owner, because it must outlive
/// the cluster object until the last Pod is gone.
pub fn build_password_secret(desired: &EffectiveSpec, credentials: &Credentials) -> Secret {
    let mut annotations = BTreeMap::from([(CLUSTER_UID.to_owned(), desired.key.uid.clone())]);
    annotations.extend(desired.defaults.map(|defaults| (DEFAULTS.to_owned(), defaults.encode())));
    Secret {
        metadata: ObjectMeta {
            annotations: Some(annotations),
            ..labels::metadata_without_owner(desired, secret_name(&desired.key.name))
        },
        type_: Some("Opaque".to_owned()),
        data: Some(credentials.secret_data(is_default_user_open(desired))),
        ..Default::default()
    }
}

/// Whether nodes start with a passwordless `default` user. If the spec defines that user, it starts disabled and is
/// configured along with the other users. It also stays disabled while `desired.open_user_hold` is set, that is,
/// while passwordless access would expose the cluster to clients outside Kubernetes.
pub fn is_default_user_open(desired: &EffectiveSpec) -> bool {
    !desired.users.contains_key("default") && desired.open_user_hold.is_none()
}
