//! `kubectl valkey`: shows what a Valkey cluster does and waits for, and what a change would cost.
//!
//! `render`, `forecast`, the judges of `checks` and `permissions` are pure: they turn objects into
//! lines, so that their outputs are tested as files. `commands` has the effects.

pub mod access;
pub mod advice;
mod arg_values;
pub mod args;
pub mod checks;
pub mod client_path;
pub mod commands;
pub mod completion;
pub mod connection;
mod destination;
pub mod egress;
pub mod failure;
pub mod forecast;
pub mod in_pod;
pub mod kube_selection;
pub mod layouts;
pub mod load;
pub mod logins;
pub mod member_addresses;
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
pub mod trials;
