//! The pure core of the Valkey Cluster operator: desired state, planning, generated resources and
//! status reporting.
//!
//! This crate uses no I/O, clock, randomness or unordered maps, so the same [`model::Snapshot`] always
//! produces the same [`model::Plan`]. The `valkey-cluster-operator` crate collects the snapshot and
//! executes the plan. See its top-level documentation for an overview of all modules.
//!
//! `docs/reference/glossary.md` defines the terms that the comments use, such as fence, fork guard and prestart.
//!
//! Only the [`api`] module is a stable public interface.

pub mod api;
pub mod installation;
pub mod model;
pub mod plan;
pub mod protocol;
pub mod proxy;
pub mod report;
pub mod resources;
pub mod view;
