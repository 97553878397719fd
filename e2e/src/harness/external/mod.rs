//! Simulates the network outside Kubernetes: DNS, cloud load balancers, and a client with no route to
//! Pods.

pub(crate) mod balancers;
pub(crate) mod client;
pub(crate) mod zone;
