//! Kubernetes API access: clients, leader election, watches and events.

pub mod client;
pub mod event_recorder;
pub mod installed_crd;
pub mod leader_election;
mod transport;
pub mod urgency;
pub mod watch;
