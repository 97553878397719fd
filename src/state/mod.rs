//! Per-cluster state that is kept in memory between passes. Losing it may delay an action, but must
//! not make one unsafe. The only exceptions are the [`SafetyRecords`](crate::model::history::SafetyRecords).
//!
//! The state includes passwords, because a deleted cluster's Pods may outlive its Secret.

pub(crate) mod api_wait;
pub mod context;
pub mod first_images;
pub mod history;
pub mod load_sampler;
pub mod node_access;
pub mod progress_poll;
pub mod published;
pub mod sampling;
pub mod size_sampler;
pub mod status_queue;
pub mod user_secrets;
pub mod workers;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Instant;

use k8s_openapi::api::core::v1::Secret;
use tokio::sync::OwnedMutexGuard;

use crate::api::ValkeyClusterStatus;
use crate::model::balance::LoadFacts;
use crate::model::crash::CrashLog;
use crate::model::deletion_policy::PolicyProblem;
use crate::model::functions::NodeLibraries;
use crate::model::reach::Reach;
use crate::model::transfer::journal::JournalReport;
use crate::model::transfer::{TransferKind, TransferProgress};
use crate::model::{Moment, NodeId, PodName, PodProblem, PodUid, acl};
use crate::resources::Credentials;
use crate::telemetry::slot_traffic::SlotTraffic;
use crate::util::mutex::lock;
use crate::valkey::fence::Fences;
use crate::valkey::{ConnectOptions, ConnectionPool, ForkGuards};
use first_images::FirstImages;
use history::PassHistory;
use load_sampler::LoadSampler;
use node_access::{CertificateState, NodeTransport, operator_access};
use progress_poll::ProgressPoll;
use published::LastPublished;
use size_sampler::SizeSampler;
use user_secrets::UserSecret;

/// Maximum number of nodes, across all clusters, that may use the minimum `cluster-node-timeout` at once to
/// speed up formation. Measured on two CPUs: 100 such nodes are overloaded by pings, while 30 form a cluster
/// in 0.5 s.
pub const MAX_LOW_TIMEOUT_NODES: usize = 40;

/// One cluster's in-memory state.
#[derive(Debug, Default)]
pub struct ClusterMemory {
    /// Open connections to the nodes.
    pub connections: Connections,
    /// Passwords and certificates, as last read or written.
    pub credentials: KnownCredentials,
    /// The status and plan that this process last published.
    pub published: LastPublished,
    /// The images that the members started with.
    pub first_images: FirstImages,
    /// Observations and step outcomes from earlier passes.
    pub history: PassHistory,
    /// Function libraries of the slot owners.
    pub functions: LibraryCache,
    /// Background load measurement, active if `spec.balance` is set.
    pub load: Option<LoadSampler>,
    /// Background slot size measurement, active while slots may need to migrate.
    pub sizes: Option<SizeSampler>,
    /// Observed slot migrations, for the metrics.
    pub traffic: SlotTraffic,
    /// When Kubernetes events were last read, and the problem they reported for each Pod that is slow to start.
    pub slow_starts: (Moment, BTreeMap<PodUid, PodProblem>),
    /// The logs of crashed Pods.
    pub crash_logs: CrashLogs,
    /// When the deletion protection policy was last read, and its problem.
    pub deletion_policy: Option<(Moment, Option<PolicyProblem>)>,
    /// When this cluster last tried to read the identity of the Kubernetes cluster.
    pub identity_read_at: Option<Moment>,
    /// Names under which creating a Pod failed, because a Pod outside this cluster had the name.
    pub taken_names: BTreeSet<PodName>,
    /// Creation times of Pods that have not appeared in the cache yet.
    pub expected_pods: BTreeMap<PodName, tokio::time::Instant>,
    /// The last pass's start time, and how many connections to this cluster the monitors had lost by then.
    pub last_pass: Option<(Instant, u64)>,
    /// The settings and users applied to each node, with the values that it reported back.
    pub applied: Arc<Mutex<acl::AppliedValues>>,
    /// Whether the namespace is being deleted. Set when the cached namespace is terminating, or when the API
    /// server refuses to create a Pod for that reason.
    pub is_namespace_deleted: bool,
    /// Whether the process is exiting and cannot wait for the API server.
    pub is_last_pass: bool,
}

/// What each crashed Pod's log says, once a background task has read it.
pub type CrashLogs = BTreeMap<PodUid, Arc<OnceLock<CrashLog>>>;

/// Open connections to the nodes.
#[derive(Debug, Default)]
pub struct Connections {
    /// The pool used to observe nodes.
    pub observation: ConnectionPool,
    /// A separate pool for key-by-key migrations.
    pub migration: ConnectionPool,
    /// The fork guards' tasks, each with a dedicated connection.
    pub guards: ForkGuards,
    /// Tasks that renew the nodes' fences, each with a dedicated connection.
    pub fences: Fences,
    /// Progress pollers for running transfers.
    pub transfers: BTreeMap<TransferKind, ProgressPoll<TransferProgress>>,
    /// The poller for the running journal's report.
    pub journal: Option<ProgressPoll<JournalReport>>,
    /// Whether the nodes are known to permit `CLIENT NO-EVICT`. Those from earlier releases would log a denial.
    pub may_use_no_evict: bool,
}

/// Passwords and certificates, as last read or written.
#[derive(Debug, Default)]
pub struct KnownCredentials {
    /// Passwords of the system users.
    pub system_users: Option<Credentials>,
    /// Certificates, and the transport to the nodes.
    pub certificates: CertificateState,
    /// The system users' Secret, as last read or written.
    pub system_secret: Option<Secret>,
    /// Secrets referenced by `spec.users`, keyed by name.
    pub user_secrets: BTreeMap<String, UserSecret>,
    /// Generated password Secrets, or unrelated Secrets with conflicting names, as last read.
    pub generated_secrets: BTreeMap<String, Secret>,
}

impl ClusterMemory {
    /// Returns the operator's connection options, or `None` until the passwords and certificates are
    /// known.
    pub fn access(&self) -> Option<ConnectOptions> {
        let tls = match &self.credentials.certificates.transport {
            NodeTransport::Unknown => return None,
            NodeTransport::Plain => None,
            NodeTransport::Tls(tls) => Some(tls.clone()),
        };
        let exceptions = self.credentials.certificates.exceptions.clone();
        let (credentials, no_evict) =
            (self.credentials.system_users.as_ref()?, self.connections.may_use_no_evict);
        Some(ConnectOptions { exceptions, no_evict, ..operator_access(credentials, tls) })
    }

    /// Caches the system users' Secret and its passwords.
    pub fn store_system_secret(&mut self, secret: Secret, credentials: Credentials) {
        self.credentials.system_secret = Some(secret);
        self.credentials.system_users = Some(credentials);
    }

    /// Seeds the history of recently used Pod names from the status that a previous process wrote.
    pub fn seed_pod_names(&mut self, status: &ValkeyClusterStatus, now: Moment) {
        if !self.history.observations.pod_names.is_empty() {
            return;
        }
        let pods = status.topology.iter().flat_map(|shard| {
            shard.primary.iter().map(|m| &m.pod).chain(shard.replicas.iter().map(|r| &r.pod))
        });
        self.history.observations.pod_names = pods.map(|pod| (PodName::new(pod), now)).collect();
    }
}

/// Lets background tasks connect to a cluster's nodes.
#[derive(Clone, Debug)]
pub struct SharedAccess {
    /// Credentials and TLS settings.
    pub options: ConnectOptions,
    /// The observation connection pool.
    pub connections: ConnectionPool,
}

/// In-memory state for all clusters, keyed by UID.
#[derive(Debug, Default)]
pub struct OperatorMemory {
    clusters: Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<ClusterMemory>>>>,
    shared: Mutex<BTreeMap<String, SharedAccess>>,
    loads: Mutex<BTreeMap<String, Arc<LoadFacts>>>,
    /// How many of each cluster's nodes may use the minimum node timeout (see `MAX_LOW_TIMEOUT_NODES`).
    low_timeout_grants: Mutex<BTreeMap<String, usize>>,
}

impl OperatorMemory {
    /// Locks a cluster's state for the duration of a pass. Passes do not compete for the lock, because each
    /// cluster runs one at a time.
    pub async fn lock_cluster(&self, uid: &str) -> OwnedMutexGuard<ClusterMemory> {
        let memory = Arc::clone(lock(&self.clusters).entry(uid.to_owned()).or_default());
        memory.lock_owned().await
    }

    /// Stops every cluster's fork guards, waiting for any in-progress pass first.
    pub async fn stop_guards(&self) {
        let clusters: Vec<_> = lock(&self.clusters).values().cloned().collect();
        let stops =
            clusters.iter().map(|memory| async { memory.lock().await.connections.guards.stop().await });
        futures::future::join_all(stops).await;
    }

    /// Returns which nodes of all clusters this process reaches, waiting for any in-progress pass first.
    pub async fn reach(&self) -> Reach {
        let clusters: Vec<_> = lock(&self.clusters).values().cloned().collect();
        let mut reach = Reach::default();
        for memory in clusters {
            reach.merge(&memory.lock().await.history.reach);
        }
        reach
    }

    /// Shares a cluster's connection options and pool with tasks that must not wait for the cluster's
    /// lock.
    pub fn share_access(&self, uid: &str, memory: &ClusterMemory) {
        let connections = memory.connections.observation.clone();
        let mut shared = lock(&self.shared);
        match memory.access() {
            Some(options) => shared.insert(uid.to_owned(), SharedAccess { options, connections }),
            None => shared.remove(uid),
        };
    }

    /// Returns a cluster's connection options and pool as of its last observation.
    pub fn shared_access(&self, uid: &str) -> Option<SharedAccess> {
        lock(&self.shared).get(uid).cloned()
    }

    /// Shares a cluster's load with the HTTP server. `None` removes it.
    pub fn share_load(&self, uid: &str, load: Option<LoadFacts>) {
        let mut loads = lock(&self.loads);
        match load {
            Some(load) => loads.insert(uid.to_owned(), Arc::new(load)),
            None => loads.remove(uid),
        };
    }

    /// Returns the load of a cluster as of its last pass.
    pub fn shared_load(&self, uid: &str) -> Option<Arc<LoadFacts>> {
        lock(&self.loads).get(uid).cloned()
    }

    /// Drops a cluster's state.
    pub fn forget(&self, uid: &str) {
        lock(&self.clusters).remove(uid);
        lock(&self.shared).remove(uid);
        self.share_load(uid, None);
        self.release_low_timeout(uid);
    }

    /// Requests the minimum node timeout for `members` nodes. Returns `members` if granted, or 0 if
    /// that would exceed the shared [`MAX_LOW_TIMEOUT_NODES`] budget.
    pub fn reserve_low_timeout(&self, uid: &str, members: usize) -> usize {
        let mut low_timeout_grants = lock(&self.low_timeout_grants);
        let others: usize = low_timeout_grants.iter().filter(|(u, _)| *u != uid).map(|(_, n)| n).sum();
        let granted = if others + members <= MAX_LOW_TIMEOUT_NODES { members } else { 0 };
        low_timeout_grants.insert(uid.to_owned(), granted);
        granted
    }

    /// Releases a cluster's share of the [`MAX_LOW_TIMEOUT_NODES`] budget.
    pub fn release_low_timeout(&self, uid: &str) {
        lock(&self.low_timeout_grants).remove(uid);
    }
}

/// A node's library load and delete counts. If they are unchanged, so are its libraries.
pub(crate) type LibraryCounters = (u64, u64);

/// Function libraries from earlier observations.
#[derive(Debug, Default)]
pub struct LibraryCache {
    /// When the libraries were last checked for changes.
    pub(crate) read_at: Option<Moment>,
    /// When any node's libraries last changed.
    pub(crate) since: Moment,
    /// Each slot owner's command counters and libraries, as last read.
    pub(crate) last_read: BTreeMap<NodeId, (LibraryCounters, NodeLibraries)>,
    /// Whether the libraries have a repairable mismatch, which shortens the requeue delay.
    pub is_repairable: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clusters_share_low_timeout_budget() {
        let memory = OperatorMemory::default();
        assert_eq!(memory.reserve_low_timeout("a", 30), 30);
        assert_eq!(memory.reserve_low_timeout("b", 12), 0);
        assert_eq!(memory.reserve_low_timeout("a", 30), 30);
        memory.release_low_timeout("a");
        assert_eq!(memory.reserve_low_timeout("b", 12), 12);
        assert_eq!(memory.reserve_low_timeout("c", 41), 0);
    }
}
