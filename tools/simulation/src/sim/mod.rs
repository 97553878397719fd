//! Simulates a world for the planner: an API server, kubelets, Valkey nodes with their own views,
//! and writing clients.
//!
//! A run simulates one cluster from its creation on. One tick is 100 ms, the period of Valkey's own
//! cluster cron. All random choices come from one seed, so that a run can be repeated. Where a
//! decision can depend on it, the nodes follow the source code of Valkey 8.1 to 9.1.

mod advice;
mod by_hand;
mod checks;
pub mod clients;
mod evictions;
mod faults;
mod generated_secrets;
pub mod kubernetes;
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

/// Converts milliseconds to ticks, at least one.
pub(crate) fn ticks(ms: i64) -> i64 {
    (ms + TICK_MS - 1).div_euclid(TICK_MS).max(1)
}
