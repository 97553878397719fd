//! The tools of this repository. Nothing of this crate is part of the operator or of the plugin.
//!
//! [`generate`] lists every generated file. Their contents come from [`manifests`], [`monitoring`],
//! [`chart`] and [`reference`](mod@reference). [`crdgen`] prints or writes single ones for a
//! release.
//!
//! [`ci`] runs the checks and the scenarios of the crate `e2e` for `cargo ci` and `cargo sandbox`,
//! and has what they capture drawn as pictures for the manual.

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
