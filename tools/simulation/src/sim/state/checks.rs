//! What the checks remember between ticks.

use std::collections::{BTreeMap, BTreeSet};

use valkey_cluster_operator::model::lost_writes::StreamPosition;
use valkey_cluster_operator::model::{BlockReason, NodeId, PodUid, Reason, Shard, Slots};

use crate::sim::state::guarantees::Guarantees;

/// What the checks remember between ticks.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Watch {
    /// The first violation and its tick.
    pub first_break: Option<(i64, String)>,
    /// Slots whose dead owner was given up: no node lists them until they are assigned again.
    pub abandoned: Slots,
    /// Slots that an administrator has taken from their owner, until they have one again.
    pub given_up: Slots,
    /// Whether the number of shards or the Pods in the spec have changed since the keys were last
    /// dropped.
    pub purgeable: bool,
    /// Whether the rolling update for which the keys were dropped is still under way.
    pub is_replacing_purged_pods: bool,
    pub strangers: BTreeSet<NodeId>,
    deleted: BTreeSet<PodUid>,
    pub overlap_since: Option<i64>,
    /// When a pass last observed an old state, or the environment last ended a process. Earlier
    /// decisions may be wrong.
    pub upset_at: i64,
    /// Hand-overs that succeeded, and those that failed after pausing the writes.
    pub hand_overs: (usize, usize),
    /// Since when a node without slots runs with a low node timeout. A pass with old facts can
    /// cause that, and the next one corrects it.
    pub hasty_since: Option<i64>,
    /// Since when the slot with the large key is open.
    pub open_since: Option<i64>,
    /// Operations that must not run at the same time.
    pub turns: Turns,
    /// Blocked steps that the status does not mention.
    pub unreported: Unreported,
    /// When a fault was last in effect. Planned work is none.
    pub harmed_at: i64,
    /// When the cluster was last paused.
    pub paused_at: i64,
    /// The evicted members, and when they were evicted.
    pub evicted: BTreeMap<PodUid, i64>,
    /// The copies that the operator can know to be stale.
    pub stale: BTreeMap<NodeId, Mark>,
    pub rounds: Rounds,
    pub cuts: Cuts,
    pub guarantees: Guarantees,
}

/// What the checks of cuts remember.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Cuts {
    /// The last write that each primary has acknowledged behind a cut.
    pub writes: BTreeMap<NodeId, CutOffWrite>,
    /// The tick from which a replaced primary has to refuse writes.
    pub must_refuse_from: BTreeMap<NodeId, i64>,
    /// The slots of primaries that were replaced without a fence.
    pub unfenced: Slots,
    /// The nodes that were given up, as the spec allows.
    pub given_up: BTreeSet<NodeId>,
    /// When each replica last followed a primary that had ended, or had a fence of `Safe`.
    pub fenced_as_replica_at: BTreeMap<NodeId, i64>,
    /// For how many ticks an operator process could have reset each tripped fence.
    pub resettable_for: BTreeMap<NodeId, i64>,
    /// When a server last exited because its grace period had expired.
    pub grace_expired_at: i64,
    /// Since when two nodes accept writes for one slot.
    pub overlap_since: Option<i64>,
    /// When no leader last could see or do everything.
    pub hindered_at: i64,
    /// When the network last had a fault, or a node was blocked.
    pub disturbed_at: i64,
    /// When an operator process last ended.
    pub restarted_at: i64,
}

/// A write that a primary has acknowledged behind a cut.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct CutOffWrite {
    pub slot: u16,
    /// Its place in the replication stream.
    pub position: StreamPosition,
    pub at: i64,
    /// When the primary returned, and the owner of the slot lacked the write.
    pub lost_at: Option<i64>,
}

/// The ticks that the checks of `spec.balance` depend on.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Rounds {
    /// When the API server accepted the layout of the last round.
    pub last_start: Option<i64>,
    /// When it last accepted that a layout is reached.
    pub reached_at: i64,
    /// When the last event occurred that may end the readiness of a cluster.
    pub disturbed_at: i64,
    /// When the operator last could not see or do everything.
    pub hindered_at: i64,
    /// When any event last occurred, or a pass had work.
    pub busy_at: i64,
}

/// What has become of a stale copy.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Mark {
    Known,
    /// It is the primary since this tick.
    Leads(i64),
    /// It is the primary, and the operator has accepted the loss.
    Accepted,
}

impl Watch {
    pub(crate) fn broken(&mut self, now: i64, why: String) {
        self.first_break.get_or_insert((now, why));
    }

    pub(crate) fn stranger(&mut self, id: NodeId) {
        self.strangers.insert(id);
    }

    pub(crate) fn operator_deletes(&mut self, uid: PodUid) {
        self.deleted.insert(uid);
    }

    pub(crate) fn hand_over(&mut self, done: bool) {
        if done {
            self.hand_overs.0 += 1;
        } else {
            self.hand_overs.1 += 1;
        }
    }

    pub(crate) fn deleted_by_operator(&self, uid: &PodUid) -> bool {
        self.deleted.contains(uid)
    }
}

/// The operator that executes a step, and its reason.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct Acting {
    pub operator: usize,
    /// Whether its facts are from this tick.
    pub sees_now: bool,
    pub why: Reason,
}

/// A hand-over that an operator has requested.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Flight {
    pub operator: usize,
    pub shard: Shard,
    /// Until this tick its election may be running.
    pub until: i64,
}

/// The planned operations under way.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Turns {
    pub acting: Option<Acting>,
    pub flights: Vec<Flight>,
    /// The time, operator and shard of the last removal of a copy.
    pub removed: Option<(i64, usize, Shard)>,
}

impl Turns {
    /// Removes the operations of an operator that has crashed.
    pub(crate) fn forget(&mut self, operator: usize) {
        self.flights.retain(|f| f.operator != operator);
    }
}

/// Identifies a blocked step that the status does not name.
pub(crate) type About = (BlockReason, Option<Shard>, String);

/// What the status does not mention.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Unreported {
    /// The blocked steps that the status does not name, and since when.
    pub refused: BTreeMap<About, i64>,
    /// Since when it says Ready while the cluster is not.
    pub false_since: Option<i64>,
    /// What it has said, and since when, while it is neither Ready nor Degraded.
    pub unchanged: Option<(String, i64)>,
}
