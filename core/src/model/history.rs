//! Observations of earlier passes, kept in memory only.
//!
//! A missing entry usually only delays an action. A replica that is not known to have been in sync is
//! left to Valkey's own election, and a member that has only just become unreachable gets more
//! time. The exceptions are `departed` and `unrecorded_successors`; see `docs/contribute/design/in-sync.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use super::addresses::history::ClientHistory;
use super::backoff::doubled_delay;
use super::fence::{LastContact, LostPrimaries};
use super::full_sync::{CopyHistory, GuardState};
use super::ids::{Moment, NodeId, PodName, PodUid, Shard, WorkerName};
use super::lost_writes::LossHistory;
use super::plan::Outcome;
use super::progress::Progress;
use super::repeats::Repeats;
use super::spec_source::TemplateFallback;
use super::stalls::Stalls;
use super::step::{FailoverBasis, NodeStep, Step, StepKind};

/// How long a forced failover may run without being visible, in milliseconds. A second attempt
/// restarts the election. On 8.0 the replica replies OK and continues the first one.
pub const FORCED_FAILOVER_MS: i64 = 1000;

/// How long a hand-over may run without being visible, in milliseconds.
pub const HAND_OVER_MS: i64 = 5_000;

/// How long a member has to be unreachable before it is given up, in milliseconds. An interruption
/// of ten seconds must not cost a large shard a full sync.
pub const UNREACHABLE_MS: i64 = 12_000;

/// How long clients may use the address of a Pod that is gone, in milliseconds: up to 30 s in
/// CoreDNS as kubeadm installs it (`ttl 30`, `cache 30`), and up to 30 s in a Java client after
/// that.
pub const DNS_CACHE_MS: i64 = 60_000;

/// Earlier observations of one cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ObservationHistory {
    /// Replica → the primary that it was last seen in sync with. Kept while it replicates from the
    /// same one.
    pub synced: BTreeMap<NodeId, SyncRecord>,
    /// Hand-overs and forced failovers that were started recently. A running one is not visible to
    /// the operator.
    pub role_changes: Vec<RoleChange>,
    /// Node → the worker of its process, kept while another node lists it. If a worker is removed
    /// or tainted, its Pods are deleted, and this is the only record of where the process ran.
    pub worker_of_node: BTreeMap<NodeId, WorkerName>,
    /// Replica with an older minor version than its primary → since when the two are not in sync.
    pub version_behind_primary_since: BTreeMap<NodeId, Moment>,
    /// Pod → since when its node is unreachable.
    pub unreachable_since: BTreeMap<PodUid, Moment>,
    /// Pod → since when its node loads the data of its primary. The node may be unreachable in that
    /// time.
    pub loading: BTreeMap<PodUid, Moment>,
    /// Pod → since when its node lists other nodes and reports the cluster as down.
    pub cluster_down_since: BTreeMap<PodUid, Moment>,
    /// Pods whose nodes reply slowly while most others do not.
    pub slow: BTreeSet<PodUid>,
    /// Pods whose hosts have stopped acknowledging the operator's packets. The kernel of a busy
    /// node still does, so their workers are lost or cut off, at least from the operator.
    pub unacknowledged: BTreeSet<PodUid>,
    /// Pod → what its monitor read last, while that has no connection.
    pub last_contacts: BTreeMap<PodUid, LastContact>,
    /// The primaries on lost workers.
    pub lost_primaries: LostPrimaries,
    /// With `Safe`: primary → since when a majority of the slot owners may have lost it, counting those that do
    /// not respond.
    pub contested_since: BTreeMap<NodeId, Moment>,
    /// With `Safe`: primary → since when at least half of the slot owners are known to have lost it.
    pub outnumbered_since: BTreeMap<NodeId, Moment>,
    /// Shard → when its recorded primary was last missing, and no other node had its slots yet.
    pub unserved_at: BTreeMap<Shard, Moment>,
    /// Shard → the replica that this process told to take over, until the in-sync set shows the outcome, or
    /// another node does if there is no set. After a crash, `Fast` does not record it beforehand.
    pub unrecorded_successors: BTreeMap<Shard, NodeId>,
    /// Worker → when a Pod on it was last unresponsive, if that was recently.
    pub unresponsive_workers: BTreeMap<WorkerName, Moment>,
    /// The highest config epoch when a primary was last lost, until all former primaries reply or are
    /// gone.
    pub epoch_before_loss: Option<u64>,
    /// Whether an atomic slot migration may have been running at that loss.
    pub was_migrating_at_loss: bool,
    /// When an atomic slot migration was last started, or seen running.
    pub migrating_at: Option<Moment>,
    /// Nodes that may have accepted writes unseen, and the writes that they returned with.
    pub losses: LossHistory,
    /// Pods whose nodes refuse writes because their memory is full.
    pub full: BTreeSet<PodUid>,
    /// Since when slots are listed for a node that does not reply.
    pub primary_missing_since: Option<Moment>,
    /// Since when slots have no owner although all nodes reply.
    pub slots_unowned_since: Option<Moment>,
    /// Whether the plans get anywhere.
    pub progress: Progress,
    /// Changes that keep being undone.
    pub repeats: Repeats,
    /// Workers that the scheduler did not give to a member that was to move there.
    pub refused_workers: BTreeMap<WorkerName, RefusedWorker>,
    /// When a prestarted Pod was last refused, unschedulable, or ending before it was in service.
    pub prestart_given_up: Option<Moment>,
    /// The latest series of refusals of a member's Pod by a quota.
    pub quota_refusals: Option<QuotaRefusals>,
    /// Whether repairs use the previous Pod template.
    pub template_fallback: TemplateFallback,
    /// Pod name → when a Pod last had it. Clients may still have its address in a DNS cache.
    pub pod_names: BTreeMap<PodName, Moment>,
    /// Failed and measured syncs, deposed primaries, and replicas that lack writes.
    pub copies: CopyHistory,
    /// Addresses, and the connections of clients.
    pub clients: ClientHistory,
    /// Key-by-key migrations that keep failing.
    pub stalls: Stalls,
    /// Pod → the guard of its forks, running or recently ended.
    pub guards: BTreeMap<PodUid, GuardState>,
    /// Nodes that were on a worker when it was lost, until they are known to have ended.
    pub departed: BTreeMap<NodeId, DepartedNode>,
}

/// A node on a lost worker. It may still run when the worker returns, although its Pod is deleted
/// and no other node lists it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DepartedNode {
    /// Its address.
    pub ip: IpAddr,
    /// Its worker.
    pub worker: WorkerName,
    /// When its worker was seen to be back.
    pub worker_back_at: Option<Moment>,
}

/// A worker that the scheduler did not give to a member that was to move there, because something
/// else needs its room.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RefusedWorker {
    /// Creation time of the last Pod that was to run there.
    pub since: Moment,
    /// How many such Pods there were in a row, at least 1.
    pub times: u32,
}

impl RefusedWorker {
    /// How long the worker is not tried again after the first refusal, in milliseconds. The time
    /// doubles with each further one: an attempt costs a Pod that starts and ends.
    const FIRST_MS: i64 = 600_000;
    /// The longest such time, in milliseconds: 640 minutes, from the seventh refusal on.
    const LONGEST_MS: i64 = 64 * Self::FIRST_MS;
    /// How long no other worker is tried after the first refusal, in milliseconds.
    const CLUSTER_PAUSE_MS: i64 = 60_000;

    fn pause_ms(&self) -> i64 {
        doubled_delay(Self::FIRST_MS, self.times.saturating_sub(1), Self::LONGEST_MS)
    }

    /// Whether the refusal still counts. It does for as long again as the worker is avoided, so
    /// that the next refusal is recognised as a further one.
    pub fn is_remembered(&self, now: Moment) -> bool {
        now < self.since.plus_ms(2 * self.pause_ms())
    }
}

/// A hand-over or forced failover that was started.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RoleChange {
    /// Time of the last attempt.
    pub at: Moment,
    /// Time of the first attempt.
    pub since: Moment,
    /// The shard that changes its primary.
    pub shard: Shard,
    /// The replica that becomes primary.
    pub new_primary: NodeId,
    /// The dead primary that a forced failover replaces; `None` for a hand-over.
    pub dead: Option<NodeId>,
}

/// The last observation of a replica in sync.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SyncRecord {
    /// The primary that it was in sync with.
    pub primary: NodeId,
    /// Its replication offset at that time, in bytes.
    pub offset: u64,
}

/// A series of refusals of new Pods by a `ResourceQuota`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct QuotaRefusals {
    /// The first refusal.
    pub first: Moment,
    /// The latest refusal.
    pub last: Moment,
}

impl QuotaRefusals {
    /// A refusal after a gap of this many milliseconds begins a new series. A refused Pod is
    /// requested again at least every 30 s.
    const GAP_MS: i64 = 120_000;
}

impl ObservationHistory {
    /// Records whether the API server has refused the Pod of a member.
    fn record_creation(&mut self, outcome: &Outcome, now: Moment) {
        self.template_fallback.was_rejected = matches!(outcome, Outcome::Failed(_));
        match outcome {
            Outcome::Done => self.quota_refusals = None,
            Outcome::Failed(error) if error.contains(super::plan::EXCEEDED_QUOTA) => {
                let series = self.quota_refusals.filter(|s| now.since(s.last) < QuotaRefusals::GAP_MS);
                self.quota_refusals =
                    Some(QuotaRefusals { first: series.map_or(now, |s| s.first), last: now });
            }
            Outcome::Failed(_) | Outcome::Stale(_) => {}
        }
    }

    /// Records the outcome of a step.
    ///
    /// A failed hand-over counts as started, because it may run although its reply was lost. A
    /// hand-over of another shard at the same time would take votes from it, and both could fail.
    pub fn record_outcome(&mut self, step: &Step, outcome: &Outcome, now: Moment) {
        if step.is_prestart() && matches!(outcome, Outcome::Failed(_)) {
            self.prestart_given_up = Some(now);
        }
        if let (Some(worker), Outcome::Failed(_)) = (step.move_target(), outcome) {
            self.record_refusal(worker, now);
        }
        if step.kind() == StepKind::CreatePod && !step.creates_optional_pod() {
            self.record_creation(outcome, now);
        }
        if let Step::Node(NodeStep::ForceFailover { on, by, .. }) = step {
            let may_lead = match by {
                FailoverBasis::WithoutVotes(_) => !matches!(outcome, Outcome::Stale(_)),
                FailoverBasis::WithoutMajority(_) => *outcome == Outcome::Done,
                _ => false,
            };
            if may_lead {
                self.unrecorded_successors.insert(on.shard, on.node.clone());
            }
        }
        self.stalls.record(step, outcome, now);
        let begun = match outcome {
            Outcome::Done => true,
            Outcome::Failed(_) => matches!(step, Step::Node(NodeStep::HandOver { .. })),
            Outcome::Stale(_) => false,
        };
        if begun {
            self.record_success(step, now);
        }
    }

    /// Records a step whose success becomes visible only later.
    pub fn record_success(&mut self, step: &Step, now: Moment) {
        if let Step::Node(
            NodeStep::ReassignLostSlots { on, .. }
            | NodeStep::ForceFailover { on, by: FailoverBasis::WithoutData(_), .. },
        ) = step
        {
            // The whole shard is reported as lost, which a report of its last writes would hide.
            let members = self.losses.absent.values_mut().filter(|absence| absence.shard == on.shard);
            members.for_each(|absence| absence.is_compared = true);
        }
        let (on, dead) = match step {
            Step::Node(NodeStep::ForceFailover { on, dead, .. }) => (on, Some(dead.clone())),
            Step::Node(NodeStep::HandOver { on, from }) => {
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

    /// Returns the dead primaries whose failover was forced so recently that its election may still
    /// run.
    pub fn just_forced(&self, now: Moment) -> impl Iterator<Item = &NodeId> {
        let recent = self.role_changes.iter().filter(move |c| now < c.at.plus_ms(FORCED_FAILOVER_MS));
        recent.filter_map(|c| c.dead.as_ref())
    }

    /// Records that the scheduler did not give this worker to a Pod that was created for it at this
    /// time.
    pub fn record_refusal(&mut self, worker: &WorkerName, created: Moment) {
        let first = RefusedWorker { since: created, times: 1 };
        let known = self.refused_workers.entry(worker.clone()).or_insert(first);
        if created > known.since {
            *known = RefusedWorker { since: created, times: known.times.saturating_add(1) };
        }
    }

    /// Whether members should not move to this worker now, because the scheduler refused it.
    pub fn is_refused(&self, worker: &WorkerName, now: Moment) -> bool {
        self.refused_workers.get(worker).is_some_and(|r| now < r.since.plus_ms(r.pause_ms()))
    }

    /// Whether no member should move now, because the scheduler has refused a move. The pause
    /// doubles with each refusal that is remembered, of whichever worker.
    pub fn rests_after_refusal(&self, now: Moment) -> bool {
        let refusals = self.refused_workers.values();
        let further = refusals.clone().map(|refused| refused.times).sum::<u32>().saturating_sub(1);
        let pause = doubled_delay(RefusedWorker::CLUSTER_PAUSE_MS, further, RefusedWorker::LONGEST_MS);
        refusals.map(|refused| refused.since).max().is_some_and(|last| now < last.plus_ms(pause))
    }

    /// Returns when a failover was last forced for this dead primary.
    pub fn last_forced_at(&self, dead: &NodeId) -> Option<Moment> {
        self.change_for(dead).map(|c| c.at)
    }

    /// Returns when the first of the repeated failovers was forced for this dead primary.
    pub fn forced_since(&self, dead: &NodeId) -> Option<Moment> {
        self.change_for(dead).map(|c| c.since)
    }

    fn change_for(&self, dead: &NodeId) -> Option<&RoleChange> {
        self.role_changes.iter().find(|c| c.dead.as_ref() == Some(dead))
    }

    /// Returns the hand-overs that may still be running. The reports of the nodes lag behind, and a
    /// second hand-over in the same election would take votes from the first, so that both could
    /// fail.
    pub fn handing_over(&self, now: Moment) -> impl Iterator<Item = &RoleChange> {
        self.role_changes.iter().filter(move |c| c.dead.is_none() && now < c.at.plus_ms(HAND_OVER_MS))
    }

    /// Returns the replication offset at which the replica was last seen in sync with this primary;
    /// `None` if it never was.
    pub fn synced_with(&self, replica: &NodeId, primary: &NodeId) -> Option<u64> {
        self.synced.get(replica).filter(|s| s.primary == *primary).map(|s| s.offset)
    }

    /// Whether clients may still have an address for this Pod name in a DNS cache.
    pub fn is_cached(&self, name: &PodName, now: Moment) -> bool {
        self.pod_names.get(name).is_some_and(|last| now.since(*last) < DNS_CACHE_MS)
    }

    /// Returns for how many milliseconds the node of this Pod has been unreachable.
    pub fn silent_for_ms(&self, uid: &PodUid, now: Moment) -> i64 {
        self.unreachable_since.get(uid).map_or(0, |since| now.since(*since))
    }
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use super::*;
    use crate::model::{PodName, Target};

    #[test]
    fn a_hand_over_whose_answer_was_lost_may_be_under_way() {
        let target = |n: &str| Target {
            pod: PodName::new(n),
            uid: PodUid::new(n),
            shard: Shard(1),
            node: NodeId::new(n),
            ip: IpAddr::from([10, 0, 0, 1]),
        };
        let step = Step::Node(NodeStep::HandOver { on: target("a"), from: target("b") });
        let after = |outcome: Outcome| {
            let mut past = ObservationHistory::default();
            past.record_outcome(&step, &outcome, Moment(0));
            past.handing_over(Moment(100)).count()
        };
        assert_eq!(after(Outcome::Done), 1);
        assert_eq!(after(Outcome::Failed("no answer in time".to_owned())), 1);
        assert_eq!(after(Outcome::Stale("it does not lead any more".to_owned())), 0);
    }

    #[test]
    fn a_worker_that_refuses_is_tried_ever_more_rarely() {
        const MINUTE: i64 = 60_000;
        let (worker, mut past) = (WorkerName::new("w"), ObservationHistory::default());
        let mut tried = Vec::new();
        for minute in 0..3 * 24 * 60 {
            let now = Moment(minute * MINUTE);
            past.refused_workers.retain(|_, refused| refused.is_remembered(now));
            if !past.is_refused(&worker, now) {
                tried.push(minute);
                past.record_refusal(&worker, now);
            }
            past.record_refusal(&worker, Moment(tried.last().unwrap() * MINUTE));
        }
        assert_eq!(tried, [0, 10, 30, 70, 150, 310, 630, 1270, 1910, 2550, 3190, 3830]);
    }
}
