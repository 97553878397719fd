//! A Pod, reduced to what planning needs.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use crate::model::crash::CrashLog;
use crate::model::ids::{Fingerprint, Moment, PodName, PodRef, PodUid, Revision, Shard, WorkerName, Zone};
use crate::model::rollout::PodResources;

/// How long a scheduled Pod may take to start without a warning. It allows for a first image pull.
pub const START_GRACE: Duration = Duration::from_mins(5);
/// The reason of a [`PodProblem`] that only says what a Pod is waiting for.
pub const SLOW_START: &str = "SlowStart";

/// A Pod as the API server reports it.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct Pod {
    /// The Pod name.
    pub name: PodName,
    /// The Pod UID.
    pub uid: PodUid,
    /// The shard that the Pod was created for.
    pub shard: Shard,
    /// The member's index within its shard (`valkey.io/node-index`).
    pub index: u16,
    /// The revision that the Pod was created with or resized to.
    pub revision: Revision,
    /// The hash of the whole template that the Pod was created from. Releases up to 0.4.0 did not record it.
    pub template: Option<Fingerprint>,
    /// How many of this Pod's predecessors in a row failed soon after starting (`valkey.io/failures`). Determines
    /// the backoff before the next replacement.
    pub failures: u16,
    /// The worker that the Pod is scheduled on.
    pub worker: Option<WorkerName>,
    /// Address of the Pod.
    pub ip: Option<IpAddr>,
    /// The lifecycle phase.
    pub phase: Phase,
    /// Whether `deletionTimestamp` is set.
    pub terminating: bool,
    /// When the grace period ends; `None` unless the Pod is terminating.
    pub grace_ends: Option<Moment>,
    /// Whether the worker is shutting down, the `DisruptionTarget` condition is true, or the kubelet is
    /// stopping the server for another reason. It will exit soon, possibly without a `deletionTimestamp`.
    pub disrupted: bool,
    /// Value of the readiness gate, which the operator sets; `None` if it was never written.
    pub gate: Option<bool>,
    /// Value of each setting before `spec.config` first changed it on the running node
    /// (`before.valkey.io/KEY`).
    pub original_config: BTreeMap<String, String>,
    /// Whether certificates are mounted, so that the node can use TLS.
    pub has_certificates: bool,
    /// Whether the Pod has a DNS name. Pods created by earlier releases do not.
    pub has_host_name: bool,
    /// Whether the Pod's hostname equals its Pod name. If so, the DNS name built from the Pod name resolves to the
    /// Pod IP. If not, the operator can point that DNS name at a Service IP (a stable address) instead.
    pub hostname_is_pod_name: bool,
    /// Whether the Pod has an exporter. The exporter keeps using the password that was current when the
    /// Pod was created.
    pub has_exporter: bool,
    /// The certificates named in the Pod annotation that the operator changes to make the kubelet refresh the
    /// mounted files.
    pub notified_certificates: Option<Fingerprint>,
    /// The value of the role label; a replica has none.
    pub role_label: Option<RoleLabel>,
    /// The placement requested when the Pod was created.
    pub placement: PodPlacement,
    /// The Pod annotation that records which labels and annotations were applied from the spec; empty if it is
    /// absent.
    pub applied_metadata: String,
    /// Whether the Pod's traffic goes through Istio's ambient mesh.
    pub in_ambient_mesh: bool,
    /// The `server` container's image as given in the spec, before any webhook rewrote it.
    pub image: String,
    /// Paths of the modules that the Pod was created with.
    pub module_paths: Vec<String>,
    /// The `server` container's effective memory limit in bytes, if any. It can differ from the spec
    /// because of a `LimitRange`, a webhook or an in-place resize. It never includes borrowed memory.
    pub memory_limit: Option<u64>,
    /// The `server` container's requests and limits.
    pub resources: PodResources,
    /// Whether labels that identify the member are missing or changed. The operator identifies members by Pod name
    /// and owner reference instead, so no decision depends on the labels.
    pub mislabelled: bool,
    /// Whether one of the Pod's containers is not ready, such as a crashing exporter. Services then
    /// exclude the whole Pod, whatever the readiness gate says.
    pub unready: bool,
    /// Whether the `Ready` condition is not true. The condition lags behind the readiness gate, and
    /// also reflects an unresponsive kubelet.
    pub lacks_ready_condition: bool,
    /// Creation time.
    pub created: Moment,
    /// Why the Pod cannot start, according to Kubernetes.
    pub problem: Option<PodProblem>,
    /// Whether the node was evicted or killed by the kernel (exit code 137, such as `OOMKilled`).
    pub killed: bool,
    /// The server's exit code, if the kubelet knows it.
    pub exit_code: Option<i32>,
    /// What the log says about the exit.
    pub crash_log: CrashLog,
}

impl Pod {
    /// Whether the Pod is labelled as its shard's primary.
    pub fn is_labelled_primary(&self) -> bool {
        self.role_label == Some(RoleLabel::Primary)
    }

    /// Names the Pod and its worker, for messages about the network.
    pub fn name_and_worker(&self) -> String {
        match &self.worker {
            Some(worker) => format!("{} on worker {worker}", self.name),
            None => self.name.to_string(),
        }
    }

    /// Returns the shard and index, which Services use to select the Pod.
    pub fn place(&self) -> (Shard, u16) {
        (self.shard, self.index)
    }

    /// Returns a reference to this Pod for use in a step.
    pub fn reference(&self) -> PodRef {
        PodRef { name: self.name.clone(), uid: self.uid.clone(), shard: self.shard }
    }

    /// Creates a pending, unscheduled Pod with default values, for simulations without Kubernetes.
    pub fn new(name: PodName, uid: PodUid, (shard, index): (Shard, u16), revision: Revision) -> Self {
        Self {
            name,
            uid,
            shard,
            index,
            revision,
            template: None,
            failures: 0,
            worker: None,
            ip: None,
            phase: Phase::Pending,
            terminating: false,
            grace_ends: None,
            disrupted: false,
            gate: None,
            original_config: BTreeMap::new(),
            has_certificates: false,
            has_host_name: true,
            hostname_is_pod_name: true,
            has_exporter: false,
            notified_certificates: None,
            role_label: None,
            placement: PodPlacement::default(),
            applied_metadata: String::new(),
            in_ambient_mesh: false,
            image: String::new(),
            module_paths: Vec::new(),
            memory_limit: None,
            resources: PodResources::default(),
            mislabelled: false,
            unready: false,
            lacks_ready_condition: false,
            created: Moment::default(),
            problem: None,
            killed: false,
            exit_code: None,
            crash_log: CrashLog::Absent,
        }
    }

    /// Whether the Pod is scheduled and pending, and nothing suggests yet that it will not start.
    pub fn is_starting(&self, now: Moment) -> bool {
        self.phase == Phase::Pending
            && self.worker.is_some()
            && self.problem.as_ref().is_none_or(|problem| problem.reason == SLOW_START)
            && now.duration_since(self.created) <= START_GRACE
    }

    /// Returns the Pod's problem, unless it is merely [starting](Self::is_starting).
    pub fn start_problem(&self, now: Moment) -> Option<&PodProblem> {
        self.problem.as_ref().filter(|_| !self.is_starting(now))
    }

    /// Says that a pending Pod has not started, and what it is waiting for if that is known.
    pub fn describe_wait(&self) -> String {
        match self.problem.as_ref().filter(|problem| problem.reason == SLOW_START) {
            Some(problem) => format!("{} has not started: {}", self.name, problem.message),
            None => format!("{} has not started", self.name),
        }
    }

    /// Whether the scheduler cannot find a worker for the Pod.
    pub fn is_unschedulable(&self) -> bool {
        self.worker.is_none() && self.problem.as_ref().is_some_and(|t| t.reason == "Unschedulable")
    }

    /// Whether the Pod was created to move a member, but was not scheduled on the requested worker.
    pub fn missed_its_worker(&self) -> bool {
        let elsewhere = self.worker.is_some() && self.worker != self.placement.requested_worker;
        self.placement.replaces.is_some() && (elsewhere || self.is_unschedulable())
    }
}

/// Placement of a Pod, as its labels and annotations record it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PodPlacement {
    /// The worker that was requested. The Pod may run on another one.
    pub requested_worker: Option<WorkerName>,
    /// The zone that the Pod is pinned to.
    pub pinned: Option<Zone>,
    /// Whether the Pod has the label that includes it in its shard's anti-affinity.
    pub has_anti_affinity_label: bool,
    /// The member that the Pod replaces, if the Pod was created only to relocate that member to another worker.
    pub replaces: Option<PodUid>,
    /// Whether the Pod is prestarted.
    pub prestarted: bool,
}

/// A Pod's lifecycle phase.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Phase {
    /// The node has not started.
    Pending,
    /// The node is running.
    Running,
    /// The node has exited. It is not restarted, because of `restartPolicy: Never`.
    Finished {
        /// When the node exited.
        at: Moment,
        /// How long the node ran, in milliseconds.
        ran_ms: i64,
    },
}

/// A problem that Kubernetes reports for a Pod.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct PodProblem {
    /// Reason, such as `ImagePullBackOff`, `Unschedulable` or `OOMKilled`.
    pub reason: String,
    /// The accompanying message.
    pub message: String,
}

/// Indexes the running Pods by IP address. If two Pods report the same address, the newer Pod wins.
pub fn running_pods_by_address(pods: &BTreeMap<PodName, Pod>) -> BTreeMap<IpAddr, &Pod> {
    let mut by_address: BTreeMap<IpAddr, &Pod> = BTreeMap::new();
    for pod in pods.values().filter(|p| p.phase == Phase::Running) {
        if let Some(ip) = pod.ip {
            let holder = by_address.entry(ip).or_insert(pod);
            if pod.created > holder.created {
                *holder = pod;
            }
        }
    }
    by_address
}

/// A value of the label `valkey.io/role`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum RoleLabel {
    /// The primary of its shard.
    Primary,
    /// A former primary that was replaced while unresponsive. The label tells later operator processes
    /// that its data may have diverged from its successor's.
    Deposed,
}

impl RoleLabel {
    /// Returns the label value.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Primary => "primary",
            Self::Deposed => "deposed",
        }
    }

    /// Parses a label value.
    pub fn parse(text: &str) -> Option<Self> {
        [Self::Primary, Self::Deposed].into_iter().find(|role| role.as_str() == text)
    }
}
