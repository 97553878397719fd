//! The world outside Kubernetes: its DNS, a stand-in for the load balancers of a cloud, and a
//! client that has no route to Pods.

pub(crate) mod balancers;
pub(crate) mod client;
pub(crate) mod zone;
