//! Starts real Valkey servers for tests. Each has its own loopback address and directory, so that
//! it looks like a Pod to the others.

mod config;
mod formation;
mod module;
mod server;
mod subnet;

use std::collections::BTreeMap;
use std::process::Command;

use valkey_cluster_core::model::Version;

pub use self::config::Config;
pub use self::formation::start_formation;
pub use self::module::compile_note_module;
pub use self::server::{Server, server_dir};
pub use self::subnet::Subnet;

/// The client port of servers that do not run as Pods. Their bus port is 10,000 higher.
pub const PORT: u16 = 7000;

/// Returns the `valkey-server` binaries in the colon-separated `VALKEY_SERVERS` variable. Tests that
/// need them are ignored by default, rather than passing silently without a server.
pub fn server_binaries() -> Vec<String> {
    let list = std::env::var("VALKEY_SERVERS").expect("VALKEY_SERVERS must list valkey-server programs");
    list.split(':').map(str::to_owned).collect()
}

/// Returns the [`server_binaries`], keyed by version.
pub fn binaries_by_version() -> BTreeMap<Version, String> {
    server_binaries().into_iter().map(|program| (version_of(&program), program)).collect()
}

fn version_of(program: &str) -> Version {
    let output = Command::new(program).arg("--version").output().unwrap_or_else(|e| panic!("{program}: {e}"));
    let output = String::from_utf8_lossy(&output.stdout);
    let version = output.split_whitespace().find_map(|word| word.strip_prefix("v=")?.parse().ok());
    version.unwrap_or_else(|| panic!("{program} does not print its version: {output}"))
}
