//! A step is a single change to the cluster. It is safe to retry, and carries preconditions that are
//! rechecked at execution time.
//!
//! Steps are grouped by executor. Each executor matches exhaustively on its step type, so a new step
//! does not compile until it is implemented.

mod api;
mod kind;
mod lane;
mod node;
mod node_text;
mod policy;
mod preconditions;
mod set_change;
mod target;

use std::fmt;

use super::addresses::announcement::announced_address_in;
use super::ids::{PodName, Shard, WorkerName};
use super::transfer::{TransferKind, Work};

pub use api::ApiStep;
pub use kind::StepKind;
pub use lane::ExecutionLane;
pub use node::NodeStep;
pub use policy::{Halt, Importance, OnFailure, Purpose, StepPolicy};
pub use preconditions::{DeathEvidence, DeletionPrecondition, FailoverBasis, StopEvidence};
pub use set_change::{NodeSettings, SetChange, SetChanges};
pub use target::{Clients, Object, Target};

/// A single change to the cluster.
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

    /// Returns the source and the target, if the step starts a slot migration or rolls one back.
    pub fn migration_ends(&self) -> Option<[&Target; 2]> {
        match self {
            Self::Node(
                NodeStep::MigrateSlots { on, to, .. }
                | NodeStep::MigrateSlotsByKey { on, to, .. }
                | NodeStep::RollBackSlots { on, to, .. },
            ) => Some([on, to]),
            _ => None,
        }
    }

    /// Returns the key under which the step's failures are recorded. It identifies the kind of step and
    /// its target, and is stable across reconciliations.
    pub fn backoff_key(&self) -> String {
        match self {
            Self::Api(step) => step.backoff_key(),
            Self::Node(step) => step.backoff_key(),
        }
    }

    /// Returns a user-facing phrase such as "Deleting Pod NAME". It is stable across reconciliations.
    pub fn activity(&self) -> String {
        let action = match self {
            Self::Api(step) => step.activity(),
            Self::Node(step) => step.activity(),
        };
        self.member().map_or_else(|| action.to_owned(), |(pod, _)| format!("{action} {pod}"))
    }

    /// Whether the step only starts or stops a backup or the journal. Such steps do not change the
    /// cluster, which stays Ready regardless of their outcome.
    pub fn is_for_backup(&self) -> bool {
        matches!(self.transfer_kind(), Some(TransferKind::Backup | TransferKind::Journal(_)))
    }

    /// Whether the step creates a Pod that takes a backup, as opposed to verifying one.
    pub fn starts_backup(&self) -> bool {
        matches!(self, Self::Api(ApiStep::StartTransfer(task)) if matches!(task.work, Work::Backup { .. }))
    }

    /// Returns the kind of transfer Pod that the step starts or stops.
    pub fn transfer_kind(&self) -> Option<TransferKind> {
        match self {
            Self::Api(ApiStep::StartTransfer(task)) => Some(task.work.kind()),
            Self::Api(ApiStep::StopTransfer { kind, .. }) => Some(*kind),
            _ => None,
        }
    }

    /// Whether the step only maintains a stable address. Clients can fall back to Pod IPs, so the
    /// cluster stays Ready if the step fails.
    pub fn is_for_address(&self) -> bool {
        match self {
            Self::Api(ApiStep::ApplyService { kind, route, .. }) => !kind.is_external() && route.is_some(),
            Self::Api(ApiStep::Apply(object)) => *object == Object::Endpoints,
            Self::Api(ApiStep::PublishUnready { .. }) => true,
            Self::Node(NodeStep::CloseClients { which, .. }) => *which != Clients::All,
            Self::Node(NodeStep::Configure { settings, .. }) => announced_address_in(settings).is_some(),
            _ => false,
        }
    }

    /// Whether the step prestarts a Pod. This is only an optimization, so a rejection is not reported as a cluster
    /// problem.
    pub fn is_prestart(&self) -> bool {
        matches!(self, Self::Api(ApiStep::CreatePod { constraints, .. }) if constraints.prestarted)
    }

    /// Returns the target worker if the step creates a Pod only to improve placement.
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

    /// Whether the step's purpose is [`Purpose::KeepServing`].
    pub fn only_keeps_serving(&self) -> bool {
        self.policy().purpose == Purpose::KeepServing
    }

    /// Whether the cluster can match its spec while this step is pending.
    pub fn is_background(&self) -> bool {
        self.policy().importance <= Importance::Background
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
