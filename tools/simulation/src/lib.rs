//! Simulated environments for testing the operator. [`sim`] runs its decision logic against simulated
//! nodes and workers. Alternatively, the real controller can run against an in-process API server
//! ([`api_server`]), with real Valkey servers standing in for Pods ([`pod_server`]).
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::missing_panics_doc,
    reason = "a simulation that cannot continue fails the test"
)]
#![allow(
    clippy::similar_names,
    clippy::struct_excessive_bools,
    clippy::many_single_char_names,
    clippy::too_many_lines,
    reason = "nodes and workers have many flags, and a single match over all steps is easier to read"
)]

pub mod api_server;
pub mod pod_server;
pub mod sim;
