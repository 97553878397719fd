//! Caches of Kubernetes objects. They are filled only by watches.
//!
//! Every operator replica runs the watches, so that a standby takes over with warm caches.

pub mod cache;
mod object_index;
pub mod triggers;
pub mod unreadable_items;
mod worker_changes;

use std::fmt::Debug;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt};
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::{
    ConfigMap, Namespace, Node, NodeStatus, NodeSystemInfo, Pod, Secret, Service,
};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::core::PartialObjectMeta;
use kube::runtime::reflector::{Lookup, Store};
use kube::runtime::utils::Backoff;
use kube::runtime::watcher::{self, DefaultBackoff};
use kube::runtime::{WatchStreamExt, watcher as watch_objects};
use kube::{Api, Client, Resource};
use serde::de::DeserializeOwned;
use tokio_util::sync::CancellationToken;

use super::client::WATCH_TIMEOUT;
use crate::api::{Salvage, ValkeyCluster};
use crate::resources::addresses::name_slices;
use crate::resources::labels;
use crate::telemetry::Metrics;
use unreadable_items::{Item, ParseErrorReporter};

pub use cache::{Cache, ObjectChange, Scope, Watch};
pub use object_index::{ClusterIndex, WorkerIndex};
pub use triggers::ReconcileTriggers;

/// Secret without its contents.
pub type SecretMeta = PartialObjectMeta<Secret>;

/// A namespace's metadata, which shows whether it is being deleted.
pub type NamespaceMeta = PartialObjectMeta<Namespace>;

/// Maximum backoff for a failed watch, so that the caches catch up soon after the API server recovers.
const MAX_BACKOFF: Duration = Duration::from_secs(5);

/// Caches for all watched kinds. Cheap to clone. Each store may lag behind the API server, even for
/// this process's own writes.
#[derive(Clone)]
pub struct Stores {
    /// Every `ValkeyCluster` in the watched namespaces.
    pub clusters: Store<ValkeyCluster>,
    /// Every Pod that this operator created, without managed fields.
    pub pods: Store<Pod>,
    /// The same Pods, indexed by the Node that they run on.
    pub worker_pods: WorkerIndex,
    /// Every worker (Kubernetes Node): metadata, spec, conditions and allocatable resources.
    pub workers: Store<Node>,
    /// Every Service that this operator created.
    pub services: Store<Service>,
    /// The same Services by cluster.
    pub cluster_services: ClusterIndex<Service>,
    /// Every `EndpointSlice` that this operator created. Startup does not wait for this store, because
    /// an older release's RBAC role lacks the permission, and clusters must still be repaired.
    pub endpoint_slices: ClusterIndex<EndpointSlice>,
    /// Every `ConfigMap` that this operator created.
    pub config_maps: Store<ConfigMap>,
    /// Every `PodDisruptionBudget` that this operator created.
    pub budgets: Store<PodDisruptionBudget>,
    /// Every `NetworkPolicy` that this operator created.
    pub policies: Store<NetworkPolicy>,
    /// Metadata for every Secret in the watched namespaces. There is no label selector, because a spec
    /// may reference any Secret.
    pub secrets: Store<SecretMeta>,
    /// Every namespace. Stays empty if the operator only watches selected namespaces, because it is then not
    /// allowed to list them. Startup therefore does not wait for this store.
    pub namespaces: Store<NamespaceMeta>,
    /// Used as a latch: it is cancelled once all required stores have synced.
    synced: CancellationToken,
}

impl Stores {
    /// Waits for the initial sync of all required stores. Blocks for as long as the API server rejects
    /// a watch, in which case the watch logs the reason.
    pub async fn wait_until_synced(&self) {
        self.synced.cancelled().await;
    }

    /// Waits for the required stores, and then signals `synced`. Only one task may call this, because kube only
    /// wakes the last waiter and the others would hang (kube-runtime 5.0, `delayed_init`: a oneshot receiver
    /// keeps one waker).
    async fn signal_when_synced(&self) {
        // An error means that the store's writer was dropped, which only happens at shutdown.
        let _ = self.clusters.wait_until_ready().await;
        let _ = self.pods.wait_until_ready().await;
        let _ = self.workers.wait_until_ready().await;
        let _ = self.services.wait_until_ready().await;
        let _ = self.config_maps.wait_until_ready().await;
        let _ = self.budgets.wait_until_ready().await;
        let _ = self.policies.wait_until_ready().await;
        let _ = self.secrets.wait_until_ready().await;
        self.synced.cancel();
    }
}

/// Creates the watches. They are driven by the returned future, which never completes.
pub fn start_watches(
    client: &Client,
    namespaces: &Namespaces,
    metrics: &Metrics,
) -> (Stores, ReconcileTriggers, BoxFuture<'static, ()>) {
    let scopes: Vec<Scope> = match namespaces {
        Namespaces::All => vec![None],
        Namespaces::Only(names) => names.iter().cloned().map(Some).collect(),
    };
    let managed_config = watcher_config().labels(&labels::managed_selector());
    let clusters = Cache::new(scopes.clone());
    let pods = Cache::new(scopes.clone());
    let workers = Cache::<Node>::new([None]);
    let services = Cache::<Service>::new(scopes.clone());
    let slices = Cache::<EndpointSlice>::new(scopes.clone());
    let slices_config = watcher_config().labels(&name_slices::managed_selector());
    let config_maps = Cache::<ConfigMap>::new(scopes.clone());
    let budgets = Cache::<PodDisruptionBudget>::new(scopes.clone());
    let policies = Cache::<NetworkPolicy>::new(scopes.clone());
    let secrets = Cache::new(scopes.clone());
    let is_cluster_wide = scopes == [None];
    let namespaces = Cache::<NamespaceMeta>::new([None]);
    let stores = Stores {
        clusters: clusters.reader(),
        pods: pods.reader(),
        worker_pods: WorkerIndex::default(),
        workers: workers.reader(),
        services: services.reader(),
        cluster_services: ClusterIndex::default(),
        endpoint_slices: ClusterIndex::default(),
        config_maps: config_maps.reader(),
        budgets: budgets.reader(),
        policies: policies.reader(),
        secrets: secrets.reader(),
        namespaces: namespaces.reader(),
        synced: CancellationToken::new(),
    };
    let triggers = ReconcileTriggers::default();
    let (task_stores, task_triggers) = (stores.clone(), triggers.clone());
    let source = WatchFactory { client: client.clone(), metrics: metrics.clone() };
    let watch_task = async move {
        let worker_watches =
            vec![source.watch(None, Api::all(source.client.clone()), watcher_config(), strip_worker)];
        let namespace_watch = is_cluster_wide
            .then(|| source.watch(None, Api::all(source.client.clone()), watcher_config(), strip_nothing));
        tokio::join!(
            task_stores.signal_when_synced(),
            clusters
                .follow(source.watches(&scopes, &watcher_config(), strip_nothing), |change| task_triggers
                    .on_cluster(&change, &task_stores.secrets)),
            pods.follow(source.watches(&scopes, &managed_config, strip_nothing), |change| {
                task_stores.worker_pods.update(&change);
                task_triggers.on_pod(&change, &task_stores.clusters, &task_stores.secrets);
            }),
            workers.follow(worker_watches, |change| task_triggers.on_worker(
                &change,
                &task_stores.clusters,
                &task_stores.pods,
                &task_stores.worker_pods
            )),
            services.follow(source.watches(&scopes, &managed_config, strip_nothing), |change| {
                task_stores.cluster_services.update(&change);
                task_triggers.on_owned(&change);
            }),
            slices.follow(source.watches(&scopes, &slices_config, strip_nothing), |change| {
                task_stores.endpoint_slices.update(&change);
                task_triggers.on_owned(&change);
            }),
            config_maps
                .follow(source.watches(&scopes, &managed_config, strip_nothing), |change| task_triggers
                    .on_owned(&change)),
            budgets.follow(source.watches(&scopes, &managed_config, strip_nothing), |change| task_triggers
                .on_owned(&change)),
            policies.follow(source.watches(&scopes, &managed_config, strip_nothing), |change| task_triggers
                .on_owned(&change)),
            secrets.follow(source.watches(&scopes, &watcher_config(), strip_secret), |change| task_triggers
                .on_secret(&change, &task_stores.clusters)),
            namespaces.follow(namespace_watch.into_iter().collect(), |change| task_triggers
                .on_namespace(&change, &task_stores.clusters)),
        );
    };
    (stores, triggers, Box::pin(watch_task))
}

fn watcher_config() -> watcher::Config {
    // The timeout is far below `u32::MAX`, so the conversion cannot fail.
    watcher::Config::default().timeout(u32::try_from(WATCH_TIMEOUT.as_secs()).unwrap_or(u32::MAX))
}

/// Creates watches that share one client.
struct WatchFactory {
    client: Client,
    metrics: Metrics,
}

impl WatchFactory {
    fn watches<K>(&self, scopes: &[Scope], config: &watcher::Config, strip: fn(&mut K)) -> Vec<Watch<K>>
    where
        K: WatchedResource + Resource<Scope = NamespaceResourceScope>,
    {
        let watch_scope = |scope: &Scope| {
            let api = match scope {
                Some(namespace) => Api::namespaced(self.client.clone(), namespace),
                None => Api::all(self.client.clone()),
            };
            self.watch(scope.clone(), api, config.clone(), strip)
        };
        scopes.iter().map(watch_scope).collect()
    }

    fn watch<K: WatchedResource>(
        &self,
        scope: Scope,
        api: Api<Item<K>>,
        config: watcher::Config,
        strip: fn(&mut K),
    ) -> Watch<K> {
        let mut reporter = ParseErrorReporter::new(self.metrics.clone());
        let items = watch_objects(api, config).backoff(CappedBackoff::default());
        (scope, items.map_ok(move |event| reporter.unwrap_event(event)).modify(strip).boxed())
    }
}

/// Requirements for a watched kind.
trait WatchedResource:
    Resource<DynamicType = ()>
    + Lookup<DynamicType = ()>
    + DeserializeOwned
    + Salvage
    + Clone
    + Debug
    + Send
    + Sync
    + 'static
{
}
impl<K> WatchedResource for K where
    K: Resource<DynamicType = ()>
        + Lookup<DynamicType = ()>
        + DeserializeOwned
        + Salvage
        + Clone
        + Debug
        + Send
        + Sync
        + 'static
{
}

/// Keeps the whole object.
fn strip_nothing<K>(_: &mut K) {}

/// Strips an unmanaged Secret down to its name, namespace, UID and version, because there may be
/// thousands.
fn strip_secret(secret: &mut SecretMeta) {
    if !labels::is_managed(secret) {
        let original = std::mem::take(&mut secret.metadata);
        secret.metadata = ObjectMeta {
            name: original.name,
            namespace: original.namespace,
            uid: original.uid,
            resource_version: original.resource_version,
            ..ObjectMeta::default()
        };
    }
}

/// Strips a worker's status down to its conditions, allocatable resources and kubelet version. The full status is
/// large because it lists every image.
fn strip_worker(worker: &mut Node) {
    worker.status = worker.status.take().map(|s| NodeStatus {
        conditions: s.conditions,
        allocatable: s.allocatable,
        node_info: s.node_info.map(|info| NodeSystemInfo {
            kubelet_version: info.kubelet_version,
            ..NodeSystemInfo::default()
        }),
        ..NodeStatus::default()
    });
}

/// kube's default backoff, capped at [`MAX_BACKOFF`].
#[derive(Default)]
struct CappedBackoff(DefaultBackoff);

impl Iterator for CappedBackoff {
    type Item = Duration;

    fn next(&mut self) -> Option<Duration> {
        self.0.next().map(|delay| delay.min(MAX_BACKOFF))
    }
}

impl Backoff for CappedBackoff {
    fn reset(&mut self) {
        self.0.reset();
    }
}

/// Namespaces whose `ValkeyCluster` objects are reconciled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Namespaces {
    /// All namespaces.
    All,
    /// Only these namespaces, sorted and deduplicated.
    Only(Vec<String>),
}
