//! Tests the operator over real connections: against clusters of Valkey processes, and against many
//! mock nodes to measure its resource usage.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::cast_precision_loss,
    reason = "tests fail by panicking, and print approximate measurements"
)]
#![allow(
    clippy::similar_names,
    clippy::struct_excessive_bools,
    clippy::many_single_char_names,
    clippy::too_many_lines,
    reason = "test fixtures have many flags and short names"
)]

mod bad_inputs;
mod copy_comparison;
mod every_setting;
mod forced_failover;
mod formation;
mod in_sync;
mod lockouts;
mod monitor_connections;
mod observation_cost;
mod scripts;
mod world;

use tokio::sync::Mutex;

/// Serializes the tests, because their clusters and measurements need the whole machine.
static SERIAL: Mutex<()> = Mutex::const_new(());
