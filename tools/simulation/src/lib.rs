//! Runs the operator in a simulated world: all of its decisions with simulated nodes and workers
//! ([`sim`]), or the real controller with an API server inside the test ([`api_server`]) and
//! real servers as Pods ([`pod_server`]).
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::missing_panics_doc,
    reason = "a simulation that cannot go on fails the test"
)]
#![allow(
    clippy::similar_names,
    clippy::struct_excessive_bools,
    clippy::many_single_char_names,
    clippy::too_many_lines,
    reason = "nodes and workers have many flags, and one match over all steps is read as a whole"
)]

pub mod api_server;
pub mod pod_server;
pub mod sim;
