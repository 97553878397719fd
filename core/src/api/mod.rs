//! The `ValkeyCluster` custom resource: the spec that users write and the status that the operator
//! reports.
//!
//! Defines the shape of the API and what admission refuses. Pure: plain data and one schema.

pub mod annotations;
pub mod backup;
pub mod balance;
pub mod config_keys;
pub mod crd;
pub mod desired;
mod disruption_budget;
pub mod external;
pub mod failover;
pub mod import_status;
pub mod in_sync_status;
pub mod journal_status;
pub mod lenient;
pub mod modules;
pub mod networking;
pub mod pod_template;
pub mod reasons;
pub mod reported_status;
pub mod restore;
pub mod rewind_status;
mod salvage;
pub mod scheduling;
mod schema;
pub mod spec;
pub mod status;
pub mod storage;
mod tool_defaults;
mod transfer_run;
pub mod transfer_status;
pub mod unsupported_fields;
pub mod users;
pub mod validation;
pub mod valkey_io;
pub mod working_spec;

/// Module names of earlier releases, kept for compatibility.
#[doc(hidden)]
pub use self::{config_keys as keys, pod_template as extras, validation as rules};
pub use crd::crd;
pub use desired::desired;
pub use reasons::{Severity, StatusReason};
pub use salvage::Salvage;
pub use spec::{ValkeyCluster, ValkeyClusterSpec};
pub use status::{
    MemberRef, Operation, OperationBytes, OperationKind, ReplicaRef, ShardTopology, State,
    ValkeyClusterStatus,
};

/// API group of the custom resource, and prefix of every label and annotation of the operator.
pub const GROUP: &str = "valkey.io";

/// Default Valkey image: the newest patch release of the newest line that the tests run on.
///
/// The API server writes it into the stored object at creation (a schema default), so a later
/// operator with another default replaces no Pod of an existing cluster.
pub const DEFAULT_IMAGE: &str = "docker.io/valkey/valkey:9.1.4";

/// Default image of the metrics exporter where the operator's own cannot be used.
pub const DEFAULT_EXPORTER_IMAGE: &str = "docker.io/oliver006/redis_exporter:v1.80.0";

/// Default DNS domain of a Kubernetes cluster.
pub const DEFAULT_CLUSTER_DOMAIN: &str = "cluster.local";

/// Default grace period of a Pod, in seconds, from the request to stop until SIGKILL.
///
/// A terminating Pod serves until a synced copy has taken its place, at most until 15 s before the
/// end of this period. 300 s is enough to start a Pod and to copy tens of GB. A Pod ends as soon as
/// the operator releases it, so a long period costs time only while the operator does not run.
pub const DEFAULT_GRACE_SECONDS: i64 = 300;

/// Longest name of a `ValkeyCluster`, in characters.
///
/// A Pod is named `valkey-<name>-<shard>-<n>`, with at most 3 digits for the shard. The name of a
/// Pod becomes a host name and the name of the cluster a label value, each with at most 63
/// characters. A name of 40 characters leaves 10 digits for `<n>`.
pub const MAX_NAME: usize = 40;

#[cfg(test)]
mod tests;
