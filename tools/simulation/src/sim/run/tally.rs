//! Counts the faults and spec changes that had an effect, by kind.

use std::collections::BTreeMap;
use std::fmt;

use crate::sim::run::script::{Action, Command, LinkAction, TargetPod, TransferAction};

/// Counts by kind. A fault is not counted if it had no target, or was skipped because a shard would not have
/// survived it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Tally(BTreeMap<&'static str, u64>);

impl Tally {
    /// Counts one event.
    pub fn increment(&mut self, kind: &'static str) {
        self.increment_by(kind, 1);
    }

    pub(crate) fn increment_by(&mut self, kind: &'static str, count: u64) {
        *self.0.entry(kind).or_default() += count;
    }

    /// Merges in another run's counts.
    pub fn add(&mut self, other: &Tally) {
        for (kind, count) in &other.0 {
            self.increment_by(kind, *count);
        }
    }

    /// Returns how often this has happened.
    pub fn count(&self, kind: &str) -> u64 {
        self.0.get(kind).copied().unwrap_or(0)
    }
}

impl fmt::Display for Tally {
    /// Prints a table with one row per kind.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "| what happened | times |\n|---|---|")?;
        for (kind, count) in &self.0 {
            writeln!(f, "| {kind} | {count} |")?;
        }
        Ok(())
    }
}

/// Returns an action's tally label. Returns `None` for setup and cleanup actions, and for faults that
/// are counted later, when they take effect.
pub(crate) fn kind_of(action: &Action) -> Option<&'static str> {
    Some(match action {
        Action::Shards(_) => "spec: shards",
        Action::Replicas(_) => "spec: replicas",
        Action::Image(name) if name.contains("missing") => "spec: image that cannot be pulled",
        Action::Image(name) if name.contains("crashing") => "spec: image that crashes",
        Action::Image(_) => "spec: image",
        Action::Config(..) => "spec: config",
        Action::Balance(Some(_)) => "spec: balance",
        Action::Balance(None) => "spec: no balance",
        Action::Demand(_) => "another demand on the slots",
        Action::Fill(_) => "another amount of data",
        Action::RestartOperator => "operator restarted",
        Action::Purge(true) => "spec: keys are dropped",
        Action::Purge(false) => "spec: keys are kept",
        Action::Transfer(TransferAction::BackUp | TransferAction::BackUpContinuously) => "backup requested",
        Action::Transfer(TransferAction::Damage) => "backup damaged",
        Action::Transfer(TransferAction::Verify) => "verification requested",
        Action::Transfer(TransferAction::Restore(_) | TransferAction::Recreate) => {
            "cluster created from a backup"
        }
        Action::Transfer(TransferAction::LoadFiles(_) | TransferAction::Import(_)) => {
            "cluster created from other data"
        }
        Action::Transfer(TransferAction::StopWriters | TransferAction::CutOver) => "step of a cut-over",
        Action::Transfer(TransferAction::Rewind(_) | TransferAction::UndoRewind) => "rewind requested",
        Action::Transfer(TransferAction::Kill) => "Pods of transfers killed",
        Action::Transfer(TransferAction::KillJournal) => "journal Pod killed",
        Action::Transfer(TransferAction::StorageUp(false)) => "storage outage",
        Action::RestartInPlace(_) => "container restarted in place",
        Action::Vanish(_) => "worker lost with its Node",
        Action::Memory(_) => "spec: memory limit",
        Action::Borrow(_) => "spec: borrowed memory",
        Action::Canary(_) => "spec: canary",
        Action::Resizes(..) => "worker answers resizes differently",
        Action::AddWorker => "worker added",
        Action::OneWayPartition(.., true) => "one-way cut between two workers",
        Action::Link(LinkAction::Slow(_)) => "slow link to a worker",
        Action::Link(LinkAction::Flap(..)) => "flapping worker",
        Action::Link(LinkAction::Separate(..)) => "two workers separated",
        Action::Rotate => "spec: new passwords",
        Action::Certificate(leaf, _) if leaf == "off" => "spec: plain text",
        Action::Certificate(leaf, _) if leaf == "spoilt" => "certificate that cannot be used",
        Action::Certificate(..) => "new certificate",
        Action::User(..) => "spec: users",
        Action::MaxDisruptedShards(_) => "spec: another budget of disruptions",
        Action::Addresses(_) => "spec: addresses",
        Action::KubeProxyLag(_) => "late routes",
        Action::StandaloneClients => "spec: client mode",
        Action::DeleteServices(_) => "Services deleted",
        Action::Paused(true) => "spec: paused",
        Action::Paused(false) => "spec: not paused",
        Action::Kill(target_pod) => match target_pod {
            TargetPod::Primary(_) => "process of a primary killed",
            TargetPod::Replica(_) => "process of a replica killed",
            TargetPod::Pod(..) => "process of any member killed",
        },
        Action::Delete(_) => "Pod deleted",
        Action::ForceDelete(_) => "Pod deleted by force",
        Action::Evict(_) => "eviction asked for",
        Action::Drain(_) => "worker drained",
        Action::BlockWithScript(..) => "node blocked by a script",
        Action::RunawayScript(_) => "script that never ends",
        Action::ShiftSizes(..) => "values change size",
        Action::LargeSlots => "slots too large to roll back",
        Action::LargeKey(_) => "key too large to move",
        Action::FreezeGuards(_) => "guards of forks frozen",
        Action::StallSubscribers(..) => "subscribers that do not read",
        Action::Damage(_) => "damaged copies",
        Action::OverflowBacklog(_) => "replicas fallen out of the backlog",
        Action::ManualCommand(_, Command::DeleteSlots) => "by hand: CLUSTER DELSLOTS",
        Action::ManualCommand(_, Command::Reset) => "by hand: CLUSTER RESET",
        Action::ManualCommand(_, Command::Set(..)) => "by hand: CONFIG SET",
        Action::ManualCommand(_, Command::Reshard(_)) => "by hand: reshard",
        Action::Cordon(_) => "worker cordoned",
        Action::Capacity(_, 0..100) => "worker without room",
        Action::Quota(Some(_)) => "quota of Pods",
        Action::Partition(_) => "worker cut off",
        Action::PartitionTogether(first, second) if first == second => {
            "worker cut off, whatever the majority is"
        }
        Action::PartitionTogether(..) => "two workers cut off together",
        Action::PlaceOperators(..) => "leader and standby on workers",
        Action::FreezeOperator(_) => "operator frozen",
        Action::Failover(_) => "spec: failover",
        Action::HideFromOperator(_) => "worker that the operator alone cannot reach",
        Action::ApiReachable(false) => "API server away",
        Action::PowerOff(_) => "worker without power",
        Action::Shutdown(_) => "worker shut down by its kubelet",
        Action::TaintOutOfService(_) => "worker marked as out of service",
        Action::DeclareDead => "dead nodes declared by their ids",
        Action::HandOver(_) => "hand-over requested",
        Action::KillShard(_) => "every copy of a shard killed",
        Action::KillPrimaries(_) => "several primaries killed",
        Action::KillAll => "everything killed",
        Action::Operators(2..) => "two operators at once",
        Action::StartForeignNodes => "process of another cluster at a free address",
        Action::Drift => "object changed by another client",
        Action::Reject(_) => "worker that rejects connections",
        Action::BlockClients => "clients blocked in BLPOP",
        Action::MaxClients(..) => "maxclients used up",
        Action::StopOperator => "operator stopped",
        Action::LeaderExits => "leader exited cleanly",
        Action::Transfer(TransferAction::MoveStorage) => "spec: storage path",
        Action::Transfer(TransferAction::ReplaceKey) => "encryption key replaced",
        Action::Operators(_)
        | Action::StartOperator
        | Action::Transfer(
            TransferAction::ReturnKeys | TransferAction::PlaceJournal(_) | TransferAction::StorageUp(true),
        )
        | Action::Uncordon(_)
        | Action::Capacity(..)
        | Action::Quota(None)
        | Action::Heal(_)
        | Action::Link(LinkAction::Fast(_) | LinkAction::Steady(_) | LinkAction::Rejoin(..))
        | Action::RevealToOperator(_)
        | Action::ApiReachable(true)
        | Action::Boot(_)
        | Action::OneWayPartition(.., false)
        | Action::FollowAdvice(_)
        | Action::CrashOperator(_)
        | Action::StaleSnapshots(..)
        | Action::StalePods(..)
        | Action::RejectSteps(_)
        | Action::RefuseLayouts(_)
        | Action::LoseResponses(_)
        | Action::SlowPasses(_) => return None,
    })
}

// Labels that are counted where the event takes effect. A leading `~` marks a statistic rather than an
// injected fault, and sorts it last in the table.
pub(crate) const OPERATOR_CRASHES: &str = "operator died between two steps";
pub(crate) const STALE_SNAPSHOTS: &str = "pass that saw an old world";
pub(crate) const STALE_PODS: &str = "pass that saw old Pods";
pub(crate) const STEPS_REJECTED: &str = "step refused";
pub(crate) const RESPONSES_LOST: &str = "step done, answer lost";
pub(crate) const SLOW_PASSES: &str = "pass with 100 ms between its steps";
pub(crate) const LAYOUT_REFUSED: &str = "status with a layout refused";
pub(crate) const EVENTS_DURING_REBALANCING: &str = "~ events during a round";
pub(crate) const TAKEOVERS: &str = "~ takeovers without a majority";
pub(crate) const PARTITION_LOSSES: &str = "~ primaries that returned with lost writes";
pub(crate) const ROUNDS: &str = "~ rounds of balancing";
pub(crate) const BACKUPS: &str = "~ backups completed";
pub(crate) const RESTORES: &str = "~ restores and refills loaded";
pub(crate) const REMEDIES: &str = "~ remedies applied";
pub(crate) const LOAD_SAMPLES: &str = "~ looks at the load";
pub(crate) const PASSES: &str = "~ passes of the operator";
pub(crate) const SAMPLED_REPORTS: &str = "~ nodes looked at briefly";
pub(crate) const STEPS: &str = "~ steps executed";
pub(crate) const SECONDS: &str = "~ seconds simulated";
pub(crate) const HAND_OVERS: &str = "~ hand-overs";
pub(crate) const WRITES: &str = "~ writes acknowledged";
pub(crate) const CONFIRMED: &str = "~ writes confirmed by WAITAOF";
pub(crate) const RUNS: &str = "~ runs";
pub(crate) const LOADED_RUNS: &str = "~ runs with full nodes";
