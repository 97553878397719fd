//! What must hold in every run: invariants, operations that do not overlap, and a true status.

mod availability;
mod balance;
pub(crate) mod copies;
pub(crate) mod cuts;
mod guarantees;
mod invariants;
pub(crate) mod overlaps;
mod rollout;
mod slot_moves;
mod stalls;
pub(crate) mod status;
