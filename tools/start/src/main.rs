//! Builds the binary for a `cargo sandbox` command, and replaces itself with that binary (`exec`).
//!
//! A cargo alias cannot do this: the binary and the build settings depend on the command.

use std::io::{self, BufRead as _, BufReader};
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode, Stdio};
use std::time::Instant;

fn main() -> ExitCode {
    let began = Instant::now();
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = arguments.iter().flat_map(|argument| argument.split('=')).collect();
    let optimised = is_long_run(&args) || std::env::var_os(start::OPTIMISE_VARIABLE).is_some();
    let binary = if needs_scenarios(&args) { "sandbox-tests" } else { "sandbox" };
    let error = match build(binary, optimised).and_then(|()| std::env::current_exe()) {
        Ok(own_path) => {
            let mut command = Command::new(own_path.with_file_name(binary));
            command.env(start::COMPILE_MS_VARIABLE, began.elapsed().as_millis().to_string());
            if optimised {
                command.env(start::OPTIMISE_VARIABLE, "1");
            }
            command.args(&arguments).exec()
        }
        Err(error) => error,
    };
    eprintln!("error: cannot run {binary}: {error}");
    ExitCode::FAILURE
}

/// Builds a binary, and shows cargo's output unless the binary was already up to date.
fn build(binary: &str, optimised: bool) -> io::Result<()> {
    let mut cargo = start::cargo_for(optimised);
    // With `--workspace`, dependencies have the same features in every build and are compiled only once.
    // `sandbox` is always needed, because it also runs as the init process of the simulated workers and
    // control plane.
    cargo.args(["build", "--workspace", "--color=never", "--bin", "sandbox", "--bin", binary]);
    let mut child = cargo.stderr(Stdio::piped()).spawn()?;
    let output = child.stderr.take().into_iter().flat_map(|pipe| BufReader::new(pipe).lines());
    for line in output.map_while(Result::ok) {
        if !line.trim_start().starts_with("Finished") {
            eprintln!("{line}");
        }
    }
    if child.wait()?.success() { Ok(()) } else { Err(io::Error::other("the build failed")) }
}

/// Whether the command needs the `e2e` package, which takes minutes to compile.
fn needs_scenarios(args: &[&str]) -> bool {
    match subcommand(args) {
        Some("demo") => args.contains(&"--context") || args.contains(&"--kubeconfig"),
        other => start::TEST_COMMANDS.iter().any(|(name, _)| other == Some(name)),
    }
}

/// Whether the command runs long enough for an optimised build to pay off: `ci` without `--quick`, or the
/// full test suite.
fn is_long_run(args: &[&str]) -> bool {
    match subcommand(args) {
        Some("ci") => !args.contains(&"--quick"),
        Some("test") => args.windows(2).any(|pair| pair == ["--suite", "full"]),
        _ => false,
    }
}

/// Returns the subcommand, skipping a leading `--name NAME` or `help`.
fn subcommand<'a>(args: &[&'a str]) -> Option<&'a str> {
    match args {
        ["--name", _, rest @ ..] | ["help", rest @ ..] => subcommand(rest),
        _ => args.first().copied(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split_args(line: &str) -> Vec<&str> {
        line.split([' ', '=']).collect()
    }

    #[test]
    fn demo_does_not_compile_scenarios() {
        for line in ["demo", "--help", "--name test down", "kubectl get pod test --context a"] {
            assert!(!needs_scenarios(&split_args(line)), "{line}");
        }
        for line in ["test", "--name=b ci", "help chaos", "demo --context=kind-a"] {
            assert!(needs_scenarios(&split_args(line)), "{line}");
        }
    }

    #[test]
    fn only_complete_suites_are_optimised() {
        for line in ["ci", "--name b ci", "test --suite full", "test --suite=full"] {
            assert!(is_long_run(&split_args(line)), "{line}");
        }
        for line in ["demo", "test full", "test --suite ci create", "ci --quick", "--name ci up"] {
            assert!(!is_long_run(&split_args(line)), "{line}");
        }
    }
}
