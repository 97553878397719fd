//! The checks that apply to every run: invariants hold, planned operations do not overlap, and the
//! status is accurate.

mod availability;
mod balance;
pub(crate) mod copies;
mod guarantees;
mod invariants;
pub(crate) mod overlaps;
pub(crate) mod partitions;
mod rollout;
mod slot_moves;
mod stalls;
pub(crate) mod status;
mod waits;
