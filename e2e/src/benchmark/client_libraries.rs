//! Measures the longest interruption that public client libraries see in each change and fault, on a 3×1 and on a 1×1
//! with `clientMode: Standalone`.
//!
//! On a saturated machine, the figures would describe the machine. Each measurement therefore runs only a few
//! libraries, and reports how idle the CPUs were. `LIBRARIES=redis-py,jedis` selects even fewer.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;

use crate::benchmark::measurement::{Measurement, Run};
use crate::benchmark::table::{Figure, Goal, Row, Table};
use crate::harness::context::TestContext;
use crate::scenarios::clients::application::Usage;
use crate::scenarios::clients::changes::Change;
use crate::scenarios::clients::libraries::LIBRARIES;
use crate::scenarios::clients::participants::{Experience, Participants};

pub(super) const SPRING: Measurement = Measurement {
    name: "spring_clients",
    run: Run::OnSandbox(|context, table| {
        run(context, table, &["spring-boot-3", "spring-boot-4"]).boxed_local()
    }),
};
pub(super) const JAVA: Measurement = Measurement {
    name: "java_clients",
    run: Run::OnSandbox(|context, table| run(context, table, &["jedis", "redisson"]).boxed_local()),
};
pub(super) const NODE: Measurement = Measurement {
    name: "node_clients",
    run: Run::OnSandbox(|context, table| {
        run(context, table, &["ioredis", "node-redis", "glide"]).boxed_local()
    }),
};
pub(super) const PYTHON_AND_GO: Measurement = Measurement {
    name: "python_and_go_clients",
    run: Run::OnSandbox(|context, table| run(context, table, &["redis-py", "go-redis"]).boxed_local()),
};

/// The time between two writes to a key, which is part of every gap.
const INTERVAL: Duration = Duration::from_millis(20);
/// How long the programs work before anything is measured. Each handles thousands of requests in this time, so that
/// its pools are full and its hot code is compiled.
const WARM_UP: Duration = Duration::from_secs(5);
/// The idle share of the CPUs below which the programs count as saturating the machine, in percent. It applies before a
/// change, because starting Pods keeps two cores busy under any load.
const MIN_IDLE: f64 = 20.0;

const STANDALONE_CHANGES: [Change; 4] =
    [Change::Restart, Change::Drain, Change::DeletedPrimary, Change::Crash];

async fn run(context: &TestContext, table: &Table, names: &[&str]) -> Result<()> {
    let selection = std::env::var("LIBRARIES").ok();
    let is_selected =
        |name: &&str| selection.as_ref().is_none_or(|list| list.split(',').any(|one| one == *name));
    let selected: Vec<&str> = names.iter().copied().filter(is_selected).collect();
    ensure!(!selected.is_empty(), "LIBRARIES selects none of {}", names.join(", "));
    let mut failures = Vec::new();
    for (is_standalone, shape, changes) in
        [(true, "Standalone 1×1", &STANDALONE_CHANGES[..]), (false, "3×1", &Change::ALL)]
    {
        let libraries = LIBRARIES.into_iter().filter(|(library, _)| selected.contains(&library.name));
        let mut participants =
            Participants::create(context, libraries, Usage { is_standalone, interval: INTERVAL }).await?;
        for &change in changes {
            participants.prepare(context, change).await?;
            let started = CpuTime::now()?;
            tokio::time::sleep(WARM_UP).await;
            let before = CpuTime::now()?;
            let (experiences, fault) = participants.undergo(context, change).await?;
            let event = format!("{shape}, {}", change.name());
            let idle =
                |when, percent| Row::new(format!("{event}: idle CPU {when}"), Figure::new(percent, "%"));
            table.add(idle("before", before.idle_percent_since(started)).with_goal(Goal::AtLeast(MIN_IDLE)));
            table.add(idle("meanwhile", CpuTime::now()?.idle_percent_since(before)));
            for experience in &experiences {
                context.say(format_args!("{event}, {experience}"));
                match experience.ensure_is_unharmed() {
                    Ok(()) => table.add(gap_row(&event, experience)),
                    Err(why) => failures.push(format!("{event}, {why}")),
                }
            }
            participants.recover(change, fault).await?;
        }
        drop(participants);
        context.clean().await?;
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

fn gap_row(event: &str, experience: &Experience) -> Row {
    let settings = if experience.is_tuned { " (tuned)" } else { "" };
    Row::new(format!("{event}: gap of {}{settings}", experience.library), experience.impact.longest_gap())
}

/// The time that all CPUs have spent since the machine started, in clock ticks.
#[derive(Clone, Copy)]
struct CpuTime {
    idle: f64,
    total: f64,
}

impl CpuTime {
    fn now() -> Result<Self> {
        Self::parse(&std::fs::read_to_string("/proc/stat")?).context("cannot parse /proc/stat")
    }

    /// The first line has the times in these states: user, nice, system, idle, iowait, irq, softirq and steal. Its
    /// remaining fields repeat parts of them.
    fn parse(stat: &str) -> Option<Self> {
        let fields = stat.lines().next()?.split_whitespace().skip(1).take(8);
        let ticks: Vec<f64> = fields.map(|field| field.parse().ok()).collect::<Option<_>>()?;
        Some(Self { idle: ticks.get(3..=4)?.iter().sum(), total: ticks.iter().sum() })
    }

    fn idle_percent_since(self, earlier: Self) -> f64 {
        100.0 * (self.idle - earlier.idle) / (self.total - earlier.total)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn background_jobs_and_stolen_time_are_not_idle() {
        let before = CpuTime::parse("cpu  10 10 10 10 10 10 10 10 0 0\ncpu0 1 1").unwrap();
        let after = CpuTime::parse("cpu  20 50 20 30 15 10 10 25 7 0\ncpu0 2 2").unwrap();
        assert_eq!(after.idle_percent_since(before).to_string(), "25");
    }
}
