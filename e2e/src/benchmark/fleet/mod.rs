//! Measures the program of the operator with a simulated API server, which can have more workers
//! and clusters than the sandbox, and can be slow on purpose.

mod bystanders;
mod kubelet;
pub(super) mod many_clusters;
mod operator_process;
mod service_proxy;
pub(super) mod slow_events;
