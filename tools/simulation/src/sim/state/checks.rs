//! State that the invariant checks keep between ticks.

use std::collections::{BTreeMap, BTreeSet};

use valkey_cluster_operator::model::lost_writes::StreamPosition;
use valkey_cluster_operator::model::{BlockReason, NodeId, PodUid, Reason, Shard, Slots};

use crate::sim::state::guarantees::Guarantees;
use crate::sim::state::links::LinkChecks;

/// The combined state of all checks.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct CheckState {
    /// The first violation and its tick.
    pub first_violation: Option<(i64, String)>,
    /// Slots whose dead owner the other nodes have forgotten, so that no node lists them until they are
    /// assigned again.
    pub abandoned_slots: Slots,
    /// Slots that an administrator has unassigned and that have no new owner yet.
    pub manually_unassigned: Slots,
    /// Whether the operator may drop all keys: the shard count or Pod template has changed, and since then
    /// the keys have not been purged, nor has the spec been met.
    pub may_purge_keys: bool,
    /// Whether the rolling update that triggered the purge is still in progress.
    pub is_replacing_purged_pods: bool,
    /// The nodes of other Valkey clusters.
    pub foreign_nodes: BTreeSet<NodeId>,
    /// The Pods that the operator has deleted.
    deleted_pods: BTreeSet<PodUid>,
    /// When two nodes started claiming the same slot.
    pub overlap_since: Option<i64>,
    /// When something last made the operator's earlier decisions outdated, such as a stale read or a killed
    /// process. Several checks exempt decisions from before this tick, or restart their timers at it.
    pub invalidated_at: i64,
    /// The number of planned failovers that succeeded, and the number that failed after pausing writes.
    pub hand_overs: (usize, usize),
    /// Since when a node has had the low node timeout that is only meant for formation. This is tolerated
    /// briefly, because a pass with a stale snapshot can set it, and the next pass corrects it.
    pub low_timeout_since: Option<i64>,
    /// When a key-by-key migration started on the slot that has a key too large to move.
    pub half_migrated_since: Option<i64>,
    /// Operations that must not run at the same time.
    pub operations: PlannedOperations,
    /// Problems that the status does not mention.
    pub unreported: Unreported,
    /// When a fault was last active. Planned operations do not count.
    pub last_fault_at: i64,
    /// When the cluster was last paused.
    pub paused_at: i64,
    /// The evicted members, and when they were evicted.
    pub evicted: BTreeMap<PodUid, i64>,
    /// The stale copies that the operator has had time to detect.
    pub stale: BTreeMap<NodeId, StaleCopyState>,
    pub rounds: RebalancingTicks,
    pub partitions: Partitions,
    pub guarantees: Guarantees,
    pub links: LinkChecks,
}

/// State for the network partition checks.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Partitions {
    /// The last write that each primary acknowledged while partitioned.
    pub writes: BTreeMap<NodeId, PartitionedWrite>,
    /// The tick from which each replaced primary must reject writes.
    pub must_refuse_from: BTreeMap<NodeId, i64>,
    /// The slots that may have two writers because a primary was replaced without a fence, until that partition
    /// has healed.
    pub unfenced_slots: Slots,
    /// The unreachable nodes that the operator treats as dead, as the spec allows.
    pub presumed_dead: BTreeSet<NodeId>,
    /// When each replica last had a dead primary, or a `Safe` fence that would reject writes. If promoted, it
    /// may reject writes for a short time after that.
    pub fenced_as_replica_at: BTreeMap<NodeId, i64>,
    /// For each primary with a tripped fence, the number of ticks during which an operator could have reset
    /// the fence but did not.
    pub resettable_for: BTreeMap<NodeId, i64>,
    /// When a server last exited because its grace period had expired.
    pub grace_expired_at: i64,
    /// When two nodes started accepting writes for the same slot.
    pub overlap_since: Option<i64>,
    /// When a fault last kept the leader from observing or acting.
    pub impaired_at: i64,
    /// When the network last had a fault, or a node was blocked.
    pub disturbed_at: i64,
    /// When the leader was last separated from a worker.
    pub leader_separated_at: Option<i64>,
    /// When an operator process last exited.
    pub restarted_at: i64,
}

/// A write that a primary acknowledged while partitioned.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct PartitionedWrite {
    pub slot: u16,
    /// The write's position in the replication stream.
    pub position: StreamPosition,
    pub at: i64,
    /// When the write was lost: the tick at which the primary rejoined, if the slot's new owner lacked the
    /// write.
    pub lost_at: Option<i64>,
    /// Whether a leader could query the primary since then, or a node that lists it.
    pub was_visible: bool,
}

/// Timestamps for the rebalancing checks, in ticks.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct RebalancingTicks {
    /// When the latest rebalancing round began, by storing its target slot layout in the status.
    pub last_start: Option<i64>,
    /// When the status last recorded that the slots match the target layout.
    pub reached_at: i64,
    /// The last time an event could have made the cluster unready.
    pub disturbed_at: i64,
    /// When the operator was last kept from observing or acting.
    pub impaired_at: i64,
    /// When any event last occurred, or a pass had work.
    pub busy_at: i64,
}

/// The state of a known stale copy.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum StaleCopyState {
    /// The operator has had time to detect the stale copy.
    Known,
    /// The stale copy became the primary at this tick.
    PrimarySince(i64),
    /// The stale copy is the primary, and the operator has accepted the loss.
    Accepted,
}

impl CheckState {
    pub(crate) fn record_violation(&mut self, now: i64, why: String) {
        self.first_violation.get_or_insert((now, why));
    }

    pub(crate) fn record_foreign_node(&mut self, id: NodeId) {
        self.foreign_nodes.insert(id);
    }

    pub(crate) fn record_operator_deletion(&mut self, uid: PodUid) {
        self.deleted_pods.insert(uid);
    }

    pub(crate) fn count_hand_over(&mut self, succeeded: bool) {
        if succeeded {
            self.hand_overs.0 += 1;
        } else {
            self.hand_overs.1 += 1;
        }
    }

    pub(crate) fn deleted_by_operator(&self, uid: &PodUid) -> bool {
        self.deleted_pods.contains(uid)
    }
}

/// The operator that is executing the current step, and the step's reason.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct StepContext {
    pub operator: usize,
    /// Whether the operator's snapshot is from this tick.
    pub has_current_snapshot: bool,
    pub why: Reason,
}

/// An in-flight planned failover.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct InFlightFailover {
    pub operator: usize,
    pub shard: Shard,
    /// The tick until which the failover's election may be running.
    pub until: i64,
}

/// The planned operations in progress.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct PlannedOperations {
    pub current_step: Option<StepContext>,
    pub failovers: Vec<InFlightFailover>,
    /// The tick, operator and shard of the last replica removal.
    pub last_removal: Option<(i64, usize, Shard)>,
}

impl PlannedOperations {
    /// Removes the operations of an operator that has crashed.
    pub(crate) fn forget(&mut self, operator: usize) {
        self.failovers.retain(|f| f.operator != operator);
    }
}

/// Identifies an unreported blocked step by reason, shard and subject.
pub(crate) type BlockedStepKey = (BlockReason, Option<Shard>, String);

/// Tracks problems that the status has not reported yet.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Unreported {
    /// The unreported blocked steps, each with the tick at which it was first seen.
    pub blocked_since: BTreeMap<BlockedStepKey, i64>,
    /// When the status started wrongly reporting Ready.
    pub wrongly_ready_since: Option<i64>,
    /// The current progress message and the tick at which it appeared, while the cluster is neither
    /// Ready nor Degraded.
    pub last_progress: Option<(String, i64)>,
}
