//! Whether a node that does not respond may still accept writes, and whether it may still hold data.
//!
//! This module classifies members, which have a Pod. [`UnresponsiveNode`] gives the evidence about a node ID, with
//! or without a Pod. [`refusal_proves_stop`] says what either may conclude from a refused connection.

pub mod declared_dead;
pub(crate) mod given_up;
mod node;

pub(crate) use self::node::{
    Reachability, UnresponsiveNode, missing_primaries, pods_needed_as_evidence, possibly_alive_replicas,
    unresponsive_member_with_copy,
};
use crate::model::liveness::{RefusingNode, refusal_proves_stop};
use crate::model::step::DeathEvidence;
use crate::model::{Observed, Phase, ProbeFailure, WorkerName};
use crate::view::{ClusterView, Member};

/// What is known about a member's process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Liveness {
    /// It responds, has not started, or is proven dead.
    Known,
    /// It does not respond, and may be running.
    Unknown,
    /// It refuses connections, which is enough to replace it, but not to give up its data.
    PresumedStopped,
}

impl Liveness {
    pub(crate) fn of(v: &ClusterView<'_>, member: &Member<'_>) -> Self {
        let Observed::Unreachable(failure) = member.observed else { return Self::Known };
        if proof_for_member(v, member).is_some() {
            Self::Known
        } else if *failure == ProbeFailure::Refused && refusal_proves_stop(v.snapshot, RefusingNode::WithPod)
        {
            Self::PresumedStopped
        } else {
            Self::Unknown
        }
    }

    /// Whether the process may be running where the operator cannot see it.
    pub(crate) fn may_be_running(self) -> bool {
        self == Self::Unknown
    }

    /// Whether the process may hold data that the operator cannot see.
    pub(crate) fn may_hold_data(self) -> bool {
        self != Self::Known
    }
}

/// Whether the member has served and may still be running, so that it may accept writes or be elected. Peer lists
/// cannot rule that out, because nodes that joined after it stopped responding never learn its role or slots.
pub(crate) fn may_serve_unseen(v: &ClusterView<'_>, member: &Member<'_>) -> bool {
    has_served(member) && Liveness::of(v, member).may_be_running()
}

/// Whether the member has served and may still hold data, so that its shard must not be given up.
pub(crate) fn may_have_last_copy(v: &ClusterView<'_>, member: &Member<'_>) -> bool {
    has_served(member) && Liveness::of(v, member).may_hold_data()
}

/// Whether the member may be replicating on the other side of a partition. Any member that has joined the cluster
/// may have synced there.
pub(crate) fn may_replicate_unseen(v: &ClusterView<'_>, member: &Member<'_>) -> bool {
    Liveness::of(v, member).may_be_running() && (has_served(member) || is_listed(v, member))
}

/// Whether the member may get a new config epoch on the other side of a partition. A refused connection does not rule
/// that out in any mode: the member's side would win as soon as a firewall lets it through again.
pub(crate) fn may_gain_epoch_unseen(v: &ClusterView<'_>, member: &Member<'_>) -> bool {
    Liveness::of(v, member).may_hold_data() && (has_served(member) || is_listed(v, member))
}

fn has_served(member: &Member<'_>) -> bool {
    member.is_in_service() || member.pod.is_labelled_primary()
}

/// Whether any responsive node lists a peer at this member's address.
pub(crate) fn is_listed(v: &ClusterView<'_>, member: &Member<'_>) -> bool {
    member.pod.ip.is_some_and(|ip| v.peer_lists().has_address(ip))
}

/// Returns evidence that this Pod's process is dead, from Kubernetes or because `giveUpShardAfterSeconds` has
/// elapsed.
pub(crate) fn proof_for_member(v: &ClusterView<'_>, m: &Member<'_>) -> Option<DeathEvidence> {
    if matches!(m.pod.phase, Phase::Finished { .. }) {
        return Some(DeathEvidence::ContainerExited);
    }
    let worker = m.pod.worker.as_ref()?;
    if let Some(proof) = proof_for_worker(v, worker) {
        return Some(proof);
    }
    if given_up::is_given_up(v, m) { Some(DeathEvidence::GivenUp) } else { None }
}

/// Returns evidence from Kubernetes that every process on this worker is dead.
pub(crate) fn proof_for_worker(v: &ClusterView<'_>, worker: &WorkerName) -> Option<DeathEvidence> {
    match v.snapshot.kubernetes.workers.get(worker) {
        None => Some(DeathEvidence::WorkerRemoved),
        Some(w) if w.out_of_service => Some(DeathEvidence::OutOfService),
        Some(_) => None,
    }
}
