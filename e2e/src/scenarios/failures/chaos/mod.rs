//! Runs rounds of random faults under a write load, generated from a seed. After each round
//! everything is repaired and the cluster has to become whole. At the end, every write that two
//! nodes had must exist.
//!
//! * `schedule`: generates the faults (pure)
//! * `survivable`: skips the faults that no copy would survive (pure)
//! * `act`: causes the faults
//! * this file: runs the rounds and judges the result
//!
//! The lanes count a write as acknowledged only when a replica has it as well (`WAIT 1`), and no
//! fault takes the last copy in sync. So none of these writes may be lost.
//!
//! With full nodes, the rounds also have planned work, and further runs have only that, on small
//! clusters. There every acknowledged write counts.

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
use super::chaos::schedule::{Mix, Round, Schedule};
use crate::harness::backup_storage::BackupStorage;
use crate::harness::context::TestContext;
use crate::harness::load::bulk_data::{BulkData, Level, Values};
use crate::harness::load::overwrites::Overwrites;
use crate::harness::load::write_load::light_options;
use crate::harness::memory_watch::MemoryWatch;
use crate::harness::operator::operator_install;
use crate::harness::results::Count;
use crate::harness::setup::prepare_sandbox;
use crate::harness::valkey_cluster::Cluster;
use crate::scenarios::scenario::Scenario;
use crate::scenarios::transfer::steps::patch;
use ledger::{LaneKind, Options, WriteChecker, WriteCheckerHandle, WriteReport};
use sandbox::progress::Progress;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "minutes of random faults: the cluster becomes whole after each, and no write that two nodes had is lost",
    run: |context| from_the_environment(context).boxed_local(),
};

/// Minutes of the scenario in the CI suite and in the full one.
const MINUTES: (usize, usize) = (2, 5);
/// Limit until everything is as wanted after a round.
const WHOLE: Duration = Duration::from_mins(3);
/// How often a user reads the status of a cluster that is not whole.
const READING: Duration = Duration::from_secs(20);
/// Limit for reading back the writes at the end.
const READ_BACK: Duration = Duration::from_secs(30);
/// The memory limit of full nodes. A round may have twice twelve of them.
const MEMORY_LIMIT: &str = "128Mi";
/// The values of full nodes.
const VALUES: Values = Values::Strings(4000);
/// The number of hash tags of full nodes. With so few, the shards have an uneven load to balance.
const TAGS: usize = 60;
/// The initial sizes with full nodes, which share the time of a run.
const SHAPES: [Size; 4] = [
    Size::FIRST,
    Size { shards: 2, replicas: 0 },
    Size { shards: 1, replicas: 1 },
    Size { shards: 1, replicas: 0 },
];

async fn from_the_environment(context: &TestContext) -> Result<()> {
    let seed = context.seed()?;
    let minutes = u64::try_from(context.times(MINUTES.0, MINUTES.1))?;
    run_shapes(context, ChaosOptions { seed, minutes, round: None, shape: None, is_full: false }).await
}

/// The parameters of a run.
#[derive(Clone, Copy, Debug)]
pub struct ChaosOptions {
    /// Selects the faults.
    pub seed: u64,
    /// Minutes after which no round starts.
    pub minutes: u64,
    /// Repeats only this round.
    pub round: Option<NonZeroUsize>,
    /// Runs only the cluster of this initial size.
    pub shape: Option<Size>,
    /// Whether the nodes are at their `maxmemory`, under a client that writes as fast as it can.
    pub is_full: bool,
}

impl ChaosOptions {
    fn first_size(self) -> Size {
        self.shape.unwrap_or(Size::FIRST)
    }

    fn mix(self) -> Mix {
        if self.first_size() != Size::FIRST {
            Mix::PlannedWork
        } else if self.is_full {
            Mix::Both
        } else {
            Mix::Failures
        }
    }

    /// Returns the options of the run on each cluster.
    fn runs(self) -> Vec<Self> {
        if self.shape.is_some() || !self.is_full {
            return vec![self];
        }
        let minutes = self.minutes.div_ceil(SHAPES.len() as u64);
        let run = |(shape, offset)| Self {
            shape: Some(shape),
            minutes,
            seed: self.seed.wrapping_add(offset),
            ..self
        };
        SHAPES.into_iter().zip(0..).map(run).collect()
    }

    fn rounds(self, workers: usize) -> Box<dyn Iterator<Item = Round>> {
        let mut all = Schedule::new(self.seed, workers, self.first_size(), self.mix());
        match self.round {
            None => Box::new(all),
            Some(number) => Box::new(all.nth(number.get() - 1).into_iter().cycle()),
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

/// Runs `cargo sandbox chaos` on the sandbox of this name, which is started if necessary and keeps
/// running.
///
/// # Errors
/// If the sandbox or the operator cannot be prepared.
pub async fn run_chaos(name: &str, play: ChaosOptions, progress: &Progress) -> Result<Count> {
    let context = prepare_sandbox(name, progress).await?;
    context.begin(SCENARIO.name());
    let result = run_shapes(&context, play).await;
    if result.is_err() {
        progress.line(context.what_happened());
    }
    context.clean().await?;
    Ok(result.map_or_else(|error| Count::failed(format!("chaos: {error:#}")), |()| Count::passed()))
}

/// Runs one cluster after another. None of their Pods may be `OOMKilled`.
async fn run_shapes(context: &TestContext, play: ChaosOptions) -> Result<()> {
    for run in play.runs() {
        let namespace = context.namespace().await?;
        let mut memory = MemoryWatch::new(context, &namespace);
        memory.during(run_rounds(context, &namespace, run)).await.with_context(|| run.to_string())?;
        context.clean().await?;
    }
    Ok(())
}

/// Runs rounds on one cluster until the time is over.
async fn run_rounds(context: &TestContext, namespace: &str, play: ChaosOptions) -> Result<()> {
    let sandbox = context.sandbox("takes power and cables from workers")?;
    context.say(format_args!("to tell it again: {play}"));
    let cluster = context.apply(namespace, "demo", first_spec(context, namespace, play).await?).await?;
    cluster.ready(cluster.applied, WHOLE).await?;
    let overwrites = if play.is_full { Some(fill_and_overwrite(&cluster).await?) } else { None };
    let checker = start_writes(&cluster, play.mix()).await?;
    let mut actor = FaultInjector::new(context, sandbox, &cluster).await?;
    let (began, mut rounds) = (Instant::now(), 0);
    for round in play.rounds(actor.workers()) {
        if began.elapsed() >= Duration::from_mins(play.minutes) {
            break;
        }
        rounds += 1;
        context.say(&round);
        checker.mark(&round.to_string());
        let settled = async {
            actor.act(&round).await?;
            settle(context, &cluster, &checker, &round).await
        };
        let took = settled.await.with_context(|| format!("{play}: {round}"))?;
        context.say(format_args!(
            "round {}: whole {:.1} s after it was mended",
            round.number,
            took.as_secs_f64()
        ));
        if checker.counters(LaneKind::Plain).regressed > 0 {
            // Stop while the logs still contain this round.
            break;
        }
    }
    if let Some(overwrites) = overwrites {
        context.say(format_args!("{} overwrites/s", overwrites.stop().await?));
    }
    let report = checker.stop().await?;
    judge(context, &report).with_context(|| format!("{play}, {rounds} rounds"))?;
    context.say(format_args!(
        "seed {}, {}: {rounds} rounds in {:.1} min, {} acknowledged writes, none lost",
        play.seed,
        play.first_size(),
        began.elapsed().as_secs_f64() / 60.0,
        report.judged.acked
    ));
    Ok(())
}

/// Returns the spec of the first round. Full nodes evict only keys with a time to live, which those
/// of the write checker do not have.
async fn first_spec(context: &TestContext, namespace: &str, play: ChaosOptions) -> Result<serde_json::Value> {
    let Size { shards, replicas } = play.first_size();
    let mut spec = serde_json::Map::new();
    spec.insert("shards".to_owned(), json!(shards));
    spec.insert("replicas".to_owned(), json!(replicas));
    if play.is_full {
        spec.insert("config".to_owned(), json!({ "maxmemory-policy": "volatile-lru" }));
        spec.insert("resources".to_owned(), json!({ "limits": { "memory": MEMORY_LIMIT } }));
    }
    if play.mix() != Mix::Failures {
        let storage = BackupStorage::volume(context, namespace, "backups", None).await?;
        spec.insert("backup".to_owned(), json!({ "storage": storage.spec, "keep": { "last": 1 } }));
    }
    Ok(spec.into())
}

/// Fills all nodes, and starts a client that keeps them full, also with more shards.
async fn fill_and_overwrite(cluster: &Cluster) -> Result<Overwrites> {
    let mut data = BulkData::of(VALUES).in_tags(TAGS).with_ttl(true).fill(cluster, Level::Full).await?;
    data.count *= 2;
    Overwrites::start(cluster, &data).await
}

/// Starts a write checker. Among failures, its writes count only when a replica has them as well.
async fn start_writes(cluster: &Cluster, mix: Mix) -> Result<WriteCheckerHandle> {
    let copies = u16::from(mix != Mix::PlannedWork);
    let options = Options { read_back_within: READ_BACK, ..light_options(cluster, copies).await? };
    let checker = WriteChecker::start(options).await?;
    checker.wait_flowing().await?;
    Ok(checker)
}

/// Waits until everything is as wanted, according to the nodes themselves and to Kubernetes.
async fn settle(
    context: &TestContext,
    cluster: &Cluster,
    checker: &WriteCheckerHandle,
    round: &Round,
) -> Result<Duration> {
    let (shards, replicas) = (usize::from(round.size.shards), usize::from(round.size.replicas));
    let began = Instant::now();
    operator_install::scale_operator(&context.client, 2).await?;
    let ready = async {
        cluster.whole(shards, replicas, WHOLE).await?;
        cluster.ready(began, WHOLE).await
    };
    tokio::select! {
        ready = ready => ready.map(drop)?,
        Err(error) = remedy_refused_layout(context, cluster) => return Err(error),
    }
    let pods = cluster.addresses().await?.len();
    ensure!(pods == shards * (replicas + 1), "{pods} Pods for {shards}x{replicas}");
    checker.wait_flowing().await?;
    Ok(began.elapsed())
}

/// Applies a remedy that the status advises if a layout does not fit. The data of full nodes is in
/// few hash tags, so that may well happen.
async fn remedy_refused_layout(context: &TestContext, cluster: &Cluster) -> Result<()> {
    let refusal = loop {
        tokio::time::sleep(READING).await;
        // The API server may still be on its way back.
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

fn judge(context: &TestContext, report: &WriteReport) -> Result<()> {
    let when = |at: f64| {
        let before = report.marks.iter().rev().find(|mark| mark.at_ms <= at);
        before.map_or("before the first round", |mark| mark.name.as_str())
    };
    let mut rounds = BTreeSet::new();
    for lane in &report.lanes {
        for seen in &lane.regressions {
            context.say(format_args!(
                "slot {}: a counter went back from {} to {} at {:.0} ms, in {}",
                lane.slot,
                seen.acknowledged,
                seen.found,
                seen.at_ms,
                when(seen.at_ms)
            ));
            rounds.insert(when(seen.at_ms));
        }
    }
    ensure!(report.judged.unread == 0, "{} writes could not be read back", report.judged.unread);
    let lost = report.lost();
    ensure!(lost == 0, "{lost} acknowledged writes are lost, in {rounds:?}: {}", report.summary());
    Ok(())
}
