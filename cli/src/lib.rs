//! `kubectl valkey`: shows what a Valkey cluster is doing or waiting for, and previews the impact of
//! changes.
//!
//! `render`, `forecast`, `permissions` and the evaluation code in `checks` are pure functions from
//! objects to text, so they can be tested against golden files. Side effects belong in `commands`.

pub mod access;
pub mod activity;
pub mod advice;
mod arg_values;
pub mod args;
pub mod audit;
pub mod check_result;
pub mod checks;
pub mod client_path;
pub mod commands;
pub mod completion;
pub mod connection;
mod destination;
pub mod effective_spec;
pub mod egress;
pub mod failure;
pub mod forecast;
pub mod hot_spots;
pub mod in_pod;
pub mod kube_selection;
pub mod layouts;
pub mod load;
pub mod logins;
pub mod member_addresses;
pub mod memory_loans;
pub mod namespace_cache;
pub mod needs;
pub mod network_policies;
pub mod operator;
pub mod permissions;
pub mod port_forward;
pub mod problems;
pub mod render;
pub mod slot_sample;
pub mod terminal;
