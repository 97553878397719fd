//! A Pod, reduced to what planning needs.

use std::collections::BTreeMap;
use std::net::IpAddr;

use crate::model::ids::{Fingerprint, Moment, PodName, PodRef, PodUid, Revision, Shard, WorkerName, Zone};
use crate::model::rollout::PodResources;

/// Milliseconds that the Pod of an optional move gets to start, including the image pull.
const MOVE_START_MS: i64 = 120_000;

/// A Pod as the API server reports it.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are facts of their own")]
pub struct Pod {
    /// Its name.
    pub name: PodName,
    /// Its UID.
    pub uid: PodUid,
    /// The shard that it was created for.
    pub shard: Shard,
    /// Number of the member in its shard (`valkey.io/node-index`).
    pub index: u16,
    /// Revision that it was created with, or resized to.
    pub revision: Revision,
    /// How many Pods before it failed quickly in a row (`valkey.io/failures`). The delay before the
    /// next one grows with it.
    pub failures: u16,
    /// The worker that it is assigned to.
    pub worker: Option<WorkerName>,
    /// Address of the Pod.
    pub ip: Option<IpAddr>,
    /// Stage of its life cycle.
    pub phase: Phase,
    /// Whether `deletionTimestamp` is set.
    pub terminating: bool,
    /// When its grace period ends; `None` unless it is terminating.
    pub grace_ends: Option<Moment>,
    /// Whether its worker shuts down or the condition `DisruptionTarget` is true. The Pod ends
    /// soon, possibly without a `deletionTimestamp`.
    pub disrupted: bool,
    /// Value of the readiness gate; `None` if it was never written.
    pub gate: Option<bool>,
    /// Value of each setting before `spec.config` first changed it on the running node
    /// (`before.valkey.io/KEY`).
    pub original_config: BTreeMap<String, String>,
    /// Whether certificates are mounted, so that the node can use TLS.
    pub has_certificates: bool,
    /// Whether DNS has a name for it. Pods of earlier releases have none.
    pub has_host_name: bool,
    /// Whether that is the name of the Pod. Otherwise DNS can give this name to a stable address.
    pub has_own_name: bool,
    /// Whether it has an exporter. The exporter logs in with the password of the time when the Pod
    /// was created.
    pub has_exporter: bool,
    /// The certificates that its kubelet was last notified of.
    pub notified_certificates: Option<Fingerprint>,
    /// The value of its role label; a replica has none.
    pub role_label: Option<RoleLabel>,
    /// Placement that was requested when it was created.
    pub placement: PodPlacement,
    /// Record of the labels and annotations that the spec has set on it.
    pub applied_metadata: String,
    /// Whether Istio's ambient mode carries its connections.
    pub in_ambient_mesh: bool,
    /// Image of the container `server` as the spec named it. A webhook may have changed the name.
    pub image: String,
    /// Paths of the modules that it was created with.
    pub module_paths: Vec<String>,
    /// Effective memory limit of the container `server`, in bytes; `None` if there is no limit. It
    /// may differ from the spec: a `LimitRange` or a webhook can set it, and an in-place resize
    /// changes it.
    pub memory_limit: Option<u64>,
    /// The requests and limits of the container `server`.
    pub resources: PodResources,
    /// Whether labels that identify the member are missing or changed. No decision depends on them,
    /// because name and owner contain the same information.
    pub mislabelled: bool,
    /// Whether one of its containers is not ready, such as a crashing exporter. Services then
    /// exclude the whole Pod, whatever the readiness gate says.
    pub unready: bool,
    /// Whether its `Ready` condition is not true. That lags behind the gate, and also covers a silent kubelet.
    pub lacks_ready_condition: bool,
    /// Creation time.
    pub created: Moment,
    /// What prevents it from starting, as Kubernetes reports it.
    pub problem: Option<PodProblem>,
    /// Whether its node was killed: by the kernel (exit code 137, for example because of too little
    /// memory) or by an eviction.
    pub killed: bool,
}

impl Pod {
    /// Whether it is labelled as the primary of its shard.
    pub fn is_labelled_primary(&self) -> bool {
        self.role_label == Some(RoleLabel::Primary)
    }

    /// Returns its shard and its index, by which a Service selects it.
    pub fn place(&self) -> (Shard, u16) {
        (self.shard, self.index)
    }

    /// Returns how a step refers to this Pod.
    pub fn reference(&self) -> PodRef {
        PodRef { name: self.name.clone(), uid: self.uid.clone(), shard: self.shard }
    }

    /// Creates a Pod without any state or placement requests. For simulations without Kubernetes.
    pub fn new(name: PodName, uid: PodUid, (shard, index): (Shard, u16), revision: Revision) -> Self {
        Self {
            name,
            uid,
            shard,
            index,
            revision,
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
            has_own_name: true,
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
        }
    }

    /// Whether the scheduler finds no worker for it.
    pub fn is_unschedulable(&self) -> bool {
        self.worker.is_none() && self.problem.as_ref().is_some_and(|t| t.reason == "Unschedulable")
    }

    /// Whether it replaces a member that was to move, and has exited or is taking too long to start.
    pub fn is_failed_move(&self, now: Moment) -> bool {
        let has_failed = match self.phase {
            Phase::Pending => now.since(self.created) >= MOVE_START_MS,
            Phase::Running => false,
            Phase::Finished { .. } => self.gate.is_none(),
        };
        self.placement.replaces.is_some() && has_failed
    }

    /// Whether it replaces a member that was to move, and the scheduler did not give it the worker
    /// that it was created for.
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
    /// The zone that it is pinned to.
    pub pinned: Option<Zone>,
    /// Whether the label is set that includes it in the anti-affinity of its shard.
    pub has_anti_affinity_label: bool,
    /// The member that it replaces, if that member only moves to a better worker.
    pub replaces: Option<PodUid>,
    /// Whether it was created as a replacement before its turn.
    pub prestarted: bool,
}

/// Stage of a Pod's life cycle.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Phase {
    /// The node has not started.
    Pending,
    /// The node runs.
    Running,
    /// The node has ended. It is not restarted, because of `restartPolicy: Never`.
    Finished {
        /// When the node ended.
        at: Moment,
        /// How long the node ran, in milliseconds.
        ran_ms: i64,
    },
}

/// A problem of a Pod, as Kubernetes reports it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct PodProblem {
    /// Reason, such as `ImagePullBackOff`, `Unschedulable` or `OOMKilled`.
    pub reason: String,
    /// Message that belongs to the reason.
    pub message: String,
}

/// Returns the running Pods by address. Of two Pods with the same address, the younger one has it.
pub fn running_pods_by_address(pods: &BTreeMap<PodName, Pod>) -> BTreeMap<IpAddr, &Pod> {
    let mut at: BTreeMap<IpAddr, &Pod> = BTreeMap::new();
    for pod in pods.values().filter(|p| p.phase == Phase::Running) {
        if let Some(ip) = pod.ip {
            let holder = at.entry(ip).or_insert(pod);
            if pod.created > holder.created {
                *holder = pod;
            }
        }
    }
    at
}

/// A value of the label `valkey.io/role`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum RoleLabel {
    /// The primary of its shard.
    Primary,
    /// A former primary that was replaced while it did not reply. The label tells a later operator
    /// that its keys may differ from those of its successor.
    Deposed,
}

impl RoleLabel {
    /// Returns the text of the label.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Primary => "primary",
            Self::Deposed => "deposed",
        }
    }

    /// Returns the value with this text, if there is one.
    pub fn parse(text: &str) -> Option<Self> {
        [Self::Primary, Self::Deposed].into_iter().find(|role| role.as_str() == text)
    }
}
