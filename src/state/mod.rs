//! State of each cluster that is kept between passes, in memory only. Losing it may delay an
//! action; it must never make one unsafe.
//!
//! It contains passwords, too: the Pods of a deleted cluster may still run after its Secret is
//! gone.

pub(crate) mod api_wait;
pub mod context;
pub mod history;
pub mod installed_crd;
pub mod load_watch;
pub mod node_access;
pub mod progress_poll;
pub mod sampling;
pub mod size_watch;
pub mod status_queue;
pub mod user_secrets;
pub mod workers;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use k8s_openapi::api::core::v1::Secret;
use tokio::sync::OwnedMutexGuard;

use crate::api::status::DataLoss;
use crate::api::{ValkeyCluster, ValkeyClusterStatus};
use crate::model::balance::LoadFacts;
use crate::model::functions::NodeLibraries;
use crate::model::in_sync::InSyncSets;
use crate::model::transfer::journal::JournalReport;
use crate::model::transfer::{TransferKind, TransferProgress};
use crate::model::{Moment, NodeId, PodName, PodProblem, PodUid, acl};
use crate::resources::Credentials;
use crate::telemetry::slot_traffic::SlotTraffic;
use crate::util::mutex::lock;
use crate::valkey::fence::Fences;
use crate::valkey::{ConnectOptions, ConnectionPool, ForkGuards};
use history::PassHistory;
use load_watch::LoadWatch;
use node_access::{CertificateState, NodeTransport, operator_access};
use progress_poll::ProgressPoll;
use size_watch::SizeWatch;
use status_queue::StatusQueue;
use user_secrets::UserSecret;

/// Maximum number of nodes of all clusters with the lowest node timeout at the same time. On two
/// cores, 100 such nodes are overloaded by pings, and 30 form a cluster in 0.5 s (both measured).
pub const FAST_NODES: usize = 40;

/// Values that were set live and read back.
pub type Applied = Arc<Mutex<acl::AppliedValues>>;

/// Memory of one cluster.
#[derive(Debug, Default)]
pub struct ClusterMemory {
    /// Open connections to the nodes.
    pub connections: Connections,
    /// Passwords and certificates, as last read or written.
    pub credentials: KnownCredentials,
    /// What this process has last written to the status and to the log.
    pub published: LastPublished,
    /// What earlier passes have observed and tried.
    pub history: PassHistory,
    /// Function libraries of the slot owners.
    pub functions: LibraryWatch,
    /// The measurement of the load, with `spec.balance`.
    pub load: Option<LoadWatch>,
    /// The measurement of the sizes of the slots, while slots may have to move.
    pub sizes: Option<SizeWatch>,
    /// Observed moves of slots, for the metrics.
    pub traffic: SlotTraffic,
    /// When events were last read, and what they say about each Pod that does not start.
    pub slow_starts: (Moment, BTreeMap<PodUid, PodProblem>),
    /// Pod names that turned out to be in use.
    pub taken_names: BTreeSet<PodName>,
    /// When each Pod was created that the watch has not shown yet.
    pub expected_pods: BTreeMap<PodName, tokio::time::Instant>,
    /// Start of the last pass, and the number of connections that had been lost by then.
    pub last_pass: Option<(Instant, u64)>,
    /// See [`Applied`].
    pub applied: Applied,
    /// Whether the namespace is being deleted. The API server also reports this when it refuses to
    /// create an object.
    pub is_namespace_deleted: bool,
    /// Whether the process is exiting, and has no time for the API server.
    pub is_last_pass: bool,
}

/// Open connections to the nodes.
#[derive(Debug, Default)]
pub struct Connections {
    /// Connections for observations of the nodes.
    pub observation: ConnectionPool,
    /// Further connections, for key-by-key migrations.
    pub migration: ConnectionPool,
    /// The guards of forks, each with a connection of its own.
    pub guards: ForkGuards,
    /// The fences of the nodes, each with a connection of its own.
    pub fences: Fences,
    /// The progress of the running transfers.
    pub transfers: BTreeMap<TransferKind, ProgressPoll<TransferProgress>>,
    /// The report of the running journal.
    pub journal: Option<ProgressPoll<JournalReport>>,
}

/// Passwords and certificates, as last read or written.
#[derive(Debug, Default)]
pub struct KnownCredentials {
    /// Passwords of the system users.
    pub system_users: Option<Credentials>,
    /// Certificates, and the transport to the nodes.
    pub certificates: CertificateState,
    /// Secret of the system users, as last read or written.
    pub system_secret: Option<Secret>,
    /// Secrets that users of the spec name, by name.
    pub user_secrets: BTreeMap<String, UserSecret>,
    /// Secrets under the names of the generated ones, as last read.
    pub generated_secrets: BTreeMap<String, Secret>,
}

/// What this process has last written to the status and to the log.
#[derive(Debug, Default)]
pub struct LastPublished {
    /// Whether this process has written `status.formed`. The watch may not show it yet.
    pub formed: bool,
    /// Last status. It may still be queued, and the watch may not show it yet.
    pub status: Option<ValkeyClusterStatus>,
    /// The in-sync sets as this process last read or wrote them, until the watch shows the same.
    pub in_sync: Option<InSyncSets>,
    /// Whether that status is still to be written or queued.
    pub is_deferred: bool,
    /// Time of the last write of a status.
    pub written_at: Option<tokio::time::Instant>,
    /// Last logged plan, so that only a changed plan is logged.
    pub plan: String,
    /// Number of passes in a row that have repeated this plan.
    pub repeats: u32,
    /// The status that is written beside the passes.
    pub queue: Arc<StatusQueue>,
    /// The newest loss of data. The write of the status that had it may have failed.
    loss: Option<DataLoss>,
}

impl LastPublished {
    /// Returns the newest status: the one that this process has written, or else the watched one. The watched one
    /// also wins if it is further along in a rewind, since repeating a phase could discard new writes.
    pub fn last_status<'a>(&'a self, cluster: &'a ValkeyCluster) -> Option<&'a ValkeyClusterStatus> {
        let watched = cluster.status.as_ref();
        let Some(own) = &self.status else { return watched };
        match watched.and_then(|status| status.rewind.as_ref()) {
            Some(rewind) if rewind.supersedes(own.rewind.as_ref()) => watched,
            Some(_) | None => Some(own),
        }
    }

    /// Returns the newest loss of data, whether or not the status has it.
    pub fn last_loss<'a>(&'a self, cluster: &'a ValkeyCluster) -> Option<&'a DataLoss> {
        let written = self.last_status(cluster).and_then(|status| status.last_loss.as_ref());
        self.loss.iter().chain(written).max_by_key(|loss| loss.time.0)
    }

    /// Gives the status the newest loss of data that it or an earlier one has had. A loss of this pass is
    /// the newest, even if a wrong clock has dated the one before it later.
    pub fn keep_last_loss(&mut self, cluster: &ValkeyCluster, status: &mut ValkeyClusterStatus) {
        let before = self.last_status(cluster).and_then(|before| before.last_loss.as_ref());
        if status.last_loss.as_ref() == before || status.last_loss.is_none() {
            status.last_loss = self.last_loss(cluster).cloned();
        }
        self.loss.clone_from(&status.last_loss);
    }

    /// Leaves the queued status to a later write of a pass. Returns the queue, in which a write may
    /// still be running.
    pub fn withdraw_queued_status(&mut self) -> Arc<StatusQueue> {
        self.is_deferred = true;
        self.queue.clear();
        Arc::clone(&self.queue)
    }
}

impl ClusterMemory {
    /// Returns the operator's access to the nodes; `None` while passwords or certificates are not
    /// known.
    pub fn access(&self) -> Option<ConnectOptions> {
        let tls = match &self.credentials.certificates.transport {
            NodeTransport::Unknown => return None,
            NodeTransport::Plain => None,
            NodeTransport::Tls(tls) => Some(tls.clone()),
        };
        let exceptions = self.credentials.certificates.exceptions.clone();
        self.credentials
            .system_users
            .as_ref()
            .map(|credentials| ConnectOptions { exceptions, ..operator_access(credentials, tls) })
    }

    /// Stores the Secret of the system users and the passwords in it.
    pub fn store_system_secret(&mut self, secret: Secret, credentials: Credentials) {
        self.credentials.system_secret = Some(secret);
        self.credentials.system_users = Some(credentials);
    }

    /// Takes over the names of the last Pods from the status that an earlier process has written.
    pub fn take_over_pod_names(&mut self, status: Option<&ValkeyClusterStatus>, now: Moment) {
        if self.published.status.is_some() || !self.history.observations.pod_names.is_empty() {
            return;
        }
        let shards = status.iter().flat_map(|status| &status.topology);
        let pods = shards.flat_map(|shard| {
            shard.primary.iter().map(|m| &m.pod).chain(shard.replicas.iter().map(|r| &r.pod))
        });
        self.history.observations.pod_names = pods.map(|pod| (PodName::new(pod), now)).collect();
    }
}

/// How tasks other than passes reach the nodes of a cluster.
#[derive(Clone, Debug)]
pub struct SharedAccess {
    /// The credentials and the encryption.
    pub options: ConnectOptions,
    /// The connections that observations keep open.
    pub connections: ConnectionPool,
}

/// Memory of all clusters, by UID.
#[derive(Debug, Default)]
pub struct OperatorMemory {
    clusters: Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<ClusterMemory>>>>,
    shared: Mutex<BTreeMap<String, SharedAccess>>,
    loads: Mutex<BTreeMap<String, Arc<LoadFacts>>>,
    reserved: Mutex<BTreeMap<String, usize>>,
}

impl OperatorMemory {
    /// Locks the memory of a cluster for the time of one pass. There is one pass at a time for each
    /// cluster, so that it does not wait.
    pub async fn lock_cluster(&self, uid: &str) -> OwnedMutexGuard<ClusterMemory> {
        let memory = Arc::clone(lock(&self.clusters).entry(uid.to_owned()).or_default());
        memory.lock_owned().await
    }

    /// Ends the guards of the forks of all clusters, after their passes have ended.
    pub async fn stop_guards(&self) {
        let clusters: Vec<_> = lock(&self.clusters).values().cloned().collect();
        let stops =
            clusters.iter().map(|memory| async { memory.lock().await.connections.guards.stop().await });
        futures::future::join_all(stops).await;
    }

    /// Offers the access to the nodes of a cluster to tasks that must not wait for its pass.
    pub fn share_access(&self, uid: &str, memory: &ClusterMemory) {
        let connections = memory.connections.observation.clone();
        let mut shared = lock(&self.shared);
        match memory.access() {
            Some(options) => shared.insert(uid.to_owned(), SharedAccess { options, connections }),
            None => shared.remove(uid),
        };
    }

    /// Returns the access to the nodes of a cluster as of its last observation.
    pub fn shared_access(&self, uid: &str) -> Option<SharedAccess> {
        lock(&self.shared).get(uid).cloned()
    }

    /// Offers the load of a cluster to the HTTP server; `None` withdraws it.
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

    /// Removes the memory of a cluster.
    pub fn forget(&self, uid: &str) {
        lock(&self.clusters).remove(uid);
        lock(&self.shared).remove(uid);
        self.share_load(uid, None);
        self.release_low_timeout(uid);
    }

    /// Requests the lowest node timeout for `members` nodes. Returns for how many it is granted: 0
    /// if other clusters use the budget.
    pub fn reserve_low_timeout(&self, uid: &str, members: usize) -> usize {
        let mut reserved = lock(&self.reserved);
        let others: usize = reserved.iter().filter(|(u, _)| *u != uid).map(|(_, n)| n).sum();
        let granted = if others + members <= FAST_NODES { members } else { 0 };
        reserved.insert(uid.to_owned(), granted);
        granted
    }

    /// Releases the budget of a cluster.
    pub fn release_low_timeout(&self, uid: &str) {
        lock(&self.reserved).remove(uid);
    }
}

/// How often libraries were loaded and how often they were deleted on a node. Equal numbers mean
/// equal libraries.
pub(crate) type Trace = (u64, u64);

/// Function libraries from earlier observations.
#[derive(Debug, Default)]
pub struct LibraryWatch {
    pub(crate) read_at: Option<Moment>,
    /// Time of the last change.
    pub(crate) since: Moment,
    pub(crate) read: BTreeMap<NodeId, (Trace, NodeLibraries)>,
    /// Whether the libraries differ in a way that can be repaired, so that the next observation
    /// follows soon.
    pub is_repairable: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_budget_of_low_timeouts_is_shared() {
        let all = OperatorMemory::default();
        assert_eq!(all.reserve_low_timeout("a", 30), 30);
        assert_eq!(all.reserve_low_timeout("b", 12), 0);
        assert_eq!(all.reserve_low_timeout("a", 30), 30);
        all.release_low_timeout("a");
        assert_eq!(all.reserve_low_timeout("b", 12), 12);
        assert_eq!(all.reserve_low_timeout("c", 41), 0);
    }
}
