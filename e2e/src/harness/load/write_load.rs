//! Runs a write load during a scenario while sampling each shard's redundancy: how many of its nodes
//! (*copies*) are in sync, including the primary.
//!
//! The load consists of *lanes*, each writing sequentially to one slot. A *plain* lane uses the write
//! checker's own client rather than a client library. A *gap* is a period without an acknowledged
//! write.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use ledger::cluster_check::{History, Sampler, SamplerHandle};
use ledger::resp::{Access, Endpoint};
use ledger::{LaneKind, Options, Totals, WriteReport};
use valkey_cluster_operator::model::Slots;
use valkey_cluster_operator::model::tls_mode::SEPARATE_TLS_PORT;

use crate::harness::context::Suite;
use crate::harness::context::TestContext;
use crate::harness::environment::RunningChecker;
use crate::harness::routes::Routes;
use crate::harness::valkey_cluster::{CLIENT_PORT, Cluster};

/// The longest write gap allowed during a planned failover.
pub(crate) const MAX_WRITE_GAP: Duration = Duration::from_millis(250);

/// How long a shard may appear to be missing a copy. After a planned failover, the old primary
/// reconnects with a partial sync (15 to 103 ms, measured on 8.0.1, 8.1.1 and 9.1.2). It has all the
/// data, but a sample taken meanwhile shows it as out of sync.
const RESYNC_GRACE: Duration = Duration::from_millis(250);
/// Like `RESYNC_GRACE`, for a machine that may be busy. The partial sync took 1.6 s on two cores that were
/// starting nine Pods. A copy that is really missing is still detected, because replacing it on such a
/// machine (a Pod start, a sync and a round of gossip) takes longer than this.
const BUSY_RESYNC_GRACE: Duration = Duration::from_secs(2);

/// Writes per second per connection when scenarios run concurrently. The load does not back off under
/// CPU contention: on two slow cores, two loads at 100 writes per second use half of the machine.
pub(crate) const CONCURRENT_WRITE_RATE: f64 = 25.0;
/// The sampling interval when CI runs scenarios concurrently, an eighth of [`BUSY_RESYNC_GRACE`]. The full suite
/// samples more often, because a single such sample would use up its [`RESYNC_GRACE`].
const CONCURRENT_SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
/// Writes per second per connection for `light_options`. At this rate, gaps are measured to within 20 ms.
const LIGHT_RATE: f64 = 50.0;
/// Added to the sampler's reply timeout when scenarios run concurrently. A timeout is costly: the sampler
/// reconnects, and with TLS the new handshake delays the next replies too.
const CONCURRENT_EXTRA_LATENCY: Duration = Duration::from_millis(500);

/// A write checker that writes across the slots like an application, plus a redundancy sampler.
pub(crate) struct Load {
    checker: Box<dyn RunningChecker>,
    sampler: SamplerHandle,
}

impl Load {
    /// Starts the write checker and the sampler, and waits until every plain lane has an acknowledged
    /// write.
    ///
    /// # Errors
    /// If a lane is stalled.
    pub(crate) async fn start(context: &TestContext, cluster: &Cluster) -> Result<Self> {
        Self::start_as(context, cluster, cluster.access().await?).await
    }

    /// Like [`Load::start`], but the sampler connects with `access` instead of the operator's
    /// credentials.
    ///
    /// # Errors
    /// If a lane is stalled.
    pub(crate) async fn start_as(context: &TestContext, cluster: &Cluster, access: Access) -> Result<Self> {
        Self::start_with(context, cluster, access, 0, context.shares_machine).await
    }

    /// Like [`Load::start`], but a write only counts once a replica also has it.
    ///
    /// # Errors
    /// If a lane is stalled.
    pub(crate) async fn start_confirmed(context: &TestContext, cluster: &Cluster) -> Result<Self> {
        Self::start_with(context, cluster, cluster.access().await?, 1, context.shares_machine).await
    }

    /// Like [`Load::start`], at a rate that uses little CPU on the nodes.
    pub(crate) async fn start_light(context: &TestContext, cluster: &Cluster) -> Result<Self> {
        Self::start_with(context, cluster, cluster.access().await?, 0, true).await
    }

    /// Starts the load. A write counts once `copies` replicas also have it. With `is_light`, the load writes and
    /// samples less often and gives the sampler a longer timeout (the `CONCURRENT_*` constants).
    async fn start_with(
        context: &TestContext,
        cluster: &Cluster,
        mut access: Access,
        copies: u16,
        is_light: bool,
    ) -> Result<Self> {
        let nodes: Vec<SocketAddr> = cluster.addresses().await?.into_values().collect();
        let mut application = cluster.application();
        let samples_rarely = is_light && context.suite == Suite::Ci;
        let interval = if samples_rarely { CONCURRENT_SAMPLE_INTERVAL } else { Sampler::INTERVAL };
        if is_light {
            application.rate = Some(CONCURRENT_WRITE_RATE);
            access.extra_latency += CONCURRENT_EXTRA_LATENCY;
        }
        let checker = context.kubernetes().start_write_checker(application, &nodes, copies).await?;
        let routes = cluster.routes().await?;
        let sampler = Sampler::start(
            access,
            nodes,
            Some(Arc::new(move |node| address_of_pod(&routes, node))),
            interval,
        );
        checker.wait_for_writes().await?;
        Ok(Self { checker, sampler })
    }

    /// Records the current time under `name` in the report.
    pub(crate) fn mark(&self, name: &str) {
        self.checker.mark(name);
    }

    /// Waits until every plain lane gets its writes acknowledged again.
    ///
    /// # Errors
    /// If any lanes are stalled. The error lists them.
    pub(crate) async fn wait_for_writes(&self) -> Result<()> {
        self.checker.wait_for_writes().await
    }

    /// Updates the redundancy sampler's node list to the current Pods.
    ///
    /// # Errors
    /// If they cannot be listed.
    pub(crate) async fn refresh_nodes(&self, cluster: &Cluster) -> Result<()> {
        self.sampler.set_nodes(cluster.addresses().await?.into_values().collect());
        Ok(())
    }

    /// Stops the load and checks that a planned change lost no writes, stayed within the `gap` target,
    /// and always kept `copies` copies in sync.
    ///
    /// # Errors
    /// If a write was lost, the gap was too long, or a shard had too few copies.
    pub(crate) async fn stop_and_check(
        self,
        context: &TestContext,
        what: &str,
        copies: usize,
        gap: Duration,
    ) -> Result<()> {
        let report = self.stop_and_check_data(context, what, copies).await?;
        let longest = report.longest_gap();
        ensure!(longest < context.bound(gap), "the longest gap is {longest:?}: {}", report.summary());
        Ok(())
    }

    /// Like [`Load::stop_and_check`], but returns the report instead of checking the gap.
    ///
    /// # Errors
    /// If a write was lost, or a shard had too few copies.
    pub(crate) async fn stop_and_check_data(
        self,
        context: &TestContext,
        what: &str,
        copies: usize,
    ) -> Result<WriteReport> {
        let (report, history) = self.end(context, what).await?;
        context.say(history.summary());
        ensure!(report.lost() == 0, "acknowledged writes are lost: {}", report.summary());
        ensure_redundancy(context, &history, what, copies)?;
        Ok(report)
    }

    /// Stops the write checker and the sampler, and prints the results.
    ///
    /// # Errors
    /// If a lane could not be read back, which leaves the number of lost writes unknown.
    pub(crate) async fn end(self, context: &TestContext, what: &str) -> Result<(WriteReport, History)> {
        self.checker.wait_for_writes().await?;
        let report = self.checker.stop().await?;
        let history = self.sampler.stop().await?;
        let WriteReport { judged, .. } = &report;
        let (acked, lost, gap) = (judged.acked, judged.lost, judged.longest_gap_ms);
        context
            .say(format_args!("{what}: {acked} writes acknowledged, {lost} lost, longest gap {gap:.0} ms"));
        if let Some(client) = &report.client {
            context.say(client_lane_summary(what, client));
        }
        ensure!(report.judged.unread == 0, "{} writes could not be read back", report.judged.unread);
        Ok((report, history))
    }
}

/// Maps an endpoint from `CLUSTER NODES` to its Pod address. They differ if the node announces a
/// stable address or a port for external clients.
fn address_of_pod(routes: &Routes, listed: &Endpoint) -> Option<SocketAddr> {
    let port = if listed.port == SEPARATE_TLS_PORT { SEPARATE_TLS_PORT } else { CLIENT_PORT };
    Some(SocketAddr::new(routes.pod_behind(&listed.host)?, port))
}

/// Returns options for a write checker in the sandbox that uses little CPU. A write counts once
/// `copies` replicas also have it.
pub(crate) async fn light_options(cluster: &Cluster, copies: u16) -> Result<Options> {
    let nodes = cluster.addresses().await?.values().map(ToString::to_string).collect();
    Ok(Options { access: cluster.client_access(), copies, rate: LIGHT_RATE, ..Options::new(nodes) })
}

/// Formats the results of the client library lanes. Their lost writes can fail a scenario, but their gaps
/// and errors cannot.
fn client_lane_summary(what: &str, client: &Totals) -> String {
    format!(
        "{what}, {} additional redis-rs lanes: {} acknowledged, {} lost, longest gap {:.0} ms, \
         errors: {}",
        client.lanes,
        client.acked,
        client.lost,
        client.longest_gap_ms,
        client.errors.summary()
    )
}

/// Returns the longest write gap on any plain lane outside `slots`.
pub(crate) fn longest_gap_outside(report: &WriteReport, slots: &Slots) -> Duration {
    let other_lanes = report.lanes.iter().filter(|l| l.kind == LaneKind::Plain && !slots.contains(l.slot));
    Duration::from_secs_f64(other_lanes.map(|l| l.longest_gap_ms).fold(0.0, f64::max) / 1000.0)
}

/// Checks that every shard kept `copies` copies in sync during a planned change, apart from dips of up to
/// `RESYNC_GRACE` in the full suite or `BUSY_RESYNC_GRACE` in CI.
///
/// # Errors
/// If a shard had too few copies. The error gives the longest such period.
pub(crate) fn ensure_redundancy(
    context: &TestContext,
    history: &History,
    what: &str,
    copies: usize,
) -> Result<()> {
    let longest = history.longest_below_copies(copies);
    let worst = longest.values().max().copied().unwrap_or_default();
    context
        .say(format_args!("{what}: fewer than {copies} copies in sync for {} ms at most", worst.as_millis()));
    let allowed = if context.suite == Suite::Full { RESYNC_GRACE } else { BUSY_RESYNC_GRACE };
    let violations: Vec<_> = longest.into_iter().filter(|(_, d)| *d > allowed).collect();
    ensure!(violations.is_empty(), "{what}: fewer than {copies} copies in sync: {violations:?}");
    Ok(())
}
