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
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;

use super::chaos::act::Actor;
use super::chaos::schedule::{Round, Schedule, Size};
use crate::harness::context::Stage;
use crate::harness::context::Suite;
use crate::harness::operator::operator_install;
use crate::harness::results::Count;
use crate::harness::setup;
use crate::harness::setup::Target;
use crate::harness::valkey_cluster::Cluster;
use crate::scenarios::failures::chaos::act::spec;
use crate::scenarios::story::Story;
use ledger::{LaneKind, Ledger, LedgerHandle, LedgerReport, Options};
use sandbox::Sandbox;
use sandbox::progress::Progress;

pub(crate) const STORY: Story = Story {
    name: "chaos",
    about: "minutes of random faults: the cluster becomes whole after each, and no write that two nodes had is lost",
    run: |stage| from_the_environment(stage).boxed_local(),
};

/// Minutes of the story in the CI suite and in the full one.
const MINUTES: (usize, usize) = (2, 5);
/// Limit until everything is as wanted after a round.
const WHOLE: Duration = Duration::from_mins(3);
/// Limit for reading back the writes at the end.
const READ_BACK: Duration = Duration::from_secs(30);

async fn from_the_environment(stage: &Stage) -> Result<()> {
    let seed = stage.seed()?;
    let minutes = u64::try_from(stage.times(MINUTES.0, MINUTES.1))?;
    run_rounds(stage, Play { seed, minutes, round: None }).await.map(drop)
}

/// The parameters of a run.
#[derive(Clone, Copy, Debug)]
pub struct Play {
    /// Selects the faults.
    pub seed: u64,
    /// Minutes after which no round starts.
    pub minutes: u64,
    /// Repeats only this round.
    pub round: Option<NonZeroUsize>,
}

impl Play {
    fn rounds(self, workers: usize) -> Box<dyn Iterator<Item = Round>> {
        let mut all = Schedule::new(self.seed, workers);
        match self.round {
            None => Box::new(all),
            Some(number) => Box::new(all.nth(number.get() - 1).into_iter().cycle()),
        }
    }
}

impl fmt::Display for Play {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cargo sandbox chaos --seed {} --minutes {}", self.seed, self.minutes)?;
        self.round.map_or(Ok(()), |round| write!(f, " --round {round}"))
    }
}

/// Runs `cargo sandbox chaos` on the sandbox of this name, which is started if necessary and keeps
/// running.
///
/// # Errors
/// If the sandbox or the operator cannot be prepared.
pub async fn command(name: &str, play: Play, progress: &Progress) -> Result<Count> {
    let ground = setup::ground(&Target::Sandbox(name.to_owned()), progress, &mut Vec::new()).await?;
    let stage = Stage::new(ground.reach, ground.client, Suite::Full, progress.clone());
    stage.begin(STORY.name);
    stage.sweep().await?;
    let result = run_rounds(&stage, play).await;
    if result.is_err() {
        progress.line(stage.what_happened());
    }
    stage.clean().await?;
    Ok(result.map_or_else(|error| Count::failed(format!("chaos: {error:#}")), |_| Count::passed()))
}

/// Runs rounds until the time is over, and returns their number.
async fn run_rounds(stage: &Stage, play: Play) -> Result<usize> {
    let sandbox = stage.sandbox("takes power and cables from workers")?;
    stage.say(format_args!("to tell it again: {play}"));
    let cluster = stage.cluster(spec(Size::FIRST, 0)).await?;
    cluster.ready(cluster.applied, WHOLE).await?;
    let ledger = writes(sandbox, &cluster).await?;
    let mut actor = Actor::new(stage, sandbox, &cluster).await?;
    let (began, mut rounds) = (Instant::now(), 0);
    for round in play.rounds(actor.workers()) {
        if began.elapsed() >= Duration::from_mins(play.minutes) {
            break;
        }
        rounds += 1;
        stage.say(&round);
        ledger.mark(&round.to_string());
        let settled = async {
            actor.act(&round).await?;
            settle(stage, &cluster, &ledger, &round).await
        };
        let took = settled.await.with_context(|| format!("{play}: {round}"))?;
        stage.say(format_args!(
            "round {}: whole {:.1} s after it was mended",
            round.number,
            took.as_secs_f64()
        ));
        if ledger.glance(LaneKind::Plain).regressed > 0 {
            // Stop while the logs still contain this round.
            break;
        }
    }
    let report = ledger.stop().await?;
    judge(stage, &report).with_context(|| format!("{play}, {rounds} rounds"))?;
    stage.say(format_args!(
        "seed {}: {rounds} rounds in {:.1} min, {} writes on two nodes each, none lost",
        play.seed,
        began.elapsed().as_secs_f64() / 60.0,
        report.judged.acked
    ));
    Ok(rounds)
}

/// Starts a ledger whose writes count only when a replica has them as well.
async fn writes(sandbox: &Sandbox, cluster: &Cluster) -> Result<LedgerHandle> {
    let nodes: BTreeSet<SocketAddr> = cluster.addresses().await?.into_values().collect();
    let mut options = Options::new(nodes.iter().map(ToString::to_string).collect());
    options.access = ledger::resp::Access::through(crate::harness::environment::connector(sandbox));
    options.copies = 1;
    options.rate = 50.0;
    options.read_back_within = READ_BACK;
    let ledger = Ledger::start(options).await?;
    ledger.wait_flowing().await?;
    Ok(ledger)
}

/// Waits until everything is as wanted, according to the nodes themselves and to Kubernetes.
async fn settle(stage: &Stage, cluster: &Cluster, ledger: &LedgerHandle, round: &Round) -> Result<Duration> {
    let (shards, replicas) = (usize::from(round.size.shards), usize::from(round.size.replicas));
    let began = Instant::now();
    operator_install::scale(&stage.client, 2).await?;
    cluster.whole(shards, replicas, WHOLE).await?;
    cluster.ready(began, WHOLE).await?;
    let pods = cluster.addresses().await?.len();
    ensure!(pods == shards * (replicas + 1), "{pods} Pods for {shards}x{replicas}");
    ledger.wait_flowing().await?;
    Ok(began.elapsed())
}

fn judge(stage: &Stage, report: &LedgerReport) -> Result<()> {
    let when = |at: f64| {
        let before = report.marks.iter().rev().find(|mark| mark.at_ms <= at);
        before.map_or("before the first round", |mark| mark.name.as_str())
    };
    let mut rounds = BTreeSet::new();
    for lane in &report.lanes {
        for seen in &lane.regressions {
            stage.say(format_args!(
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
