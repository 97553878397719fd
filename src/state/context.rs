//! The controller context: clients, caches, leadership and in-memory state. Everything else is observed
//! afresh in each pass.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use k8s_openapi::api::core::v1::{ConfigMap, Node, Pod, Service};
use k8s_openapi::api::networking::v1::{NetworkPolicy, NetworkPolicyPeer};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::ResourceExt;
use kube::runtime::reflector::ObjectRef;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_util::task::TaskTracker;

use super::OperatorMemory;
use super::sampling::Sampling;
use super::workers::ConvertedWorkers;
use crate::api::{self, ValkeyCluster};
use crate::installation::CONTAINER;
use crate::installation::deletion_policy_names;
use crate::kubernetes::client::Clients;
use crate::kubernetes::event_recorder::Recorder;
use crate::kubernetes::leader_election::Leadership;
use crate::kubernetes::urgency::Urgency;
use crate::kubernetes::watch::triggers::owning_cluster;
use crate::kubernetes::watch::{ReconcileTriggers, SecretMeta, Stores};
use crate::model::backoff::doubled_delay;
use crate::model::{ClusterKey, PodUid, WorkerName};
use crate::resources::PodIds;
use crate::telemetry::Metrics;
use crate::util::clock::Clock;
use crate::util::mutex::lock;
use crate::valkey::reserve::FallbackConnector;
use crate::valkey::{Change, Connector, Event, FredConnector, HealthMonitors, MonitorSettings, Ports};

/// The context shared by all passes in this process.
pub struct Ctx {
    /// Kubernetes API clients.
    pub clients: Clients,
    /// Caches of Kubernetes objects.
    pub stores: Stores,
    /// Triggers passes, including for non-Kubernetes events such as lost connections.
    pub triggers: ReconcileTriggers,
    /// Publishes events in the background. Failures are logged and otherwise ignored.
    pub recorder: Recorder,
    /// All metrics.
    pub metrics: Metrics,
    /// Whether this process may currently make changes.
    pub leadership: Leadership,
    /// Which clusters may need a forced failover.
    pub urgency: Arc<Urgency>,
    /// Background tasks that write status updates.
    pub status_writers: TaskTracker,
    /// Cache of Kubernetes Nodes converted to the planner's `Worker` type.
    pub converted_workers: ConvertedWorkers,
    /// Per-cluster backoff after failed passes.
    pub backoff: Backoff,
    /// Opens connections to nodes.
    pub connector: Arc<dyn Connector>,
    /// One open connection to every running node. Losing a connection triggers a pass immediately.
    pub monitors: HealthMonitors<ClusterKey, PodUid>,
    /// The runtimes for the monitors, and for renewing fences.
    pub runtimes: Runtimes,
    /// Per-cluster in-memory state.
    pub memory: OperatorMemory,
    /// Ports of the Valkey nodes.
    pub ports: Ports,
    /// The allowed clients of clusters whose spec lists none.
    pub default_clients: Option<Vec<NetworkPolicyPeer>>,
    /// The names of the deletion protection policies that this operator may read.
    pub deletion_policies: Vec<String>,
    /// The UID of the `kube-system` namespace, once it has been read.
    pub identity: OnceLock<String>,
    /// The worker that this process runs on, once it has listed the operator's Pods as the leader.
    pub own_worker: OnceLock<WorkerName>,
    /// Held from measuring a worker's free memory until a loan has taken it, so that no two loans count on the same.
    pub lending: tokio::sync::Mutex<()>,
    /// Sampling settings for observing large clusters.
    pub sampling: Sampling,
    /// The clock used by all passes.
    pub clock: Clock,
    /// This process's identity. In Kubernetes, it is the Pod name.
    pub instance: String,
    /// Whether this process runs in a Pod, and so uses cluster DNS.
    pub is_in_pod: bool,
}

/// Dedicated runtimes for tasks that must not queue behind passes. Without them, a busy operator would mistake nodes
/// for slow and renew fences too late, both of which trigger even more passes.
pub struct Runtimes {
    /// Runs the health monitors.
    pub monitors: Handle,
    /// Runs only fence renewals, because a late renewal makes a healthy primary reject writes.
    pub fences: Handle,
}

impl Ctx {
    /// Creates the context. `instance` identifies this process in events.
    pub fn new(
        clients: Clients,
        (stores, triggers): (Stores, ReconcileTriggers),
        metrics: Metrics,
        leadership: Leadership,
        instance: String,
    ) -> Self {
        let recorder = Recorder::new(clients.api.clone(), instance.clone());
        let connector: Arc<dyn Connector> = Arc::new(FredConnector);
        let (changes, events) = mpsc::unbounded_channel();
        let monitors = HealthMonitors::new(MonitorSettings::default(), changes);
        let urgency = Arc::<Urgency>::default();
        tokio::spawn(forward_monitor_events(events, triggers.clone(), Arc::clone(&urgency), metrics.clone()));
        Self {
            clients,
            stores,
            triggers,
            recorder,
            metrics,
            leadership,
            urgency,
            status_writers: TaskTracker::new(),
            converted_workers: ConvertedWorkers::default(),
            backoff: Backoff::default(),
            connector,
            monitors,
            runtimes: Runtimes { monitors: Handle::current(), fences: Handle::current() },
            memory: OperatorMemory::default(),
            ports: Ports::default(),
            default_clients: None,
            deletion_policies: deletion_policy_names(None),
            identity: OnceLock::new(),
            own_worker: OnceLock::new(),
            lending: tokio::sync::Mutex::default(),
            sampling: Sampling::default(),
            clock: Clock::default(),
            instance,
            is_in_pod: std::env::var_os("KUBERNETES_SERVICE_HOST").is_some(),
        }
    }

    /// Returns the operator's own image, read from its Pod because installers only override the image
    /// there. Returns `None` outside a Pod or without permission to read it.
    ///
    /// # Errors
    /// If the API request fails for any other reason.
    pub async fn own_image(&self) -> kube::Result<Option<String>> {
        let pods = kube::Api::<Pod>::default_namespaced(self.clients.api.clone());
        let pod = match pods.get(&self.instance).await {
            Err(kube::Error::Api(status)) if status.is_not_found() || status.is_forbidden() => {
                return Ok(None);
            }
            other => other?,
        };
        let mut containers = pod.spec.into_iter().flat_map(|spec| spec.containers);
        Ok(containers.find(|c| c.name == CONTAINER).and_then(|c| c.image))
    }

    /// Returns a connector that falls back to the monitors' connections for members that reject new
    /// connections.
    pub fn member_connector(&self, key: &ClusterKey) -> FallbackConnector {
        FallbackConnector {
            connector: Arc::clone(&self.connector),
            reserve: self.monitors.shared_connections(key),
        }
    }

    /// Returns the Pods whose controller is the `ValkeyCluster` with this UID, sorted by name.
    pub fn pods_of(&self, uid: &str) -> Vec<Arc<Pod>> {
        let mut pods = self.stores.pods.state_filter(|pod| owning_cluster(pod).is_some_and(|o| o.uid == uid));
        pods.sort_by_key(|pod| pod.name_any());
        pods
    }

    /// Returns all managed Pods in a namespace, regardless of owner, from a single cache read.
    pub fn pods_in(&self, namespace: &str) -> Vec<Arc<Pod>> {
        self.stores.pods.state_filter(|pod| pod.metadata.namespace.as_deref() == Some(namespace))
    }

    /// Returns every worker (Kubernetes Node).
    pub fn workers(&self) -> Vec<Arc<Node>> {
        self.stores.workers.state()
    }

    /// Returns a worker.
    pub fn worker(&self, name: &WorkerName) -> Option<Arc<Node>> {
        self.stores.workers.get(&ObjectRef::new(name.as_str()))
    }

    /// Returns a managed Service from the cache.
    pub fn service(&self, namespace: &str, name: &str) -> Option<Arc<Service>> {
        self.stores.services.get(&ObjectRef::new(name).within(namespace))
    }

    /// Returns a managed `ConfigMap` from the cache.
    pub fn config_map(&self, namespace: &str, name: &str) -> Option<Arc<ConfigMap>> {
        self.stores.config_maps.get(&ObjectRef::new(name).within(namespace))
    }

    /// Returns a managed `NetworkPolicy` from the cache.
    pub fn policy(&self, namespace: &str, name: &str) -> Option<Arc<NetworkPolicy>> {
        self.stores.policies.get(&ObjectRef::new(name).within(namespace))
    }

    /// Returns a managed `PodDisruptionBudget` from the cache.
    pub fn budget(&self, namespace: &str, name: &str) -> Option<Arc<PodDisruptionBudget>> {
        self.stores.budgets.get(&ObjectRef::new(name).within(namespace))
    }

    /// Returns a Secret's cached metadata. Labels and annotations are only cached for managed Secrets.
    pub fn secret_meta(&self, namespace: &str, name: &str) -> Option<Arc<SecretMeta>> {
        self.stores.secrets.get(&ObjectRef::new(name).within(namespace))
    }

    /// Returns the user and group IDs for Pods in a namespace. A namespace-scoped operator cannot read
    /// namespace annotations, so it gets the defaults.
    pub fn pod_ids(&self, namespace: &str) -> PodIds {
        let cached = self.stores.namespaces.get(&ObjectRef::new(namespace));
        cached.map_or_else(PodIds::default, |n| PodIds::in_namespace(n.annotations()))
    }

    /// Returns whether a namespace is terminating, which is irreversible. Always `false` if the
    /// operator cannot read the namespace.
    pub fn is_namespace_terminating(&self, namespace: &str) -> bool {
        let cached = self.stores.namespaces.get(&ObjectRef::new(namespace));
        cached.is_some_and(|n| n.metadata.deletion_timestamp.is_some())
    }

    /// Returns whether this `ValkeyCluster` is cached, matching by UID as well as name.
    pub fn is_cluster_cached(&self, key: &ClusterKey) -> bool {
        let cached = self.stores.clusters.get(&ObjectRef::new(&key.name).within(&key.namespace));
        cached.is_some_and(|cluster| cluster.metadata.uid.as_deref() == Some(key.uid.as_str()))
    }

    /// Returns whether the main controller will reconcile this `ValkeyCluster` until its last Pod is
    /// gone. It cannot if the cluster is being deleted with an invalid spec.
    pub fn can_reconcile_until_deleted(&self, key: &ClusterKey) -> bool {
        let cached = self.stores.clusters.get(&ObjectRef::new(&key.name).within(&key.namespace));
        let is_reconcilable =
            |c: &ValkeyCluster| c.metadata.deletion_timestamp.is_none() || api::desired(c).is_ok();
        cached.is_some_and(|c| c.metadata.uid.as_deref() == Some(key.uid.as_str()) && is_reconcilable(&c))
    }

    /// Triggers a pass over every cluster.
    pub fn reconcile_all(&self) {
        for cluster in self.stores.clusters.state() {
            self.triggers.cluster(ObjectRef::from_obj(&*cluster));
        }
    }

    /// Drops the in-memory state of a deleted `ValkeyCluster`.
    pub fn forget(&self, key: &ClusterKey) {
        self.backoff.clear(key);
        self.monitors.forget(key);
        self.urgency.forget(&key.uid);
        self.memory.forget(&key.uid);
        // Metric series are keyed by name rather than UID, so keep them if a new cluster has the same
        // name.
        if self.stores.clusters.get(&ObjectRef::new(&key.name).within(&key.namespace)).is_none() {
            self.metrics.forget_cluster(&key.namespace, &key.name);
        }
    }
}

/// Triggers a pass when a monitor loses or restores a connection, or sees a node change. The pass then
/// makes its own observation.
async fn forward_monitor_events(
    mut events: mpsc::UnboundedReceiver<Event<ClusterKey, PodUid>>,
    triggers: ReconcileTriggers,
    urgency: Arc<Urgency>,
    metrics: Metrics,
) {
    while let Some(event) = events.recv().await {
        let (cluster, member) = (&event.cluster.name, &event.member);
        match &event.change {
            Change::Up | Change::Unsettled => {}
            Change::Lost(why) => {
                urgency.raise(&event.cluster.uid);
                metrics.count_lost_connection();
                tracing::info!(cluster, %member, %why, "lost connection to Valkey node");
            }
            Change::Slow(slow) => {
                tracing::info!(cluster, %member, slow, "node latency changed");
            }
        }
        triggers.cluster_named(&event.cluster.namespace, &event.cluster.name);
    }
}

/// Per-cluster exponential backoff, based on the number of consecutive failed passes. A success resets
/// it.
#[derive(Debug, Default)]
pub struct Backoff(Mutex<BTreeMap<ClusterKey, u32>>);

impl Backoff {
    /// Initial delay, which doubles with each further failure.
    pub const INITIAL_DELAY: Duration = Duration::from_millis(250);
    /// Maximum delay.
    pub const MAX_DELAY: Duration = Duration::from_secs(30);

    /// Counts a failure and returns the delay until the next pass.
    pub fn record_failure(&self, key: &ClusterKey) -> Duration {
        let mut counts = lock(&self.0);
        let count = counts.entry(key.clone()).or_default();
        let delay = doubled_delay(Self::INITIAL_DELAY, *count, Self::MAX_DELAY);
        *count = count.saturating_add(1);
        delay
    }

    /// Resets the count after a success, or when the object is deleted.
    pub fn clear(&self, key: &ClusterKey) {
        lock(&self.0).remove(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_doubles_caps_and_resets() {
        let key = |uid: &str| ClusterKey { namespace: "n".into(), name: "c".into(), uid: uid.into() };
        let backoff = Backoff::default();
        let delays: Vec<u128> = (0..9).map(|_| backoff.record_failure(&key("1")).as_millis()).collect();
        assert_eq!(delays, [250, 500, 1000, 2000, 4000, 8000, 16000, 30000, 30000]);
        for _ in 0..100 {
            assert_eq!(backoff.record_failure(&key("1")), Backoff::MAX_DELAY);
        }
        assert_eq!(
            backoff.record_failure(&key("2")),
            Backoff::INITIAL_DELAY,
            "backoff should be per cluster"
        );
        backoff.clear(&key("1"));
        assert_eq!(backoff.record_failure(&key("1")), Backoff::INITIAL_DELAY);
    }
}
