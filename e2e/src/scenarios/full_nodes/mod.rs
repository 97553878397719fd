//! Nodes that are full and busy: planned work and single faults lose nothing.

mod buffers;
pub(super) mod cases;
pub(crate) mod changes_when_full;
mod files;
mod forks;
mod members;
pub(crate) mod memory_pressure;
pub(crate) mod resize;
mod rows;
mod scale_in;
pub(super) mod trial;
