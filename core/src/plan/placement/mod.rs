//! Placement: the worker of each new member, chosen after the rules.

pub(crate) mod assign;
pub(crate) mod choice;
pub(crate) mod occupancy;
pub mod relocate;
pub(crate) mod successor;
pub(crate) mod unschedulable;
