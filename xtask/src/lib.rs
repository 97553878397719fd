//! Development tooling. None of this crate ships in the operator or the plugin.
//!
//! [`generate`] lists every generated file. Their contents come from [`manifests`], [`monitoring`],
//! [`chart`] and [`reference`](mod@reference). [`crdgen`] prints or writes individual files for a
//! release.
//!
//! [`ci`] runs the checks and the `e2e` scenarios for `cargo ci` and `cargo sandbox`, and renders
//! captured terminal sessions as images for the manual.

pub mod chart;
pub mod ci;
pub mod crdgen;
pub mod files;
pub mod generate;
pub mod interface;
pub mod manifests;
pub mod monitoring;
mod pictures;
pub mod reference;
pub mod repository;

pub use start::root;
