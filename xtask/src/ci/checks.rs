//! Runs the `cargo ci` checks that do not need Kubernetes: lints, tests, simulation searches and CRD
//! validation.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result};
use e2e::scenarios::TestTally;
use sandbox::background::LowPriorityCgroup;
use sandbox::build_cache::{Cache, copy_compiled_libraries};
use sandbox::command::{cargo_command, last_lines, run_for_output};
use sandbox::crd::{self, Validation, Versions};
use sandbox::progress::Progress;
use sandbox::{servers, valkey_releases};

use crate::ci::libtest::{count_results, failed_binary_reports};

/// The CRD file, which every supported Kubernetes version must accept. A separate test keeps it in sync
/// with the Rust types.
pub const CRD: &str = "crds/valkeyclusters.valkey.io.yaml";
/// Number of randomly generated simulation runs in `cargo ci`.
const RANDOM_RUN_COUNT: &str = "150";
/// Number of two-fault combinations that the simulation tries in `cargo ci`. The nightly workflow tries more.
const FAULT_PAIR_COUNT: &str = "80";
/// Number of random runs in `cargo ci --quick`.
const QUICK_RUN_COUNT: &str = "60";
/// The name filter for tests that need Redis 8.
const REDIS_8: &str = "redis_8";
/// The test binary that contains the simulation searches.
const SIMULATION_BINARY: &str = "simulation";
/// The test that performs the random simulation runs.
const RANDOM_RUNS_TEST: &str = "random_runs::all_runs_converge";
/// The planner's CPU time test. Its limits assume the full suite's optimised build.
const PLANNER_COST_TEST: &str = "planner_cost::planning_time";
/// Simulation tests for the safeguards that protect nodes near their memory limit. Each disables a safeguard and
/// expects some random run to fail. They take minutes without the optimised build.
const MEMORY_SAFEGUARD_TESTS: &str = "full_nodes::";
/// Name prefixes of the simulation searches: slow tests that simulate thousands of clusters.
const SEARCH_TESTS: [&str; 8] = [
    "scripts::summaries_match",
    RANDOM_RUNS_TEST,
    "fault_search::",
    "spec_changes::changed_cluster_matches",
    "spec_changes::scaling_balances",
    "spec_changes::budget_and_prestart",
    "mutants::every_rule_affects",
    "large_clusters::",
];
/// Name filters for tests that take minutes or need external files, and are run manually with
/// `just mutants`, `just bench-transfer` and `just rdb-files`.
const MANUAL_TESTS: [&str; 2] = ["every_mutant_is_noticed", "::by_hand_"];
/// Long enough for a clean build on two slow CPUs while scenarios are running.
const CARGO_TIMEOUT: Duration = Duration::from_mins(80);
/// Number of output lines shown for a failed command.
const TAIL_LINES: usize = 60;

/// Checks the formatting.
pub(crate) fn check_formatting(progress: &Progress) -> Result<TestTally> {
    run_check("formatting", cargo_command(["fmt", "--all", "--check"]), progress)
}

/// Runs clippy, treating warnings as errors.
pub(crate) fn check_lints(background: &LowPriorityCgroup, progress: &Progress) -> Result<TestTally> {
    let mut clippy =
        cargo_command(["clippy", "--workspace", "--all-targets", "--locked", "--", "-D", "warnings"]);
    clippy.env("CARGO_TARGET_DIR", prepare_background_target()?);
    run_check("lints", background.command(clippy), progress)
}

/// Checks that the core compiles without the `crd` feature, as it does in the Dockerfile. A workspace build always
/// enables that feature, so it would not catch this.
pub(crate) fn check_without_crd(background: &LowPriorityCgroup, progress: &Progress) -> Result<TestTally> {
    let mut check = cargo_command(["clippy", "--locked", "--package", "valkey-cluster-core"]);
    check.args(["--no-default-features", "--", "-D", "warnings"]);
    check.env("CARGO_TARGET_DIR", prepare_background_target()?);
    run_check("the core without the crd feature", background.command(check), progress)
}

/// Returns the target directory for background builds, with the compiled dependencies copied into it.
/// In the main target directory, cargo's lock would block the scenarios' builds.
pub(crate) fn prepare_background_target() -> Result<PathBuf> {
    let main =
        std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| crate::root().join("target"), PathBuf::from);
    let target = main.join("background");
    copy_compiled_libraries(&target)?;
    Ok(target)
}

fn run_check(label: &str, mut command: Command, progress: &Progress) -> Result<TestTally> {
    let step = progress.step(label);
    let output = run_for_output(&mut command, CARGO_TIMEOUT, Some(&step))?;
    if output.status.success() {
        step.done("");
        return Ok(TestTally::passed());
    }
    show_failure(label, &[String::from_utf8_lossy(&output.stdout).into_owned()], &output.stderr);
    Ok(TestTally::failed(label.to_owned()))
}

/// Checks that the API servers of these Kubernetes versions accept this
/// `CustomResourceDefinition`. Each version counts as one check.
///
/// # Errors
/// If a validator cannot be built, or the file cannot be read.
pub fn validate_crd(file: &Path, versions: Versions, progress: &Progress) -> Result<TestTally> {
    let step = progress.step(&format!("validate {}", file.display()));
    let mut count = TestTally::default();
    let mut accepted = Vec::new();
    for Validation { version, refusal } in crd::validate(file, versions, &Cache::open()?, progress)? {
        count.add(match refusal {
            None => {
                accepted.push(version);
                TestTally::passed()
            }
            Some(why) => TestTally::failed(format!("Kubernetes {version} rejects {}: {why}", file.display())),
        });
    }
    step.done(format_args!("accepted by {}", accepted.join(", ")));
    Ok(count)
}

/// Compiles all test binaries.
pub(crate) fn compile_tests(progress: &Progress) -> Result<TestTally> {
    run_check("compile the tests", cargo_command(["test", "--workspace", "--locked", "--no-run"]), progress)
}

/// Runs the tests that need no Kubernetes, except for the slow `SEARCH_TESTS` and `MANUAL_TESTS`.
pub(crate) fn run_tests(progress: &Progress) -> Result<TestTally> {
    let mut arguments = vec!["test", "--workspace", "--locked", "--no-fail-fast", "--", "--include-ignored"];
    for name in SEARCH_TESTS.iter().chain(&MANUAL_TESTS) {
        arguments.extend(["--skip", name]);
    }
    let cache = Cache::open()?;
    let redis_8 = servers::redis_8_program(&cache, progress)?;
    if redis_8.is_none() {
        arguments.extend(["--skip", REDIS_8]);
    }
    let mut command = cargo_command(&arguments);
    let runner = format!("CARGO_TARGET_{}_UNKNOWN_LINUX_GNU_RUNNER", std::env::consts::ARCH.to_uppercase());
    command.env(runner, "xtask/src/ci/test-runner");
    command.env("VALKEY_SERVERS", write_server_scripts(progress)?);
    command.env("PROMTOOL", servers::prometheus_dir(&cache, progress)?.join("promtool"));
    command.env("REDIS_7", write_redis_script(&cache, progress)?);
    command.envs(redis_8.iter().map(|program| ("REDIS_8", program)));
    let mut count = run_cargo_test("tests", command, progress)?;
    if redis_8.is_none() {
        count.add(TestTally::skipped("the tests with Redis 8: micromamba is not installed".to_owned()));
    }
    Ok(count)
}

/// Runs the tests that need neither Kubernetes nor a server, except for the slow ones.
pub(crate) fn run_quick_tests(progress: &Progress) -> Result<TestTally> {
    let mut arguments = vec!["test", "--workspace", "--locked", "--no-fail-fast", "--tests", "--"];
    for name in SEARCH_TESTS.into_iter().chain([PLANNER_COST_TEST, MEMORY_SAFEGUARD_TESTS]) {
        arguments.extend(["--skip", name]);
    }
    run_cargo_test("tests", cargo_command(&arguments), progress)
}

/// Runs the first few random runs of the simulation.
pub(crate) fn run_short_simulation(progress: &Progress) -> Result<TestTally> {
    let mut command =
        cargo_command(["test", "--workspace", "--locked", "--test", SIMULATION_BINARY, RANDOM_RUNS_TEST]);
    command.env("RUNS", QUICK_RUN_COUNT);
    run_cargo_test("simulated runs", command, progress)
}

/// Runs the simulation searches.
pub(crate) fn run_searches(background: &LowPriorityCgroup, progress: &Progress) -> Result<TestTally> {
    let arguments = ["test", "--workspace", "--locked", "--no-fail-fast", "--test", SIMULATION_BINARY, "--"];
    let mut command = cargo_command(arguments.iter().chain(&SEARCH_TESTS));
    command.env("RUNS", RANDOM_RUN_COUNT).env("PAIRS", FAULT_PAIR_COUNT);
    run_cargo_test("simulated runs and searches", background.command(command), progress)
}

/// Runs a `cargo test` command and totals its results. Also prints any Markdown table rows in its output.
fn run_cargo_test(label: &str, mut command: Command, progress: &Progress) -> Result<TestTally> {
    let step = progress.step(label);
    let output = run_for_output(&mut command, CARGO_TIMEOUT, Some(&step)).context("cargo test")?;
    let text = String::from_utf8_lossy(&output.stdout);
    let mut count = count_results(&text);
    for row in text.lines().filter(|line| line.starts_with('|')) {
        progress.line(format_args!("{row}"));
    }
    if output.status.success() {
        step.done(&count);
    } else {
        show_failure(label, &failed_binary_reports(&text), &output.stderr);
        // A compile error produces no test results, so count it as a failure here.
        if count.has_no_failures() {
            count.add(TestTally::failed(label.to_owned()));
        }
    }
    Ok(count)
}

/// Prints the tail of each report and of stderr.
fn show_failure(label: &str, reports: &[String], stderr: &[u8]) {
    println!("FAILED {label}");
    let stderr = String::from_utf8_lossy(stderr);
    for text in reports.iter().map(String::as_str).chain([stderr.as_ref()]) {
        for line in last_lines(text, TAIL_LINES) {
            println!("  {line}");
        }
    }
}

/// Writes a wrapper script for each Valkey version. Returns the colon-separated paths for
/// `VALKEY_SERVERS`.
fn write_server_scripts(progress: &Progress) -> Result<String> {
    let cache = Cache::open()?;
    let mut programs = Vec::new();
    for root in valkey_releases::valkey_roots(&cache, progress)? {
        let command = root.command("valkey-server")?;
        let args = [command.get_program()].into_iter().chain(command.get_args());
        let quoted: Vec<String> = args.map(|w| format!("'{}'", w.to_string_lossy())).collect();
        let path = write_script(&format!("valkey-server-{}", root.version), &quoted.join(" "))?;
        programs.push(path.to_string_lossy().into_owned());
    }
    Ok(programs.join(":"))
}

/// Writes a wrapper script for Debian's Redis 7.0, and returns its path.
fn write_redis_script(cache: &Cache, progress: &Progress) -> Result<PathBuf> {
    let root = servers::redis_root(cache, progress)?;
    let libraries = root.join(format!("usr/lib/{}-linux-gnu", std::env::consts::ARCH));
    let program = root.join("usr/bin/redis-server");
    write_script(
        "redis-server-7",
        &format!("env LD_LIBRARY_PATH='{}' '{}'", libraries.display(), program.display()),
    )
}

/// Writes a script that runs `command` and forwards its arguments.
fn write_script(name: &str, command: &str) -> Result<PathBuf> {
    let path = std::env::temp_dir().join(name);
    std::fs::write(&path, format!("#!/bin/sh\nexec {command} \"$@\"\n"))?;
    std::fs::set_permissions(&path, std::os::unix::fs::PermissionsExt::from_mode(0o755))?;
    Ok(path)
}
