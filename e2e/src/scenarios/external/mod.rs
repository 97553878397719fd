//! Scenarios for clients outside Kubernetes, on a network with no route to Pods.

mod changes;
mod exposed_cluster;
pub(crate) mod external_client_libraries;
pub(crate) mod external_gateway;
pub(crate) mod external_load_balancer;
pub(crate) mod external_node_port;
pub(crate) mod external_transitions;
mod loads;
mod sample;
