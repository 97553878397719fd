//! A step is one effect on the cluster. It can be repeated safely, and it contains the
//! preconditions that are checked again when it is executed.
//!
//! Steps are split by their executor. Each executor matches on all steps of its type, so that a new
//! step does not compile before it can be executed.

mod api;
mod kind;
mod lane;
mod node;
mod node_text;
mod preconditions;
mod set_change;
mod target;

use std::fmt;

use super::addresses::announcement::address_in;
use super::ids::{PodName, Shard, WorkerName};
use super::transfer::TransferKind;

pub use api::ApiStep;
pub use kind::StepKind;
pub use lane::ExecutionLane;
pub use node::NodeStep;
pub use preconditions::{DeathEvidence, DeletionPrecondition, FailoverBasis, StopEvidence};
pub use set_change::{NodeSettings, SetChange, SetChanges};
pub use target::{Clients, Object, Target};

/// One effect on the cluster.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Step {
    /// A request to the Kubernetes API server.
    Api(ApiStep),
    /// Commands to Valkey nodes.
    Node(NodeStep),
}

impl Step {
    /// Returns the Pod on which the step acts, with its shard; `None` if there is not exactly one.
    pub fn member(&self) -> Option<(&PodName, Shard)> {
        match self {
            Self::Api(step) => step.member(),
            Self::Node(step) => step.member(),
        }
    }

    /// Returns the key under which failures of the step are recorded. It contains the kind of the
    /// step and its object, but no values that change from pass to pass.
    pub fn backoff_key(&self) -> String {
        match self {
            Self::Api(step) => step.backoff_key(),
            Self::Node(step) => step.backoff_key(),
        }
    }

    /// Returns what the step does, as the subject of a sentence for users. It has no values that
    /// change from pass to pass.
    pub fn activity(&self) -> String {
        let what = match self {
            Self::Api(step) => step.activity(),
            Self::Node(step) => step.activity(),
        };
        self.member().map_or_else(|| what.to_owned(), |(pod, _)| format!("{what} {pod}"))
    }

    /// Whether the step only starts or ends a backup or the journal. That is no change of the cluster, which
    /// stays Ready whatever becomes of the step.
    pub fn is_for_backup(&self) -> bool {
        matches!(self.transfer_kind(), Some(TransferKind::Backup | TransferKind::Journal(_)))
    }

    /// Returns the kind of the Pod of a transfer that the step starts or ends.
    pub fn transfer_kind(&self) -> Option<TransferKind> {
        match self {
            Self::Api(ApiStep::StartTransfer(task)) => Some(task.work.kind()),
            Self::Api(ApiStep::StopTransfer { kind, .. }) => Some(*kind),
            _ => None,
        }
    }

    /// Whether the step only provides a stable address. Clients can use those of the Pods without
    /// it, so the cluster stays Ready if it fails.
    pub fn is_for_address(&self) -> bool {
        match self {
            Self::Api(ApiStep::ApplyService { kind, route, .. }) => !kind.is_external() && route.is_some(),
            Self::Api(ApiStep::Apply(object)) => *object == Object::Endpoints,
            Self::Api(ApiStep::PublishUnready { .. }) => true,
            Self::Node(NodeStep::CloseClients { which, .. }) => *which != Clients::All,
            Self::Node(NodeStep::Configure { settings, .. }) => address_in(settings).is_some(),
            _ => false,
        }
    }

    /// Whether the step creates a replacement before its turn. That only saves time, so it is no
    /// problem of the cluster if the step is refused.
    pub fn is_prestart(&self) -> bool {
        matches!(self, Self::Api(ApiStep::CreatePod { constraints, .. }) if constraints.prestarted)
    }

    /// Returns the worker, if the step creates a Pod only to improve the spread.
    pub fn move_target(&self) -> Option<&WorkerName> {
        match self {
            Self::Api(ApiStep::CreatePod { constraints, worker, .. }) if constraints.replaces.is_some() => {
                worker.as_ref()
            }
            _ => None,
        }
    }

    /// Whether the step creates a Pod that the cluster can do without.
    pub fn creates_optional_pod(&self) -> bool {
        self.is_prestart() || self.move_target().is_some()
    }

    /// Whether the step only adjusts when a node accepts writes, which changes nothing about the cluster.
    pub fn keeps_serving(&self) -> bool {
        matches!(self, Self::Node(NodeStep::KeepServing { .. } | NodeStep::HoldWrites { .. }))
    }

    /// Whether the step is safe without the Lease: the votes of the other primaries decide it, or
    /// its rule has taken the role of this process into account.
    pub fn needs_no_lease(&self) -> bool {
        self.keeps_serving()
            || matches!(self, Self::Node(NodeStep::ForceFailover { by, .. }) if by.needs_votes())
    }
}

impl From<ApiStep> for Step {
    fn from(step: ApiStep) -> Self {
        Self::Api(step)
    }
}

impl From<NodeStep> for Step {
    fn from(step: NodeStep) -> Self {
        Self::Node(step)
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Api(step) => step.fmt(f),
            Self::Node(step) => step.fmt(f),
        }
    }
}
