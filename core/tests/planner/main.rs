//! Planner tests: golden plans for small clusters, the effect of each spec field, and property tests
//! for the algorithms.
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
    reason = "test clusters have many flags and short names"
)]

mod any_spec;
mod backup_histories;
mod canary;
mod failed_migrations;
mod failed_syncs;
mod initial_primaries;
mod journal_histories;
mod load_layouts;
mod load_rounds;
mod long_journals;
mod plan_cases;
mod resize;
mod restore_layouts;
mod size_survey;
mod slot_moves;
mod spec_fields;
mod template_fallback;
mod waits;
