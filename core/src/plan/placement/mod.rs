//! Placement: chooses a worker for each new member after the rules have run.

pub(crate) mod assign;
pub(crate) mod choice;
pub(crate) mod occupancy;
pub mod relocate;
pub(crate) mod successor;
pub(crate) mod unschedulable;
