//! Observes a large cluster by fetching a summary from every node and full reports from a sample (chosen in
//! `state::sampling`). A summary describes only the node itself, while a full report also includes its peer list
//! (`CLUSTER NODES`).
//!
//! Connections are pooled between observations, because connecting takes longer than the queries
//! themselves.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use futures::FutureExt;
use futures::future::BoxFuture;

use super::valkey::{
    Probe, ProbeLimits, config_get_command, observe_nodes, primary_password, read_report_and_counters,
    with_probe_timeouts, with_retry_timeouts,
};
use crate::model::addresses::PodAddresses;
use crate::model::node_summary::{NodeSummary, ProbeResult};
use crate::model::{Moment, NodeId, NodeReport, Observed, PodUid, ReplicationLink, Slots, node};
use crate::state::sampling::{ReportSampler, Sampling, ShardMembership};
use crate::util::parallel;
use crate::valkey::connection::{ConnectOptions, Connection, Connector};
use crate::valkey::pool::ConnectionPool;
use crate::valkey::protocol::error::ValkeyError;
use crate::valkey::protocol::reply::Reply;
use crate::valkey::protocol::{
    ClusterInfo, Info, Replication, SLOT_STATS, parse_own_line, parse_owned_slots,
};

/// Options for querying a cluster's nodes.
pub struct ProbeOptions<'a> {
    /// Settings to read.
    pub settings: &'a [String],
    /// Connection options.
    pub access: &'a ConnectOptions,
    /// Opens connections.
    pub connector: &'a dyn Connector,
    /// The connection pool.
    pub connection_pool: &'a ConnectionPool,
    /// Pod addresses of the nodes that announce stable addresses.
    pub pod_addresses: &'a PodAddresses,
    /// Timeouts and parallelism.
    pub probe_limits: ProbeLimits,
    /// The cluster size above which only a sample of nodes gives full reports, and the size of that sample.
    pub sampling: Sampling,
}

/// Cluster state that influences which nodes are sampled.
pub struct ProbeContext<'a> {
    /// The pass's start time.
    pub now: Moment,
    /// Shard of each Pod.
    pub shards: &'a ShardMembership,
    /// Pods whose nodes have been unreachable for a long time.
    pub long_unreachable: &'a BTreeSet<PodUid>,
}

/// Returns a report for every node, inferring the peer lists of nodes outside the sample. The first round
/// fetches summaries and the sample's full reports, and the second any further full reports that those replies
/// call for. Small clusters are not sampled.
pub async fn observe_sampled(
    probes: &[Probe],
    sampler: &mut ReportSampler,
    context: &ProbeContext<'_>,
    options: &ProbeOptions<'_>,
) -> BTreeMap<PodUid, Observed<NodeReport>> {
    let uids: BTreeSet<PodUid> = probes.iter().map(|p| p.uid.clone()).collect();
    let Some(first_round) = sampler.first_round(&uids, options.sampling, context.now) else {
        options.connection_pool.retain(&BTreeSet::new());
        let ProbeOptions { settings, access, connector, probe_limits, pod_addresses, .. } = options;
        let mut reports = observe_nodes(probes, settings, access, *connector, probe_limits).await;
        pod_addresses.restore_pod_ips_in_reports(&mut reports);
        return reports;
    };
    options.connection_pool.retain(&probes.iter().map(|p| p.addr).collect());
    let depth_for = |uid: &PodUid| {
        if first_round.needs_full_report.contains(uid) {
            QueryDepth::FullReport
        } else {
            QueryDepth::SummaryOnly(SlotQuery::cheapest(sampler.slot_count(uid), probes.len()))
        }
    };
    let replies = options.probe_all(probes.iter().map(|p| (p, depth_for(&p.uid))).collect()).await;
    let second_round = sampler
        .second_round(&first_round, &replies, context.shards, |uid| context.long_unreachable.contains(uid));
    let follow_up = probes.iter().filter(|p| second_round.needs_full_report.contains(&p.uid));
    let follow_up = options.probe_all(follow_up.map(|p| (p, QueryDepth::FullReport)).collect()).await;
    let mut reports = sampler.finish(second_round, replies, follow_up);
    node::share_equal_peer_lists(reports.values_mut());
    reports
}

/// How much to query from a node.
#[derive(Clone, Copy)]
enum QueryDepth {
    FullReport,
    /// A summary only. For a slot owner, it includes slots and memory usage.
    SummaryOnly(Option<SlotQuery>),
}

/// How a slot owner is asked for its slots.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum SlotQuery {
    /// `CLUSTER SLOT-STATS`, whose reply has a nested entry for each of its slots.
    SlotStats,
    /// `CLUSTER NODES`, whose reply has a line for each node. Only the owner's line is parsed.
    OwnLine,
}

impl SlotQuery {
    /// Returns the query whose reply has fewer entries, or `None` for a node without slots.
    fn cheapest(slots: usize, nodes: usize) -> Option<Self> {
        match slots {
            0 => None,
            _ if slots < nodes => Some(Self::SlotStats),
            _ => Some(Self::OwnLine),
        }
    }

    fn command(self) -> Vec<&'static str> {
        match self {
            Self::SlotStats => SLOT_STATS.to_vec(),
            Self::OwnLine => vec!["CLUSTER", "NODES"],
        }
    }

    fn parse(self, reply: &Reply) -> Result<Slots, ValkeyError> {
        match self {
            Self::SlotStats => parse_owned_slots(reply),
            Self::OwnLine => Ok(parse_own_line(reply.text()?)?.slots),
        }
    }
}

impl ProbeOptions<'_> {
    async fn probe_all(&self, targets: Vec<(&Probe, QueryDepth)>) -> BTreeMap<PodUid, ProbeResult> {
        let access = with_probe_timeouts(self.access, &self.probe_limits);
        let retry_access = with_retry_timeouts(&access, &self.probe_limits);
        let mut queries: Vec<BoxFuture<'_, ProbeResult>> = Vec::with_capacity(targets.len());
        for (probe, depth) in &targets {
            queries.push(
                self.probe_with_retry(probe.addr, if probe.silent { &retry_access } else { &access }, *depth)
                    .boxed(),
            );
        }
        let replies = parallel::join_limited(queries, self.probe_limits.parallel).await;
        targets.iter().map(|(probe, _)| probe.uid.clone()).zip(replies).collect()
    }

    async fn probe_with_retry(
        &self,
        addr: SocketAddr,
        access: &ConnectOptions,
        depth: QueryDepth,
    ) -> ProbeResult {
        let result = match self.query(addr, access, depth).await {
            // The pooled connection's server has exited. Reconnect in case another process is listening
            // at this address.
            Err(ValkeyError::Reset) => self.query(addr, access, depth).await,
            result => result,
        };
        result.unwrap_or_else(|why| {
            tracing::debug!(%addr, %why, "node did not respond");
            ProbeResult::Silent(why.probe_failure())
        })
    }

    async fn query(
        &self,
        addr: SocketAddr,
        access: &ConnectOptions,
        depth: QueryDepth,
    ) -> Result<ProbeResult, ValkeyError> {
        let node = self.connection_pool.connector(self.connector).connect(addr, access).await?;
        if let QueryDepth::SummaryOnly(slot_query) = depth {
            match read_summary(node.as_ref(), self.settings, slot_query).await {
                Ok(summary) => return Ok(ProbeResult::Summary(Box::new(summary))),
                Err(why) if why.is_connection_error() => return Err(why),
                // The node may not support or permit these commands, so fall back to a full report.
                Err(_) => {}
            }
        }
        let (mut report, cluster_counters) = read_report_and_counters(node.as_ref(), self.settings).await?;
        self.pod_addresses.restore_pod_ips(&mut report.peers);
        Ok(ProbeResult::Full(Box::new(report), cluster_counters))
    }
}

/// Reads a node's summary with one pipeline.
async fn read_summary(
    node: &dyn Connection,
    setting_names: &[String],
    slot_query: Option<SlotQuery>,
) -> Result<NodeSummary, ValkeyError> {
    let mut pipeline =
        vec![vec!["CLUSTER", "MYID"], vec!["CLUSTER", "INFO"], vec!["INFO", "replication", "keyspace"]];
    if let Some(query) = slot_query {
        pipeline.push(vec!["INFO", "memory", "keyspace", "errorstats"]);
        pipeline.push(query.command());
    }
    pipeline.push(config_get_command(setting_names));
    let replies: Result<Vec<Reply>, ValkeyError> = node.call_many(&pipeline).await.into_iter().collect();
    let mut replies = replies?.into_iter();
    let mut next_reply =
        || replies.next().ok_or_else(|| ValkeyError::Protocol("a reply is missing".to_owned()));
    let id = NodeId::new(next_reply()?.text()?);
    let cluster = ClusterInfo::parse(next_reply()?.text()?)?;
    let info = Info::parse(&next_reply()?.lossy_text()?)?;
    let (memory, slots) = match slot_query {
        Some(query) => (Info::parse(&next_reply()?.lossy_text()?)?.memory(), query.parse(&next_reply()?)?),
        None => (None, Slots::none()),
    };
    let mut config = next_reply()?.text_fields()?;
    let replication = info.replication()?;
    Ok(NodeSummary {
        id,
        counters: cluster.counters(),
        state_ok: cluster.ok,
        epoch: cluster.my_epoch,
        online_replicas: replication.online_replicas().into_iter().collect(),
        has_sync_waiters: !info.full_syncs().receivers.is_empty(),
        primary_link: link_to_primary(&replication)?,
        slots,
        keys: info.keys()?,
        memory,
        primary_password: primary_password(&mut config),
        config,
    })
}

fn link_to_primary(
    replication: &Replication,
) -> Result<Option<(std::net::IpAddr, ReplicationLink)>, ValkeyError> {
    match replication {
        Replication::Primary { .. } => Ok(None),
        Replication::Replica { host, link, .. } => {
            let primary_ip =
                host.parse().map_err(|_| ValkeyError::Protocol(format!("master_host is {host:?}")))?;
            Ok(Some((primary_ip, *link)))
        }
    }
}
