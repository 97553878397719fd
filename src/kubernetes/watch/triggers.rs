//! Maps watch events to the clusters and Secrets that need reconciling, and sends them to the
//! controllers.
//!
//! Triggers are dropped while there is no receiver, because a controller reconciles every object at
//! startup anyway.

use std::collections::HashSet;
use std::sync::{Arc, Mutex};

use futures::channel::mpsc::{UnboundedReceiver, UnboundedSender, unbounded};
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::runtime::reflector::{ObjectRef, Store};
use kube::{Resource, ResourceExt};

use super::object_index::WorkerIndex;
use super::worker_changes::{Affected, affected_clusters, is_relevant_to_cluster};
use super::{NamespaceMeta, ObjectChange, SecretMeta};
use crate::api::ValkeyCluster;
use crate::model::ClusterKey;
use crate::resources::labels;
use crate::util::mutex::lock;

/// Channels that trigger the controllers. Cheap to clone; clones share the channels.
#[derive(Clone, Default)]
pub struct ReconcileTriggers {
    clusters: TriggerChannel<ObjectRef<ValkeyCluster>>,
    secrets: TriggerChannel<ObjectRef<SecretMeta>>,
    deletions: TriggerChannel<ClusterKey>,
}

impl ReconcileTriggers {
    /// Triggers a pass over one cluster. It starts immediately, or as soon as the current pass ends.
    pub fn cluster(&self, cluster: ObjectRef<ValkeyCluster>) {
        self.clusters.send(cluster);
    }

    /// Triggers a pass over the cluster with this namespace and name.
    pub fn cluster_named(&self, namespace: &str, name: &str) {
        self.cluster(ObjectRef::new(name).within(namespace));
    }

    /// Subscribes to cluster triggers.
    pub fn triggered_clusters(&self) -> UnboundedReceiver<ObjectRef<ValkeyCluster>> {
        self.clusters.subscribe()
    }

    /// Subscribes to Secret triggers, which drive the cleanup of deleted clusters.
    pub fn triggered_secrets(&self) -> UnboundedReceiver<ObjectRef<SecretMeta>> {
        self.secrets.subscribe()
    }

    /// Subscribes to cluster deletions.
    pub fn deleted_clusters(&self) -> UnboundedReceiver<ClusterKey> {
        self.deletions.subscribe()
    }

    /// Handles a `ValkeyCluster` change. Ignores status-only changes, because the operator writes the
    /// status itself.
    pub fn on_cluster(&self, change: &ObjectChange<ValkeyCluster>, secrets: &Store<SecretMeta>) {
        match change {
            ObjectChange::Set { old: Some(old), new } if same_desired_state(old, new) => {}
            ObjectChange::Set { new, .. } => {
                self.cluster(ObjectRef::from_obj(&**new));
                if new.metadata.deletion_timestamp.is_some() {
                    self.trigger_secrets(&new.namespace().unwrap_or_default(), &new.name_any(), secrets);
                }
            }
            ObjectChange::Gone(last) => {
                // Queue a pass even for a deleted cluster, to clean up any state that an in-flight pass leaves
                // behind.
                self.cluster(ObjectRef::from_obj(&**last));
                if let Some(key) = key_of(last) {
                    self.trigger_secrets(&key.namespace, &key.name, secrets);
                    self.deletions.send(key);
                }
            }
        }
    }

    /// Handles a change to a managed Pod by triggering its cluster. If that cluster is deleted or terminating,
    /// also triggers the cleanup controller for the cluster's Secrets.
    pub fn on_pod(
        &self,
        change: &ObjectChange<Pod>,
        clusters: &Store<ValkeyCluster>,
        secrets: &Store<SecretMeta>,
    ) {
        let pod = changed_object(change);
        // Trigger by name rather than UID, because a recreated cluster may be waiting for this Pod's
        // name to become free.
        self.trigger_owner(&**pod);
        let from_label = || pod.labels().get(labels::CLUSTER_UID).cloned();
        let Some(uid) = owning_cluster(&**pod).map(|owner| owner.uid.clone()).or_else(from_label) else {
            return;
        };
        let is_live_owner = |c: &ValkeyCluster| {
            c.uid().as_deref() == Some(uid.as_str()) && c.metadata.deletion_timestamp.is_none()
        };
        if clusters.find(is_live_owner).is_none() {
            let name = owning_cluster(&**pod)
                .map(|owner| owner.name.clone())
                .or_else(|| pod.labels().get(labels::CLUSTER).cloned());
            self.trigger_secrets(&pod.namespace().unwrap_or_default(), &name.unwrap_or_default(), secrets);
        }
    }

    /// Handles a change to any other managed object by triggering its owner, which corrects the drift.
    pub fn on_owned<K: Resource<DynamicType = ()>>(&self, change: &ObjectChange<K>) {
        self.trigger_owner(&**changed_object(change));
    }

    /// Handles a change to a Secret that the operator manages or that a cluster's spec references.
    pub fn on_secret(&self, change: &ObjectChange<SecretMeta>, clusters: &Store<ValkeyCluster>) {
        let secret = changed_object(change);
        if labels::is_managed(&**secret) {
            self.trigger_owner(&**secret);
            if let ObjectChange::Set { new, .. } = change {
                self.secrets.send(ObjectRef::from_obj(&**new));
            }
        }
        let (namespace, name) = (secret.namespace(), secret.name_any());
        let references_secret =
            |c: &ValkeyCluster| c.namespace() == namespace && c.spec.names_secret(&c.name_any(), &name);
        for cluster in clusters.state_filter(references_secret) {
            self.cluster(ObjectRef::from_obj(&*cluster));
        }
    }

    /// Handles a change to a worker (a Kubernetes Node). Ignores heartbeats and only triggers the affected
    /// clusters. Other clusters see the change in their next pass.
    pub fn on_worker(
        &self,
        change: &ObjectChange<Node>,
        clusters: &Store<ValkeyCluster>,
        pods: &Store<Pod>,
        by_worker: &WorkerIndex,
    ) {
        match affected_clusters(change, pods, by_worker) {
            Affected::All => {
                for cluster in clusters.state() {
                    self.cluster(ObjectRef::from_obj(&*cluster));
                }
            }
            Affected::OwnersOf(pods) => {
                let owner = |pod: &Arc<Pod>| {
                    Some(ObjectRef::new(&owning_cluster(&**pod)?.name).within(&pod.namespace()?))
                };
                for key in pods.iter().filter_map(owner).collect::<HashSet<_>>() {
                    if clusters.get(&key).is_some_and(|cluster| is_relevant_to_cluster(change, &cluster)) {
                        self.cluster(key);
                    }
                }
            }
        }
    }

    /// Handles a namespace change. Only deletion is relevant.
    pub fn on_namespace(&self, change: &ObjectChange<NamespaceMeta>, clusters: &Store<ValkeyCluster>) {
        let ObjectChange::Set { new, .. } = change else { return };
        if new.metadata.deletion_timestamp.is_none() {
            return;
        }
        for cluster in clusters.state_filter(|c| c.namespace().as_deref() == Some(&new.name_any())) {
            self.cluster(ObjectRef::from_obj(&*cluster));
        }
    }

    fn trigger_owner<K: Resource<DynamicType = ()>>(&self, child: &K) {
        let from_label = || child.meta().labels.as_ref().and_then(|l| l.get(labels::CLUSTER));
        let Some(name) = owning_cluster(child).map(|owner| &owner.name).or_else(from_label) else { return };
        self.cluster_named(&child.namespace().unwrap_or_default(), name);
    }

    /// Triggers the cleanup controller for each Secret that is labelled with this cluster's name.
    fn trigger_secrets(&self, namespace: &str, cluster: &str, secrets: &Store<SecretMeta>) {
        let belongs_to_cluster = |s: &SecretMeta| {
            s.metadata.namespace.as_deref() == Some(namespace)
                && s.labels().get(labels::CLUSTER).is_some_and(|c| c == cluster)
        };
        for secret in secrets.state_filter(belongs_to_cluster) {
            self.secrets.send(ObjectRef::from_obj(&*secret));
        }
    }
}

/// Returns the reference to the `ValkeyCluster` that controls `child`.
pub fn owning_cluster<K: Resource>(child: &K) -> Option<&OwnerReference> {
    let (group, kind) = (ValkeyCluster::group(&()), ValkeyCluster::kind(&()));
    child.meta().owner_references.as_ref()?.iter().find(|reference| {
        let is_same_group = reference.api_version.split_once('/').is_some_and(|(g, _)| g == group);
        reference.controller == Some(true) && reference.kind == kind && is_same_group
    })
}

/// Returns namespace, name and UID; `None` for an object that was never stored in the API server.
pub fn key_of(cluster: &ValkeyCluster) -> Option<ClusterKey> {
    Some(ClusterKey { namespace: cluster.namespace()?, name: cluster.name_any(), uid: cluster.uid()? })
}

fn changed_object<K>(change: &ObjectChange<K>) -> &Arc<K> {
    match change {
        ObjectChange::Set { new, .. } => new,
        ObjectChange::Gone(last) => last,
    }
}

/// Whether both versions describe the same desired state. Comparing generations is not enough, because
/// metadata changes such as a new finalizer or annotation do not bump the generation.
fn same_desired_state(old: &ValkeyCluster, new: &ValkeyCluster) -> bool {
    let (old, new) = (old.meta(), new.meta());
    old.generation == new.generation
        && old.deletion_timestamp == new.deletion_timestamp
        && old.finalizers == new.finalizers
        && old.annotations == new.annotations
        && old.labels == new.labels
}

/// Channel that exists only while there is a receiver.
#[derive(Clone)]
struct TriggerChannel<T>(Arc<Mutex<Option<UnboundedSender<T>>>>);

impl<T> Default for TriggerChannel<T> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<T> TriggerChannel<T> {
    fn subscribe(&self) -> UnboundedReceiver<T> {
        let (sender, receiver) = unbounded();
        *lock(&self.0) = Some(sender);
        receiver
    }

    fn send(&self, item: T) {
        let mut sender = lock(&self.0);
        if sender.as_ref().is_some_and(|s| s.unbounded_send(item).is_err()) {
            *sender = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn drops_triggers_without_receiver() {
        let channel = TriggerChannel::default();
        channel.send(1);
        let mut receiver = channel.subscribe();
        channel.send(2);
        assert_eq!(receiver.try_recv(), Ok(2));
        drop(receiver);
        channel.send(3);
        assert!(channel.0.lock().unwrap().is_none());
        assert!(channel.subscribe().try_recv().is_err());
    }

    #[test]
    fn owner_must_be_controlling_valkey_cluster() {
        let pod = |api: &str, kind: &str, controller: bool| -> Pod {
            let reference =
                json!({ "apiVersion": api, "kind": kind, "name": "c", "uid": "u", "controller": controller });
            serde_json::from_value(json!({ "metadata": { "ownerReferences": [reference] } })).unwrap()
        };
        assert!(owning_cluster(&pod("valkey.io/v1alpha1", "ValkeyCluster", true)).is_some());
        assert!(owning_cluster(&pod("valkey.io/v1alpha1", "ValkeyCluster", false)).is_none());
        assert!(owning_cluster(&pod("valkey.io/v1alpha1", "ValkeyNode", true)).is_none());
        assert!(owning_cluster(&pod("other.io/v1alpha1", "ValkeyCluster", true)).is_none());
    }
}
