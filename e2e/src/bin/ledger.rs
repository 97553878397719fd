//! The standalone write checker: a test client that writes continuously and reports lost writes and downtime.

use std::process::ExitCode;

use clap::Parser as _;
use ledger::cli::Cli;

#[tokio::main(worker_threads = 2)]
async fn main() -> ExitCode {
    match Cli::parse().run().await {
        Ok(code) => code,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}
