//! Scenarios for load-based balancing by CPU, memory and traffic.

pub(crate) mod balance_cpu;
pub(crate) mod balance_memory;
pub(crate) mod balance_removed;
pub(crate) mod balance_traffic;
mod round;
