//! Nodes that are full and busy: planned work and single faults lose nothing.

mod buffers;
mod cases;
mod files;
mod forks;
pub(crate) mod inputs;
mod members;
pub(crate) mod pairs;
mod rows;
mod scale_in;
mod trial;
