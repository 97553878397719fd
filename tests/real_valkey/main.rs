//! Tests the operator with real connections: whole clusters of Valkey processes, and the cost of
//! many nodes that the test itself simulates.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::cast_precision_loss,
    reason = "a test fails by a panic, and prints figures"
)]
#![allow(
    clippy::similar_names,
    clippy::struct_excessive_bools,
    clippy::many_single_char_names,
    clippy::too_many_lines,
    reason = "clusters of tests have many flags and short names"
)]

mod bad_inputs;
mod every_setting;
mod forced_failover;
mod formation;
mod lockouts;
mod monitor_connections;
mod observation_cost;
mod scripts;
mod world;

use tokio::sync::Mutex;

/// Lets one test run at a time: their clusters and measurements need the whole machine.
static ALONE: Mutex<()> = Mutex::const_new(());
