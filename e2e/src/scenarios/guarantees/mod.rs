//! Tests the guarantees of the `Safe` failover mode with a continuous backup: a shard never has two nodes
//! that accept writes, and keeps every write that `WAITAOF` confirmed.

mod faults;
mod history;
pub(crate) mod overlapping_faults;
pub(crate) mod rejecting_partition;
mod subject;
mod writers;
