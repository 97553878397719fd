//! Context of every pass: clients, caches, the right to act, and the memory between passes.
//! Everything else is observed again in each pass.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use k8s_openapi::api::core::v1::{ConfigMap, Node, Pod, Service};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::ResourceExt;
use kube::runtime::reflector::ObjectRef;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_util::task::TaskTracker;

use super::OperatorMemory;
use super::installed_crd::InstalledCrd;
use super::sampling::Sampling;
use super::workers::ConvertedWorkers;
use crate::api::{self, ValkeyCluster};
use crate::installation::CONTAINER;
use crate::kubernetes::client::Clients;
use crate::kubernetes::event_recorder::Recorder;
use crate::kubernetes::leader_election::Leadership;
use crate::kubernetes::urgency::Urgency;
use crate::kubernetes::watch::triggers::owning_cluster;
use crate::kubernetes::watch::{ReconcileTriggers, SecretMeta, Stores};
use crate::model::backoff::doubled_delay;
use crate::model::{ClusterKey, Moment, NetworkDefaults, PodUid, WorkerName};
use crate::resources::PodIds;
use crate::telemetry::Metrics;
use crate::util::clock::Clock;
use crate::util::mutex::lock;
use crate::valkey::reserve::ReserveConnector;
use crate::valkey::{Change, Connector, Event, FredConnector, HealthMonitors, LinkSettings, Ports};

/// Context of every pass; one for the whole process.
pub struct Ctx {
    /// Clients of the API server.
    pub clients: Clients,
    /// Caches of Kubernetes objects.
    pub stores: Stores,
    /// Triggers for passes, also for lost connections and other causes that are not Kubernetes
    /// objects.
    pub triggers: ReconcileTriggers,
    /// Publishes events beside the passes. A failure is logged and otherwise ignored.
    pub recorder: Recorder,
    /// All metrics.
    pub metrics: Metrics,
    /// Whether an effect may be started now.
    pub leadership: Leadership,
    /// Which clusters may need a forced failover.
    pub urgency: Arc<Urgency>,
    /// The tasks that write statuses beside the passes.
    pub status_writers: TaskTracker,
    /// The workers as converted for the planner.
    pub converted_workers: ConvertedWorkers,
    /// Delays after failures.
    pub backoff: Backoff,
    /// Opens connections to nodes.
    pub connector: Arc<dyn Connector>,
    /// One open connection to every running node. Its loss triggers a pass over the cluster at
    /// once.
    pub monitors: HealthMonitors<ClusterKey, PodUid>,
    /// Where the monitors and fence renewals run.
    pub runtimes: Runtimes,
    /// Memory of each cluster.
    pub memory: OperatorMemory,
    /// Ports of the Valkey nodes.
    pub ports: Ports,
    /// The defaults for the network policies of all clusters.
    pub network_defaults: Option<NetworkDefaults>,
    /// Cluster size from which observations are sampled.
    pub sampling: Sampling,
    /// Clock of every pass.
    pub clock: Clock,
    /// When the API server last refused a field of the status, and the CRD that is assumed since.
    pub crd_outdated: Mutex<Option<(Moment, InstalledCrd)>>,
    /// Name of this replica, which in Kubernetes is that of its Pod.
    pub instance: String,
    /// Whether this process runs in a Pod, and so uses cluster DNS.
    pub is_in_pod: bool,
}

/// The runtimes of tasks that must not queue behind passes. Otherwise, a busy operator sees slow nodes and lets fences
/// trip, both of which trigger yet more passes.
pub struct Runtimes {
    /// Runs the health monitors.
    pub monitors: Handle,
    /// Runs only the fence renewals, because a late one makes a healthy primary reject writes.
    pub fences: Handle,
}

impl Ctx {
    /// Creates the context; `instance` is the name of this replica in events.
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
        let monitors = HealthMonitors::new(LinkSettings::default(), changes);
        let urgency = Arc::<Urgency>::default();
        tokio::spawn(trigger_by_monitors(events, triggers.clone(), Arc::clone(&urgency), metrics.clone()));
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
            network_defaults: None,
            sampling: Sampling::default(),
            clock: Clock::default(),
            crd_outdated: Mutex::default(),
            instance,
            is_in_pod: std::env::var_os("KUBERNETES_SERVICE_HOST").is_some(),
        }
    }

    /// Returns the image of this process. It is read from its Pod, because installers change the
    /// image in that one place. `None` outside a Pod, or without the right to read it.
    ///
    /// # Errors
    /// If the API server does not reply.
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

    /// Returns a connector that also reaches the members of this cluster that admit no new connection.
    pub fn member_connector(&self, key: &ClusterKey) -> ReserveConnector {
        ReserveConnector { connector: Arc::clone(&self.connector), reserve: self.monitors.reserve(key) }
    }

    /// Returns the Pods whose controller is the `ValkeyCluster` with this UID, sorted by name.
    pub fn pods_of(&self, uid: &str) -> Vec<Arc<Pod>> {
        let mut pods = self.stores.pods.state_filter(|pod| owning_cluster(pod).is_some_and(|o| o.uid == uid));
        pods.sort_by_key(|pod| pod.name_any());
        pods
    }

    /// Returns all Pods of this operator in a namespace, with any owner, as of one moment.
    pub fn pods_in(&self, namespace: &str) -> Vec<Arc<Pod>> {
        self.stores.pods.state_filter(|pod| pod.metadata.namespace.as_deref() == Some(namespace))
    }

    /// Returns every worker.
    pub fn workers(&self) -> Vec<Arc<Node>> {
        self.stores.workers.state()
    }

    /// Returns a worker.
    pub fn worker(&self, name: &WorkerName) -> Option<Arc<Node>> {
        self.stores.workers.get(&ObjectRef::new(name.as_str()))
    }

    /// Returns a Service of this operator.
    pub fn service(&self, namespace: &str, name: &str) -> Option<Arc<Service>> {
        self.stores.services.get(&ObjectRef::new(name).within(namespace))
    }

    /// Returns a `ConfigMap` of this operator.
    pub fn config_map(&self, namespace: &str, name: &str) -> Option<Arc<ConfigMap>> {
        self.stores.config_maps.get(&ObjectRef::new(name).within(namespace))
    }

    /// Returns a `NetworkPolicy` of this operator.
    pub fn policy(&self, namespace: &str, name: &str) -> Option<Arc<NetworkPolicy>> {
        self.stores.policies.get(&ObjectRef::new(name).within(namespace))
    }

    /// Returns a `PodDisruptionBudget` of this operator.
    pub fn budget(&self, namespace: &str, name: &str) -> Option<Arc<PodDisruptionBudget>> {
        self.stores.budgets.get(&ObjectRef::new(name).within(namespace))
    }

    /// Returns the metadata of a Secret, without labels and annotations if it is not of this
    /// operator.
    pub fn secret_meta(&self, namespace: &str, name: &str) -> Option<Arc<SecretMeta>> {
        self.stores.secrets.get(&ObjectRef::new(name).within(namespace))
    }

    /// Returns the user and group for Pods in a namespace. An operator for some namespaces only may
    /// not read their annotations, and gets the defaults.
    pub fn pod_ids(&self, namespace: &str) -> PodIds {
        let found = self.stores.namespaces.get(&ObjectRef::new(namespace));
        found.map_or_else(PodIds::default, |n| PodIds::in_namespace(n.annotations()))
    }

    /// Returns whether a namespace is being deleted, as far as this operator may see it. This
    /// cannot be undone.
    pub fn is_namespace_terminating(&self, namespace: &str) -> bool {
        let found = self.stores.namespaces.get(&ObjectRef::new(namespace));
        found.is_some_and(|n| n.metadata.deletion_timestamp.is_some())
    }

    /// Returns whether the caches contain exactly this `ValkeyCluster`, not another one of the same
    /// name.
    pub fn knows(&self, key: &ClusterKey) -> bool {
        let found = self.stores.clusters.get(&ObjectRef::new(&key.name).within(&key.namespace));
        found.is_some_and(|cluster| cluster.metadata.uid.as_deref() == Some(key.uid.as_str()))
    }

    /// Returns whether passes reconcile exactly this `ValkeyCluster` until its last Pod is gone.
    /// This is not possible for one that is being deleted with a spec that cannot be used.
    pub fn sees_to_the_end_of(&self, key: &ClusterKey) -> bool {
        let found = self.stores.clusters.get(&ObjectRef::new(&key.name).within(&key.namespace));
        let usable = |c: &ValkeyCluster| c.metadata.deletion_timestamp.is_none() || api::desired(c).is_ok();
        found.is_some_and(|c| c.metadata.uid.as_deref() == Some(key.uid.as_str()) && usable(&c))
    }

    /// Triggers a pass over every cluster.
    pub fn reconcile_all(&self) {
        for cluster in self.stores.clusters.state() {
            self.triggers.cluster(ObjectRef::from_obj(&*cluster));
        }
    }

    /// Removes the memory of a deleted `ValkeyCluster`.
    pub fn forget(&self, key: &ClusterKey) {
        self.backoff.clear(key);
        self.monitors.forget(key);
        self.urgency.forget(&key.uid);
        self.memory.forget(&key.uid);
        // Series are identified by name, not by UID: keep those of another cluster with this name.
        if self.stores.clusters.get(&ObjectRef::new(&key.name).within(&key.namespace)).is_none() {
            self.metrics.forget_cluster(&key.namespace, &key.name);
        }
    }
}

/// Triggers a pass when a connection is lost or restored, or when a monitor sees a node change. The
/// pass observes the facts itself.
async fn trigger_by_monitors(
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
                metrics.link_lost();
                tracing::info!(cluster, %member, %why, "lost connection to Valkey node");
            }
            Change::Slow(slow) => {
                tracing::info!(cluster, %member, slow, "node latency changed");
            }
        }
        triggers.cluster_named(&event.cluster.namespace, &event.cluster.name);
    }
}

/// Number of passes in a row that have failed, for each object. The delays grow, and the first
/// success resets them.
#[derive(Debug, Default)]
pub struct Backoff(Mutex<BTreeMap<ClusterKey, u32>>);

impl Backoff {
    /// First delay; each further one is twice as long.
    pub const FIRST: Duration = Duration::from_millis(250);
    /// Maximum delay.
    pub const LONGEST: Duration = Duration::from_secs(30);

    /// Counts a failure and returns the delay until the next pass.
    pub fn failed(&self, key: &ClusterKey) -> Duration {
        let mut counts = lock(&self.0);
        let count = counts.entry(key.clone()).or_default();
        let pause = doubled_delay(Self::FIRST, *count, Self::LONGEST);
        *count = count.saturating_add(1);
        pause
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
    fn pauses_double_up_to_a_bound_and_restart_after_a_success() {
        let key = |uid: &str| ClusterKey { namespace: "n".into(), name: "c".into(), uid: uid.into() };
        let backoff = Backoff::default();
        let pauses: Vec<u128> = (0..9).map(|_| backoff.failed(&key("1")).as_millis()).collect();
        assert_eq!(pauses, [250, 500, 1000, 2000, 4000, 8000, 16000, 30000, 30000]);
        for _ in 0..100 {
            assert_eq!(backoff.failed(&key("1")), Backoff::LONGEST);
        }
        assert_eq!(backoff.failed(&key("2")), Backoff::FIRST, "another object is another count");
        backoff.clear(&key("1"));
        assert_eq!(backoff.failed(&key("1")), Backoff::FIRST);
    }
}
