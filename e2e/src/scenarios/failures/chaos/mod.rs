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
use super::chaos::schedule::{Round, Schedule, Size};
use crate::harness::context::TestContext;
use crate::harness::load::bulk_data::{BulkData, Level, Values};
use crate::harness::load::overwrites::Overwrites;
use crate::harness::load::write_load::light_options;
use crate::harness::operator::operator_install;
use crate::harness::results::Count;
use crate::harness::setup::prepare_sandbox;
use crate::harness::valkey_cluster::Cluster;
use crate::scenarios::scenario::Scenario;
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
/// Limit for reading back the writes at the end.
const READ_BACK: Duration = Duration::from_secs(30);
/// The memory limit of full nodes. A round may have twice twelve of them.
const MEMORY_LIMIT: &str = "128Mi";
/// The values of full nodes.
const VALUES: Values = Values::Strings(4000);

async fn from_the_environment(context: &TestContext) -> Result<()> {
    let seed = context.seed()?;
    let minutes = u64::try_from(context.times(MINUTES.0, MINUTES.1))?;
    run_rounds(context, ChaosOptions { seed, minutes, round: None, is_full: false }).await.map(drop)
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
    /// Whether the nodes are at their `maxmemory`, under a client that writes as fast as it can.
    pub is_full: bool,
}

impl ChaosOptions {
    fn rounds(self, workers: usize) -> Box<dyn Iterator<Item = Round>> {
        let mut all = Schedule::new(self.seed, workers);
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
    let result = run_rounds(&context, play).await;
    if result.is_err() {
        progress.line(context.what_happened());
    }
    context.clean().await?;
    Ok(result.map_or_else(|error| Count::failed(format!("chaos: {error:#}")), |_| Count::passed()))
}

/// Runs rounds until the time is over, and returns their number.
async fn run_rounds(context: &TestContext, play: ChaosOptions) -> Result<usize> {
    let sandbox = context.sandbox("takes power and cables from workers")?;
    context.say(format_args!("to tell it again: {play}"));
    let cluster = context.cluster(first_spec(play.is_full)).await?;
    cluster.ready(cluster.applied, WHOLE).await?;
    let overwrites = if play.is_full { Some(fill_and_overwrite(&cluster).await?) } else { None };
    let checker = start_confirmed_writes(&cluster).await?;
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
        "seed {}: {rounds} rounds in {:.1} min, {} writes on two nodes each, none lost",
        play.seed,
        began.elapsed().as_secs_f64() / 60.0,
        report.judged.acked
    ));
    Ok(rounds)
}

/// Returns the spec of the first round. Full nodes evict only keys with a time to live, which those
/// of the write checker do not have.
fn first_spec(is_full: bool) -> serde_json::Value {
    let Size { shards, replicas } = Size::FIRST;
    if is_full {
        json!({ "shards": shards, "replicas": replicas, "config": { "maxmemory-policy": "volatile-lru" },
            "resources": { "limits": { "memory": MEMORY_LIMIT } } })
    } else {
        json!({ "shards": shards, "replicas": replicas })
    }
}

/// Fills all nodes, and starts a client that keeps them full, also with more shards.
async fn fill_and_overwrite(cluster: &Cluster) -> Result<Overwrites> {
    let mut data = BulkData::of(VALUES).with_ttl(true).fill(cluster, Level::Full).await?;
    data.count *= 2;
    Overwrites::start(cluster, &data).await
}

/// Starts a write checker whose writes count only when a replica has them as well.
async fn start_confirmed_writes(cluster: &Cluster) -> Result<WriteCheckerHandle> {
    let options = Options { read_back_within: READ_BACK, ..light_options(cluster, 1).await? };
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
    cluster.whole(shards, replicas, WHOLE).await?;
    cluster.ready(began, WHOLE).await?;
    let pods = cluster.addresses().await?.len();
    ensure!(pods == shards * (replicas + 1), "{pods} Pods for {shards}x{replicas}");
    checker.wait_flowing().await?;
    Ok(began.elapsed())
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
    ensure!(lost == 0, "{lost} writes that two nodes had are lost, in {rounds:?}: {}", report.summary());
    Ok(())
}
