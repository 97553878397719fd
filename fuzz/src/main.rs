//! A single binary for all fuzz targets. `FUZZ=<name>` selects the target, and all arguments are passed
//! to libFuzzer. `cargo ci` runs each target for a while, and `FUZZ=<name> fuzz <file>` reproduces a
//! failure.
//!
//! The modules under test are compiled again as part of this program, so that only they are
//! instrumented and no client library is linked.
#![no_main]
#![allow(dead_code, unused_imports, missing_docs, reason = "the targets use a part of these modules")]

extern crate self as valkey_cluster_core;

#[path = "../../core/src/api/mod.rs"]
mod api;
#[path = "../../core/src/model/mod.rs"]
mod model;
#[path = "../../tools/testkit/src/objects.rs"]
mod objects;
#[path = "../../core/src/protocol/mod.rs"]
mod protocol;
#[path = "../../core/src/resources/mod.rs"]
mod resources;
#[path = "../../tools/testkit/src/targets.rs"]
mod targets;
#[path = "../../core/src/view/mod.rs"]
mod view;

use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;

use targets::{TARGETS, Target};

static SELECTED_TARGET: LazyLock<Target> = LazyLock::new(|| {
    let name = std::env::var("FUZZ").unwrap_or_default();
    let known = || TARGETS.map(|target| target.name).join(", ");
    *TARGETS
        .iter()
        .find(|target| target.name == name)
        .unwrap_or_else(|| panic!("FUZZ={name:?}: choose one of {}", known()))
});

fuzz_target!(|input: &str| (SELECTED_TARGET.run)(input));
