//! Tests continuous backup: recording, write confirmation and restores.

mod benchmark;
mod confirmations;
mod costs;
pub(crate) mod damage;
mod history;
mod incomplete_copy;
mod merges;
mod moving_addresses;
mod polling;
mod recoveries;
mod rewind;
mod uploads;
