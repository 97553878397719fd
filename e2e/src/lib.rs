//! End-to-end scenarios that run on real Kubernetes, either in this repository's sandbox or on any
//! other cluster.

pub mod benchmark;
pub mod external_cluster;
pub mod harness;
pub mod scenarios;

pub use sandbox::root;
