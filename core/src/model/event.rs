//! A Kubernetes event about the cluster, before it is published.

use crate::model::{PodName, PodUid};

/// A Kubernetes event about the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventNote {
    /// Whether the event type is Warning rather than Normal.
    pub warning: bool,
    /// Reason: one `CamelCase` word.
    pub reason: String,
    /// The event message, as a single sentence.
    pub note: String,
    /// The related Pod, if it exists.
    pub pod: Option<(PodName, PodUid)>,
}
