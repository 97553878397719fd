//! The exceptions to a rolling update: shards that keep the earlier image during a canary update (`spec.canaryShards`),
//! and Pods that are resized in place. A resize also updates the Pod's revision.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::ids::{Fingerprint, Moment, PodUid, Revision, Shard};
use super::memory_loan::Loan;

/// How a Pod template change is rolled out. By default, every Pod with a different revision is
/// replaced.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Rollout {
    /// The shards that `spec.canaryShards` keeps on an earlier image.
    pub held: BTreeMap<Shard, HeldImage>,
    /// The Pods that could be brought up to date by an in-place resize.
    pub resizes: BTreeMap<PodUid, Resize>,
    /// The hash of the whole Pod template. It is `None` unless the template is in doubt, because hashing is slow.
    pub template: Option<Fingerprint>,
}

/// The image and revision for the Pods of a shard that a canary keeps on an earlier image.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HeldImage {
    /// The image that replaces `spec.image`.
    pub image: String,
    /// The revision of the spec with that image.
    pub revision: Revision,
}

/// The progress of one Pod's resize.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Resize {
    /// The resize has not been requested yet. Contains the old resources, from which the Pod's revision was
    /// computed.
    Due(Resources),
    /// The Pod first has to return borrowed memory.
    AwaitsLoan,
    /// The kubelet has not applied the resize yet.
    Requested,
    /// The container has the new resources, and only the Pod's revision is left to update.
    Applied,
    /// The container has the new resources, but other members do not. The Pod keeps its revision until they do, so that
    /// the resize can still be undone.
    AwaitsOthers,
    /// The Pod has grown for a change that was taken back. It returns the excess as this closed loan.
    Undo(Loan),
    /// The Pod is replaced instead, for this reason.
    Failed(String),
}

impl Resize {
    /// Whether the Pod is about to be changed in place.
    pub fn is_in_progress(&self) -> bool {
        !matches!(self, Self::AwaitsOthers | Self::Failed(_))
    }
}

/// The requests and limits of a container, as Kubernetes quantities by resource name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct Resources {
    /// Limits.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub limits: BTreeMap<String, String>,
    /// Requests.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub requests: BTreeMap<String, String>,
}

/// The resources of a Pod's `server` container: as specified, as requested and as applied.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PodResources {
    /// The `spec.resources` that the Pod's revision was computed from (`valkey.io/resources`). Releases up to 0.3.0 did
    /// not record them.
    pub recorded: Option<Resources>,
    /// The resources in the Pod spec, including defaults from Kubernetes or a `LimitRange`.
    pub requested: Resources,
    /// The resources in the container status; `None` if the kubelet cannot resize Pods.
    pub applied: Option<Resources>,
    /// The operator's unfinished resize (`valkey.io/resize`).
    pub attempt: Option<ResizeAttempt>,
    /// What the kubelet reports about an unfinished resize.
    pub condition: Option<ResizeCondition>,
    /// The memory that the Pod borrows for a fork (`valkey.io/memory-loan`).
    pub loan: Option<Loan>,
}

/// A resize that the operator has started. It is stored on the Pod, so it survives an operator restart.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ResizeAttempt {
    /// The `spec.resources` that were requested.
    pub to: Resources,
    /// The time of the request.
    pub since: Moment,
    /// Why the API server rejected the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rejection: Option<String>,
}

/// The Pod condition `PodResizePending` or `PodResizeInProgress`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ResizeCondition {
    /// Whether the kubelet will never apply the resize.
    pub is_infeasible: bool,
    /// The kubelet's message, which may be empty.
    pub message: String,
}
