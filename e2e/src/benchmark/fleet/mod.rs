//! Benchmarks the operator binary against a simulated API server, which supports more workers and
//! clusters than the sandbox and can inject latency.

mod bystanders;
mod kubelet;
pub(super) mod many_clusters;
mod operator_process;
mod service_proxy;
pub(super) mod slow_events;
