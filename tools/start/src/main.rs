//! Builds the sandbox program and then replaces itself with it (`exec`).
//!
//! In a fresh clone, the build takes minutes. This program is compiled within a second and shows
//! the progress. At the same time, Go compiles with the CPU time that the Rust compiler does
//! not use.

mod build;
mod go;
mod line;

use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode};
use std::time::Instant;

fn main() -> ExitCode {
    let began = Instant::now();
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let go = go::compile_ahead(&arguments);
    let optimised = runs_long(&arguments) || std::env::var_os(start::OPTIMISED).is_some();
    let program = build::build_sandbox(optimised, go.as_ref());
    match program {
        Ok(program) => {
            if let Some(go) = go {
                go.wait();
            }
            let mut command = Command::new(&program);
            command.env(start::COMPILE_MS, began.elapsed().as_millis().to_string());
            if optimised {
                command.env(start::OPTIMISED, "1");
            }
            let error = command.args(arguments).exec();
            eprintln!("error: cannot run {program}: {error}");
        }
        Err(why) => eprintln!("{why}"),
    }
    ExitCode::FAILURE
}

/// Whether the command runs for longer than an optimised build takes: `ci`, or the full suite.
fn runs_long(arguments: &[String]) -> bool {
    let words: Vec<&str> = arguments.iter().flat_map(|word| word.split('=')).collect();
    let has = |option: &str, value: &str| words.windows(2).any(|pair| pair == [option, value]);
    let is_whole_ci = words.contains(&"ci") && !has("--suite", "ci") && !words.contains(&"--quick");
    has("--suite", "full") || is_whole_ci
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_suites_run_long() {
        let long = |line: &str| runs_long(&line.split(' ').map(str::to_owned).collect::<Vec<_>>());
        assert!(long("ci") && long("--name b ci") && long("test --suite full") && long("test --suite=full"));
        assert!(!long("demo") && !long("test full") && !long("test --suite ci create"));
        assert!(!long("ci --quick"));
    }
}
