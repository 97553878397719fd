//! Randomized simulation: hundreds of clusters are formed, changed and hit by faults at random times.
//! Invariants are checked after every tick.
//!
//! - `RUNS=<n>` sets the number of runs (default 300), `FIRST=<seed>` the first seed, and `THREADS=<n>`
//!   the parallelism.
//! - One extra run per 50 exercises `spec.balance`. Their seeds start at 1000000000, so
//!   `FIRST=1000000000` selects only these runs.
//! - One extra run per 100 has a restore, a refill, a one-way partition or a user who follows the
//!   status's advice. Their seeds start at 2000000000.
//! - One extra run per 25 has overlapping faults and continuous backup. Their seeds start
//!   at 3000000000.
//! - One extra run per 25 has slow, flapping or broken links. Their seeds start at 4000000000.
//! - `LOADED=1` selects only runs with nodes near their memory limit.
//! - `WITH=<text>` selects only runs whose scripts contain this text.
//! - `BRIEF=1` makes the operator in every run fetch full reports from only a sample of the nodes.
//! - `ENDS=1` prints each run's final state. A pure refactoring must not change this output.
//! - `WITHOUT=<name>` disables one of the `LIMITS` on when the planner may take a step, such as the
//!   disruption budget, for comparison with a build that lacks it.
//! - The test prints fault counts by kind. For a failure, it prints the seed, a minimized script and
//!   the command to reproduce it. `REDUCED=<n>` sets how many failures are minimized (default 5).
//! - `REPLAY=<seed> cargo test --test simulation random_runs --
//!   --nocapture` replays a run. Add `WHOLE=1` to skip minimization.

use std::io::Write as _;
use std::sync::atomic::{AtomicU64, Ordering};

use simulation::sim::operator::mutant::{LIMITS, Mutant};
use simulation::sim::run::random::{random_script, shrink_script};
use simulation::sim::run::random_links::{self, script_with_bad_links};
use simulation::sim::run::random_overlaps::{self, script_with_overlaps};
use simulation::sim::run::random_recoveries::{self, script_with_recovery};
use simulation::sim::run::random_rounds::{FIRST_SEED, script_with_rounds};
use simulation::sim::run::script::Script;
use simulation::sim::run::tally::Tally;
use simulation::sim::run::{run_script, run_script_with};
use simulation::sim::state::trace::Trace;

use crate::env_number;

/// Number of regular runs for each run with load-based rebalancing (`spec.balance`), which takes much longer.
const RUNS_PER_REBALANCING: u64 = 50;

/// Number of regular runs per run with a recovery, such as a restore from a backup.
const RUNS_PER_RECOVERY: u64 = 100;

/// Number of regular runs per run with overlapping faults.
const RUNS_PER_OVERLAP: u64 = 25;

/// Number of regular runs per run with bad links.
const RUNS_PER_BAD_LINK: u64 = 25;

/// Seeds whose runs each pass only because of one specific rule, so other runs would rarely catch a regression in it.
const REGRESSION_SEEDS: [u64; 17] = [
    7_700_966,
    9_101_112,
    11_001_274,
    11_002_051,
    12_001_134,
    12_002_180,
    13_000_063,
    14_000_135,
    15_000_138,
    16_000_030,
    16_000_215,
    16_000_274,
    17_001_148,
    17_002_103,
    17_003_240,
    3_000_480_051,
    4_000_640_000,
];

fn script_for_seed(seed: u64) -> Script {
    match seed {
        ..FIRST_SEED => random_script(seed),
        FIRST_SEED..random_recoveries::FIRST_SEED => script_with_rounds(seed),
        random_overlaps::FIRST_SEED..random_links::FIRST_SEED => script_with_overlaps(seed),
        random_links::FIRST_SEED.. => script_with_bad_links(seed),
        _ => script_with_recovery(seed),
    }
}

#[test]
fn all_runs_converge() {
    if let Some(seed) = env_number("REPLAY") {
        replay(seed);
        return;
    }
    let (first, runs) = (env_number("FIRST").unwrap_or(0), env_number("RUNS").unwrap_or(300));
    let cpus = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let threads: usize = env_number("THREADS").unwrap_or(cpus).max(1);
    let only_loaded = std::env::var_os("LOADED").is_some();
    let extra_seeds = |base: u64, every: u64| {
        let regular = (first..first + runs).filter(move |seed| *seed < FIRST_SEED && seed % every == 0);
        regular.map(move |seed| base + seed / every)
    };
    let seeds = extra_seeds(FIRST_SEED, RUNS_PER_REBALANCING)
        .chain(extra_seeds(random_recoveries::FIRST_SEED, RUNS_PER_RECOVERY))
        .chain(extra_seeds(random_overlaps::FIRST_SEED, RUNS_PER_OVERLAP))
        .chain(extra_seeds(random_links::FIRST_SEED, RUNS_PER_BAD_LINK))
        .chain(first..first + runs);
    let chosen = seeds.filter(|seed| !only_loaded || script_for_seed(*seed).start.load.is_some());
    let required_text = std::env::var("WITH").ok();
    let chosen = chosen.filter(|seed| {
        required_text.as_ref().is_none_or(|text| script_for_seed(*seed).to_string().contains(text))
    });
    let thread_results: Vec<ThreadResults> = std::thread::scope(|scope| {
        let seeds = |thread| chosen.clone().skip(thread).step_by(threads);
        let thread_results: Vec<_> =
            (0..threads).map(|thread| scope.spawn(move || run_seeds(seeds(thread)))).collect();
        thread_results.into_iter().map(|thread| thread.join().unwrap()).collect()
    });
    let mut tally = Tally::default();
    let mut failures: Vec<(u64, String)> = Vec::new();
    for thread in thread_results {
        tally.add(&thread.tally);
        failures.extend(thread.failures);
    }
    // Written directly to stdout, because the test harness captures the output of `println!`.
    write!(std::io::stdout(), "{tally}").unwrap();
    for (seed, why) in &failures {
        println!("run {seed}: {why}");
    }
    for (seed, _) in failures.iter().take(env_number("REDUCED").unwrap_or(5)) {
        println!("run {seed}, reduced:\n{}", shrink_script(&script_for_seed(*seed)));
    }
    let mut seeds: Vec<u64> = failures.iter().map(|(s, _)| *s).collect();
    seeds.sort_unstable();
    assert!(
        failures.is_empty(),
        "{} runs failed: {seeds:?}; see one with REPLAY={} cargo test --test simulation random_runs -- --nocapture",
        failures.len(),
        seeds.first().unwrap_or(&0)
    );
}

#[test]
fn rare_runs_converge() {
    assert_eq!(run_seeds(REGRESSION_SEEDS.into_iter()).failures, []);
}

/// The results of one thread.
#[derive(Default)]
struct ThreadResults {
    tally: Tally,
    failures: Vec<(u64, String)>,
}

/// Number of runs between progress messages. Failures are printed immediately.
const PROGRESS_INTERVAL: u64 = 1000;

fn run_seeds(seeds: impl Iterator<Item = u64>) -> ThreadResults {
    static FINISHED: AtomicU64 = AtomicU64::new(0);
    let (mut results, mut out) = (ThreadResults::default(), std::io::stdout());
    let mutant = omitted_limit();
    for seed in seeds {
        let result = run_script_with(&script_for_seed(seed), Trace::default(), mutant);
        results.tally.add(&result.world.tally);
        if std::env::var_os("ENDS").is_some() {
            writeln!(out, "END {seed} {}", result.summary()).unwrap();
        }
        if let Some(why) = result.failure {
            writeln!(out, "run {seed} failed: {why}").unwrap();
            results.failures.push((seed, why));
        }
        let finished = FINISHED.fetch_add(1, Ordering::Relaxed) + 1;
        if finished.is_multiple_of(PROGRESS_INTERVAL) {
            writeln!(out, "{finished} runs").unwrap();
        }
    }
    results
}

/// Returns the operator variant without the planner limit that `WITHOUT` names, or the unmodified operator if
/// the variable is not set.
fn omitted_limit() -> Mutant {
    let Ok(requested) = std::env::var("WITHOUT") else { return Mutant::None };
    let limit = LIMITS.iter().find(|name| **name == requested);
    Mutant::Limit(limit.unwrap_or_else(|| panic!("set WITHOUT to one of {LIMITS:?}")))
}

fn replay(seed: u64) {
    let full_script = script_for_seed(seed);
    // Minimizing is slow for a run that never converges.
    let skip_minimization = std::env::var_os("WHOLE").is_some();
    let script = if !skip_minimization && run_script(&full_script, Trace::default()).failure.is_some() {
        shrink_script(&full_script)
    } else {
        full_script
    };
    let result = run_script(&script, Trace::on());
    println!("{script}\n{}", result.world.trace.text);
    if let Some(why) = result.failure {
        panic!("run {seed}: {why}");
    }
}
