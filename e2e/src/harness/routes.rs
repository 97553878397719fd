//! Tracks which Pod each stable address routes to. A *stable address* is a Service that a node announces
//! instead of its Pod IP, so that the address survives Pod replacement.

use std::net::IpAddr;
use std::sync::Arc;

use anyhow::Result;
use futures::StreamExt as _;
use k8s_openapi::api::core::v1::{Pod, Service};
use kube::runtime::reflector::{self, Store};
use kube::runtime::{WatchStreamExt as _, watcher};
use kube::{Api, Client, Resource, ResourceExt as _};
use kubectl_valkey::port_forward::cluster_ip;
use serde::de::DeserializeOwned;
use tokio::task::JoinSet;
use valkey_cluster_operator::resources::addresses::services::recorded_route;
use valkey_cluster_operator::resources::labels;

/// A cluster's current Services and Pods. The watches stop when the last clone is dropped.
#[derive(Clone)]
pub(crate) struct Routes {
    services: Store<Service>,
    pods: Store<Pod>,
    _watches: Arc<JoinSet<()>>,
}

impl Routes {
    /// Starts the watches and waits for the initial sync.
    pub(crate) async fn watch(client: &Client, namespace: &str, cluster: &str) -> Result<Self> {
        let mut watches = JoinSet::new();
        let services = spawn_reflector(Api::namespaced(client.clone(), namespace), cluster, &mut watches);
        let pods = spawn_reflector(Api::namespaced(client.clone(), namespace), cluster, &mut watches);
        services.wait_until_ready().await?;
        pods.wait_until_ready().await?;
        Ok(Self { services, pods, _watches: Arc::new(watches) })
    }

    /// Resolves an announced host as an in-cluster client would. A host name's first label identifies
    /// either a stable address Service or a Pod.
    pub(crate) fn resolve(&self, host: &str) -> Option<IpAddr> {
        if let Ok(ip) = host.parse() {
            return Some(ip);
        }
        let label = host.split('.').next()?;
        if let Some(service) = self.services.find(|s| s.name_any() == label && is_stable(s)) {
            return cluster_ip(&service);
        }
        let has_name = |pod: &Pod| {
            pod.name_any() == label || pod.spec.iter().any(|spec| spec.hostname.as_deref() == Some(label))
        };
        self.pods.find(has_name)?.status.as_ref()?.pod_ip.as_ref()?.parse().ok()
    }

    /// Returns the IP of the Pod whose node announces `host`.
    pub(crate) fn pod_behind(&self, host: &str) -> Option<IpAddr> {
        let ip = self.resolve(host)?;
        match self.services.find(|service| cluster_ip(service) == Some(ip)) {
            Some(service) => assigned_ip(&service),
            None => Some(ip),
        }
    }

    /// Returns the name of the stable address Service assigned to the Pod with the given IP. Ignores the
    /// `-primary` Service, which follows whichever Pod is the primary.
    pub(crate) fn service_of(&self, pod: IpAddr) -> Option<String> {
        let is_node_service = |service: &Service| !service.name_any().ends_with("-primary");
        self.services
            .find(|s| is_node_service(s) && assigned_ip(s) == Some(pod))
            .map(|service| service.name_any())
    }
}

fn spawn_reflector<K>(api: Api<K>, cluster: &str, watches: &mut JoinSet<()>) -> Store<K>
where
    K: Resource<DynamicType = ()> + Clone + DeserializeOwned + std::fmt::Debug + Send + Sync + 'static,
{
    let (store, writer) = reflector::store();
    let config = watcher::Config::default().labels(&format!("{}={cluster}", labels::CLUSTER));
    watches.spawn(watcher(api, config).default_backoff().reflect(writer).for_each(async |_| ()));
    store
}

/// Whether the Service is a stable address, recognised by the annotation that records its selected Pod.
fn is_stable(service: &Service) -> bool {
    service.annotations().contains_key(labels::SELECTED_POD)
}

/// Returns the IP of the Pod that the Service is assigned to, as recorded on the Service.
fn assigned_ip(service: &Service) -> Option<IpAddr> {
    Some(recorded_route(service)?.holder?.pod_ip)
}
