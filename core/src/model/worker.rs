//! A worker: a Kubernetes node that members can run on.

use crate::model::ids::{Moment, WorkerName, Zone};

/// A worker (Kubernetes node).
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is a thing of its own that Kubernetes says of it")]
pub struct Worker {
    /// Name of the worker.
    pub name: WorkerName,
    /// Its label `kubernetes.io/hostname`, which a Pod's node affinity refers to.
    pub hostname: String,
    /// Its zone, if it is labelled with one.
    pub zone: Option<Zone>,
    /// Whether new members can run on it: it is Ready, not cordoned, has no taint that the members
    /// do not tolerate, and meets the spec's node selector and affinity.
    pub schedulable: bool,
    /// Whether it is cordoned, or tainted by an autoscaler that removes it.
    pub draining: bool,
    /// Since when it has been Ready; `None` if it is not, or if that is not known.
    pub ready_since: Option<Moment>,
    /// Since when its kubelet has been unreachable (condition Ready is Unknown).
    pub unreachable_since: Option<Moment>,
    /// Whether a user or controller has declared it as shut down with the taint
    /// `node.kubernetes.io/out-of-service`.
    pub out_of_service: bool,
    /// Whether other workers are preferred, because an autoscaler may remove this one or a taint
    /// asks to avoid it.
    pub avoid: bool,
    /// Whether Karpenter has created it.
    pub is_of_karpenter: bool,
    /// How many members its allocatable resources could hold if nothing else ran on it; `None` if
    /// unknown.
    pub capacity: Option<usize>,
    /// The field of the spec that excludes members from it, with the required value; `None` if the
    /// spec allows members.
    pub excluded_by: Option<String>,
}

impl Worker {
    /// Whether its kubelet is unreachable, or it is declared as shut down.
    pub fn is_given_up(&self) -> bool {
        self.unreachable_since.is_some() || self.out_of_service
    }
}
