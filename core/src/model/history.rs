//! Observations from earlier reconciliations, kept in memory only. The planner sees them as of the previous pass.
//!
//! Except for [`SafetyRecords`], losing this history only delays an action. For example, a replica that is not known
//! to have been in sync is left to Valkey's own election, and an unreachable member's timeout starts over.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use super::addresses::history::ClientHistory;
use super::backoff::{Attempts, Backoff};
use super::copy_comparison::ComparisonHistory;
use super::failure::FailureKind;
use super::full_sync::CopyHistory;
use super::ids::{Moment, NodeId, PodName, PodUid, Shard, WorkerName};
use super::incidents::Incidents;
use super::lag::LagHistory;
use super::lost_writes::LossHistory;
use super::memory_pressure::history::MemoryHistory;
use super::outages::Outages;
use super::ping_interval::PingHistory;
use super::plan::Outcome;
use super::progress::Progress;
use super::repeats::Repeats;
use super::since::SinceMap;
use super::spec_source::TemplateFallback;
use super::stalls::Stalls;
use super::step::{FailoverBasis, NodeStep, Step, StepKind};
use super::worker::NodeLocation;

/// How long a forced failover may take to become visible. A second attempt would restart the election, except on 8.0,
/// where the replica replies OK and continues the first attempt.
pub const FORCED_FAILOVER: Duration = Duration::from_secs(1);

/// How long a planned failover may take to become visible.
pub const HAND_OVER: Duration = Duration::from_secs(5);

/// How long until an unreachable member is given up. A ten-second outage must not force a large shard into a full sync.
pub const UNREACHABLE: Duration = Duration::from_secs(12);

/// How long DNS caches may keep a deleted Pod's address: up to 30 s in CoreDNS with kubeadm's defaults (`ttl 30`,
/// `cache 30`), plus up to 30 s in a Java client.
pub const DNS_CACHE: Duration = Duration::from_mins(1);

/// Delays moves to a worker whose capacity other workloads need, because every attempt starts and stops a Pod. The
/// longest delay is reached at the seventh failure.
const WORKER_BACKOFF: Backoff =
    Backoff { threshold: 1, initial: Duration::from_mins(10), max: Duration::from_mins(640) };

/// A failed move also delays all of the cluster's moves, whatever the worker.
const MOVE_BACKOFF: Backoff = Backoff { initial: Duration::from_mins(1), ..WORKER_BACKOFF };

/// Earlier observations of one cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ObservationHistory {
    /// The primary that each replica was last seen in sync with. Kept until the replica switches
    /// primaries.
    pub synced: BTreeMap<NodeId, SyncRecord>,
    /// Recently started planned and forced failovers. The operator cannot observe them while they are
    /// in progress.
    pub role_changes: Vec<RoleChange>,
    /// Each node's worker, kept while any peer lists the node. Removing or tainting a worker deletes
    /// its Pods, which leaves this as the only record of where the node ran.
    pub node_workers: BTreeMap<NodeId, WorkerName>,
    /// For replicas on an older minor version than their primary, when they were first seen out of
    /// sync.
    pub version_behind_primary_since: SinceMap<NodeId>,
    /// When each Pod's node became unreachable.
    pub unreachable_since: SinceMap<PodUid>,
    /// When each Pod's node started loading its primary's data. It may be unreachable while loading.
    pub loading: SinceMap<PodUid>,
    /// When each Pod's node started reporting the cluster as down. Nodes without peers are excluded.
    pub cluster_down_since: SinceMap<PodUid>,
    /// When each primary's worker was lost. A worker is lost once no responsive node can reach it, and the operator or
    /// Kubernetes has lost contact with it too.
    pub lost_primaries: SinceMap<NodeId>,
    /// Unreachable primaries that went on replicating after this process had lost contact. Another operator process may
    /// have reset their fences since.
    pub outlived_contact: BTreeSet<PodUid>,
    /// In `Safe` failover mode: since when each primary may have been cut off from a majority of the slot owners.
    /// Unresponsive owners are assumed to have lost contact with it.
    pub maybe_outnumbered_since: SinceMap<NodeId>,
    /// In `Safe` failover mode: when each primary was confirmed to have lost contact with at least half of the slot
    /// owners.
    pub outnumbered_since: SinceMap<NodeId>,
    /// When each shard was last seen with its recorded primary missing and no other node serving its
    /// slots.
    pub unserved_at: BTreeMap<Shard, Moment>,
    /// Workers that were cut off, or on which a replica or the journal Pod could not keep up.
    pub unreliable_workers: BTreeMap<WorkerName, Incidents>,
    /// How far replicas and the journal Pod are behind their primaries.
    pub lag: LagHistory,
    /// The cluster's highest config epoch at the time of the most recent loss of a primary. Kept until all former
    /// primaries respond or are gone.
    pub epoch_before_loss: Option<u64>,
    /// Whether an atomic slot migration may have been running when that primary was lost.
    pub was_migrating_at_loss: bool,
    /// When an atomic slot migration was last started, or seen running.
    pub migrating_at: Option<Moment>,
    /// Nodes that may have accepted writes while unreachable, and the lost writes found when they
    /// returned.
    pub losses: LossHistory,
    /// Pods whose nodes reject writes because their memory is full.
    pub out_of_memory: BTreeSet<PodUid>,
    /// Memory pressure, its remedies, and evicted clients.
    pub memory: MemoryHistory,
    /// When and why each shard last lacked a primary.
    pub outages: Outages,
    /// When slots were first seen assigned to an unresponsive node.
    pub primary_missing_since: Option<Moment>,
    /// When slots were first seen without an owner even though all nodes respond.
    pub slots_unowned_since: Option<Moment>,
    /// Tracks whether reconciliation is making progress.
    pub progress: Progress,
    /// Whether the short ping interval is needed, and since when it has been in effect.
    pub pings: PingHistory,
    /// Steps whose effect keeps being reverted.
    pub repeats: Repeats,
    /// Workers that a member could not move to because its Pod was not scheduled there. An attempt's time is its
    /// Pod's creation time.
    pub refused_workers: BTreeMap<WorkerName, Attempts>,
    /// When a prestarted Pod was last rejected, unschedulable, or terminated before entering service.
    pub prestart_failed_at: Option<Moment>,
    /// The latest series of quota rejections for member Pods.
    pub quota_refusals: Option<QuotaRefusals>,
    /// Whether repairs use the previous Pod template.
    pub template_fallback: TemplateFallback,
    /// When each Pod name was last in use. Clients may still have its address in a DNS cache.
    pub pod_names: BTreeMap<PodName, Moment>,
    /// Failed and measured syncs, deposed primaries, and replicas that lack writes.
    pub copies: CopyHistory,
    /// The results of comparing replicas with their primaries.
    pub comparisons: ComparisonHistory,
    /// Announced addresses and client connections.
    pub clients: ClientHistory,
    /// Key-by-key migrations that keep failing.
    pub stalls: Stalls,
    /// The records whose loss affects safety.
    pub safety: SafetyRecords,
}

/// What only this process knows about nodes that may accept writes. Without it, the operator may overlook such
/// a node until it responds again.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SafetyRecords {
    /// The replica that this process told to take over each shard. In `Fast` failover mode, the status does not
    /// name a crashed primary's successor in advance, so this is the only record. Kept until the shard's in-sync
    /// set shows the failover's outcome or, if there is no set, until another node reports that outcome.
    pub unrecorded_successors: BTreeMap<Shard, NodeId>,
    /// Nodes whose worker was lost, kept until they are known to have exited.
    pub departed: BTreeMap<NodeId, DepartedNode>,
}

/// A node on a lost worker. It may still be running when the worker returns, even though its Pod is
/// deleted and no peer lists it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DepartedNode {
    /// The node's Pod IP.
    pub ip: IpAddr,
    /// The lost worker.
    pub worker: WorkerName,
    /// When the worker was seen again.
    pub worker_back_at: Option<Moment>,
}

/// A planned or forced failover that was started.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RoleChange {
    /// Time of the last attempt.
    pub at: Moment,
    /// Time of the first attempt.
    pub since: Moment,
    /// The shard that is failing over.
    pub shard: Shard,
    /// The replica that becomes primary.
    pub new_primary: NodeId,
    /// The dead primary that a forced failover replaces; `None` for a planned failover.
    pub dead: Option<NodeId>,
}

/// The last observation of a replica in sync.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SyncRecord {
    /// The primary that the replica was in sync with.
    pub primary: NodeId,
    /// The replica's replication offset at that time, in bytes.
    pub offset: u64,
    /// Since when the replica has been seen in sync without interruption.
    pub since: Moment,
}

/// A series of Pod creations rejected by a `ResourceQuota`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct QuotaRefusals {
    /// The first rejection.
    pub first: Moment,
    /// The latest rejection.
    pub last: Moment,
}

impl QuotaRefusals {
    /// A rejection after a gap of this length starts a new series. Pod creation is retried
    /// at least every 30 s.
    const SERIES_GAP: Duration = Duration::from_mins(2);

    /// Whether a Pod is still being rejected.
    pub fn is_ongoing(&self, now: Moment) -> bool {
        now.duration_since(self.last) < Self::SERIES_GAP
    }
}

impl ObservationHistory {
    /// Returns a node's worker, as this process has observed it or as the status has `recorded` it.
    pub fn worker_of<'a>(
        &'a self,
        id: &NodeId,
        recorded: &'a BTreeMap<NodeId, NodeLocation>,
    ) -> Option<&'a WorkerName> {
        self.node_workers.get(id).or_else(|| Some(&recorded.get(id)?.worker))
    }

    /// Records whether the API server rejected the creation of a member Pod, and tracks quota rejections.
    fn record_creation(&mut self, outcome: &Outcome, now: Moment) {
        self.template_fallback.was_rejected = matches!(outcome, Outcome::Failed(_));
        match outcome {
            Outcome::Done => self.quota_refusals = None,
            Outcome::Failed(error) if error.kind == FailureKind::QuotaExceeded => {
                let series = self.quota_refusals.filter(|s| s.is_ongoing(now));
                self.quota_refusals =
                    Some(QuotaRefusals { first: series.map_or(now, |s| s.first), last: now });
            }
            Outcome::Failed(_) | Outcome::Stale(_) | Outcome::CopiesDiffer(_) => {}
        }
    }

    /// Records the outcome of a step.
    ///
    /// A planned failover counts as started even if the step failed, because only the reply may have
    /// been lost. A concurrent failover in another shard would compete for votes, and both could fail.
    pub fn record_outcome(&mut self, step: &Step, outcome: &Outcome, now: Moment) {
        if step.is_prestart() && matches!(outcome, Outcome::Failed(_)) {
            self.prestart_failed_at = Some(now);
        }
        if let (Some(worker), Outcome::Failed(_)) = (step.move_target(), outcome) {
            self.record_failed_move(worker, now);
        }
        if step.kind() == StepKind::CreatePod && !step.creates_optional_pod() {
            self.record_creation(outcome, now);
        }
        if let Step::Node(NodeStep::ForceFailover { on, by, .. }) = step {
            let may_be_promoted = match by {
                FailoverBasis::WithoutVotes(_) => !matches!(outcome, Outcome::Stale(_)),
                FailoverBasis::WithoutMajority(_) => *outcome == Outcome::Done,
                _ => false,
            };
            if may_be_promoted {
                self.safety.unrecorded_successors.insert(on.shard, on.node.clone());
            }
        }
        self.stalls.record(step, outcome, now);
        self.comparisons.record(step, outcome, now);
        let has_started = match outcome {
            Outcome::Done => true,
            Outcome::Failed(_) => matches!(step, Step::Node(NodeStep::HandOver { .. })),
            Outcome::Stale(_) | Outcome::CopiesDiffer(_) => false,
        };
        if has_started {
            self.record_success(step, now);
        }
    }

    /// Records a step that succeeded or may have, because later observations do not show its effect right away.
    pub fn record_success(&mut self, step: &Step, now: Moment) {
        if let Step::Node(
            NodeStep::ReassignLostSlots { on, .. }
            | NodeStep::ForceFailover { on, by: FailoverBasis::WithoutData(_), .. },
        ) = step
        {
            // All of the shard's data is reported as lost. Mark its absent members as already compared, so that a
            // member that returns does not cause a second, misleading report of a few lost writes.
            let members = self.losses.absent.values_mut().filter(|absence| absence.shard == on.shard);
            members.for_each(|absence| absence.is_compared = true);
        }
        let (on, dead) = match step {
            Step::Node(NodeStep::ForceFailover { on, dead, .. }) => (on, Some(dead.clone())),
            Step::Node(NodeStep::HandOver { on, from, .. }) => {
                self.clients.activity.remove(&from.node);
                (on, None)
            }
            Step::Node(NodeStep::AcceptStale { on }) => {
                self.copies.behind.remove(&on.node);
                return;
            }
            Step::Node(NodeStep::MigrateSlots { .. }) => {
                self.migrating_at = Some(now);
                return;
            }
            Step::Node(NodeStep::CloseClients { on, .. }) => {
                self.clients.closed_at.insert(on.node.clone(), now);
                return;
            }
            _ => return,
        };
        let since = dead.as_ref().and_then(|id| self.forced_since(id)).unwrap_or(now);
        self.role_changes.retain(|c| c.shard != on.shard || c.dead.is_some() != dead.is_some());
        self.role_changes.push(RoleChange {
            at: now,
            since,
            shard: on.shard,
            new_primary: on.node.clone(),
            dead,
        });
    }

    /// Returns the dead primaries whose forced failover is so recent that the election may still be
    /// running.
    pub fn recently_forced(&self, now: Moment) -> impl Iterator<Item = &NodeId> {
        let recent = self.role_changes.iter().filter(move |c| now < c.at + FORCED_FAILOVER);
        recent.filter_map(|c| c.dead.as_ref())
    }

    /// Records that a Pod intended for `worker` and created at `created` was not scheduled there.
    pub fn record_failed_move(&mut self, worker: &WorkerName, created: Moment) {
        let attempts = self.refused_workers.entry(worker.clone()).or_default();
        if attempts.count == 0 || created > attempts.last {
            attempts.record(created);
        }
    }

    /// Forgets failed moves after twice their backoff. Until then, the next failure counts as consecutive.
    pub fn forget_failed_moves(&mut self, now: Moment) {
        self.refused_workers
            .retain(|_, attempts| now < attempts.last + 2 * WORKER_BACKOFF.delay(attempts.count));
    }

    /// Whether moves to this worker are in backoff after a scheduling failure.
    pub fn is_worker_in_backoff(&self, worker: &WorkerName, now: Moment) -> bool {
        self.refused_workers
            .get(worker)
            .is_some_and(|attempts| attempts.remaining_delay(WORKER_BACKOFF, now).is_some())
    }

    /// Whether all moves are in backoff after a scheduling failure. The backoff doubles with each
    /// recorded failure on any worker.
    pub fn is_in_move_backoff(&self, now: Moment) -> bool {
        let add = |a: Attempts, b: Attempts| Attempts { count: a.count + b.count, last: a.last.max(b.last) };
        let all = self.refused_workers.values().copied().fold(Attempts::default(), add);
        all.remaining_delay(MOVE_BACKOFF, now).is_some()
    }

    /// Returns when a failover was last forced for this dead primary.
    pub fn last_forced_at(&self, dead: &NodeId) -> Option<Moment> {
        self.forced_failover_for(dead).map(|c| c.at)
    }

    /// Returns when a failover was first forced for this dead primary.
    pub fn forced_since(&self, dead: &NodeId) -> Option<Moment> {
        self.forced_failover_for(dead).map(|c| c.since)
    }

    fn forced_failover_for(&self, dead: &NodeId) -> Option<&RoleChange> {
        self.role_changes.iter().find(|c| c.dead.as_ref() == Some(dead))
    }

    /// Returns the planned failovers that may still be in progress. Node reports lag behind, and a
    /// second failover in the same election would compete for votes, so both could fail.
    pub fn recent_planned_failovers(&self, now: Moment) -> impl Iterator<Item = &RoleChange> {
        self.role_changes.iter().filter(move |c| c.dead.is_none() && now < c.at + HAND_OVER)
    }

    /// Returns the replication offset at which the replica was last seen in sync with this primary;
    /// `None` if it never was.
    pub fn synced_with(&self, replica: &NodeId, primary: &NodeId) -> Option<u64> {
        self.synced.get(replica).filter(|s| s.primary == *primary).map(|s| s.offset)
    }

    /// Whether clients may still have an address for this Pod name in a DNS cache.
    pub fn may_be_in_dns_cache(&self, name: &PodName, now: Moment) -> bool {
        self.pod_names.get(name).is_some_and(|last| now.duration_since(*last) < DNS_CACHE)
    }

    /// Returns how long this Pod's node has been unreachable.
    pub fn unreachable_for(&self, uid: &PodUid, now: Moment) -> Duration {
        self.unreachable_since.elapsed(uid, now).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use super::*;
    use crate::model::{PodName, Target};

    #[test]
    fn failover_with_lost_reply_counts_as_started() {
        let target = |n: &str| Target {
            pod: PodName::new(n),
            uid: PodUid::new(n),
            shard: Shard(1),
            node: NodeId::new(n),
            ip: IpAddr::from([10, 0, 0, 1]),
        };
        let step = Step::Node(NodeStep::HandOver { on: target("a"), from: target("b"), detach: Vec::new() });
        let failovers_after = |outcome: Outcome| {
            let mut observations = ObservationHistory::default();
            observations.record_outcome(&step, &outcome, Moment(0));
            observations.recent_planned_failovers(Moment(100)).count()
        };
        assert_eq!(failovers_after(Outcome::Done), 1);
        assert_eq!(failovers_after(Outcome::Failed("no answer in time".into())), 1);
        assert_eq!(failovers_after(Outcome::Stale("it does not lead any more".to_owned())), 0);
    }

    #[test]
    fn unschedulable_worker_backs_off_exponentially() {
        const MINUTE: i64 = 60_000;
        let (worker, mut observations) = (WorkerName::new("w"), ObservationHistory::default());
        let mut attempt_minutes = Vec::new();
        for minute in 0..3 * 24 * 60 {
            let now = Moment(minute * MINUTE);
            observations.forget_failed_moves(now);
            if !observations.is_worker_in_backoff(&worker, now) {
                attempt_minutes.push(minute);
                observations.record_failed_move(&worker, now);
            }
            observations.record_failed_move(&worker, Moment(attempt_minutes.last().unwrap() * MINUTE));
        }
        assert_eq!(attempt_minutes, [0, 10, 30, 70, 150, 310, 630, 1270, 1910, 2550, 3190, 3830]);
    }
}
