//! The data of the world besides Kubernetes, Valkey and the clients. The other directories change it.

pub(crate) mod advice;
pub(crate) mod checks;
pub mod demand;
pub(crate) mod fork_guard;
pub(crate) mod guarantees;
pub mod load;
pub(crate) mod memory;
pub(crate) mod operator;
pub(crate) mod process;
pub(crate) mod secrets;
pub(crate) mod services;
pub mod start;
pub mod trace;
pub(crate) mod transfers;
