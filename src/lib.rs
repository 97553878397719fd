//! Kubernetes operator that runs Valkey Cluster on bare Pods.
//!
//! `docs/reference/glossary.md` defines the terms that the comments use, such as fence, fork guard and prestart.
//!
//! Only the [`api`] module is a stable public interface. The rest of the library is internal to the
//! operator.
//!
//! One reconcile pass over a `ValkeyCluster`:
//!
//! ```text
//! observe ─► Snapshot ─► plan ─► Plan ─► execute ─► report
//! reads      facts       rules   steps   effects    status, events, metrics
//! ```
//!
//! The layers, from the lowest to the highest. A module imports only modules from
//! lower layers:
//!
//! 1. [`model`]: facts and steps as plain data. [`error`]: reconciliation errors.
//! 2. [`api`]: the custom resource. [`view`]: the snapshot, indexed for queries. [`util`]: helpers.
//! 3. [`resources`]: the desired Kubernetes objects. [`valkey`]: the Valkey client. [`telemetry`]:
//!    logs, metrics and health checks.
//! 4. [`plan`]: decision logic. [`installation`]: the operator's names and permissions. [`kubernetes`]:
//!    the Kubernetes client.
//! 5. [`report`]: status, conditions and events. [`state`]: in-memory state kept between passes.
//!    [`cli`]: flags.
//! 6. [`observe`]: reads Kubernetes and Valkey into a snapshot. `status`: writes the status.
//! 7. [`execute`]: runs steps after checking their preconditions. [`node_metrics`]: Valkey node
//!    metrics. [`transfer`]: the entry point for backup and restore Pods.
//! 8. [`controller`]: schedules passes and cleans up after deleted clusters.
//! 9. [`process`]: starts and stops all of the above.
//!
//! [`model`], [`view`], [`resources`], [`plan`], [`installation`] and [`report`] are pure: no I/O,
//! no clock, no randomness, no unordered maps. A test checks this.

pub use valkey_cluster_core::{api, installation, model, plan, report, resources, view};

pub mod cli;
pub mod controller;
pub mod error;
pub mod execute;
pub mod kubernetes;
pub mod node_metrics;
pub mod observe;
pub mod process;
pub mod state;
mod status;
pub mod telemetry;
pub mod transfer;
pub mod util;
pub mod valkey;
