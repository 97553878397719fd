//! Operator tests that need neither Kubernetes nor Valkey: the controller against an in-process API
//! server, the HTTP server, and the binary.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "tests fail by panicking"
)]

mod cleanup;
mod controller;
mod creation_defaults;
mod deletion_policy;
mod http_server;
mod large_installations;
mod leader_election;
mod namespace_deletion;
mod older_crd;
mod polling;
mod process;
mod silent_connections;
mod slot_traffic;
mod slow_reports;
mod undone_writes;
mod unreadable_objects;
