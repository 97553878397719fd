//! Valkey node metrics. The operator serves them for all clusters, and the `exporter` subcommand for a
//! single node.
//!
//! The operator queries the nodes at scrape time, so it needs no exporter sidecar and caches nothing
//! between scrapes. The metric families are defined in
//! [`protocol::node_metrics`](crate::valkey::protocol::node_metrics).

pub mod exporter;
pub mod inventory;
pub mod pages;
pub mod scrape;
