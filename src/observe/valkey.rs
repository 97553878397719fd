//! Observes all nodes concurrently and with timeouts, using one connection per node.
//!
//! All commands are read-only. An unresponsive node is recorded with its failure kind rather than
//! returned as an error, so that it never blocks work on the other nodes.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;

use crate::model::acl::Digest;
use crate::model::addresses::endpoint::Endpoint;
use crate::model::node::{self, ClusterCounters};
use crate::model::valkey_config::SLOT_MIGRATION_SINCE;
use crate::model::{
    NodeId, NodeReport, Observed, OpenSlots, Peer, Peers, PodUid, ProbeFailure, ReplicationLink, Role,
    SlotMigration, SlotRange, Slots,
};
use crate::resources::system_users::{IMPORT_PERMISSION, REPLICATION_USER, password_digest};
use crate::util::parallel;
use crate::valkey::connection::{CommandTimeouts, ConnectOptions, Connection, Connector};
use crate::valkey::protocol::error::ValkeyError;
use crate::valkey::protocol::reply::Reply;
use crate::valkey::protocol::{
    AclUser, ClusterInfo, Direction, Flag, Info, NodeLine, OpenSlot, Replication, parse_acl_list,
    parse_cluster_nodes, parse_slot_migrations,
};

/// Position of `ACL LIST` in the pipeline.
const USERS_INDEX: usize = 4;
/// The setting that holds a node's replication password. Only the password's digest is kept.
const PRIMARY_PASSWORD: &str = "primaryauth";

/// Timeouts and parallelism.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProbeLimits {
    /// Connection timeout. A node on a failed worker delays the observation by this long.
    pub connect: Duration,
    /// Reply timeout. A hung node delays the observation by this long.
    pub reply: Duration,
    /// Shorter connection timeout for a node that was already unresponsive, so that it does not slow
    /// down every pass.
    pub reconnect: Duration,
    /// Maximum number of nodes observed concurrently.
    pub parallel: usize,
}

impl Default for ProbeLimits {
    fn default() -> Self {
        Self {
            connect: Duration::from_millis(500),
            reply: Duration::from_secs(1),
            reconnect: Duration::from_millis(150),
            parallel: 32,
        }
    }
}

/// A node to observe.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Probe {
    /// The UID of the node's Pod.
    pub uid: PodUid,
    /// The node's client address.
    pub addr: SocketAddr,
    /// Whether the node is expected to be unresponsive, because the last probe failed or its worker
    /// appears to be down.
    pub silent: bool,
}

/// Returns the nodes' reports. `setting_names` lists the settings to read.
pub async fn observe_nodes(
    probes: &[Probe],
    setting_names: &[String],
    access: &ConnectOptions,
    connector: &dyn Connector,
    probe_limits: &ProbeLimits,
) -> BTreeMap<PodUid, Observed<NodeReport>> {
    let targets: Vec<_> = probes.iter().map(|p| (&p.uid, p.addr, p.silent)).collect();
    let mut reports = probe_all(&targets, setting_names, access, connector, probe_limits).await;
    node::share_equal_peer_lists(reports.values_mut());
    reports
}

/// Probes nodes that have no Pod, at their last known addresses. A reply from a different node ID means that
/// the process is gone, so it counts as a refused connection.
pub async fn observe_podless_nodes(
    addresses: &BTreeMap<NodeId, SocketAddr>,
    access: &ConnectOptions,
    connector: &dyn Connector,
    probe_limits: &ProbeLimits,
) -> BTreeMap<NodeId, Observed<NodeReport>> {
    let targets: Vec<_> = addresses.iter().map(|(id, addr)| (id, *addr, true)).collect();
    let mut reports = probe_all(&targets, &[], access, connector, probe_limits).await;
    for (id, observed) in &mut reports {
        if observed.reported().is_some_and(|report| report.id != *id) {
            *observed = Observed::Unreachable(ProbeFailure::Refused);
        }
    }
    reports
}

/// Probes nodes concurrently. Each target is a key for the result, an address, and whether the node is expected to
/// be unresponsive.
async fn probe_all<K: Ord + Clone + Send + Sync>(
    targets: &[(&K, SocketAddr, bool)],
    setting_names: &[String],
    access: &ConnectOptions,
    connector: &dyn Connector,
    probe_limits: &ProbeLimits,
) -> BTreeMap<K, Observed<NodeReport>> {
    let access = with_probe_timeouts(access, probe_limits);
    let retry_access = with_retry_timeouts(&access, probe_limits);
    let mut queries: Vec<BoxFuture<'_, Observed<NodeReport>>> = Vec::with_capacity(targets.len());
    for (_, addr, silent) in targets {
        queries.push(
            probe_node(*addr, setting_names, if *silent { &retry_access } else { &access }, connector)
                .boxed(),
        );
    }
    let reports = parallel::join_limited(queries, probe_limits.parallel).await;
    targets.iter().map(|(key, ..)| (*key).clone()).zip(reports).collect()
}

/// Returns the connection options with the probe timeouts applied.
pub(super) fn with_probe_timeouts(access: &ConnectOptions, probe_limits: &ProbeLimits) -> ConnectOptions {
    let limits =
        CommandTimeouts { connect: probe_limits.connect, reply: probe_limits.reply, ..access.limits };
    ConnectOptions { limits, ..access.clone() }
}

/// Returns the connection options for a node that was already unresponsive.
pub(super) fn with_retry_timeouts(access: &ConnectOptions, probe_limits: &ProbeLimits) -> ConnectOptions {
    ConnectOptions {
        limits: CommandTimeouts { connect: probe_limits.reconnect, ..access.limits },
        ..access.clone()
    }
}

async fn probe_node(
    addr: SocketAddr,
    setting_names: &[String],
    access: &ConnectOptions,
    connector: &dyn Connector,
) -> Observed<NodeReport> {
    match connect_and_read(addr, setting_names, access, connector).await {
        Ok(report) => Observed::Reported(report),
        Err(why) => {
            tracing::debug!(%addr, %why, "node did not respond");
            Observed::Unreachable(why.probe_failure())
        }
    }
}

async fn connect_and_read(
    addr: SocketAddr,
    setting_names: &[String],
    access: &ConnectOptions,
    connector: &dyn Connector,
) -> Result<NodeReport, ValkeyError> {
    let node = connector.connect(addr, access).await?;
    read_report(node.as_ref(), setting_names).await
}

/// Reads a node's report.
pub async fn read_report(node: &dyn Connection, setting_names: &[String]) -> Result<NodeReport, ValkeyError> {
    read_report_and_counters(node, setting_names).await.map(|(report, _)| report)
}

/// Reads a node's report and its cluster-wide counters.
pub(super) async fn read_report_and_counters(
    node: &dyn Connection,
    setting_names: &[String],
) -> Result<(NodeReport, ClusterCounters), ValkeyError> {
    let config_get = config_get_command(setting_names);
    let mut pipeline = vec![
        vec!["CLUSTER", "NODES"],
        vec!["CLUSTER", "INFO"],
        vec![
            "INFO",
            "server",
            "clients",
            "persistence",
            "replication",
            "keyspace",
            "memory",
            "errorstats",
            "stats",
            "modules",
        ],
        vec!["ACL", "GETUSER", REPLICATION_USER],
        vec!["ACL", "LIST"],
    ];
    if !setting_names.is_empty() {
        pipeline.push(config_get);
    }
    let mut replies = node.call_many(&pipeline).await;
    // A node set up by an earlier release does not yet permit the operator to run `ACL LIST`.
    if let Some(reply) = replies.get_mut(USERS_INDEX).filter(|a| matches!(a, Err(ValkeyError::Denied(_)))) {
        *reply = Ok(Reply::Nil);
    }
    let replies: Result<Vec<Reply>, ValkeyError> = replies.into_iter().collect();
    let mut replies = replies?.into_iter();
    let mut next_reply =
        || replies.next().ok_or_else(|| ValkeyError::Protocol("a reply is missing".to_owned()));
    let nodes = parse_cluster_nodes(next_reply()?.text()?)?;
    let cluster = ClusterInfo::parse(next_reply()?.text()?)?;
    let info = Info::parse(&next_reply()?.lossy_text()?)?;
    let user = AclUser::parse(&next_reply()?)?;
    let can_replicate = user.is_some_and(|user| user.is_on() && may_import(&user, &info));
    let users = match next_reply()? {
        Reply::Nil => None,
        list => Some(parse_acl_list(&list)?),
    };
    let mut config = if setting_names.is_empty() { BTreeMap::new() } else { next_reply()?.text_fields()? };
    let primary_password = primary_password(&mut config);
    let migrations = read_slot_migrations(node, &info).await?;
    let loading = migrations.is_none();
    let report =
        assemble_report(nodes, cluster, &info, migrations.unwrap_or_default(), can_replicate, config)?;
    Ok((NodeReport { loading, users, primary_password, ..report }, cluster.counters()))
}

/// Returns the node's atomic slot migrations, or `None` if it is loading. It is only asked if it can answer, since an
/// error reply would count in its `errorstats`.
async fn read_slot_migrations(
    node: &dyn Connection,
    info: &Info,
) -> Result<Option<Vec<SlotMigration>>, ValkeyError> {
    if info.is_loading() {
        return Ok(None);
    }
    if info.version()? < SLOT_MIGRATION_SINCE {
        return Ok(Some(Vec::new()));
    }
    match node.call(&["CLUSTER", "GETSLOTMIGRATIONS"]).await {
        Err(ValkeyError::Loading) => Ok(None),
        reply => parse_slot_migrations(&reply?, info.number("server_time_usec")?).map(Some),
    }
}

/// Returns the command that reads these settings and the replication password.
pub(super) fn config_get_command(setting_names: &[String]) -> Vec<&str> {
    ["CONFIG", "GET", PRIMARY_PASSWORD].into_iter().chain(setting_names.iter().map(String::as_str)).collect()
}

/// Removes the replication password from the settings and returns its digest.
pub(super) fn primary_password(config: &mut BTreeMap<String, String>) -> Option<Digest> {
    config.remove(PRIMARY_PASSWORD).map(|p| password_digest(p.as_bytes()))
}

/// Builds a report from parsed replies. The caller fills in `users` and `primary_password`.
fn assemble_report(
    nodes: Vec<NodeLine>,
    cluster: ClusterInfo,
    info: &Info,
    migrations: Vec<SlotMigration>,
    can_replicate: bool,
    config: BTreeMap<String, String>,
) -> Result<NodeReport, ValkeyError> {
    let (own, others): (Vec<NodeLine>, Vec<NodeLine>) =
        nodes.into_iter().partition(|n| n.has_flag(Flag::Myself));
    let [own] = <[NodeLine; 1]>::try_from(own)
        .map_err(|lines| ValkeyError::Protocol(format!("CLUSTER NODES has {} myself lines", lines.len())))?;
    let replication = info.replication()?;
    let online_replicas = replication.online_replicas().into_iter().collect();
    let now_ms = info.number::<i64>("server_time_usec")? / 1000;
    let lines = others.into_iter().chain([own.clone()]).map(|n| (n.id.clone(), peer_from_line(n, now_ms)));
    Ok(NodeReport {
        peers: Peers::shared(Arc::new(lines.collect()), own.id.clone()),
        open_slots: open_slots(&own.open_slots),
        slot_migrations: migrations,
        memory: info.memory(),
        role: cluster_role(&own, &replication),
        id: own.id,
        version: info.version()?,
        uptime_ms: info.uptime_ms()?,
        state_ok: cluster.ok,
        epoch: cluster.my_epoch,
        online_replicas,
        syncs: info.full_syncs(),
        writes: info.write_state(),
        write_history: info.write_history(),
        modules: info.modules(),
        keys: info.keys()?,
        redirects: info.errors("MOVED"),
        evicted_clients: info.count("evicted_clients"),
        hand_overs: cluster.hand_overs,
        loading: info.is_loading(),
        replication_enabled: can_replicate,
        users: None,
        primary_password: None,
        config,
    })
}

/// Whether the replication user has the slot migration permission that 9.0 and later require. Always
/// true on older versions, which have no such permission.
fn may_import(user: &AclUser, info: &Info) -> bool {
    info.version().is_ok_and(|v| v < SLOT_MIGRATION_SINCE) || user.commands.contains(IMPORT_PERMISSION)
}

/// Groups the slots that are being migrated key by key ("open" slots) by direction and by the other node.
fn open_slots(open: &[OpenSlot]) -> OpenSlots {
    let by_direction = |direction| {
        let mut by_node: BTreeMap<NodeId, Vec<SlotRange>> = BTreeMap::new();
        for o in open.iter().filter(|o| o.direction == direction) {
            by_node.entry(o.other.clone()).or_default().push(SlotRange { first: o.slot, last: o.slot });
        }
        by_node.into_iter().map(|(id, ranges)| (id, Slots::from_ranges(ranges))).collect()
    };
    OpenSlots { outgoing: by_direction(Direction::Migrating), incoming: by_direction(Direction::Importing) }
}

/// Returns the node's cluster role. During a failover, its replication role can briefly disagree, in
/// which case the link is reported as down.
fn cluster_role(own: &NodeLine, replication: &Replication) -> Role {
    let Some(of) = own.primary.clone() else { return Role::Primary { slots: own.slots.clone() } };
    let link = match replication {
        Replication::Primary { offset, .. } => {
            ReplicationLink { offset: *offset, ..ReplicationLink::default() }
        }
        Replication::Replica { link, .. } => *link,
    };
    Role::Replica { of, link }
}

/// Converts a `CLUSTER NODES` line. `now_ms` is the current time on the reporting node.
fn peer_from_line(line: NodeLine, now_ms: i64) -> Peer {
    Peer {
        handshake: line.has_flag(Flag::Handshake),
        failed: line.has_flag(Flag::Failed),
        suspected: line.has_flag(Flag::Suspected),
        connected: line.connected,
        answers: line.answers_pings(now_ms),
        ip: line.ip.filter(|_| !line.has_flag(Flag::NoAddress)),
        announced: None,
        replica_of: line.primary,
        endpoint: line.hostname.map(|host| Arc::new(Endpoint { host, port: line.port })),
        slots: line.slots,
        epoch: line.epoch,
    }
}

#[cfg(test)]
mod tests;
