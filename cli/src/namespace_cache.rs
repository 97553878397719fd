//! Reads the objects that several checks need only once per command.

use std::collections::BTreeMap;
use std::sync::Arc;

use k8s_openapi::api::core::v1::{Namespace, Secret};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};
use tokio::sync::{Mutex, OnceCell};
use valkey_cluster_core::resources::PodIds;

use crate::connection::{Connection, Known, known};

/// Objects in the selected namespace. Each is read on first use, and a failure is remembered too.
pub struct NamespaceCache {
    /// The connection, for requests that are not cached.
    pub connection: Connection,
    pod_ids: OnceCell<PodIds>,
    policies: OnceCell<Known<Vec<NetworkPolicy>>>,
    secrets: Mutex<BTreeMap<String, Result<Secret, Arc<kube::Error>>>>,
}

impl NamespaceCache {
    /// Creates an empty cache.
    pub fn new(connection: &Connection) -> Self {
        Self {
            connection: connection.clone(),
            pod_ids: OnceCell::new(),
            policies: OnceCell::new(),
            secrets: Mutex::default(),
        }
    }

    /// Returns the user and group IDs for Pods, or the defaults if the namespace cannot be read.
    pub(crate) async fn pod_ids(&self) -> PodIds {
        *self.pod_ids.get_or_init(|| read_pod_ids(&self.connection)).await
    }

    pub(crate) async fn network_policies(&self) -> &Known<Vec<NetworkPolicy>> {
        self.policies.get_or_init(|| read_policies(&self.connection)).await
    }

    pub(crate) async fn secret(&self, name: &str) -> Result<Secret, Arc<kube::Error>> {
        let mut secrets = self.secrets.lock().await;
        if let Some(result) = secrets.get(name) {
            return result.clone();
        }
        let api: Api<Secret> = Api::namespaced(self.connection.client.clone(), &self.connection.namespace);
        let result = api.get(name).await.map_err(Arc::new);
        secrets.insert(name.to_owned(), result.clone());
        result
    }
}

async fn read_pod_ids(connection: &Connection) -> PodIds {
    let namespace =
        Api::<Namespace>::all(connection.client.clone()).get_metadata(&connection.namespace).await;
    namespace.map(|namespace| PodIds::in_namespace(namespace.annotations())).unwrap_or_default()
}

async fn read_policies(connection: &Connection) -> Known<Vec<NetworkPolicy>> {
    let api: Api<NetworkPolicy> = Api::namespaced(connection.client.clone(), &connection.namespace);
    Ok(known(api.list(&ListParams::default()).await, "list networkpolicies")?.items)
}
