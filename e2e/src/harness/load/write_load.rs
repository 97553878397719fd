//! The write load during a scenario, and the observation of the redundancy meanwhile.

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

/// The longest time that a write may wait for a planned change of roles.
pub(crate) const GAP: Duration = Duration::from_millis(250);

/// After a hand-over, the old primary links to the new one within this time, by a partial sync
/// (measured on 8.0.1, 8.1.1 and 9.1.2: 15 to 103 ms). Its data is complete, but samples may fall
/// into this time.
const BLINK: Duration = Duration::from_millis(250);
/// Like `BLINK`, on a machine that may be busy (measured: 1.6 s where two cores start nine Pods at
/// once). A copy that is really missing takes longer on such a machine: the start of a Pod, a sync
/// and a round of gossip.
const BUSY_BLINK: Duration = Duration::from_secs(2);

/// Writes a second of each connection beside another scenario. A load takes its CPU time whatever
/// else waits for it: on two slow cores, two loads at 100 take half of the machine.
pub(crate) const SHARED_RATE: f64 = 25.0;
/// The interval of the sampler beside another scenario: an eighth of [`BUSY_BLINK`].
const SHARED_INTERVAL: Duration = Duration::from_millis(250);
/// Writes a second of each connection of a light load, which measures gaps to 20 ms.
const LIGHT_RATE: f64 = 50.0;
/// Further time for a reply to the sampler beside another scenario. After a time-out it connects
/// again, and with TLS that delays the next replies as well.
const SHARED_SLACK: Duration = Duration::from_millis(500);

/// A write checker on all slots, as an application writes, and a sampler of the redundancy.
pub(crate) struct Load {
    checker: Box<dyn RunningChecker>,
    sampler: SamplerHandle,
}

impl Load {
    /// Starts both, and waits until every plain lane has acknowledged writes.
    ///
    /// # Errors
    /// If a lane does not write.
    pub(crate) async fn start(context: &TestContext, cluster: &Cluster) -> Result<Self> {
        Self::start_as(context, cluster, cluster.access().await?).await
    }

    /// Like [`Load::start`], with a sampler that uses this access instead of the operator's.
    ///
    /// # Errors
    /// If a lane does not write.
    pub(crate) async fn start_as(context: &TestContext, cluster: &Cluster, access: Access) -> Result<Self> {
        Self::with(context, cluster, access, 0, context.shares_machine).await
    }

    /// Like [`Load::start`], with writes that count only when a replica has them as well.
    ///
    /// # Errors
    /// If a lane does not write.
    pub(crate) async fn confirmed(context: &TestContext, cluster: &Cluster) -> Result<Self> {
        Self::with(context, cluster, cluster.access().await?, 1, context.shares_machine).await
    }

    /// Like [`Load::start`], at a rate that uses little CPU on the nodes.
    pub(crate) async fn light(context: &TestContext, cluster: &Cluster) -> Result<Self> {
        Self::with(context, cluster, cluster.access().await?, 0, true).await
    }

    async fn with(
        context: &TestContext,
        cluster: &Cluster,
        mut access: Access,
        copies: u16,
        is_light: bool,
    ) -> Result<Self> {
        let nodes: Vec<SocketAddr> = cluster.addresses().await?.into_values().collect();
        let mut application = cluster.application();
        let mut interval = Sampler::INTERVAL;
        if is_light {
            application.rate = Some(SHARED_RATE);
            interval = SHARED_INTERVAL;
            access.slack += SHARED_SLACK;
        }
        let checker = context.kubernetes().start_write_checker(application, &nodes, copies).await?;
        let routes = cluster.routes().await?;
        let sampler = Sampler::start(
            access,
            nodes,
            Some(Arc::new(move |node| address_of_pod(&routes, node))),
            interval,
        );
        checker.flowing().await?;
        Ok(Self { checker, sampler })
    }

    /// Records a named mark in the report.
    pub(crate) fn mark(&self, name: &str) {
        self.checker.mark(name);
    }

    /// Waits until every plain lane has acknowledged writes again.
    ///
    /// # Errors
    /// If some lanes do not, with their names.
    pub(crate) async fn flowing(&self) -> Result<()> {
        self.checker.flowing().await
    }

    /// Makes the sampler observe the current Pods, and no longer those that are gone.
    ///
    /// # Errors
    /// If they cannot be listed.
    pub(crate) async fn follow(&self, cluster: &Cluster) -> Result<()> {
        self.sampler.set_nodes(cluster.addresses().await?.into_values().collect());
        Ok(())
    }

    /// Stops both and judges a planned change: no lost write, no gap above this limit, and never
    /// fewer copies in sync.
    ///
    /// # Errors
    /// If a write is lost, the gap is too long, or a shard had too few copies, with the figures.
    pub(crate) async fn judged(
        self,
        context: &TestContext,
        what: &str,
        copies: usize,
        gap: Duration,
    ) -> Result<()> {
        let report = self.kept(context, what, copies).await?;
        let longest = report.longest_gap();
        ensure!(longest < context.bound(gap), "the longest gap is {longest:?}: {}", report.summary());
        Ok(())
    }

    /// Like [`Load::judged`], without a limit for the gap: the gap of a single run is not judged.
    ///
    /// # Errors
    /// If a write is lost, or a shard had too few copies, with the figures.
    pub(crate) async fn kept(self, context: &TestContext, what: &str, copies: usize) -> Result<WriteReport> {
        let (report, history) = self.end(context, what).await?;
        context.say(history.summary());
        ensure!(report.lost() == 0, "acknowledged writes are lost: {}", report.summary());
        never_below(context, &history, what, copies)?;
        Ok(report)
    }

    /// Stops both and prints their figures.
    ///
    /// # Errors
    /// If a lane could not be read back: the number of lost writes is unknown then.
    pub(crate) async fn end(self, context: &TestContext, what: &str) -> Result<(WriteReport, History)> {
        self.checker.flowing().await?;
        let report = self.checker.stop().await?;
        let history = self.sampler.stop().await?;
        let WriteReport { judged, .. } = &report;
        let (acked, lost, gap) = (judged.acked, judged.lost, judged.longest_gap_ms);
        context
            .say(format_args!("{what}: {acked} writes acknowledged, {lost} lost, longest gap {gap:.0} ms"));
        if let Some(client) = &report.client {
            context.say(client_lane_figures(what, client));
        }
        ensure!(report.judged.unread == 0, "{} writes could not be read back", report.judged.unread);
        Ok((report, history))
    }
}

/// Returns where a node of `CLUSTER NODES` listens. That reply has its stable address, and the
/// port for clients outside, if the node announces them.
fn address_of_pod(routes: &Routes, listed: &Endpoint) -> Option<SocketAddr> {
    let port = if listed.port == SEPARATE_TLS_PORT { SEPARATE_TLS_PORT } else { CLIENT_PORT };
    Some(SocketAddr::new(routes.pod_behind(&listed.host)?, port))
}

/// Returns the options of a write checker on the sandbox that leaves the CPU to others. A
/// write counts when `copies` replicas have it as well.
pub(crate) async fn light_options(cluster: &Cluster, copies: u16) -> Result<Options> {
    let nodes = cluster.addresses().await?.values().map(ToString::to_string).collect();
    Ok(Options { access: cluster.open_access(), copies, rate: LIGHT_RATE, ..Options::new(nodes) })
}

/// Returns the figures of the lanes with a client library. They are reported, and only lost writes
/// are judged.
fn client_lane_figures(what: &str, client: &Totals) -> String {
    format!(
        "{what}, beside it {} lanes of redis-rs: {} acknowledged, {} lost, longest gap {:.0} ms, errors: {}",
        client.lanes,
        client.acked,
        client.lost,
        client.longest_gap_ms,
        client.errors.summary()
    )
}

/// Returns the longest time without an acknowledged write on any lane whose slot is not among
/// these.
pub(crate) fn gap_outside(report: &WriteReport, slots: &Slots) -> Duration {
    let others = report.lanes.iter().filter(|l| l.kind == LaneKind::Plain && !slots.contains(l.slot));
    Duration::from_secs_f64(others.map(|l| l.longest_gap_ms).fold(0.0, f64::max) / 1000.0)
}

/// Judges the redundancy during a planned change.
///
/// # Errors
/// If a shard had too few copies, with the longest continuous time.
pub(crate) fn never_below(context: &TestContext, history: &History, what: &str, copies: usize) -> Result<()> {
    let longest = history.longest_below(copies);
    let most = longest.values().max().copied().unwrap_or_default();
    context
        .say(format_args!("{what}: fewer than {copies} copies in sync for {} ms at most", most.as_millis()));
    let allowed = if context.suite == Suite::Full { BLINK } else { BUSY_BLINK };
    let below: Vec<_> = longest.into_iter().filter(|(_, d)| *d > allowed).collect();
    ensure!(below.is_empty(), "{what}: fewer than {copies} copies in sync: {below:?}");
    Ok(())
}
