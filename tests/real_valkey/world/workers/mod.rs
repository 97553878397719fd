//! Simulates the workers and their kubelets: starts a process for each Pod, reports exits, and runs
//! preStop hooks.

mod addresses;
mod kubelet;
mod scheduler;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::jiff::Timestamp;
use kube::api::{Patch, PatchParams};
use kube::{Api, ResourceExt};
use rand::SeedableRng;
use rand::rngs::StdRng;
use serde_json::{Value, json};
use simulation::api_server::ApiServer;
use simulation::sim::state::start::Start;
use valkey_cluster_operator::model::Version;

use crate::world::NAMESPACE;
use crate::world::workers::addresses::Addresses;
use crate::world::workers::kubelet::BoundPod;
use crate::world::workers::scheduler::Candidate;

/// A worker becomes `NotReady` after this long without a kubelet heartbeat.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(4);
/// The grace period that Pods get when their worker shuts down.
pub(super) const SHUTDOWN_GRACE_PERIOD: Duration = Duration::from_secs(20);
/// Default Pod capacity of a worker, which is enough for any test.
const DEFAULT_CAPACITY: usize = 100;
/// Interval between two updates of mounted files. A real kubelet takes up to 90 s.
const VOLUME_SYNC_INTERVAL: Duration = Duration::from_secs(1);

/// A simulated worker.
#[derive(Default)]
pub(crate) struct Machine {
    zone: Option<String>,
    pub cordoned: bool,
    pub out_of_service: bool,
    pub capacity: usize,
    /// When the worker became unreachable through a network partition or power loss.
    pub(super) unreachable_since: Option<Instant>,
    powered_off: bool,
    /// Unreachable for the operators only.
    pub hidden: bool,
    /// When the worker began a graceful shutdown.
    pub(super) shutdown_began: Option<Instant>,
    /// Whether the worker boots as soon as it has shut down.
    boots_after_shutdown: bool,
    /// The state last published to the Node object: (`Ready` status, cordoned, out of service).
    published: Option<(&'static str, bool, bool)>,
    /// When the Node's `Ready` status last changed.
    since: Option<Timestamp>,
}

impl Machine {
    /// Whether the scheduler binds Pods to this worker.
    fn accepts_pods(&self) -> bool {
        let is_ready = self.shutdown_began.is_none()
            && self.unreachable_since.is_none_or(|since| since.elapsed() < HEARTBEAT_TIMEOUT);
        is_ready && !self.cordoned && !self.out_of_service
    }
}

/// All workers and their processes.
pub(crate) struct Machines {
    pub(super) api: ApiServer,
    pods: Api<Pod>,
    pub workers: BTreeMap<String, Machine>,
    /// The kubelets' state for each Pod, keyed by UID.
    pub(super) bound_pods: BTreeMap<String, BoundPod>,
    /// The path of the `valkey-server` binary for each version.
    pub(super) programs: BTreeMap<Version, String>,
    /// The version for images whose tag is not a full version.
    pub(super) version: Version,
    pub(super) addresses: Addresses,
    pub(super) rng: StdRng,
    volumes_synced_at: Instant,
}

impl Machines {
    pub(crate) fn new(api: ApiServer, start: &Start, programs: BTreeMap<Version, String>) -> Self {
        let zone = |i: usize| (start.zones > 0).then(|| format!("z{}", (i - 1) % start.zones + 1));
        let machine = |i: usize| {
            (format!("w{i}"), Machine { zone: zone(i), capacity: DEFAULT_CAPACITY, ..Machine::default() })
        };
        Self {
            pods: Api::namespaced(api.client(NAMESPACE), NAMESPACE),
            api,
            workers: (1..=start.workers).map(machine).collect(),
            bound_pods: BTreeMap::new(),
            programs,
            version: start.version,
            addresses: Addresses::new(start.reuse_addresses),
            rng: StdRng::seed_from_u64(start.seed),
            volumes_synced_at: Instant::now(),
        }
    }

    /// Whether every worker is reachable, schedulable and at its default capacity.
    pub(crate) fn are_all_healthy(&self) -> bool {
        let is_healthy = |m: &Machine| {
            !m.cordoned
                && !m.hidden
                && m.capacity == DEFAULT_CAPACITY
                && m.unreachable_since.is_none()
                && m.shutdown_began.is_none()
        };
        self.workers.values().all(is_healthy)
    }

    /// Returns the addresses on workers that the operators cannot reach.
    pub(crate) fn hidden(&self) -> BTreeSet<IpAddr> {
        let hidden = self.bound_pods.values().filter(|bound_pod| self.workers[&bound_pod.worker].hidden);
        hidden.filter_map(|bound_pod| bound_pod.server.as_ref().map(|s| s.process.ip)).collect()
    }

    /// Returns the UIDs and addresses of all reachable servers.
    pub(crate) fn running(&self) -> Vec<(String, SocketAddr)> {
        let is_reachable =
            |bound_pod: &&BoundPod| self.workers[&bound_pod.worker].unreachable_since.is_none();
        let uid_and_addr = |(uid, bound_pod): (&String, &BoundPod)| {
            bound_pod.server.as_ref().map(|s| (uid.clone(), s.process.addr()))
        };
        self.bound_pods
            .iter()
            .filter(|(_, bound_pod)| is_reachable(bound_pod))
            .filter_map(uid_and_addr)
            .collect()
    }

    /// Sends SIGKILL to these Pods' servers simultaneously.
    pub(crate) fn kill(&mut self, uids: &BTreeSet<String>) {
        for (_, bound) in self.bound_pods.iter_mut().filter(|(uid, _)| uids.contains(*uid)) {
            if let Some(server) = &mut bound.server {
                server.process.kill();
            }
        }
    }

    /// Sends a signal to the server of a Pod.
    pub(crate) fn signal_server(&self, uid: &str, signal_name: &str) {
        self.bound_pods[uid].server.as_ref().unwrap().process.signal(signal_name);
    }

    /// Makes a worker unreachable by suspending its processes. These tests therefore do not cover
    /// processes that keep running during a network partition.
    pub(crate) fn make_unreachable(&mut self, worker: &str, powered_off: bool) {
        let Some(machine) = self.workers.get_mut(worker) else { return };
        machine.unreachable_since = machine.unreachable_since.or(Some(Instant::now()));
        machine.powered_off |= powered_off;
        self.signal(worker, "STOP");
    }

    /// Reconnects a worker, unless it has no power.
    pub(crate) fn heal(&mut self, worker: &str) {
        let Some(machine) = self.workers.get_mut(worker).filter(|m| !m.powered_off) else { return };
        machine.unreachable_since = None;
        self.signal(worker, "CONT");
    }

    fn signal(&self, worker: &str, signal_name: &str) {
        for server in self
            .bound_pods
            .values()
            .filter(|bound_pod| bound_pod.worker == worker)
            .filter_map(|bound_pod| bound_pod.server.as_ref())
        {
            server.process.signal(signal_name);
        }
    }

    /// Powers a worker on, or schedules a boot for when its shutdown finishes. The kubelet then reports
    /// its servers as terminated.
    pub(crate) fn boot(&mut self, worker: &str) {
        let Some(machine) = self.workers.get_mut(worker) else { return };
        if !machine.powered_off {
            machine.boots_after_shutdown = machine.shutdown_began.is_some();
            return;
        }
        (
            machine.unreachable_since,
            machine.powered_off,
            machine.shutdown_began,
            machine.boots_after_shutdown,
        ) = (None, false, None, false);
        for bound in self.bound_pods.values_mut().filter(|bound_pod| bound_pod.worker == worker) {
            if let Some(server) = &mut bound.server {
                server.process.kill();
                bound.lost_power = true;
            }
        }
    }

    pub(crate) fn shut_down(&mut self, worker: &str) {
        if let Some(machine) = self.workers.get_mut(worker) {
            machine.shutdown_began = Some(Instant::now());
        }
    }

    /// Runs the scheduler, the node controller and the kubelets once.
    pub(crate) async fn tick(&mut self) {
        self.advance_shutdowns();
        self.publish_workers();
        let all_pods: Vec<Pod> = self.api.all();
        self.schedule(&all_pods).await;
        let sync_volumes = self.volumes_synced_at.elapsed() >= VOLUME_SYNC_INTERVAL;
        if sync_volumes {
            self.volumes_synced_at = Instant::now();
        }
        for pod in &all_pods {
            self.kubelet(pod, sync_volumes).await;
        }
        let pod_uids: BTreeSet<String> = all_pods.iter().filter_map(ResourceExt::uid).collect();
        self.kill_orphans(&pod_uids);
    }

    fn advance_shutdowns(&mut self) {
        let has_running_server = |bound_pods: &BTreeMap<String, BoundPod>, name: &str| {
            bound_pods.values().any(|bound_pod| bound_pod.worker == name && bound_pod.server.is_some())
        };
        let has_shut_down = |(name, machine): &(&String, &Machine)| {
            let since = machine.shutdown_began.filter(|_| !machine.powered_off);
            since.is_some_and(|since| {
                !has_running_server(&self.bound_pods, name) || since.elapsed() > SHUTDOWN_GRACE_PERIOD
            })
        };
        let to_power_off: Vec<String> =
            self.workers.iter().filter(has_shut_down).map(|(name, _)| name.clone()).collect();
        for name in to_power_off {
            self.make_unreachable(&name, true);
        }
        let to_boot: Vec<String> = self
            .workers
            .iter()
            .filter(|(_, m)| m.powered_off && m.boots_after_shutdown)
            .map(|(n, _)| n.clone())
            .collect();
        for name in to_boot {
            self.boot(&name);
        }
    }

    fn publish_workers(&mut self) {
        for (name, machine) in &mut self.workers {
            let is_heartbeat_lost =
                machine.unreachable_since.is_some_and(|since| since.elapsed() >= HEARTBEAT_TIMEOUT);
            let (status, message) = match (is_heartbeat_lost, machine.shutdown_began.is_some()) {
                (true, _) => ("Unknown", "Kubelet stopped posting node status."),
                (false, true) => ("False", "node is shutting down"),
                (false, false) => ("True", "kubelet is posting ready status"),
            };
            let published = (status, machine.cordoned, machine.out_of_service);
            if machine.published == Some(published) {
                continue;
            }
            machine.since = machine.since.filter(|_| machine.published.is_some_and(|(s, ..)| s == status));
            let since = *machine.since.get_or_insert_with(Timestamp::now);
            machine.published = Some(published);
            let taint = |key: &str, effect: &str| json!({ "key": key, "effect": effect });
            let cordon = machine.cordoned.then(|| taint("node.kubernetes.io/unschedulable", "NoSchedule"));
            let out_of_service_taint =
                machine.out_of_service.then(|| taint("node.kubernetes.io/out-of-service", "NoExecute"));
            let taints: Vec<Value> = cordon.into_iter().chain(out_of_service_taint).collect();
            let mut labels = json!({ "kubernetes.io/hostname": name });
            if let Some(zone) = &machine.zone {
                labels["topology.kubernetes.io/zone"] = json!(zone);
            }
            let node = json!({
                "metadata": { "name": name, "labels": labels },
                "spec": { "unschedulable": machine.cordoned, "taints": taints },
                "status": {
                    "conditions": [{ "type": "Ready", "status": status, "message": message,
                        "lastTransitionTime": since.to_string() }],
                    "allocatable": { "pods": "110" },
                },
            });
            self.api.put(&serde_json::from_value::<Node>(node).unwrap());
        }
    }

    async fn schedule(&mut self, all_pods: &[Pod]) {
        let candidate = |(name, m): (&String, &Machine)| Candidate {
            name: name.clone(),
            zone: m.zone.clone(),
            capacity: m.capacity,
        };
        let schedulable: Vec<Candidate> =
            self.workers.iter().filter(|(_, m)| m.accepts_pods()).map(candidate).collect();
        let mut all_pods = all_pods.to_vec();
        for i in 0..all_pods.len() {
            let pod = &all_pods[i];
            if !is_unbound(pod) || pod.metadata.deletion_timestamp.is_some() {
                continue;
            }
            if let Some(candidate) = scheduler::choose_worker(pod, &schedulable, &all_pods) {
                self.patch(pod, json!({ "spec": { "nodeName": candidate.name } }), false).await;
                // Record the binding, so that it counts when scheduling the remaining Pods.
                all_pods[i].spec.get_or_insert_default().node_name = Some(candidate.name.clone());
            } else {
                let message = format!("0/{} nodes are available", self.workers.len());
                let condition = json!({ "type": "PodScheduled", "status": "False",
                    "reason": "Unschedulable", "message": message });
                self.patch(pod, json!({ "status": { "conditions": [condition] } }), true).await;
            }
        }
    }

    /// Patches a Pod like a kubelet: concurrent changes by others are kept.
    pub(super) async fn patch(&self, pod: &Pod, mut body: Value, is_status: bool) {
        body["metadata"]["uid"] = json!(pod.uid());
        let (name, params) = (pod.name_any(), PatchParams::default());
        let body = Patch::Strategic(body);
        // The Pod may be gone already.
        let _ = if is_status {
            self.pods.patch_status(&name, &params, &body).await
        } else {
            self.pods.patch(&name, &params, &body).await
        };
    }
}

fn is_unbound(pod: &Pod) -> bool {
    pod.spec.as_ref().is_some_and(|spec| spec.node_name.is_none())
}
