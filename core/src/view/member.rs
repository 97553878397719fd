//! A member: a Pod together with its node.

use crate::model::follower::{Follower, Standing};
use crate::model::ids::{NodeId, PodUid, WorkerName};
use crate::model::node::{NodeReport, Observed, ProbeFailure, ReplicationLink, Role};
use crate::model::offset_log::Lag;
use crate::model::plan::Reason;
use crate::model::pod::{Phase, Pod};
use crate::model::snapshot::Snapshot;
use crate::model::step::Target;

/// A Pod together with its node.
#[derive(Clone, Copy, Debug)]
pub struct Member<'a> {
    /// The Pod.
    pub pod: &'a Pod,
    /// Report of the node at the Pod's address.
    pub observed: &'a Observed<NodeReport>,
    /// See [`Self::is_stale`].
    pub(super) is_stale: bool,
    /// See [`Self::progress`].
    pub(super) progress: Option<Follower>,
    /// Why the Pod needs a replacement, whatever its node's state and wherever the other members run.
    pub(super) outdated_reason: Option<Reason>,
}

impl<'a> Member<'a> {
    /// Returns the node's report, if it responded.
    pub fn node(&self) -> Option<&'a NodeReport> {
        self.observed.reported()
    }

    /// Whether the probe got an error reply, which proves that a process is running at the node's
    /// address.
    pub fn replies_with_error(&self) -> bool {
        use ProbeFailure::{Auth, Busy, Garbled, TooManyClients};
        matches!(self.observed, Observed::Unreachable(Auth | Busy | Garbled | TooManyClients))
    }

    /// Whether the Pod is not stopping and its node has not exited.
    pub fn is_staying(&self) -> bool {
        !self.is_stopping() && !matches!(self.pod.phase, Phase::Finished { .. })
    }

    /// Whether the Pod was prestarted, or created only to relocate a member.
    pub(crate) fn is_optional(&self) -> bool {
        self.is_prestarted() || self.pod.placement.replaces.is_some()
    }

    /// Whether the Pod was prestarted and has not joined yet, so it does not count as a copy. False for a node that may
    /// have joined, such as one whose probe timed out.
    ///
    /// Having peers does not mean that the node has joined: other nodes contact it if it reuses a removed node's
    /// address.
    pub fn is_prestarted(&self) -> bool {
        let is_waiting_to_join = || match self.observed {
            Observed::Reported(node) => {
                !node.replication_enabled
                    && node.slots().is_empty()
                    && node.keys == 0
                    && self.link().is_none()
            }
            Observed::NotProbed | Observed::Unreachable(ProbeFailure::Refused) => true,
            Observed::Unreachable(_) => self.pod.phase == Phase::Pending,
        };
        // The readiness gate is `None` until the Pod first enters service.
        self.pod.placement.prestarted && self.pod.gate.is_none() && self.is_staying() && is_waiting_to_join()
    }

    /// Whether the member still participates in the cluster: it is neither stopping nor exited, or it still
    /// owns slots.
    pub fn takes_part(&self) -> bool {
        self.is_staying() || self.node().is_some_and(|node| !node.slots().is_empty())
    }

    /// Whether the Pod's readiness gate is true, so that the Service includes it.
    pub fn is_in_service(&self) -> bool {
        self.pod.gate == Some(true)
    }

    /// Whether the node is a replica that can no longer converge with its primary.
    pub fn is_stale(&self) -> bool {
        self.is_stale
    }

    /// Returns how the member keeps up with its primary; `None` for a primary, and for a member that has not joined.
    pub fn progress(&self) -> Option<&Follower> {
        self.progress.as_ref()
    }

    /// Returns the verdict on its [progress](Self::progress).
    pub fn standing(&self) -> Standing {
        self.progress.map_or_default(|progress| progress.standing)
    }

    /// Returns how far it is behind its primary.
    pub fn lag(&self) -> Lag {
        self.progress.map_or_default(|progress| progress.lag)
    }

    /// Whether nothing shows that it is a second or more behind its primary right now.
    pub fn is_caught_up(&self) -> bool {
        self.progress.is_none_or(|progress| progress.is_caught_up())
    }

    /// Whether the Pod is terminating, evicted, or on a worker that is shutting down.
    pub fn is_stopping(&self) -> bool {
        self.pod.terminating || self.pod.disrupted
    }

    /// Whether the Pod was deleted although nothing is wrong with its worker, which can therefore
    /// take its replacement.
    pub fn is_deleted_in_place(&self, s: &Snapshot) -> bool {
        self.pod.terminating && !self.pod.disrupted && s.worker_of(self.pod).is_some_and(|w| w.schedulable)
    }

    /// Whether the Pod is terminating and its address refuses connections, meaning that the node has
    /// exited.
    ///
    /// The kubelet reports this only when all containers have exited, and the other containers may use
    /// the whole grace period (<https://kubernetes.io/docs/concepts/workloads/pods/pod-lifecycle/>).
    pub fn has_ended(&self) -> bool {
        self.pod.terminating && *self.observed == Observed::Unreachable(ProbeFailure::Refused)
    }

    /// Returns the target for commands to the node, if it replied.
    pub fn target(&self) -> Option<Target> {
        let node = self.node()?;
        Some(Target {
            pod: self.pod.name.clone(),
            uid: self.pod.uid.clone(),
            shard: self.pod.shard,
            node: node.id.clone(),
            ip: self.pod.ip?,
        })
    }

    /// Whether the node replied, lists no other node, owns no slots and has no keys. Removing it
    /// loses nothing.
    pub fn is_unused(&self) -> bool {
        self.node().is_some_and(|n| n.is_isolated() && n.slots().is_empty() && n.keys == 0)
    }

    /// Whether the node has none of its primary's data: it is a replica that never completed a sync, or the shard
    /// was empty.
    pub fn has_no_data(&self) -> bool {
        let is_disconnected = self.link().is_some_and(|(_, link)| !link.up && !link.syncing);
        is_disconnected && self.node().is_some_and(|node| !node.loading && node.keys == 0)
    }

    /// Returns the primary and the replication link, if the node responded and is a replica.
    pub fn link(&self) -> Option<(&'a NodeId, ReplicationLink)> {
        match &self.node()?.role {
            Role::Replica { of, link } => Some((of, *link)),
            Role::Primary { .. } => None,
        }
    }
}

/// A working member that would be better placed on another worker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MisplacedMember {
    /// UID of the member's Pod.
    pub uid: PodUid,
    /// The better worker.
    pub to: WorkerName,
}

/// Whether the replica may skip writes: it lacks one of this primary's modules, and is not set to exit when a
/// replicated write fails. Its link status and offset do not reveal skipped writes.
pub(crate) fn may_skip_writes(replica: &NodeReport, primary: &NodeReport) -> bool {
    replica.modules.first_missing(&primary.modules).is_some() && !replica.exits_on_write_error()
}

/// Whether the replica has finished its sync from this primary, and both report the link as up.
pub(crate) fn is_connected_to(member: &Member<'_>, primary: &NodeReport) -> bool {
    member.link().is_some_and(|(of, link)| *of == primary.id && link.in_sync())
        && member.pod.ip.is_some_and(|ip| primary.online_replicas.contains(&ip))
        && !member.node().is_some_and(|n| n.loading)
}

/// Whether the replica is connected to this primary and can be elected, however far behind it is.
pub fn is_working_replica_of(member: &Member<'_>, primary: &NodeReport) -> bool {
    is_connected_to(member, primary)
        && !member.node().is_some_and(NodeReport::is_retiring)
        && !member.is_stale()
}

/// Whether the replica has all of this primary's data and keeps up with its writes.
pub fn is_in_sync_with(member: &Member<'_>, primary: &NodeReport) -> bool {
    is_working_replica_of(member, primary) && member.standing() == Standing::InSync
}

/// Returns the slot owner with the highest config epoch.
pub(super) fn primary_of<'a>(members: &[Member<'a>]) -> Option<(Member<'a>, &'a NodeReport)> {
    members
        .iter()
        .filter_map(|m| m.node().map(|n| (*m, n)))
        .filter(|(_, n)| !n.slots().is_empty())
        .max_by_key(|(m, n)| (n.epoch, std::cmp::Reverse(m.pod.index)))
}
