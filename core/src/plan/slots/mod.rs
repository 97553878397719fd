//! Rules that move slots between shards, and the mechanism that they share.

pub(crate) mod balance_load;
pub(crate) mod duplicate_owners;
pub mod migrate;
mod next_migration;
pub(crate) mod open_slots;
pub mod purge_keys;
pub(crate) mod rebalance;
pub(crate) mod restore;
pub(crate) mod scale_in;
