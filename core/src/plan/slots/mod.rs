//! Rules that move slots between shards, and the mechanism that they share.

pub(crate) mod balance;
pub(crate) mod duplicate_owners;
pub mod migrate;
mod modules;
mod next_migration;
pub(crate) mod open_slots;
pub mod purge_keys;
pub(crate) mod rebalance;
pub(crate) mod reclaim;
pub(crate) mod scale_in;
