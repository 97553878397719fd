//! Logs, metrics, and the HTTP server for health checks and scrapes.
//!
//! Makes no decisions about clusters. [`logs`] writes to standard error, [`http`] opens one
//! listening socket, [`metrics`] uses memory and `/proc/self`.

mod cluster_gauges;
mod deletions;
pub mod http;
pub mod load;
pub mod logs;
pub mod metrics;
mod naming;
mod process;
mod slot_migrations;
pub mod slot_traffic;

pub use cluster_gauges::ClusterGauges;
pub use http::Readiness;
pub use metrics::{Metrics, PassPhase};
