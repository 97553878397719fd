//! Measures the write gap (the time without an acknowledged write) when a cluster that spans two workers loses one of
//! them. Its nodes are full of data and under load. In the "with leader" variants, the lost worker also runs the
//! leading operator Pod. There is no baseline, because Valkey on its own never recovers from losing half of its
//! primaries.

use std::time::Duration;

use anyhow::{Result, ensure};
use futures::FutureExt;

use crate::benchmark::measurement::{Measurement, Run};
use crate::benchmark::table::{Figure, Goal, Row, Table};
use crate::harness::context::TestContext;
use crate::harness::fault_guard::WorkerLoss;
use crate::scenarios::failures::lost_majority::round::{ClusterConfig, Outcome, Round};
use crate::scenarios::failures::lost_majority::{MAX_GAP_WITH_LEADER, MAX_OVERLAP, MAX_WRITE_GAP, SHAPES};

/// The worker with most of the primaries is lost, and the leading operator Pod survives.
pub(in crate::benchmark) const WITHOUT_LEADER: Measurement = Measurement {
    name: "lost_majority",
    run: Run::OnSandbox(|context, table| measure(context, table, false).boxed_local()),
};

/// The worker with most of the primaries is lost, along with the leading operator Pod.
pub(in crate::benchmark) const WITH_LEADER: Measurement = Measurement {
    name: "lost_majority_and_leader",
    run: Run::OnSandbox(|context, table| measure(context, table, true).boxed_local()),
};

/// The worker with fewer primaries is lost.
pub(in crate::benchmark) const LOST_MINORITY: Measurement = Measurement {
    name: "lost_minority",
    run: Run::OnSandbox(|context, table| measure_lost_minority(context, table).boxed_local()),
};

/// The number of clusters that go through one worker outage (a *round*) together. Each has a client that writes at
/// full speed.
const CLUSTERS_PER_ROUND: usize = 3;

/// The topologies with more primaries on one worker than on the other, where it matters which worker is
/// lost. The arguments are the shard and replica counts, and `fast` is the failover mode.
const UNEVEN_SHAPES: [ClusterConfig; CLUSTERS_PER_ROUND] =
    [ClusterConfig::fast(1, 1), ClusterConfig::fast(1, 2), ClusterConfig::fast(3, 1)];

async fn measure(context: &TestContext, table: &Table, with_leader: bool) -> Result<()> {
    let shapes = [&SHAPES[..], &[ClusterConfig::safe(1, 1)]].concat();
    for loss in [WorkerLoss::Power, WorkerLoss::Network] {
        let round = Round { loss, with_leader, with_most_primaries: true, is_full_and_busy: true };
        for batch in shapes.chunks(CLUSTERS_PER_ROUND) {
            measure_round(context, table, round, batch).await?;
        }
    }
    Ok(())
}

async fn measure_lost_minority(context: &TestContext, table: &Table) -> Result<()> {
    for with_leader in [false, true] {
        for loss in [WorkerLoss::Power, WorkerLoss::Network] {
            let round = Round { loss, with_leader, with_most_primaries: false, is_full_and_busy: true };
            measure_round(context, table, round, &UNEVEN_SHAPES).await?;
        }
    }
    Ok(())
}

async fn measure_round(
    context: &TestContext,
    table: &Table,
    round: Round,
    shapes: &[ClusterConfig],
) -> Result<()> {
    for outcome in round.run(context, shapes).await? {
        add_rows(table, round, &outcome)?;
    }
    Ok(())
}

fn add_rows(table: &Table, round: Round, outcome: &Outcome) -> Result<()> {
    let Outcome { shape, gap, findings, .. } = outcome;
    ensure!(findings.lost_although_confirmed == 0, "{shape}: fully replicated writes were lost");
    let at_most = |time: Duration| Goal::AtMost(time.as_secs_f64());
    let row = Row::new(format!("{shape}, {round}: longest gap"), *gap);
    table.add(match (round.with_leader, shape.is_safe) {
        (true, _) => row.with_goal(at_most(MAX_GAP_WITH_LEADER)),
        (false, false) => row.with_goal(at_most(MAX_WRITE_GAP)),
        (false, true) => row,
    });
    if round.loss == WorkerLoss::Network {
        let overlap = Row::new(format!("{shape}, {round}: two nodes accept writes"), findings.overlap);
        table.add(overlap.with_goal(at_most(if shape.is_safe { Duration::ZERO } else { MAX_OVERLAP })));
        let lost = Figure::new(f64::from(u32::try_from(findings.lost)?), "writes");
        table.add(Row::new(format!("{shape}, {round}: lost on the partitioned side"), lost));
    }
    Ok(())
}
