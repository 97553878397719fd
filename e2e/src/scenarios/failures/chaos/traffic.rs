//! The clients that write from one comparison to the next: the write checker and, with a journal, the mixed workload.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use ledger::{LaneKind, Options, WriteChecker, WriteCheckerHandle, WriteReport};

use super::options::ChaosOptions;
use super::schedule::FaultMix;
use crate::harness::context::TestContext;
use crate::harness::load::mixed_workload::MixedWorkload;
use crate::harness::load::write_load::{CONCURRENT_WRITE_RATE, light_options};
use crate::harness::valkey_cluster::Cluster;

/// Timeout for reading back the writes at the end.
const READ_BACK_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct Traffic {
    pub(super) checker: WriteCheckerHandle,
    workload: Option<MixedWorkload>,
}

impl Traffic {
    /// Starts the write checker next to `workload`. If the mix includes failures, a write counts only once a replica has
    /// it too.
    pub(super) async fn start(
        cluster: &Cluster,
        options: ChaosOptions,
        workload: Option<MixedWorkload>,
    ) -> Result<Self> {
        let light = light_options(cluster, u16::from(options.mix() != FaultMix::PlannedWork)).await?;
        let rate = if workload.is_some() { CONCURRENT_WRITE_RATE } else { light.rate };
        // The counters stay, so that they are compared too.
        let checker = WriteChecker::start(Options {
            rate,
            read_back_timeout: READ_BACK_TIMEOUT,
            keep_keys: true,
            ..light
        })
        .await?;
        checker.wait_for_acks().await?;
        Ok(Self { checker, workload })
    }

    /// Whether one of the write checker's counters went backwards, which means lost writes.
    pub(super) fn has_lost_writes(&self) -> bool {
        self.checker.counters(LaneKind::Plain).regressed > 0
    }

    /// Stops all writes.
    ///
    /// # Errors
    /// If an acknowledged write is lost or cannot be read back.
    pub(super) async fn stop(self, context: &TestContext) -> Result<()> {
        let steps = match self.workload {
            Some(workload) => workload.stop().await?,
            None => 0,
        };
        let report = self.checker.stop().await?;
        ensure_no_lost_writes(context, &report)?;
        context
            .say(format_args!("{} acknowledged writes, none lost; {steps} mixed steps", report.judged.acked));
        Ok(())
    }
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
