//! Caches objects that several checks need, so that each is read only once per command.

use std::collections::BTreeMap;
use std::sync::Arc;

use k8s_openapi::api::core::v1::{Namespace, Secret, Service};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};
use tokio::sync::{Mutex, OnceCell};
use valkey_cluster_core::resources::{NamespacedObject, PodIds};

use crate::connection::{Connection, Known, value_or_reason};
use crate::forecast::manifest::PlannedObjects;

/// Objects in the selected namespace. Each is read on first use, and errors are cached too.
pub struct NamespaceCache {
    /// The connection, for requests that are not cached.
    pub connection: Connection,
    /// The objects that are about to be created along with the cluster.
    pub planned: PlannedObjects,
    pod_ids: OnceCell<PodIds>,
    policies: OnceCell<Known<Vec<NetworkPolicy>>>,
    services: OnceCell<Known<Vec<Service>>>,
    budgets: OnceCell<Known<Vec<PodDisruptionBudget>>>,
    secrets: Mutex<BTreeMap<String, Result<Secret, Arc<kube::Error>>>>,
}

impl NamespaceCache {
    /// Creates an empty cache.
    pub fn new(connection: &Connection) -> Self {
        Self {
            connection: connection.clone(),
            planned: PlannedObjects::new(),
            pod_ids: OnceCell::new(),
            policies: OnceCell::new(),
            services: OnceCell::new(),
            budgets: OnceCell::new(),
            secrets: Mutex::default(),
        }
    }

    /// Returns the user and group IDs for Pods, or the defaults if the namespace cannot be read.
    pub(crate) async fn pod_ids(&self) -> PodIds {
        *self.pod_ids.get_or_init(|| read_pod_ids(&self.connection)).await
    }

    pub(crate) async fn network_policies(&self) -> &Known<Vec<NetworkPolicy>> {
        self.policies.get_or_init(|| list_all(&self.connection)).await
    }

    pub(crate) async fn services(&self) -> &Known<Vec<Service>> {
        self.services.get_or_init(|| list_all(&self.connection)).await
    }

    pub(crate) async fn budgets(&self) -> &Known<Vec<PodDisruptionBudget>> {
        self.budgets.get_or_init(|| list_all(&self.connection)).await
    }

    pub(crate) async fn secret(&self, name: &str) -> Result<Secret, Arc<kube::Error>> {
        let mut secrets = self.secrets.lock().await;
        if let Some(result) = secrets.get(name) {
            return result.clone();
        }
        let result = self.connection.namespaced::<Secret>().get(name).await.map_err(Arc::new);
        secrets.insert(name.to_owned(), result.clone());
        result
    }
}

async fn read_pod_ids(connection: &Connection) -> PodIds {
    let namespace =
        Api::<Namespace>::all(connection.client.clone()).get_metadata(&connection.namespace).await;
    namespace.map_or_default(|namespace| PodIds::in_namespace(namespace.annotations()))
}

async fn list_all<K: NamespacedObject>(connection: &Connection) -> Known<Vec<K>> {
    let api = connection.namespaced::<K>();
    Ok(value_or_reason(api.list(&ListParams::default()).await, &format!("list {}", K::plural(&())))?.items)
}
