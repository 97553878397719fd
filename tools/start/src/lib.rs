//! Shared by the sandbox and its launcher (the binary that `cargo sandbox` runs first): the repository
//! root, and how to run cargo.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// The commands that the `sandbox-tests` binary runs, with their summaries for `cargo sandbox --help`.
pub const TEST_COMMANDS: [(&str, &str); 5] = [
    ("test", "Run end-to-end scenarios under a write load"),
    ("chaos", "Inject random failures under a write load"),
    ("bench", "Benchmark failures and changes"),
    ("crd", "Validate a CRD against every supported Kubernetes version"),
    ("ci", "Run everything that continuous integration runs"),
];

/// Returns the repository root: the nearest ancestor of the running package that contains `Cargo.lock`. The
/// compile-time path is only a fallback, because this binary may have been compiled in another clone that
/// shares the target directory.
pub fn root() -> PathBuf {
    let compile_time_dir = env!("CARGO_MANIFEST_DIR");
    let package_dir = std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_else(|| compile_time_dir.into());
    let package_path = Path::new(&package_dir);
    package_path
        .ancestors()
        .find(|folder| folder.join("Cargo.lock").is_file())
        .unwrap_or(package_path)
        .to_owned()
}

/// Environment variable that makes [`cargo`] optimise this repository's packages. It is set for
/// `cargo ci` and the full suite, which run long enough to repay the extra compile time.
pub const OPTIMISE_VARIABLE: &str = "VALKEY_SANDBOX_OPTIMISED";
/// The CPU-intensive packages and their `opt-level`. `Cargo.toml` explains why they are not optimised
/// by default. Simulated runs take 1.7 times as long at level 1 as at level 3.
const CPU_INTENSIVE: [(&str, u8); 4] =
    [("valkey-cluster-core", 3), ("simulation", 3), ("valkey-cluster-operator", 1), ("testkit", 1)];
/// Other profile settings for the CPU-intensive packages. They have no `debug_assert!` or unsafe code,
/// so debug assertions would only check the standard library. Overflows still panic.
const CPU_INTENSIVE_SETTINGS: [&str; 3] =
    ["codegen-units=2", "debug-assertions=false", "overflow-checks=true"];

/// Returns a `cargo` command that runs in the repository root, using the cargo that launched this
/// process. The package variables set by `cargo run` are removed, because build scripts read them and
/// would trigger rebuilds.
pub fn cargo() -> Command {
    cargo_for(std::env::var_os(OPTIMISE_VARIABLE).is_some())
}

/// Like [`cargo`], but `optimised` overrides the environment variable.
pub fn cargo_for(optimised: bool) -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.current_dir(root());
    if optimised {
        optimise(&mut command);
    }
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(&name);
        }
    }
    command
}

/// Configures a one-off build for a long run: optimises the CPU-intensive libraries, and disables debug
/// information and incremental compilation.
fn optimise(cargo: &mut Command) {
    for (package, level) in CPU_INTENSIVE {
        let level = format!("opt-level={level}");
        for setting in CPU_INTENSIVE_SETTINGS.into_iter().chain([level.as_str()]) {
            cargo.arg("--config").arg(format!("profile.dev.package.{package}.{setting}"));
        }
    }
    cargo.args(["--config", "profile.dev.debug=false"]).env("CARGO_INCREMENTAL", "0");
    cargo.env("RUSTC_WORKSPACE_WRAPPER", root().join("tools/start/rustc"));
}

/// Environment variable in which the launcher reports the compile time, in milliseconds.
pub const COMPILE_MS_VARIABLE: &str = "VALKEY_SANDBOX_COMPILE_MS";

/// Returns how long the launcher spent compiling before this process started, or zero if unknown.
pub fn compile_time() -> Duration {
    Duration::from_millis(
        std::env::var(COMPILE_MS_VARIABLE).ok().and_then(|text| text.parse().ok()).unwrap_or(0),
    )
}
