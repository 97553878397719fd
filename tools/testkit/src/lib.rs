//! What the tests of several crates share. It needs no Kubernetes and no operator, and only the
//! module [`valkey`] needs a Valkey server.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::missing_panics_doc,
    reason = "a helper of tests fails by a panic"
)]
#![allow(
    clippy::similar_names,
    clippy::struct_excessive_bools,
    clippy::many_single_char_names,
    clippy::too_many_lines,
    reason = "clusters of tests have many flags and short names"
)]

use std::path::{Path, PathBuf};

pub mod cases;
pub mod defaults;
pub mod every_field;
pub mod golden;
pub mod large_cluster;
pub mod moving_slots;
pub mod objects;
pub mod plan_world;
pub mod suite;
pub mod targets;
pub mod valkey;

/// Returns the root directory of the repository.
pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("tools/testkit is two folders below")
}

/// Returns a directory in memory if the machine has one: a node replies to each change of the
/// topology after it has synced `nodes.conf`, which takes seconds on a disk that a compiler uses.
fn memory_dir() -> PathBuf {
    let shared = Path::new("/dev/shm");
    if shared.is_dir() { shared.to_owned() } else { std::env::temp_dir() }
}
