//! Tests imports from running servers.

mod command_table;
mod copies;
mod cut_over;
mod grammar;
mod redis;
mod writes;
