//! Simulates the planner's environment: an API server, kubelets, Valkey nodes that each have their own
//! view of the cluster, and clients that write.
//!
//! A run simulates one cluster, starting with its creation. One tick is 100 ms, the period of Valkey's
//! cluster cron. All randomness comes from one seed, so runs are reproducible. Wherever it can affect
//! an operator decision, node behaviour follows the Valkey 8.1 to 9.1 source code.

mod advice;
mod bad_links;
mod by_hand;
mod checks;
pub mod clients;
mod evictions;
mod faults;
mod generated_secrets;
pub mod kubernetes;
mod machines;
mod memory_loans;
pub mod operator;
mod operator_network;
mod plain_client;
mod resizes;
pub mod run;
mod services;
mod startup;
pub mod state;
mod traffic;
mod transfers;
pub mod valkey;
pub mod world;

/// Milliseconds in a tick.
pub(crate) const TICK_MS: i64 = 100;

/// The ticks between the passes of an idle operator, unless it keeps to the real schedule.
const IDLE_TICKS: i64 = 10;

/// Converts milliseconds to ticks, rounding up to at least one tick.
pub(crate) fn ticks(ms: i64) -> i64 {
    (ms + TICK_MS - 1).div_euclid(TICK_MS).max(1)
}
