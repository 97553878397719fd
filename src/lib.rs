//! Kubernetes operator for Valkey Cluster on bare Pods. This page is the map of the crate.
//!
//! Only the module [`api`] is a public interface that stays compatible. The rest of the library is
//! internal to the operator.
//!
//! One pass over a `ValkeyCluster`:
//!
//! ```text
//! observe ─► Snapshot ─► plan ─► Plan ─► execute ─► report
//! reads      facts       rules   steps   effects    status, events, metrics
//! ```
//!
//! The layers, from the lowest to the highest. A module imports only modules from
//! lower layers:
//!
//! 1. [`model`]: facts and steps as plain data. [`error`]: errors of a pass.
//! 2. [`api`]: the custom resource. [`view`]: the snapshot, indexed for questions. [`util`]:
//!    helpers.
//! 3. [`resources`]: the Kubernetes objects to write. [`valkey`]: the client of Valkey nodes.
//!    [`telemetry`]: logs, metrics and health checks.
//! 4. [`plan`]: the decisions. [`installation`]: names and permissions of the operator.
//!    [`kubernetes`]: the client of the API server.
//! 5. [`report`]: status, conditions and events. [`state`]: memory between passes. [`cli`]: flags.
//! 6. [`observe`]: reads Kubernetes and Valkey into a snapshot.
//! 7. [`execute`]: carries out steps, each behind its guard. [`node_metrics`]: metrics of Valkey
//!    nodes. [`transfer`]: the program in the Pod of a backup or restore.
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
pub mod telemetry;
pub mod transfer;
pub mod util;
pub mod valkey;
