//! Planned failovers requested through an annotation.

use super::ids::PodName;

/// A user's request for a planned failover.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HandOverRequest {
    /// The annotation value: the Pod to promote, or a shard index.
    pub wanted: String,
    /// The primary when the request was recorded in the status; `None` until then.
    pub from: Option<PodName>,
    /// Whether the status records the request as done.
    pub done: bool,
}
