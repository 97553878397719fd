//! The `cargo sandbox` commands that run tests, including `cargo ci`. The other commands are in the
//! `sandbox` package, so that they do not have to compile the scenarios.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context as _, Result, bail};
use clap::{Args, Parser, Subcommand};
use e2e::benchmark::{BenchmarkOptions, Table, run_benchmark};
use e2e::scenarios::{self, ChaosLength, ChaosOptions, Suite, Target, TestTally, ValkeyVersion};
use sandbox::cli::{ClusterOptions, exit_code, print_line};
use sandbox::crd::Versions;
use sandbox::progress::Progress;
use sandbox::{DEFAULT_NAME, suite};
use xtask::ci;

/// Test the operator on the sandbox or on an existing cluster.
#[derive(Parser)]
#[command(name = "cargo sandbox", version, arg_required_else_help = true)]
struct Arguments {
    /// Name of the sandbox, if there is more than one.
    #[arg(long, env = "SANDBOX_NAME", default_value = DEFAULT_NAME, global = true)]
    name: String,
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand)]
enum Action {
    /// Run the named scenarios, or the entire suite, under a write load.
    Test {
        /// Scenarios to run; an unknown name lists them all.
        #[arg(value_name = "SCENARIO")]
        names: Vec<String>,
        /// Test suite to run.
        #[arg(long, value_enum, default_value = "ci")]
        suite: Suite,
        /// Use TLS in every cluster of every scenario.
        #[arg(long)]
        tls: bool,
        /// Run up to this many scenarios at a time, each in its own sandbox: NAME, NAME-2, …
        #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=8))]
        jobs: u8,
        #[command(flatten)]
        cluster: ClusterOptions,
    },
    /// Inject rounds of random failures and planned changes under a write load. Fails if the cluster
    /// does not fully recover after a round, loses a write that had reached two nodes, has a replica
    /// or a restore that differs from the primaries, or raises a false alarm.
    Chaos(ChaosArguments),
    /// Benchmark failures and changes against baselines from the same run, and print a table. Fails
    /// on a lost write, but not on a missed target.
    Bench(BenchmarkOptions),
    /// Validate a CRD against every supported Kubernetes version.
    Crd {
        /// A YAML or JSON file with one CRD.
        #[arg(default_value = ci::CRD)]
        file: PathBuf,
    },
    /// Run format checks, lints, tests and all scenarios, print the totals, and remove the sandbox.
    Ci {
        /// Run only formatting, lints, the tests that need no server, a short simulation and a few
        /// scenarios.
        #[arg(long)]
        quick: bool,
    },
    /// Run the demo on an existing cluster.
    Demo {
        #[command(flatten)]
        cluster: ClusterOptions,
    },
}

#[derive(Args)]
struct ChaosArguments {
    /// Random seed; reuse it to reproduce a run.
    #[arg(long)]
    seed: Option<u64>,
    /// Duration in minutes.
    #[arg(long, default_value_t = 5, group = "length")]
    minutes: u64,
    /// Stop after this many rounds instead.
    #[arg(long, group = "length")]
    rounds: Option<usize>,
    /// Stop after this many changes and faults instead, not counting skipped ones.
    #[arg(long, group = "length")]
    changes: Option<usize>,
    /// Replay only this round, counting from 1.
    #[arg(long)]
    round: Option<std::num::NonZeroUsize>,
    /// Valkey version.
    #[arg(long, value_enum, default_value = "9.1")]
    valkey: ValkeyVersion,
    /// Leave out the second database on Valkey 9, so that slots can migrate atomically.
    #[arg(long)]
    one_database: bool,
    /// Make faults a third as long, and have at least two in a round.
    #[arg(long)]
    quick: bool,
    /// Test only this cluster size, such as 2x0. Sizes other than 3x1 only get planned changes.
    #[arg(long)]
    shape: Option<scenarios::Size>,
    /// Fill the nodes to their memory limit and overwrite their keys as fast as possible, on four
    /// shapes. These clusters have no journal, and are not compared.
    #[arg(long)]
    full: bool,
}

impl ChaosArguments {
    fn options(&self) -> ChaosOptions {
        let length = match (self.rounds, self.changes) {
            (Some(rounds), _) => ChaosLength::Rounds(rounds),
            (None, Some(changes)) => ChaosLength::Changes(changes),
            (None, None) => ChaosLength::Minutes(self.minutes),
        };
        ChaosOptions {
            seed: self.seed.unwrap_or_else(rand::random),
            length,
            round: self.round,
            shape: self.shape,
            valkey: self.valkey,
            has_one_database: self.one_database,
            is_quick: self.quick,
            is_full: self.full,
        }
    }
}

fn main() -> ExitCode {
    exit_code(run_action(Arguments::parse()))
}

fn run_action(arguments: Arguments) -> Result<ExitCode> {
    let progress = Progress::new();
    match arguments.action {
        Action::Demo { cluster } => {
            new_runtime()?.block_on(scenarios::run_external_demo(cluster, &progress))?;
            Ok(ExitCode::SUCCESS)
        }
        Action::Test { names, suite, tls, jobs, cluster } => {
            let targets = match selected_target(&arguments.name, cluster)? {
                Target::Sandbox(name) => ci::sandbox_names(&name, jobs).map(Target::Sandbox).collect(),
                Target::External(_) if jobs > 1 => {
                    bail!("scenarios cannot share a cluster: omit --jobs")
                }
                other @ Target::External(_) => vec![other],
            };
            report_count(new_runtime()?.block_on(ci::test_scenarios(&targets, &names, suite, tls, &progress)))
        }
        Action::Chaos(chaos) => {
            let rounds = scenarios::run_chaos(&arguments.name, chaos.options(), &progress);
            report_count(new_runtime()?.block_on(rounds))
        }
        Action::Bench(options) => {
            let table = Table::default();
            let count = new_runtime()?.block_on(run_benchmark(&arguments.name, &options, &table, &progress));
            print_line(&table)?;
            report_count(count)
        }
        Action::Crd { file } => report_count(ci::validate_crd(&file, Versions::All, &progress)),
        Action::Ci { quick } => {
            // `run` is a guard that tracks every process the suite starts. `_run` keeps it alive until the end.
            let (runtime, run) = (new_runtime()?, suite::SuiteCgroup::begin(&arguments.name));
            report_count(run.map(|_run| {
                if quick {
                    runtime.block_on(ci::run_quick(&arguments.name, &progress))
                } else {
                    runtime.block_on(ci::run_everything(&arguments.name, &progress))
                }
            }))
        }
    }
}

/// Returns the external Kubernetes cluster that the options select, or else the sandbox called `name`.
fn selected_target(name: &str, cluster: ClusterOptions) -> Result<Target> {
    Ok(if cluster.selects_external_cluster()? {
        Target::External(cluster)
    } else {
        Target::Sandbox(name.to_owned())
    })
}

fn new_runtime() -> Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_multi_thread().enable_all().build().context("cannot start the runtime")
}

/// Prints the test totals as the last line, even if setup failed, and returns the exit status.
fn report_count(result: Result<TestTally>) -> Result<ExitCode> {
    let count = result.unwrap_or_else(|error| TestTally::failed(format!("{error:#}")));
    print_line(&count)?;
    Ok(if count.has_no_failures() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
