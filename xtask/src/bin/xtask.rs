//! The command line of `cargo xtask`.

use anyhow::{Result, bail};
use clap::Parser;
use xtask::{crdgen, generate};

/// Repository tasks. Use `cargo sandbox` to run scenarios and `cargo ci` to run all checks.
#[derive(Parser)]
#[command(bin_name = "cargo xtask")]
enum Task {
    /// Generate the CRD, manifests, alerts, dashboards, reference pages and Helm chart data.
    Generate,
    /// Print or write individual generated files. `cargo crdgen` is short for this.
    Crdgen(crdgen::Arguments),
}

fn main() -> Result<()> {
    // Scripts expect `cargo crdgen` to exit with 1 on any error, whereas clap would use 2.
    let task = match Task::try_parse() {
        Err(error) if error.use_stderr() => bail!("{}", error.to_string().trim_start_matches("error: ")),
        parsed => parsed.unwrap_or_else(|help| help.exit()),
    };
    match task {
        Task::Generate => generate::update_repository(),
        Task::Crdgen(arguments) => crdgen::run(&arguments),
    }
}
