//! A planned failover that a user requests with an annotation specifying a Pod or a shard.
//!
//! The request and the current primary are first recorded in the status. That record shows when the request
//! has been fulfilled, whatever caused the change, and keeps it from running twice. Primary balancing skips
//! the shard while the annotation exists.

use crate::model::{Plan, Proposal, Reason, Stage};
use crate::plan::analysis::requested_hand_over::{
    HandOverProgress, request_progress, requested_shard, requested_successor,
};
use crate::plan::steps::hand_over::hand_over_step;
use crate::view::ClusterView;

pub(crate) fn hand_over_on_request(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    match request_progress(v) {
        Some(HandOverProgress::New { .. }) => {
            plan.wait(requested_shard(v), Stage::HandingOver, "Recording the requested failover".to_owned());
        }
        Some(HandOverProgress::Pending(message)) => {
            plan.wait(requested_shard(v), Stage::HandingOver, message);
            plan.steps.extend(requested_step(v));
        }
        Some(HandOverProgress::Refused(_) | HandOverProgress::Done(_)) | None => {}
    }
    plan
}

fn requested_step(v: &ClusterView<'_>) -> Option<Proposal> {
    let successor = requested_successor(v)?;
    let (primary, _) = v.primary(requested_shard(v)?)?;
    hand_over_step(v, primary, successor, Reason::Requested, "requested by annotation")
}
