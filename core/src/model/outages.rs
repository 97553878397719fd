//! Each shard's primary, and the last time that it was unavailable or replaced. This supplies the details for
//! `status.history`, and no decision depends on it.

use std::collections::BTreeMap;

use super::ids::{Moment, PodName, PodUid, Shard, WorkerName};
use super::plan::{Outcome, Reason, StepResult};
use super::step::{NodeStep, Step};

/// The shards that have had a responsive primary.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Outages(pub BTreeMap<Shard, PrimaryLog>);

/// What is remembered about one shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PrimaryLog {
    /// The last responsive primary.
    pub primary: PrimaryPod,
    /// The current outage, or else the last one.
    pub outage: Option<Outage>,
    /// The planned failover that this process last started.
    pub hand_over: Option<StartedHandOver>,
}

/// A primary's Pod, which may be gone.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PrimaryPod {
    /// The Pod name.
    pub name: PodName,
    /// The Pod UID.
    pub uid: PodUid,
    /// The Pod's worker.
    pub worker: Option<WorkerName>,
}

/// The time between the last reply of a primary and the first reply of the next one, which may be the same node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Outage {
    /// The primary before the outage.
    pub primary: PrimaryPod,
    /// The start.
    pub began: Moment,
    /// The end; `None` while the outage lasts.
    pub ended: Option<Moment>,
    /// The most telling symptom so far.
    pub cause: OutageCause,
    /// The planned failover that explains it.
    pub hand_over: Option<StartedHandOver>,
}

/// What happened to a primary. A later variant explains an earlier one: a node in a script first times out, a busy node
/// is only replaced once it has exited or lost its worker, and the Pod on a lost worker is deleted afterwards.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum OutageCause {
    /// It responds, but does not own the slots.
    Demoted,
    /// Its Pod was deleted.
    PodDeleted,
    /// It does not respond.
    NodeSilent,
    /// It is running a script.
    NodeBusy,
    /// It refuses connections, usually because it has exited.
    NodeRefuses,
    /// Its worker is down or cut off.
    WorkerUnreachable,
}

/// A planned failover.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StartedHandOver {
    /// The Pod that is to become the primary.
    pub to: PodUid,
    /// When it was started.
    pub at: Moment,
    /// Why it was started.
    pub why: Reason,
    /// The same in words.
    pub note: String,
}

impl Outages {
    /// Remembers why a planned failover was started. A failed step counts, because only the reply may have been lost.
    pub fn record_result(&mut self, StepResult { proposal, outcome }: &StepResult, now: Moment) {
        if let Step::Node(NodeStep::HandOver { on, .. }) = &proposal.step
            && !matches!(outcome, Outcome::Stale(_))
            && let Some(log) = self.0.get_mut(&on.shard)
        {
            let (to, why, note) = (on.uid.clone(), proposal.why, proposal.note.clone());
            log.hand_over = Some(StartedHandOver { to, at: now, why, note });
        }
    }
}
