//! The result of planning: steps with their reasons, blocked actions, and conditions that are
//! waited for.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::advice::Remedy;
use super::backoff::doubled_delay;
use super::balance::BalanceRecord;
use super::fence::FenceOrder;
use super::ids::{Moment, PodName, PodUid, Shard};
use super::step::{Step, StepKind};

/// Why a step is wanted. The set is fixed, because it is a label of metrics and events.
///
/// The limits act on it too. For example, the disruption budget never holds back a `Repair`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Reason {
    /// The cluster is in its formation.
    Form,
    /// Something failed or was lost.
    Repair,
    /// A copy is missing.
    Capacity,
    /// There are more copies than wanted.
    Surplus,
    /// A member is outdated: it was made from an earlier spec.
    Upgrade,
    /// A worker is draining, or a member is terminating.
    Evacuate,
    /// A member would be better placed on another worker.
    Placement,
    /// Primaries are spread unevenly over workers or zones.
    SpreadPrimaries,
    /// Slots belong to another shard.
    Scale,
    /// The spec requests that all keys are deleted.
    Purge,
    /// The user requested it.
    Requested,
    /// A setting of a running node differs from the wanted one.
    Settings,
    /// The state of a member is published in its Pod.
    Report,
    /// Data is backed up, restored or imported.
    Transfer,
}

impl Reason {
    /// All reasons.
    pub const ALL: &[Self] = &[
        Self::Form,
        Self::Repair,
        Self::Capacity,
        Self::Surplus,
        Self::Upgrade,
        Self::Evacuate,
        Self::Placement,
        Self::SpreadPrimaries,
        Self::Scale,
        Self::Purge,
        Self::Requested,
        Self::Settings,
        Self::Report,
        Self::Transfer,
    ];

    /// Returns the meaning for users, as a sentence without a full stop.
    pub fn words(self) -> &'static str {
        match self {
            Self::Form => "The cluster is being formed",
            Self::Repair => "Something failed or was lost",
            Self::Capacity => "A copy is missing",
            Self::Surplus => "There are more copies than desired",
            Self::Upgrade => "A member is outdated: it was created from an earlier spec",
            Self::Evacuate => "A worker is draining, or a member is terminating",
            Self::Placement => "A member would be better placed on another worker",
            Self::SpreadPrimaries => "Primaries are spread unevenly over workers or zones",
            Self::Scale => "Slots belong to another shard",
            Self::Purge => "The spec requests that all keys be deleted",
            Self::Requested => "The user requested it",
            Self::Settings => "A setting on a running node differs from the desired value",
            Self::Report => "A member's state is being published on its Pod",
            Self::Transfer => "Data is being backed up, restored or imported",
        }
    }
}

impl fmt::Display for Reason {
    /// Writes the released name of the reason, which metrics and logs use.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            // Despite this name, it has nothing to do with `spec.balance`.
            Self::SpreadPrimaries => f.write_str("Balance"),
            other => write!(f, "{other:?}"),
        }
    }
}

/// A step with its reason.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Proposal {
    /// The effect.
    pub step: Step,
    /// Category of the reason.
    pub why: Reason,
    /// The reason as a sentence, for logs, events and test cases.
    pub note: String,
}

impl Proposal {
    /// Creates a proposal.
    pub fn new(step: impl Into<Step>, why: Reason, note: impl Into<String>) -> Self {
        Self { step: step.into(), why, note: note.into() }
    }
}

/// Why a necessary action is blocked.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum BlockReason {
    /// `spec.paused` is set.
    Paused,
    /// The custom resource is being deleted.
    Deleting,
    /// The same step failed recently. It is repeated after an increasing delay.
    BackingOff,
    /// The address of a member is still listed under another node id.
    AddressInUse,
    /// A node that never owned slots has keys.
    NotEmpty,
    /// A Pod exists and its node is unreachable.
    Unseen,
    /// Data does not fit into the shard, or under the memory limit, that it is to move to.
    WouldNotFit,
    /// The last migration of slots between two shards failed.
    MigrationFailed,
    /// Migrations of slots between two shards fail again and again.
    SlotsStuck,
    /// Full syncs of a shard fail again and again.
    SyncFails,
    /// Members lack a module that the data needs.
    ModuleMissing,
    /// Too few copies are in sync to remove one.
    WouldLoseCopy,
    /// The number of shards that lack a copy or have one replaced has reached
    /// `spec.maxDisruptedShards`.
    DisruptionBudget,
    /// No worker has room for the replacement that has to exist before another member is removed.
    NoWorker,
    /// Primaries must be spread evenly over workers or zones, and no hand-over can achieve it.
    PrimariesUneven,
    /// A member fails repeatedly right after its start.
    CrashLoop,
    /// A node does not support a setting or refuses its value.
    SettingRefused,
    /// A user of the spec cannot be set: its password is missing, or a node refuses its rules.
    UserRefused,
    /// The passwords of running members are lost.
    CredentialsLost,
    /// Objects with the names of this cluster's objects belong to another manager.
    ForeignOperator,
    /// An object of the cluster cannot be read.
    Unreadable,
    /// The spec is invalid, and no earlier one is stored.
    InvalidSpec,
    /// The certificate that the spec names is missing or cannot be used.
    CertificateRefused,
    /// The cluster is open or too old for the external access of its spec.
    ExternalRefused,
    /// A node has no stable address that works.
    AddressUnusable,
    /// A slot owner is unreachable, its replicas cannot be elected, and there is no proof that it
    /// is dead.
    Unproven,
    /// Only a user can choose between the data of a stale copy and the writes that it lacks.
    StaleCopy,
    /// The data of closed shards could not be loaded.
    RestoreFailed,
}

/// An action that is necessary and blocked.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Blocked {
    /// The reason as a code.
    pub code: BlockReason,
    /// The shard concerned, if it is only one.
    pub shard: Option<Shard>,
    /// What is blocked, why, and what would unblock it.
    pub message: String,
    /// The failure of the step that is repeated later, if the code is [`BlockReason::BackingOff`].
    pub failure: Option<StepFailure>,
    /// The Pod that has to stay, if the code is [`BlockReason::WouldLoseCopy`].
    pub kept_pod: Option<PodName>,
    /// The fixes that the message suggests.
    pub remedies: Vec<Remedy>,
}

impl Blocked {
    /// Creates one whose cause is not a failed step.
    pub fn new(code: BlockReason, shard: Option<Shard>, message: String) -> Self {
        Self { code, shard, message, failure: None, kept_pod: None, remedies: Vec::new() }
    }

    /// Adds fixes that the message suggests.
    #[must_use]
    pub fn with_remedies(mut self, remedies: impl IntoIterator<Item = Remedy>) -> Self {
        self.remedies.extend(remedies);
        self
    }
}

/// The failure of a step.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct StepFailure {
    /// The kind of the step.
    pub kind: StepKind,
    /// What the step does, as returned by [`Step::activity`].
    pub activity: String,
    /// The error.
    pub error: String,
    /// See [`Step::is_for_address`].
    pub is_for_address: bool,
}

impl StepFailure {
    /// Creates the failure of this step.
    pub fn new(step: &Step, error: &str) -> Self {
        let is_for_address = step.is_for_address();
        Self { kind: step.kind(), activity: step.activity(), error: error.to_owned(), is_for_address }
    }
}

impl fmt::Display for StepFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} failed: {}", self.activity, self.error)
    }
}

/// A condition that has to be met before the plan can continue.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Waiting {
    /// The shard concerned, if it is only one.
    pub shard: Option<Shard>,
    /// The present stage of the operation.
    pub stage: Stage,
    /// The condition as a sentence.
    pub message: String,
}

/// Stage of an operation, for users. Ordered as the stages follow each other.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Stage {
    /// All keys are deleted, as the spec requests.
    DroppingKeys,
    /// Pods are created, scheduled and started.
    AddingPods,
    /// Nodes join the cluster.
    JoiningNodes,
    /// Slots are assigned.
    AssigningSlots,
    /// Replicas synchronize with their primaries.
    Syncing,
    /// Slots migrate between shards.
    MovingSlots,
    /// The nodes are converging to the same view of the cluster.
    Agreeing,
    /// Nodes load certificates.
    LoadingCertificates,
    /// Nodes switch between plain text and TLS.
    SwitchingTls,
    /// A shard has no primary and an election is running.
    Electing,
    /// A replica takes over from a primary that will be removed.
    HandingOver,
    /// Members are removed.
    RemovingPods,
    /// Kubelets give running Pods their new resources.
    ResizingPods,
    /// Nodes change what they refer clients to: host names or addresses.
    SwitchingEndpoints,
    /// Shards are closed to users until their data is loaded.
    Restoring,
    /// A terminating former primary redirects its last clients. The rest of the cluster does not wait for that.
    Redirecting,
}

/// The plan of one pass.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Plan {
    /// Steps to execute now.
    pub steps: Vec<Proposal>,
    /// Blocked actions.
    pub blocked: Vec<Blocked>,
    /// Conditions that are waited for.
    pub waiting: Vec<Waiting>,
    /// The orders for the fences of the nodes, which hold until the next plan.
    pub fences: BTreeMap<PodUid, FenceOrder>,
    /// Whether a standby leaves a forced failover to the leader for now.
    pub is_left_to_leader: bool,
    /// Lost shards that get their slots only when the status records them as closed.
    pub shards_to_close: BTreeSet<Shard>,
    /// A new state of `status.balance`. Slots follow a layout only when the status has it.
    pub balance_record: Option<BalanceRecord>,
}

impl Plan {
    /// Adds a condition to wait for.
    pub fn wait(&mut self, shard: Option<Shard>, stage: Stage, message: String) {
        self.waiting.push(Waiting { shard, stage, message });
    }

    /// Adds a blocked action.
    pub fn block(&mut self, code: BlockReason, shard: Option<Shard>, message: String) {
        self.blocked.push(Blocked::new(code, shard, message));
    }

    /// Whether there is nothing to do and nothing to wait for. Blocked actions do not count,
    /// because waiting does not resolve them, and neither do a backup and a fence that is opened.
    pub fn quiet(&self) -> bool {
        self.is_complete() && self.waiting.is_empty()
    }

    /// Returns the waits that keep the cluster from matching its spec.
    pub fn unfinished_waits(&self) -> impl Iterator<Item = &Waiting> {
        self.waiting.iter().filter(|wait| wait.stage != Stage::Redirecting)
    }

    /// Like [`Self::quiet`], except that former primaries may still be redirecting clients.
    pub fn is_complete(&self) -> bool {
        self.steps.iter().all(|p| p.step.is_for_backup() || p.step.is_for_address() || p.step.keeps_serving())
            && self.unfinished_waits().next().is_none()
            && self.balance_record.is_none()
    }
}

impl fmt::Display for Plan {
    /// Writes one line for each decision, for logs and test cases.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.steps.is_empty() && self.blocked.is_empty() && self.quiet() {
            return writeln!(f, "quiet");
        }
        for p in &self.steps {
            writeln!(f, "{} | {}: {}", p.step, p.why, p.note)?;
        }
        if let Some(record) = &self.balance_record {
            writeln!(f, "record {record}")?;
        }
        for b in &self.blocked {
            writeln!(f, "blocked {:?} | {}", b.code, b.message)?;
        }
        for w in &self.waiting {
            writeln!(f, "waiting {:?} | {}", w.stage, w.message)?;
        }
        Ok(())
    }
}

/// The outcome of a step.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Outcome {
    /// The effect was accepted. The next pass observes whether it succeeded.
    Done,
    /// A precondition of the step no longer holds, as the sentence says. Nothing was done.
    Stale(String),
    /// The step was refused or its reply was lost, as the sentence says.
    Failed(String),
}

/// An executed step and its outcome.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StepResult {
    /// The step and its reason.
    pub proposal: Proposal,
    /// The outcome.
    pub outcome: Outcome,
}

/// How the API server words a rejection by a `ResourceQuota`, which has no status code of its own.
pub const EXCEEDED_QUOTA: &str = "exceeded quota";

/// Delays between repeated attempts of failed steps. Kept in memory only: losing them repeats a
/// step earlier and has no other effect.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FailureBackoff {
    failed: BTreeMap<String, Attempt>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct Attempt {
    failures: u32,
    last: Moment,
    error: String,
}

impl FailureBackoff {
    /// Delay after the first failure, in milliseconds. It doubles with each further failure.
    const FIRST_MS: i64 = 500;
    /// Longest delay, in milliseconds.
    const LONGEST_MS: i64 = 30_000;

    /// Records a failure of the step.
    pub fn record_failure(&mut self, step: &Step, now: Moment, error: impl Into<String>) {
        let a = self.failed.entry(step.backoff_key()).or_insert(Attempt {
            failures: 0,
            last: now,
            error: String::new(),
        });
        a.failures = a.failures.saturating_add(1);
        a.last = now;
        a.error = error.into();
    }

    /// Records a success of the step.
    pub fn record_success(&mut self, step: &Step) {
        self.failed.remove(&step.backoff_key());
    }

    /// Removes all records. Used after a change of the spec, which may have resolved any failure.
    pub fn clear(&mut self) {
        self.failed.clear();
    }

    /// Removes the failures that a `ResourceQuota` has caused.
    pub fn clear_quota_failures(&mut self) {
        self.failed.retain(|_, attempt| !attempt.error.contains(EXCEEDED_QUOTA));
    }

    /// Returns until when the step is delayed after a recent failure, and the error.
    pub fn held_back(&self, step: &Step, now: Moment) -> Option<(Moment, &str)> {
        // Computing the key of a step is expensive, and usually no step has failed.
        let a = if self.failed.is_empty() { None } else { self.failed.get(&step.backoff_key()) }?;
        let delay = doubled_delay(Self::FIRST_MS, a.failures.saturating_sub(1), Self::LONGEST_MS);
        let until = a.last.plus_ms(delay);
        (now < until).then_some((until, a.error.as_str()))
    }
}
