//! Constructors for events.

use crate::api::StatusReason;
use crate::model::PodName;
use crate::model::event::EventNote;

/// An event and its related Pod, if any.
pub(super) type EventWithPod = (EventNote, Option<PodName>);

/// Creates an event that refers to no Pod. `note` is its message, as in the Kubernetes events API.
pub(super) fn event_note(warning: bool, reason: &str, note: String) -> EventNote {
    EventNote { warning, reason: reason.to_owned(), note, pod: None }
}

pub(super) fn normal_event(reason: &str, note: String) -> EventWithPod {
    (event_note(false, reason, note), None)
}

pub(super) fn warning_event(reason: &StatusReason, note: String) -> EventWithPod {
    (event_note(true, reason.as_str(), note), None)
}
