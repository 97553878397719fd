//! The guarantees of `Safe` and `WAITAOF`: a shard never has two writers, and keeps every confirmed
//! write.

mod faults;
mod history;
pub(crate) mod overlapping_faults;
pub(crate) mod rejecting_partition;
mod subject;
mod writers;
