//! The checks that apply to every run: invariants hold, planned operations do not overlap, and the
//! status is accurate.

mod availability;
mod bad_paths;
mod balance;
pub(crate) mod copies;
mod guarantees;
mod invariants;
mod lag;
mod lost_shards;
pub(crate) mod overlaps;
pub(crate) mod partitions;
mod rollout;
mod slot_moves;
mod stalls;
pub(crate) mod status;
mod unreliable_workers;
mod waits;
