//! The test harness shared by all scenarios: the cluster under test, write load and fault injection.

pub(crate) mod backup_storage;
pub mod capture;
pub(crate) mod certificates;
pub(crate) mod context;
pub(crate) mod denied_commands;
pub(crate) mod environment;
pub(crate) mod equal_copies;
pub(crate) mod external;
pub(crate) mod failovers;
pub(crate) mod fault_guard;
pub(crate) mod host_server;
pub(crate) mod kubectl_watch;
pub(crate) mod leak_watch;
pub(crate) mod load;
pub(crate) mod memory_watch;
pub(crate) mod operator;
pub(crate) mod prometheus;
pub(crate) mod quota;
pub(crate) mod ready_watch;
pub(crate) mod results;
pub(crate) mod routes;
pub(crate) mod server;
pub(crate) mod setup;
pub(crate) mod terminal_recording;
pub(crate) mod valkey_cluster;
pub(crate) mod wait;
