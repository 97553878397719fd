//! The order in which the steps of a plan are executed.

use super::{ApiStep, NodeStep, Object, Step};
use crate::model::addresses::announcement::ENDPOINT_TYPE;
use crate::model::ids::{NodeId, Shard};

/// A group of steps that run sequentially. Different lanes run concurrently.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ExecutionLane {
    /// Forced failovers. They run before all other lanes, because replacing a dead primary must not wait. The other
    /// lanes run even if one fails.
    Urgent,
    /// Runs before the remaining lanes. If a step fails, those that [need it](Step::is_needed_by) are skipped.
    First,
    /// Updates to the in-sync sets, which writes may be waiting for.
    InSync,
    /// Steps that concern one dead node.
    DeadNode(NodeId),
    /// Steps that concern one shard.
    Shard(Shard),
    /// Steps that no other step depends on.
    Independent,
}

impl Step {
    /// Whether `later` must be skipped if this step in the `First` lane does not succeed. Failing to write an
    /// object only skips the steps that use that object, so it never blocks the recovery of running nodes.
    pub fn is_needed_by(&self, later: &Step) -> bool {
        match self {
            Step::Api(ApiStep::MarkFormed) => {
                !matches!(later.policy().lane, ExecutionLane::First | ExecutionLane::Urgent)
            }
            // Pods mount these.
            Step::Api(
                ApiStep::Apply(Object::Secret | Object::ConfigMap) | ApiStep::PublishCertificates(_),
            ) => {
                matches!(later, Step::Api(ApiStep::CreatePod { .. }))
            }
            // Hostnames resolve through a Service.
            Step::Api(ApiStep::Apply(Object::Service)) => match later {
                Step::Node(NodeStep::Configure { settings, .. }) => settings.contains_key(ENDPOINT_TYPE),
                _ => false,
            },
            _ => false,
        }
    }
}
