//! Builds the sandbox program and then replaces itself with it (`exec`).
//!
//! In a fresh clone, the build takes minutes. This program is compiled within a second and shows
//! the progress. At the same time, Go compiles with the processor time that the Rust compiler does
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
    let optimised = arguments.iter().any(|word| word == "ci") || std::env::var_os(start::OPTIMISED).is_some();
    let program = build::sandbox(optimised, go.as_ref());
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
