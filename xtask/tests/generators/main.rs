//! Tests that the generated files are up to date and correct.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic, reason = "tests fail by panicking")]

mod command_line;
mod generated_files;
mod installation;
mod interface;
mod monitoring;
