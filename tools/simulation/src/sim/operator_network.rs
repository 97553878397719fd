//! Simulates the operator's network failures: nodes that only the operator cannot reach, and API server
//! outages.
//!
//! During an outage, users, the scheduler and kubelets cannot change any object. A running operator
//! keeps using its watch caches until its Lease expires. An operator that starts during the outage has
//! empty caches.

use std::collections::BTreeSet;
use std::net::IpAddr;

use valkey_cluster_operator::model::{Pod, PodUid, Snapshot, WorkerName};

use crate::sim::run::script::{Action, TransferAction};
use crate::sim::state::operator::{Operator, WatchCaches};
use crate::sim::state::process::Process;
use crate::sim::valkey::Node;
use crate::sim::world::World;

impl World {
    /// Makes the API server unreachable or reachable.
    pub(crate) fn set_api_reachable(&mut self, is_reachable: bool) {
        self.kube.unreachable = !is_reachable;
        if is_reachable {
            self.api_outage = None;
            self.wake();
        } else if self.api_outage.is_none() {
            self.api_outage = Some(self.watch_caches());
        }
    }

    /// Returns what the watch caches would contain if the API server became unreachable now.
    pub(crate) fn watch_caches(&self) -> WatchCaches {
        let pods = self.kube.pods.iter().map(|(n, o)| (n.clone(), o.pod.clone())).collect();
        let workers = self.kube.observed_workers();
        WatchCaches { since: self.now, pods, workers }
    }

    /// Returns the operator process that is currently reconciling.
    pub(crate) fn acting_process(&self) -> &Process {
        self.processes.get(self.current_operator).unwrap_or(&self.processes[0])
    }

    /// Returns the frozen watch caches if the current operator process cannot reach the API server.
    pub(crate) fn outage_caches(&self) -> Option<&WatchCaches> {
        self.acting_process().frozen_caches.as_ref().or(self.api_outage.as_ref())
    }

    /// Whether an API server outage makes this action impossible.
    pub(crate) fn is_blocked_by_api_outage(&self, action: &Action) -> bool {
        self.api_outage.is_some()
            && matches!(
                action,
                Action::Shards(_)
                    | Action::Balance(_)
                    | Action::Replicas(_)
                    | Action::Image(_)
                    | Action::Config(..)
                    | Action::Paused(_)
                    | Action::Purge(_)
                    | Action::User(..)
                    | Action::MaxDisruptedShards(_)
                    | Action::Delete(_)
                    | Action::Drain(_)
                    | Action::ForceDelete(_)
                    | Action::Cordon(_)
                    | Action::Uncordon(_)
                    | Action::TaintOutOfService(_)
                    | Action::DeclareDead
                    | Action::HandOver(_)
                    | Action::Shutdown(_)
                    | Action::Boot(_)
                    | Action::Operators(_)
                    | Action::PlaceOperators(..)
                    | Action::Failover(_)
                    | Action::Certificate(..)
                    | Action::Rotate
                    | Action::Canary(_)
                    | Action::Memory(_)
                    | Action::AddWorker
                    | Action::Addresses(_)
                    | Action::DeleteServices(_)
                    | Action::Drift
                    | Action::Transfer(TransferAction::MoveStorage | TransferAction::ReplaceKey)
            )
    }

    /// Observes the nodes using the frozen watch caches. Returns `None` if the API server is reachable.
    pub(crate) fn observe_without_api(&self, operator: &mut Operator) -> Option<Snapshot> {
        let caches = self.outage_caches()?;
        let mut snapshot = self.snapshot_with(caches.pods.clone(), operator);
        snapshot.kubernetes.workers = caches.workers.clone().into();
        Some(snapshot)
    }

    /// Returns the Pods that this operator has observed as unreachable, and whose workers no longer acknowledge
    /// TCP packets. The operator learns this from the connections that it keeps open to known nodes, so Pods on
    /// a worker where it has never seen a node are left out.
    pub(crate) fn unacknowledged(&self, operator: &Operator) -> BTreeSet<PodUid> {
        let observations = &operator.history.observations;
        let is_unacknowledged = |pod: &&Pod| {
            let is_unreachable = |w| self.gets_no_response_from(self.acting_process(), w);
            let was_connected = |w| {
                self.acting_process().contacts.contains_key(&pod.uid)
                    || observations.node_workers.values().any(|known| known == w)
            };
            observations.unreachable_since.contains_key(&pod.uid)
                && pod.worker.as_ref().is_some_and(|w| is_unreachable(w) && was_connected(w))
        };
        self.kube.pods.values().map(|o| &o.pod).filter(is_unacknowledged).map(|pod| pod.uid.clone()).collect()
    }

    /// Returns the process at an address, if the operator can reach it.
    pub(crate) fn reachable_node(&self, ip: IpAddr) -> Option<&Node> {
        self.valkey.nodes.values().find(|n| n.ip == ip).filter(|n| self.can_query(self.acting_process(), n))
    }

    /// Whether the address is on a worker that the operator cannot reach.
    pub(crate) fn is_hidden(&self, ip: IpAddr) -> bool {
        // Frozen caches mean that the operator's own worker is partitioned.
        if self.acting_process().frozen_caches.is_some() {
            return self.reachable_node(ip).is_none();
        }
        if self.valkey.hidden_from_operator.is_empty() && self.valkey.bad_links.separated.is_empty() {
            return false;
        }
        let nodes = self.valkey.nodes.values().filter(|n| n.ip == ip).map(|n| &n.worker);
        let pods = self.kube.pods.values().filter(|o| o.pod.ip == Some(ip));
        nodes.chain(pods.filter_map(|o| o.pod.worker.as_ref())).any(|w| self.is_worker_hidden(w))
    }

    /// Whether the operator that is reconciling cannot reach a worker that others can reach.
    pub(crate) fn is_worker_hidden(&self, worker: &WorkerName) -> bool {
        self.valkey.hidden_from_operator.contains(worker)
            || self.is_separated_from(self.acting_process(), worker)
    }
}
