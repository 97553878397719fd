//! Data types for the simulation's state, other than Kubernetes, Valkey and the clients. The logic that
//! updates them is in the sibling modules.

pub(crate) mod advice;
pub(crate) mod checks;
pub mod demand;
pub(crate) mod fork_guard;
pub(crate) mod guarantees;
pub(crate) mod links;
pub mod load;
pub(crate) mod memory;
pub(crate) mod operator;
pub(crate) mod process;
pub(crate) mod secrets;
pub(crate) mod services;
pub mod start;
pub mod trace;
pub(crate) mod transfers;
