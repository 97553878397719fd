//! Builders for the steps that several rules propose.

pub(super) mod catch_up;
pub(super) mod fork_guard;
pub(super) mod hand_over;
pub(crate) mod in_sync;
pub(super) mod join;
pub(super) mod memory_loan;
pub(super) mod transfers;
