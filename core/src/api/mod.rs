//! The `ValkeyCluster` custom resource: the spec that users write and the status that the operator
//! reports.
//!
//! Defines the API types, their schema and the validation rules. Performs no I/O.

pub mod annotations;
pub mod backup;
pub mod balance;
pub mod config_keys;
pub(crate) mod convert;
pub mod copies_status;
pub mod crd;
pub mod creation_defaults;
pub mod desired;
mod disruption_budget;
mod embedded;
pub mod external;
pub mod failover;
pub mod history_status;
pub mod import_status;
pub mod in_sync_status;
pub mod journal_status;
pub mod lenient;
mod memory_loan;
pub mod modules;
pub mod networking;
mod operation_status;
pub mod pod_template;
pub mod problem_status;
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
mod topology_status;
mod transfer_run;
pub mod transfer_status;
#[cfg(feature = "crd")]
pub mod unsupported_fields;
pub mod users;
#[cfg(feature = "crd")]
pub mod validation;
pub mod valkey_io;
pub mod verification_status;
pub mod working_spec;

pub use crate::model::grace_period::DEFAULT_GRACE_SECONDS;
#[cfg(feature = "crd")]
pub use crd::crd;
pub use creation_defaults::desired;
pub use desired::desired_with;
pub use reasons::{Severity, StatusReason};
pub use salvage::Salvage;
pub use spec::{ValkeyCluster, ValkeyClusterSpec};
pub use status::{
    MemberRef, Operation, OperationBytes, OperationKind, ReplicaRef, ShardTopology, State,
    ValkeyClusterStatus,
};

/// The custom resource's API group, which also prefixes the operator's labels and annotations.
pub const GROUP: &str = "valkey.io";

/// Default Valkey image: the latest patch release of the newest tested minor version.
///
/// As a schema default, it is stored in the object at creation. Upgrading to an operator with a
/// different default therefore does not replace existing Pods.
pub const DEFAULT_IMAGE: &str = "docker.io/valkey/valkey:9.1.5";

/// Default exporter image when the operator's built-in exporter cannot be used.
pub const DEFAULT_EXPORTER_IMAGE: &str = "docker.io/oliver006/redis_exporter:v1.80.0";

/// Default DNS domain of a Kubernetes cluster.
pub const DEFAULT_CLUSTER_DOMAIN: &str = "cluster.local";

/// Maximum length of a `ValkeyCluster` name, in characters.
///
/// Pods are named `valkey-<name>-<shard>-<index>`, with up to 3 digits for the shard. The Pod name is used
/// as a hostname and the cluster name as a label value, both limited to 63 characters. A 40-character
/// name leaves 10 digits for `<index>`.
pub const MAX_NAME: usize = 40;

#[cfg(test)]
mod tests;
