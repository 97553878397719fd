//! Tests that the generated files are up to date and correct.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic, reason = "a test fails by a panic")]

mod command_line;
mod generated_files;
mod installation;
mod interface;
mod monitoring;
