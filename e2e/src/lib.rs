//! Scenarios on a real Kubernetes: the sandbox of this repository, or any other cluster.

pub mod benchmark;
pub mod external_cluster;
pub mod harness;
pub mod scenarios;

pub use sandbox::root;
