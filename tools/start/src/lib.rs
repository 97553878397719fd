//! Shared by the launcher and the sandbox: the repository root, and how to run cargo.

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

/// Returns the root of this repository: the directory with `Cargo.lock` above the package that cargo
/// runs. The path at build time is not enough, because several clones with a shared target directory
/// can use the same compiled program.
pub fn root() -> PathBuf {
    let built = env!("CARGO_MANIFEST_DIR");
    let runs = std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_else(|| built.into());
    let here = Path::new(&runs);
    here.ancestors().find(|folder| folder.join("Cargo.lock").is_file()).unwrap_or(here).to_owned()
}

/// Variable that makes [`cargo`] compile the packages of this repository with optimisation. Set for
/// `cargo ci` and the full suite, which compute for longer than that takes.
pub const OPTIMISED: &str = "VALKEY_SANDBOX_OPTIMISED";
/// The packages that compute, with their `opt-level`. `Cargo.toml` says why they are not optimised
/// otherwise. Simulated runs take 1.7 times as long at level 1 as at level 3.
const COMPUTING: [(&str, u8); 4] =
    [("valkey-cluster-core", 3), ("simulation", 3), ("valkey-cluster-operator", 1), ("testkit", 1)];
/// Their other settings. They have no `debug_assert!` and no unsafe code, so debug assertions would
/// only check the unsafe code of the standard library. Overflows still panic.
const COMPUTING_SETTINGS: [&str; 3] = ["codegen-units=2", "debug-assertions=false", "overflow-checks=true"];

/// Returns a command for the cargo that runs this program, in the root of the repository. Removes
/// the package variables that `cargo run` sets: build scripts read them, and their dependents would
/// be compiled again.
pub fn cargo() -> Command {
    cargo_for(std::env::var_os(OPTIMISED).is_some())
}

/// Like [`cargo`], with optimisation or without, whatever the environment says.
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

/// Sets the profile of a build that is used once and for long: the libraries that compute are
/// optimised, and nothing is prepared for a debugger or for a later build.
fn optimise(cargo: &mut Command) {
    for (package, level) in COMPUTING {
        let level = format!("opt-level={level}");
        for setting in COMPUTING_SETTINGS.into_iter().chain([level.as_str()]) {
            cargo.arg("--config").arg(format!("profile.dev.package.{package}.{setting}"));
        }
    }
    cargo.args(["--config", "profile.dev.debug=false"]).env("CARGO_INCREMENTAL", "0");
    cargo.env("RUSTC_WORKSPACE_WRAPPER", root().join("tools/start/rustc"));
}

/// Variable in which the `start` program passes on how long it has compiled, in milliseconds.
pub const COMPILE_MS: &str = "VALKEY_SANDBOX_COMPILE_MS";

/// Returns how long the command has compiled before this program started; zero if it is not known.
pub fn compile_time() -> Duration {
    Duration::from_millis(std::env::var(COMPILE_MS).ok().and_then(|text| text.parse().ok()).unwrap_or(0))
}
