//! Client workloads for scenarios, and measurements of their errors, gaps and lost writes.

pub(crate) mod bulk_data;
pub(crate) mod client_library;
pub(crate) mod client_programs;
pub(crate) mod connection_storm;
pub(crate) mod cpu_load;
pub(crate) mod every_type;
pub(crate) mod fork_throughput;
pub(crate) mod functions_and_databases;
pub(crate) mod mixed_workload;
pub(crate) mod outage_report;
pub(crate) mod overwrites;
pub(crate) mod paced_client;
pub(crate) mod pipelines;
pub(crate) mod shifting_workload;
pub(crate) mod skewed_load;
pub(crate) mod split_brain;
pub(crate) mod steady_writers;
pub(crate) mod test_data;
pub(crate) mod write_load;
