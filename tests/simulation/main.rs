//! Tests decisions in simulated clusters: scripted and random faults, and operations on large
//! clusters. `cargo ci` compiles the libraries that they run with optimisation.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "tests fail by panicking"
)]
#![allow(
    clippy::similar_names,
    clippy::struct_excessive_bools,
    clippy::many_single_char_names,
    clippy::too_many_lines,
    reason = "test fixtures have many flags and short names"
)]

mod fault_search;
mod full_nodes;
mod large_clusters;
mod mutants;
mod planner_cost;
mod random_runs;
mod repair_cost;
mod scripts;
mod spec_changes;
mod stopped_changes;

/// Returns the number in an environment variable, if it is set.
fn env_number<T: std::str::FromStr>(name: &str) -> Option<T> {
    let parse = |v: String| v.parse().unwrap_or_else(|_| panic!("{name} must be a number, not {v:?}"));
    std::env::var(name).ok().map(parse)
}
