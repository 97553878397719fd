//! Test helpers shared by several crates. None of them need Kubernetes or the operator, and only the
//! [`valkey`] module needs a Valkey server.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::missing_panics_doc,
    reason = "test helpers fail by panicking"
)]
#![allow(
    clippy::similar_names,
    clippy::struct_excessive_bools,
    clippy::many_single_char_names,
    clippy::too_many_lines,
    reason = "test fixtures have many flags and short names"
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
pub mod report;
pub mod suite;
pub mod targets;
pub mod valkey;

/// Returns the root directory of the repository.
pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("tools/testkit is two levels deep")
}

/// Returns a directory for test servers' files, on tmpfs if possible. A Valkey node fsyncs `nodes.conf`
/// before replying to any topology change, which can take seconds on a disk that a build keeps busy.
fn memory_dir() -> PathBuf {
    let shared = Path::new("/dev/shm");
    if shared.is_dir() { shared.to_owned() } else { std::env::temp_dir() }
}
