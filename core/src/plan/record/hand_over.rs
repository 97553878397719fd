//! Maintains `status.handOver`, the progress of a failover that a user has requested.

use crate::api::ValkeyClusterStatus;
use crate::api::status::{HandOver, HandOverState};
use crate::model::{HandOverRequest, PodName};
use crate::plan::analysis::requested_hand_over::{HandOverProgress, request_progress};
use crate::view::ClusterView;

/// Returns the state of the user-requested failover, if any.
pub(super) fn hand_over_status(view: &ClusterView<'_>) -> Option<HandOver> {
    let request = view.snapshot.requests.hand_over.as_ref()?;
    let from = request.from.clone();
    let (state, from, message) = match request_progress(view)? {
        HandOverProgress::Refused(why) => (HandOverState::Refused, from, why),
        HandOverProgress::New { current_primary } => {
            let message = format!("requested while {current_primary} is the primary");
            (HandOverState::Pending, Some(current_primary), message)
        }
        HandOverProgress::Pending(message) => (HandOverState::Pending, from, message),
        HandOverProgress::Done(message) => (HandOverState::Done, from, message),
    };
    Some(HandOver { request: request.wanted.clone(), state, from: from.map(|f| f.to_string()), message })
}

/// Parses a planned failover annotation, and adds the request's progress from the status.
pub fn hand_over_request(annotation: &str, status: &ValkeyClusterStatus) -> HandOverRequest {
    let wanted = annotation.trim().to_owned();
    let known = status.hand_over.as_ref().filter(|h| h.request == wanted);
    let done = known.is_some_and(|h| h.state == HandOverState::Done);
    let from = known.and_then(|h| h.from.clone()).map(PodName::new);
    HandOverRequest { wanted, from, done }
}
