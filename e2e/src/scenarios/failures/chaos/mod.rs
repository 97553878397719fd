//! Runs seeded rounds of random faults under write load. After each round, all faults are repaired and
//! the cluster must fully recover. At the end, every write that reached two nodes must still exist.
//!
//! * `schedule`: generates the faults (pure)
//! * `survivable`: decides which faults to skip because they could lose data (pure)
//! * `act`: injects the faults
//! * this file: runs the rounds and checks the result
//!
//! The write checker counts a write as acknowledged only once a replica has it too (`WAIT 1`), and no
//! fault removes the last in-sync copy, so none of these writes may be lost.
//!
//! With `--full`, the nodes are filled to `maxmemory` and the rounds also include planned work, such as
//! drains and backups. That option also adds runs on smaller clusters. Their rounds contain only planned work, so
//! they must keep every acknowledged write even without `WAIT`.

mod act;
mod schedule;
mod survivable;

use std::collections::BTreeSet;
use std::fmt;
use std::num::NonZeroUsize;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use serde_json::json;

use super::chaos::act::FaultInjector;
pub use super::chaos::schedule::Size;
use super::chaos::schedule::{FaultMix, Round, Schedule};
use crate::harness::backup_storage::BackupStorage;
use crate::harness::context::TestContext;
use crate::harness::load::bulk_data::{BulkData, FillLevel, Values};
use crate::harness::load::overwrites::Overwrites;
use crate::harness::load::write_load::light_options;
use crate::harness::memory_watch::MemoryWatch;
use crate::harness::operator::operator_install;
use crate::harness::results::TestTally;
use crate::harness::setup::prepare_sandbox;
use crate::harness::valkey_cluster::Cluster;
use crate::scenarios::scenario::Scenario;
use crate::scenarios::transfer::steps::patch;
use ledger::{LaneKind, Options, WriteChecker, WriteCheckerHandle, WriteReport};
use sandbox::progress::Progress;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "the cluster recovers from each round of random faults, and loses no replicated write",
    run: |context| run_with_context_seed(context).boxed_local(),
};

/// The scenario's duration in minutes, for the CI suite and the full suite.
const SUITE_MINUTES: (usize, usize) = (2, 5);
/// Timeout for the cluster to reach the desired state after a round.
const RECOVERY_TIMEOUT: Duration = Duration::from_mins(3);
/// How often `remedy_refused_layout` checks a recovering cluster for a `WouldNotFit` status.
const STATUS_POLL_INTERVAL: Duration = Duration::from_secs(20);
/// Timeout for reading back the writes at the end.
const READ_BACK_TIMEOUT: Duration = Duration::from_secs(30);
/// The memory limit of full nodes. It is small because a round can have twelve members and twelve
/// replacements.
const MEMORY_LIMIT: &str = "128Mi";
/// The values that nodes are filled with.
const FILL_VALUES: Values = Values::Strings(4000);
/// The number of hash tags in the fill data. Using so few makes the load uneven, which exercises
/// balancing.
const FILL_TAG_COUNT: usize = 60;
/// The initial cluster sizes for full-node runs. The total time is split among them.
const INITIAL_SIZES: [Size; 4] = [
    Size::INITIAL,
    Size { shards: 2, replicas: 0 },
    Size { shards: 1, replicas: 1 },
    Size { shards: 1, replicas: 0 },
];

async fn run_with_context_seed(context: &TestContext) -> Result<()> {
    let seed = context.seed()?;
    let minutes = u64::try_from(context.times(SUITE_MINUTES.0, SUITE_MINUTES.1))?;
    run_each_size(context, ChaosOptions { seed, minutes, round: None, shape: None, is_full: false }).await
}

/// The parameters of a run.
#[derive(Clone, Copy, Debug)]
pub struct ChaosOptions {
    /// The random seed of the fault schedule.
    pub seed: u64,
    /// No new round starts after this many minutes.
    pub minutes: u64,
    /// Repeats only this round.
    pub round: Option<NonZeroUsize>,
    /// Runs only the cluster with this initial size.
    pub shape: Option<Size>,
    /// Whether the nodes are filled to `maxmemory`, while a client overwrites keys as fast as it can.
    pub is_full: bool,
}

impl ChaosOptions {
    fn initial_size(self) -> Size {
        self.shape.unwrap_or(Size::INITIAL)
    }

    /// Returns the kinds of faults to inject. Clusters of a non-default size only get planned work.
    fn mix(self) -> FaultMix {
        if self.initial_size() != Size::INITIAL {
            FaultMix::PlannedWork
        } else if self.is_full {
            FaultMix::Both
        } else {
            FaultMix::Failures
        }
    }

    /// Splits these options into one run per cluster size.
    fn runs(self) -> Vec<Self> {
        if self.shape.is_some() || !self.is_full {
            return vec![self];
        }
        let minutes = self.minutes.div_ceil(INITIAL_SIZES.len() as u64);
        let run = |(shape, offset)| Self {
            shape: Some(shape),
            minutes,
            seed: self.seed.wrapping_add(offset),
            ..self
        };
        INITIAL_SIZES.into_iter().zip(0..).map(run).collect()
    }

    fn rounds(self, workers: usize) -> Box<dyn Iterator<Item = Round>> {
        let mut schedule = Schedule::new(self.seed, workers, self.initial_size(), self.mix());
        match self.round {
            None => Box::new(schedule),
            Some(number) => Box::new(schedule.nth(number.get() - 1).into_iter().cycle()),
        }
    }
}

impl fmt::Display for ChaosOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cargo sandbox chaos --seed {} --minutes {}", self.seed, self.minutes)?;
        f.write_str(if self.is_full { " --full" } else { "" })?;
        self.shape.map_or(Ok(()), |shape| write!(f, " --shape {shape}"))?;
        self.round.map_or(Ok(()), |round| write!(f, " --round {round}"))
    }
}

/// Implements `cargo sandbox chaos`. The named sandbox is started if necessary and left running.
///
/// # Errors
/// If the sandbox or the operator cannot be prepared.
pub async fn run_chaos(name: &str, options: ChaosOptions, progress: &Progress) -> Result<TestTally> {
    let context = prepare_sandbox(name, progress).await?;
    context.begin(SCENARIO.name());
    let result = run_each_size(&context, options).await;
    if result.is_err() {
        progress.line(context.diagnostics());
    }
    context.clean().await?;
    Ok(result.map_or_else(|error| TestTally::failed(format!("chaos: {error:#}")), |()| TestTally::passed()))
}

/// Runs one cluster after another. None of their Pods may be `OOMKilled`.
async fn run_each_size(context: &TestContext, options: ChaosOptions) -> Result<()> {
    for run in options.runs() {
        let namespace = context.namespace().await?;
        let mut memory = MemoryWatch::new(context, &namespace);
        memory.during(run_rounds(context, &namespace, run)).await.with_context(|| run.to_string())?;
        context.clean().await?;
    }
    Ok(())
}

/// Runs rounds on one cluster until time is up.
async fn run_rounds(context: &TestContext, namespace: &str, options: ChaosOptions) -> Result<()> {
    let sandbox = context.require_sandbox("powers off and partitions workers")?;
    context.say(format_args!("to reproduce: {options}"));
    let cluster = context.apply(namespace, "demo", initial_spec(context, namespace, options).await?).await?;
    cluster.ready(cluster.applied, RECOVERY_TIMEOUT).await?;
    let overwrites = if options.is_full { Some(fill_and_overwrite(&cluster).await?) } else { None };
    let checker = start_writes(&cluster, options.mix()).await?;
    let mut injector = FaultInjector::new(context, sandbox, &cluster).await?;
    let (began, mut rounds) = (Instant::now(), 0);
    for round in options.rounds(injector.workers()) {
        if began.elapsed() >= Duration::from_mins(options.minutes) {
            break;
        }
        rounds += 1;
        context.say(&round);
        checker.mark(&round.to_string());
        let recovery = async {
            injector.run_round(&round).await?;
            wait_for_recovery(context, &cluster, &checker, &round).await
        };
        let took = recovery.await.with_context(|| format!("{options}: {round}"))?;
        context.say(format_args!(
            "round {}: recovered {:.1} s after the faults were repaired",
            round.number,
            took.as_secs_f64()
        ));
        // The write checker increments counters, so a counter that went backwards means lost writes.
        if checker.counters(LaneKind::Plain).regressed > 0 {
            // Stop while the logs still contain this round.
            break;
        }
    }
    if let Some(overwrites) = overwrites {
        context.say(format_args!("{} overwrites/s", overwrites.stop().await?));
    }
    let report = checker.stop().await?;
    ensure_no_lost_writes(context, &report).with_context(|| format!("{options}, {rounds} rounds"))?;
    context.say(format_args!(
        "seed {}, {}: {rounds} rounds in {:.1} min, {} acknowledged writes, none lost",
        options.seed,
        options.initial_size(),
        began.elapsed().as_secs_f64() / 60.0,
        report.judged.acked
    ));
    Ok(())
}

/// Returns the initial spec. Full nodes evict only keys with a TTL, so the write checker's keys are
/// never evicted.
async fn initial_spec(
    context: &TestContext,
    namespace: &str,
    options: ChaosOptions,
) -> Result<serde_json::Value> {
    let Size { shards, replicas } = options.initial_size();
    let mut spec = serde_json::Map::new();
    spec.insert("shards".to_owned(), json!(shards));
    spec.insert("replicas".to_owned(), json!(replicas));
    if options.is_full {
        spec.insert("config".to_owned(), json!({ "maxmemory-policy": "volatile-lru" }));
        spec.insert("resources".to_owned(), json!({ "limits": { "memory": MEMORY_LIMIT } }));
    }
    if options.mix() != FaultMix::Failures {
        let storage = BackupStorage::volume(context, namespace, "backups", None).await?;
        spec.insert("backup".to_owned(), json!({ "storage": storage.spec, "keep": { "last": 1 } }));
    }
    Ok(spec.into())
}

/// Fills all nodes, and starts a client that keeps them full even after a scale-out.
async fn fill_and_overwrite(cluster: &Cluster) -> Result<Overwrites> {
    let mut data = BulkData::of(FILL_VALUES)
        .limit_hash_tags(FILL_TAG_COUNT)
        .with_ttl(true)
        .fill(cluster, FillLevel::Full)
        .await?;
    // Write twice as many keys as currently fit, so that new shards fill up too.
    data.count *= 2;
    Overwrites::start(cluster, &data).await
}

/// Starts a write checker. If the mix includes failures, a write counts only once a replica has it too.
async fn start_writes(cluster: &Cluster, mix: FaultMix) -> Result<WriteCheckerHandle> {
    let copies = u16::from(mix != FaultMix::PlannedWork);
    let checker_options =
        Options { read_back_timeout: READ_BACK_TIMEOUT, ..light_options(cluster, copies).await? };
    let checker = WriteChecker::start(checker_options).await?;
    checker.wait_for_acks().await?;
    Ok(checker)
}

/// Waits until both the nodes and Kubernetes report the desired state.
async fn wait_for_recovery(
    context: &TestContext,
    cluster: &Cluster,
    checker: &WriteCheckerHandle,
    round: &Round,
) -> Result<Duration> {
    let (shards, replicas) = (usize::from(round.size.shards), usize::from(round.size.replicas));
    let began = Instant::now();
    operator_install::scale_operator(&context.client, 2).await?;
    let ready = async {
        cluster.wait_healthy(shards, replicas, RECOVERY_TIMEOUT).await?;
        cluster.ready(began, RECOVERY_TIMEOUT).await
    };
    tokio::select! {
        ready = ready => ready.map(drop)?,
        Err(error) = remedy_refused_layout(context, cluster) => return Err(error),
    }
    let pods = cluster.addresses().await?.len();
    ensure!(pods == shards * (replicas + 1), "{pods} Pods for {shards}x{replicas}");
    checker.wait_for_acks().await?;
    Ok(began.elapsed())
}

/// Waits until the operator refuses to move slots because the data would not fit (`WouldNotFit`). Then applies the
/// fix that the status suggests, as a user would: sets `spec.balance` again, or raises the memory limit. This
/// status is likely with full nodes, whose data is concentrated in a few hash tags.
async fn remedy_refused_layout(context: &TestContext, cluster: &Cluster) -> Result<()> {
    let refusal = loop {
        tokio::time::sleep(STATUS_POLL_INTERVAL).await;
        // The API server may still be recovering.
        let status = cluster.get().await.ok().and_then(|cr| cr.status);
        if let Some(status) = status.filter(|status| status.reason == "WouldNotFit") {
            break status.message;
        }
    };
    let spec = if refusal.contains("set spec.balance again") {
        json!({ "balance": { "by": "Traffic", "mode": "Report" } })
    } else {
        json!({ "resources": { "limits": { "memory": "512Mi" } } })
    };
    context.say(format_args!("applying {spec} for: {refusal}"));
    patch(cluster, json!({ "spec": spec })).await
}

fn ensure_no_lost_writes(context: &TestContext, report: &WriteReport) -> Result<()> {
    let round_at = |at: f64| {
        let before = report.marks.iter().rev().find(|mark| mark.at_ms <= at);
        before.map_or("before the first round", |mark| mark.name.as_str())
    };
    let mut rounds = BTreeSet::new();
    for lane in &report.lanes {
        for regression in &lane.regressions {
            context.say(format_args!(
                "slot {}: a counter went back from {} to {} at {:.0} ms, in {}",
                lane.slot,
                regression.acknowledged,
                regression.found,
                regression.at_ms,
                round_at(regression.at_ms)
            ));
            rounds.insert(round_at(regression.at_ms));
        }
    }
    ensure!(report.judged.unread == 0, "{} writes could not be read back", report.judged.unread);
    let lost = report.lost();
    ensure!(lost == 0, "{lost} acknowledged writes were lost, in {rounds:?}: {}", report.summary());
    Ok(())
}
