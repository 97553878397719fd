//! Everything observed in one reconciliation. Values that could not be observed are marked as unknown
//! rather than treated as errors or zeros.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::acl::{AppliedValues, Digest, SystemUserHashes};
use super::addresses::external::{ExistingService, ServiceState, ServiceTarget};
use super::addresses::{Addresses, PodAddresses, Route};
use super::advice::{Advice, Warning};
use super::balance::{BalanceRecord, Layout, LoadObservation, SizeObservation};
use super::certificates::Certificates;
use super::copy_comparison::CopiesRecord;
use super::data_layout::DataLayout;
use super::deletion_policy::PolicyProblem;
use super::desired::Desired;
use super::effective_spec::EffectiveSpec;
use super::functions::Functions;
use super::generated_secret::GeneratedSecret;
use super::hand_over_request::HandOverRequest;
use super::history::{ObservationHistory, UNREACHABLE};
use super::ids::{Moment, NodeId, PodName, PodUid, Revision, Shard, WorkerName};
use super::in_sync::InSyncSets;
use super::leadership::LeadershipState;
use super::memory_budget::MemoryBudget;
use super::memory_pressure::PressureLevels;
use super::memory_pressure::lowered_maxmemory::Maxmemory;
use super::monitors::MonitorState;
use super::rollout::{Resize, Rollout};
use super::spec_source::{ProvenTemplate, SpecSource};
use super::step::Object;
use super::transfer::{
    BackupRecord, JournalRecord, Origin, RefillSource, RestoreRecord, RewindPhase, RewindRecord, Transfers,
    VerificationRecord,
};
use super::valkey_config::PING_INTERVAL;
use crate::model::node::{NodeReport, Observed, ProbeFailure};
use crate::model::pod::{Phase, Pod};
use crate::model::worker::{NodeLocation, Worker};

/// The API server counts as unresponsive after this many milliseconds without an answer. A Lease request, which is
/// sent every 2 s, is then a second overdue.
pub const API_UNRESPONSIVE_MS: i64 = 3000;

/// The startup timeout for a Pod created only to relocate a member, including the image pull.
const MOVE_START_TIMEOUT: Duration = Duration::from_mins(2);
/// How long such a Pod's node may time out. The move must fail before the Pod counts as missing, or it would get
/// another Pod on the same worker.
const MOVE_REPLY_TIMEOUT: Duration = UNREACHABLE.saturating_mul(3).checked_div(4).unwrap();

/// The planner's complete input, grouped by source.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Snapshot {
    /// Time of the pass. The clock is read only once.
    pub now: Moment,
    /// The desired state.
    pub desired: EffectiveSpec,
    /// The revision of Pods created from the current spec.
    pub revision: Revision,
    /// Shards that a canary keeps on an earlier image, and Pods that are resized in place.
    pub rollout: Rollout,
    /// Pods, workers and other objects from the API server.
    pub kubernetes: KubernetesState,
    /// What the Secrets contain.
    pub secrets: SecretState,
    /// What the Valkey nodes report.
    pub valkey: ValkeyState,
    /// State recorded in the status, which survives operator restarts.
    pub recorded: RecordedState,
    /// User requests made through annotations.
    pub requests: UserRequests,
    /// What the node monitors and fork guards report.
    pub monitors: MonitorState,
    /// Observations from earlier reconciliations; empty after an operator restart.
    pub history: ObservationHistory,
    /// This process's leader election state at the end of the observation.
    pub leadership: LeadershipState,
    /// Milliseconds from the last Lease request that the API server answered until `now`. On the leader, that
    /// request is a renewal. Negative if the request was sent during the observation.
    pub api_silence_ms: i64,
    /// How many of this cluster's nodes may use the lowest node timeout, which speeds up formation but causes more
    /// pings. A forming cluster with more members uses a higher timeout. The number is reserved from a budget that
    /// all clusters share.
    pub low_timeout_budget: usize,
}

/// Pods, workers and other objects from the API server.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct KubernetesState {
    /// The member Pods that this `ValkeyCluster` controls, matched by its UID.
    pub pods: BTreeMap<PodName, Pod>,
    /// The cluster's non-member Pods, such as backup and restore Pods.
    pub transfers: Transfers,
    /// Names that other Pods already use, so that no Pod can be created with them.
    pub unavailable_pod_names: BTreeSet<PodName>,
    /// The workers of the Kubernetes cluster.
    pub workers: Arc<BTreeMap<WorkerName, Worker>>,
    /// The per-node Services and the external bootstrap Service. If an entry is missing, it is unknown
    /// whether that Service exists.
    pub services: BTreeMap<ServiceTarget, ServiceState>,
    /// Objects other than Pods that are missing or differ from the desired state.
    pub outdated_objects: BTreeSet<Object>,
    /// Describes another manager that owns objects with this cluster's names. While this is set, the
    /// operator changes nothing.
    pub conflicting_manager: Option<Advice>,
    /// Objects that could not be read in this pass.
    pub failed_reads: Vec<FailedRead>,
    /// Set if a new cluster asks for `spec.deletionProtection`, and nothing is known to enforce it.
    pub deletion_policy_problem: Option<PolicyProblem>,
    /// The UID of the `kube-system` namespace, if the cluster has backups and it could be read.
    pub identity: Option<String>,
}

/// An object that could not be read.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct FailedRead {
    /// A message naming the object and the error.
    pub message: String,
    /// Whether the failure blocks all changes to members. Otherwise, only the object itself is left
    /// alone.
    pub is_essential: bool,
}

impl KubernetesState {
    /// Whether there are running Pods whose readiness gate the operator has written, but none of them is ready.
    /// Each has a false gate, has a failing container, is terminating, or is on an unreachable worker.
    pub fn has_lost_all_ready_members(&self) -> bool {
        let worker_of = |p: &Pod| self.workers.get(p.worker.as_ref()?);
        let is_reachable = |p: &Pod| worker_of(p).is_none_or(|w| w.unreachable_since.is_none());
        let is_running_member = |p: &&Pod| p.gate.is_some() && p.phase == Phase::Running;
        let mut members = self.pods.values().filter(is_running_member).peekable();
        members.peek().is_some()
            && members.all(|p| p.gate != Some(true) || p.unready || p.terminating || !is_reachable(p))
    }

    /// Returns a Service if it exists and belongs to this cluster.
    pub fn service(&self, target: ServiceTarget) -> Option<&ExistingService> {
        self.services.get(&target)?.present()
    }

    /// Returns the `resourceVersion` of one of this cluster's Services.
    pub fn service_version(&self, target: ServiceTarget) -> Option<&str> {
        self.service(target)?.version.as_deref()
    }

    /// Returns the Services for which the operator chooses the target Pod, each with that choice.
    pub fn routes(&self) -> impl Iterator<Item = (ServiceTarget, &Route)> {
        self.services.iter().filter_map(|(target, state)| Some((*target, state.present()?.route.as_ref()?)))
    }

    /// Whether any Service acts as a stable address.
    pub fn has_stable_addresses(&self) -> bool {
        self.routes().any(|(target, _)| target != ServiceTarget::Primary)
    }

    /// Whether Karpenter manages workers that the spec allows.
    pub fn has_karpenter(&self) -> bool {
        self.workers.values().any(|worker| worker.is_karpenter_managed && worker.excluded_by.is_none())
    }

    /// Returns the `kubernetes.io/hostname` value for a Pod's preferred node affinity to the chosen
    /// worker.
    ///
    /// Returns `None` with Karpenter, which first treats all preferences as requirements and then
    /// relaxes every anti-affinity before any node affinity (`Relax` in kubernetes-sigs/karpenter,
    /// `scheduling/preferences.go`). If the preferred worker were full or about to be removed,
    /// Karpenter could therefore co-locate a shard's copies.
    pub fn preferred_hostname(&self, chosen: &WorkerName) -> Option<String> {
        let hostname = self.workers.get(chosen).map_or(chosen.as_str(), |worker| &worker.hostname);
        (!self.has_karpenter()).then(|| hostname.to_owned())
    }
}

/// What the Secrets contain.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct SecretState {
    /// Whether the passwords of the system users are available.
    pub credentials_known: bool,
    /// Certificates of a cluster with TLS; `None` without TLS.
    pub certificates: Option<Certificates>,
    /// Password hashes of the system users; `None` if the passwords are not available.
    pub system_users: Option<SystemUserHashes>,
    /// For each user in the spec that has passwords, their hashes or a message saying what is missing.
    pub user_passwords: BTreeMap<String, Result<Vec<Digest>, Advice>>,
    /// The generated Secrets by username. Secrets whose state is unknown in this pass are omitted.
    pub generated: BTreeMap<String, GeneratedSecret>,
    /// Warnings about passwords in the spec that are still usable.
    pub password_warnings: BTreeSet<Warning>,
    /// Secrets that `spec.backup.storage` references but that do not exist.
    pub missing_for_backup: BTreeSet<String>,
    /// The `resourceVersion` of the backup encryption key Secret, if any.
    pub backup_keys_version: Option<String>,
}

/// What the Valkey nodes report.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct ValkeyState {
    /// Report of the node at each Pod's address.
    pub nodes: BTreeMap<PodUid, Observed<NodeReport>>,
    /// Reports from nodes whose Pod object is gone, but that peers still list or whose worker has
    /// returned.
    pub podless_nodes: BTreeMap<NodeId, Observed<NodeReport>>,
    /// Function libraries of the slot owners.
    pub functions: Functions,
    /// Per-slot load, measured only with `spec.balance`.
    pub load: LoadObservation,
    /// Slot sizes, measured while slots may have to move.
    pub sizes: SizeObservation,
    /// Settings and users that were set on nodes and read back.
    pub applied: AppliedValues,
}

/// State recorded in the status, which survives operator restarts.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct RecordedState {
    /// `status.formed`, written before the first slot is assigned. If it is set and no node owns
    /// slots, data was lost; the cluster is not new.
    pub formation_started: bool,
    /// Whether formation has ever completed (`status.topology` is recorded). From then on, the cluster
    /// may hold data.
    pub formation_complete: bool,
    /// The shards that have slots according to `status.topology`. A shard whose owner does not
    /// reply is still included. Empty before the formation is complete.
    pub shards_with_slots: BTreeSet<Shard>,
    /// Each shard's slots according to `status.topology`.
    pub slots: Layout,
    /// The shard count and Pod revision that the data was last distributed for (`status.shape`); `None` before the
    /// formation is complete.
    pub shape: Option<DataLayout>,
    /// The last image that reached every shard (`status.image`).
    pub image: Option<String>,
    /// The image that wrote each shard's data (`status.topology`, or else `status.image`).
    pub data_images: BTreeMap<Shard, String>,
    /// The IDs of the warnings in the `KnownFault` condition.
    pub known_faults: Vec<String>,
    /// The Secrets that were generated, each with its last rotation request (`status.generatedSecrets`).
    pub generated_secrets: BTreeMap<String, String>,
    /// `status.addresses`.
    pub addresses: Option<Addresses>,
    /// The port in `status.endpoints`, which external clients were given.
    pub external_port: Option<u16>,
    /// The desired slot layout (`status.balance`).
    pub balance: Option<BalanceRecord>,
    /// The last finished backup (`status.backup`).
    pub backup: Option<BackupRecord>,
    /// The state of the continuous backup journal (`status.backup.continuous`).
    pub journal: JournalRecord,
    /// The backup location that a lost shard is reloaded from (`status.backup.refillFrom`).
    pub refill_from: Option<RefillSource>,
    /// The members that may be promoted (`status.inSync`).
    pub in_sync: InSyncSets,
    /// The replicas that differ from their primaries (`status.copies`).
    pub copies: CopiesRecord,
    /// Where each node runs or ran (`status.nodes`).
    pub nodes: BTreeMap<NodeId, NodeLocation>,
    /// `status.minorityTimeoutMs`, or 0. See [`super::minority`].
    pub minority_timeout_ms: i64,
    /// The shards that are closed to clients until their data is restored (`status.restore`).
    pub restore: Option<RestoreRecord>,
    /// The last rewind (`status.rewind`). Read it through [`Snapshot::rewind`], because the status may have been copied
    /// from another cluster.
    pub rewind: Option<RewindRecord>,
    /// Whether any shard has ever been restored and reopened (`status.lastRestore`).
    pub was_restored: bool,
    /// Where the data comes from (`status.lastLoss` and `status.lastRestore`).
    pub origin: Origin,
    /// The last verification of a backup (`status.lastVerification`).
    pub verification: Option<VerificationRecord>,
}

/// User requests made through annotations.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct UserRequests {
    /// The requested planned failover, if any.
    pub hand_over: Option<HandOverRequest>,
    /// Nodes that a user has declared dead.
    pub declared_dead: BTreeSet<NodeId>,
    /// Stale or differing copies whose data a user wants to keep.
    pub accept_loss: BTreeSet<NodeId>,
    /// Stale copies whose data a user wants replaced with the backup's.
    pub refill: BTreeSet<NodeId>,
    /// Value of the annotation that requests a backup. A different value is a new request.
    pub backup: Option<String>,
    /// Value of the annotation that requests the verification of a backup.
    pub verification: Option<String>,
    /// Value of the annotation that requests a rewind.
    pub rewind: Option<String>,
    /// Value of the annotation that requests new generated passwords; empty if there is none.
    pub password_rotation: String,
}

impl Snapshot {
    /// Returns the levels of resident memory at which the operator acts, if the Pod has a memory limit.
    pub fn pressure_levels(&self, pod: &Pod) -> Option<PressureLevels> {
        let budget = MemoryBudget::new(pod.memory_limit?, &self.desired.config);
        Some(PressureLevels::new(budget.limit, budget.data))
    }

    /// Returns the Pods whose nodes have responded, each with its node's report.
    pub fn reports(&self) -> impl Iterator<Item = (&Pod, &NodeReport)> {
        self.kubernetes
            .pods
            .values()
            .filter_map(|pod| Some((pod, self.valkey.nodes.get(&pod.uid)?.reported()?)))
    }

    /// Like [`Self::reports`], for the nodes that own slots.
    pub fn reporting_owners(&self) -> impl Iterator<Item = (&Pod, &NodeReport)> {
        self.reports().filter(|(_, node)| !node.slots().is_empty())
    }

    /// Whether the Pod's node can do without borrowed memory; `None` if it has not reported its memory usage.
    pub fn fits_own_limit(&self, pod: &Pod) -> Option<bool> {
        let memory = self.valkey.nodes.get(&pod.uid)?.reported()?.memory?;
        Some(memory.resident.total < self.pressure_levels(pod)?.critical)
    }

    /// Returns the last rewind, ignoring a record that was copied from another cluster.
    pub fn rewind(&self) -> Option<&RewindRecord> {
        self.recorded.rewind.as_ref().filter(|record| record.request.uid == self.desired.key.uid)
    }

    /// Whether a rewind is replacing the data.
    pub fn is_loading_rewind(&self) -> bool {
        self.rewind().is_some_and(|record| record.phase == RewindPhase::Loading)
    }

    /// Whether a rewind has closed the whole cluster to clients.
    pub fn is_closed_for_rewind(&self) -> bool {
        self.rewind()
            .is_some_and(|record| matches!(record.phase, RewindPhase::Closing(_) | RewindPhase::Loading))
    }

    /// Returns the rewind's target time if no backup has been taken since. Until then, restoring to the
    /// latest point would bring back the discarded writes.
    pub fn rewind_without_backup(&self) -> Option<Moment> {
        self.rewind()?.refill_to
    }

    /// If the Pod's node has timed out in this pass, returns how long it has been unreachable.
    pub fn timed_out_for(&self, pod: &Pod) -> Option<Duration> {
        (self.valkey.nodes.get(&pod.uid)? == &Observed::Unreachable(ProbeFailure::Timeout))
            .then(|| self.history.unreachable_for(&pod.uid, self.now))
    }

    /// Whether the Pod was created to move a member, but is taking too long to start or to respond, or exited before
    /// the operator first wrote its readiness gate.
    pub fn is_failed_move(&self, pod: &Pod) -> bool {
        let has_failed = match pod.phase {
            Phase::Pending => self.now.duration_since(pod.created) >= MOVE_START_TIMEOUT,
            Phase::Running => {
                pod.gate.is_none() && self.timed_out_for(pod).is_some_and(|time| time >= MOVE_REPLY_TIMEOUT)
            }
            Phase::Finished { .. } => pod.gate.is_none(),
        };
        pod.placement.replaces.is_some() && has_failed
    }

    /// Whether this process has reached the API server at or after `time`. If so, it is on the API
    /// server's side of any partition that began earlier.
    pub fn has_reached_api_since(&self, time: Moment) -> bool {
        self.api_silence_ms <= self.now.since(time)
    }

    /// Whether this Pod's host has stopped acknowledging TCP packets. Always false if `spec.config` sets
    /// `cluster-ping-interval` to 0 (Valkey's default), which leaves failure detection to the node timeout.
    pub fn is_unacknowledged(&self, pod: &Pod) -> bool {
        self.monitors.unacknowledged.contains(&pod.uid)
            && self.desired.config.get(PING_INTERVAL).is_none_or(|ms| ms != "0")
    }

    /// Returns the revision that the Pods of this shard should have.
    pub fn revision_of(&self, shard: Shard) -> &Revision {
        self.rollout.held.get(&shard).map_or(&self.revision, |held| &held.revision)
    }

    /// Returns the spec from which the Pods of this shard are created.
    pub fn spec_of(&self, shard: Shard) -> Desired {
        let mut desired = self.desired.spec.clone();
        if let Some(held) = self.rollout.held.get(&shard) {
            desired.template.image.clone_from(&held.image);
        }
        desired
    }

    /// Whether the Pod must be replaced, because it comes from an earlier spec and cannot be resized to
    /// match, or because an earlier release created it without the hostname that the spec needs.
    pub fn is_outdated(&self, pod: &Pod) -> bool {
        if pod.phase == Phase::Running && self.desired.source == SpecSource::PreviousTemplate {
            // A repair neither continues nor reverts the update.
            return false;
        }
        // Not every part of a template can be changed on a Pod, and any part may be what keeps it from starting.
        if pod.phase == Phase::Pending
            && pod.start_problem(self.now).is_some()
            && !self.has_current_template(pod)
        {
            return true;
        }
        let needs_new_revision = match self.rollout.resizes.get(&pod.uid) {
            Some(resize) => matches!(resize, Resize::Failed(_)),
            None => pod.revision != *self.revision_of(pod.shard),
        };
        needs_new_revision || (self.desired.host_names.is_some() && !pod.has_host_name)
    }

    /// Whether the Pod is being resized in place, or is about to be.
    pub fn is_resizing(&self, pod: &Pod) -> bool {
        self.rollout.resizes.get(&pod.uid).is_some_and(Resize::is_in_progress) && !self.is_outdated(pod)
    }

    /// Returns when the nodes' certificate or its CA expired, if it has.
    pub fn certificate_expired_at(&self) -> Option<Moment> {
        self.secrets.certificates.as_ref()?.expires.filter(|at| *at < self.now)
    }

    /// Whether the Pod has the template that new Pods of its shard get, as far as that is recorded.
    pub fn has_current_template(&self, pod: &Pod) -> bool {
        let hashes = pod.template.as_ref().zip(self.rollout.template.as_ref());
        pod.revision == *self.revision_of(pod.shard) && hashes.is_none_or(|(own, current)| own == current)
    }

    /// Returns how much of the current Pod template is known to work.
    pub fn proven_template(&self) -> ProvenTemplate {
        let has_produced_pod = |revision: &Revision| {
            let mut in_service = self.kubernetes.pods.values().filter(|pod| pod.gate == Some(true));
            in_service.any(|pod| pod.revision == *revision && pod.template == self.rollout.template)
        };
        if has_produced_pod(&self.revision) {
            ProvenTemplate::All
        } else if self.rollout.held.values().any(|held| has_produced_pod(&held.revision)) {
            ProvenTemplate::AllButImage
        } else if self.has_only_current_members() {
            ProvenTemplate::Revision
        } else {
            ProvenTemplate::Nothing
        }
    }

    /// Whether no member is missing, and all have the revision of the spec.
    pub fn has_only_current_members(&self) -> bool {
        self.are_all_members(|pod| pod.revision == self.revision)
    }

    /// Whether no member is missing, and `is_done` holds for all that are running and not terminating.
    pub fn are_all_members(&self, is_done: impl Fn(&Pod) -> bool) -> bool {
        let members =
            || self.kubernetes.pods.values().filter(|pod| pod.phase == Phase::Running && !pod.terminating);
        members().filter(|pod| pod.gate.is_some()).count() >= self.desired.members() && members().all(is_done)
    }

    /// Whether a node with this memory limit, in bytes, is sized for the shard's data. A shard that is larger
    /// only by what its `maxmemory` is about to evict still fits.
    pub fn fits_shard(&self, shard: Shard, limit: u64) -> bool {
        let capacity = MemoryBudget::new(limit, &self.desired.config).data;
        let larger = self
            .kubernetes
            .pods
            .values()
            .filter(|pod| pod.shard == shard && pod.memory_limit.is_none_or(|own| own > limit));
        let mut nodes = larger.filter_map(|pod| self.valkey.nodes.get(&pod.uid)?.reported());
        nodes.all(|node| {
            let maxmemory =
                Maxmemory::in_settings(&node.config).map_or(u64::MAX, |max| max.restored().room());
            node.memory.is_none_or(|memory| memory.used.min(maxmemory) <= capacity)
        })
    }

    /// Returns the Pod IPs of the nodes that announce stable addresses.
    pub fn pod_addresses(&self) -> PodAddresses {
        self.history.clients.pod_addresses.with_holders(self.kubernetes.routes().map(|(_, route)| route))
    }

    /// Returns the worker that the Pod is bound to, if it still exists.
    pub fn worker_of(&self, pod: &Pod) -> Option<&Worker> {
        self.kubernetes.workers.get(pod.worker.as_ref()?)
    }

    /// If the worker is unreliable, returns when it will be trusted again.
    pub fn unreliable_until(&self, worker: &WorkerName) -> Option<Moment> {
        let incidents = self.history.unreliable_workers.get(worker)?;
        incidents.is_on_probation(self.now).then_some(incidents.probation_ends)
    }

    /// Whether the Pod runs on an unreliable worker.
    pub fn has_unreliable_worker(&self, pod: &Pod) -> bool {
        pod.worker.as_ref().is_some_and(|worker| self.unreliable_until(worker).is_some())
    }

    /// Whether there is a worker that a member may be assigned to.
    pub fn has_schedulable_worker(&self) -> bool {
        self.kubernetes.workers.values().any(|w| w.schedulable)
    }

    /// See [`KubernetesState::has_lost_all_ready_members`].
    pub fn has_lost_all_ready_members(&self) -> bool {
        self.kubernetes.has_lost_all_ready_members()
    }
}
