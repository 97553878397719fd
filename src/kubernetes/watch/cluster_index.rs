//! Finds a cluster's objects without scanning those of all clusters, which would make the idle cost quadratic.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex};

use kube::{Resource, ResourceExt};

use super::ObjectChange;
use crate::model::ClusterKey;
use crate::resources::labels::CLUSTER_UID;
use crate::util::mutex::lock;

/// A namespace and the value of the `valkey.io/cluster-uid` label.
type Owner = (String, String);
type ByName<K> = BTreeMap<String, Arc<K>>;

/// The cached objects of one kind, by cluster. Clones share their contents.
#[derive(Clone, Default)]
pub struct ClusterIndex<K>(Arc<Mutex<HashMap<Owner, ByName<K>>>>);

impl<K: Resource> ClusterIndex<K> {
    /// Returns the objects that are labelled as this cluster's.
    pub fn of(&self, cluster: &ClusterKey) -> Vec<Arc<K>> {
        let owner = (cluster.namespace.clone(), cluster.uid.clone());
        lock(&self.0).get(&owner).map(|objects| objects.values().cloned().collect()).unwrap_or_default()
    }

    pub(super) fn update(&self, change: &ObjectChange<K>) {
        let (old, new) = match change {
            ObjectChange::Set { old, new } => (old.as_ref(), Some(new)),
            ObjectChange::Gone(last) => (Some(last), None),
        };
        let mut index = lock(&self.0);
        if let Some(old) = old
            && let Some(owner) = owner_of(&**old)
            && let Some(objects) = index.get_mut(&owner)
        {
            objects.remove(&old.name_any());
            if objects.is_empty() {
                index.remove(&owner);
            }
        }
        if let Some(new) = new
            && let Some(owner) = owner_of(&**new)
        {
            index.entry(owner).or_default().insert(new.name_any(), Arc::clone(new));
        }
    }
}

fn owner_of(object: &impl Resource) -> Option<Owner> {
    Some((object.namespace()?, object.labels().get(CLUSTER_UID)?.clone()))
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::Service;
    use serde_json::json;

    use super::*;

    #[test]
    fn follows_adoption_and_deletion() {
        let service = |uid: &str| {
            let metadata = json!({ "name": "s", "namespace": "ns", "labels": { CLUSTER_UID: uid } });
            Arc::new(serde_json::from_value::<Service>(json!({ "metadata": metadata })).unwrap())
        };
        let index = ClusterIndex::default();
        let count = |uid: &str| {
            index.of(&ClusterKey { namespace: "ns".into(), name: "c".into(), uid: uid.into() }).len()
        };
        index.update(&ObjectChange::Set { old: None, new: service("a") });
        assert_eq!(["a", "b"].map(count), [1, 0]);
        index.update(&ObjectChange::Set { old: Some(service("a")), new: service("b") });
        assert_eq!(["a", "b"].map(count), [0, 1]);
        index.update(&ObjectChange::Gone(service("b")));
        assert!(lock(&index.0).is_empty());
    }
}
