//! Queries about the cluster that several rules share. Nothing here proposes a step.

pub mod backups;
pub(crate) mod closed_layout;
pub mod closed_shards;
pub mod declared_dead;
pub(crate) mod endpoints;
pub(crate) mod failover_candidates;
pub mod faults;
pub mod forks;
pub mod formation;
pub mod load;
pub(crate) mod members;
pub(crate) mod missing_primaries;
pub(crate) mod modules;
pub(crate) mod outside;
pub(crate) mod prestarted;
pub mod purge;
pub mod requested_hand_over;
pub mod services;
pub(crate) mod settings;
pub(crate) mod shards;
pub mod slot_ownership;
pub(crate) mod slot_sizes;
pub(crate) mod statistics;
pub mod tls;
pub(crate) mod transfers;
mod user_databases;
pub mod users;
