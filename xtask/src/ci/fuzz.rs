//! Runs each coverage-guided fuzz target in `fuzz/` for a fixed time.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result};
use e2e::scenarios::TestTally;
use sandbox::background::LowPriorityCgroup;
use sandbox::build_cache::Cache;
use sandbox::command::{cargo_command, last_lines, run_for_output, run_with_progress, succeeds_within};
use sandbox::images::executable_path;
use sandbox::progress::Progress;
use testkit::targets::{TARGETS, Target};

use crate::ci::checks::prepare_background_target;

/// How long each fuzzer runs, in seconds.
const FUZZ_SECONDS: u64 = 15;
/// Overall timeout per fuzzer, allowing for CPU contention.
const RUN_TIMEOUT: Duration = Duration::from_mins(10);
/// Timeout per input, in seconds. An input takes milliseconds, but the fuzzer runs at low CPU priority.
const INPUT_TIMEOUT_SECONDS: u32 = 20;
/// Memory limit per fuzzer in MiB, including its corpus.
const MEMORY_LIMIT_MIB: u32 = 1024;
/// Maximum input size in bytes, enough for a reply that lists a few hundred nodes.
const MAX_INPUT_BYTES: u32 = 1 << 16;
/// Number of fuzzers run concurrently.
const CONCURRENCY: usize = 2;
/// Long enough for a clean build of the fuzzer and its dependencies on two slow CPUs.
const BUILD_TIMEOUT: Duration = Duration::from_hours(1);
/// Number of output lines shown for a failed fuzzer.
const TAIL_LINES: usize = 40;

/// Builds the fuzzer and runs every target. A failing target reports the input that triggered the
/// failure.
///
/// # Errors
/// If the fuzzer cannot be built, or a directory cannot be created.
pub(crate) fn run_fuzzers(background: &LowPriorityCgroup, progress: &Progress) -> Result<TestTally> {
    let mut count = TestTally::default();
    if !succeeds_within(Command::new("c++").arg("--version"), Duration::from_secs(10)) {
        for target in &TARGETS {
            count.add(TestTally::skipped(format!("fuzzer {}: there is no C++ compiler (c++)", target.name)));
        }
        return Ok(count);
    }
    let program = build_fuzzer(background, progress)?;
    let corpus_root = Cache::open()?.dir().join("fuzz");
    for batch in TARGETS.chunks(CONCURRENCY) {
        let step = progress
            .step(&format!("fuzzers {}", batch.iter().map(|t| t.name).collect::<Vec<_>>().join(" and ")));
        let report: Vec<Result<String>> = std::thread::scope(|scope| {
            let running: Vec<_> = batch
                .iter()
                .map(|t| scope.spawn(|| run_fuzzer(background, &program, t, &corpus_root)))
                .collect();
            let joined = running
                .into_iter()
                .map(|r| r.join().unwrap_or_else(|_| anyhow::bail!("the thread panicked")));
            joined.collect()
        });
        for (target, report) in batch.iter().zip(report) {
            match report {
                Ok(stats) => {
                    progress.line(format_args!("  fuzzer {}: {stats}", target.name));
                    count.add(TestTally::passed());
                }
                Err(error) => count.add(TestTally::failed(format!("fuzzer {}: {error:#}", target.name))),
            }
        }
        step.done("");
    }
    Ok(count)
}

/// Builds the fuzzer. Its own code, including the modules under test, is instrumented, but its
/// dependencies are not.
fn build_fuzzer(background: &LowPriorityCgroup, progress: &Progress) -> Result<PathBuf> {
    let step = progress.step("build the fuzzers");
    let mut cargo = cargo_command(["build", "--workspace", "--locked", "--bin", "fuzz"]);
    cargo
        .args(["--features", "fuzz/libfuzzer", "--message-format=json-render-diagnostics"])
        .env("CARGO_TARGET_DIR", prepare_background_target()?)
        .env("RUSTC_WORKSPACE_WRAPPER", crate::root().join("fuzz/rustc"));
    let program =
        executable_path(&run_with_progress(&mut background.command(cargo), BUILD_TIMEOUT, &step)?, "fuzz")?;
    step.done("");
    Ok(program)
}

/// Runs a fuzz target on its seed inputs and the corpus from earlier runs, and returns its final statistics.
fn run_fuzzer(
    background: &LowPriorityCgroup,
    program: &Path,
    target: &Target,
    corpus_root: &Path,
) -> Result<String> {
    let corpus = corpus_root.join(target.name);
    fs::create_dir_all(&corpus)?;
    let seeds: Vec<String> =
        target.seeds(&crate::root())?.iter().map(|path| path.display().to_string()).collect();
    let mut command = Command::new(program);
    command
        .env("FUZZ", target.name)
        .arg(format!("-max_total_time={FUZZ_SECONDS}"))
        .args([
            format!("-timeout={INPUT_TIMEOUT_SECONDS}"),
            format!("-rss_limit_mb={MEMORY_LIMIT_MIB}"),
            format!("-max_len={MAX_INPUT_BYTES}"),
        ])
        .args([
            format!("-seed_inputs={}", seeds.join(",")),
            format!("-artifact_prefix={}-", corpus.display()),
        ])
        .args(["-print_final_stats=1", "-verbosity=1"])
        .arg(&corpus);
    let output = run_for_output(&mut background.command(command), RUN_TIMEOUT, None)?;
    let report = String::from_utf8_lossy(&output.stderr);
    if !output.status.success() {
        let last = last_lines(&report, TAIL_LINES).join("\n  ");
        anyhow::bail!(
            "found a failing input; reproduce it with `FUZZ={} {} <file>`:\n  {last}",
            target.name,
            program.display()
        );
    }
    final_stats(&report)
}

/// Extracts the execution count and coverage from libFuzzer's output.
fn final_stats(report: &str) -> Result<String> {
    let runs = report
        .lines()
        .find_map(|l| l.strip_prefix("stat::number_of_executed_units:"))
        .context("libFuzzer reported no execution count")?;
    let last = report
        .lines()
        .rfind(|l| l.starts_with('#') && l.contains(" cov: "))
        .context("no coverage: is the code instrumented?")?;
    let edges = last.split_whitespace().skip_while(|w| *w != "cov:").nth(1).context("no coverage")?;
    Ok(format!("{} runs, {edges} edges covered", runs.trim()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_final_stats() {
        let report = "#2\tINITED cov: 12 ft: 12 corp: 1/1b\n#4096\tpulse  cov: 40 ft: 12\n\nDone 9000 runs\n\
                    stat::number_of_executed_units: 9000\n";
        assert_eq!(final_stats(report).unwrap(), "9000 runs, 40 edges covered");
        assert!(final_stats("stat::number_of_executed_units: 5").is_err());
    }
}
