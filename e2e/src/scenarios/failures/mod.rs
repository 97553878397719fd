//! Failures of processes, workers, networks and the control plane.

pub(crate) mod bad_networks;
pub(crate) mod busy_api_server;
pub(crate) mod by_hand;
pub(crate) mod chaos;
pub(crate) mod control_plane_outage;
pub(crate) mod degraded_servers;
pub(crate) mod lost_majority;
pub(crate) mod lost_member;
pub(crate) mod process_crash;
pub(crate) mod worker_failure;
pub(crate) mod workers;
