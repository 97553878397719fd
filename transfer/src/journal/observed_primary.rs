//! Reads the node state that the journal needs, in a single pipeline.

use std::collections::BTreeMap;

use valkey_cluster_core::model::fence::WriteCondition;
use valkey_cluster_core::model::memory_pressure::lowered_maxmemory::recorded_maxmemory;
use valkey_cluster_core::model::transfer::journal::{
    CONFIRMATION_POLICY, ConfirmationPolicy, Primary, Replica, Replicas,
};
use valkey_cluster_core::model::valkey_config::MAXMEMORY_RECORD;
use valkey_cluster_core::model::writes::{MAX_LAG, MIN_REPLICAS};
use valkey_cluster_core::model::{Fingerprint, NodeId, Slots};
use valkey_cluster_core::protocol::{Direction, Flag, Info, NodeLine, Replication, parse_cluster_nodes};

use crate::error::{Error, Result};
use crate::node::{Connection, Value, node_address};

/// A primary's self-reported state.
pub(super) struct ObservedPrimary {
    pub(super) address: String,
    pub(super) primary: Primary,
    pub(super) replicas: Replicas,
    /// The number of replication clients that are not replicas, such as journal readers.
    pub(super) readers: u64,
    /// Whether the primary is shutting down and waiting for its replicas.
    pub(super) is_shutting_down: bool,
    pub(super) clients: WaitaofStats,
}

/// Statistics that indicate whether a client is blocked in `WAITAOF`.
#[derive(Clone, Copy, Default)]
pub(super) struct WaitaofStats {
    /// The number of clients in any blocking command.
    pub(super) blocked: u64,
    /// The number of completed `WAITAOF` calls.
    pub(super) waitaof_calls: u64,
    /// The number of `CLIENT KILL` calls. The operator's fence keeps one client blocked in `WAIT`, and each
    /// renewal of the fence makes one such call.
    pub(super) kill_calls: u64,
}

/// The parsed reply from a primary or replica.
pub(super) struct NodeReply {
    pub(super) id: NodeId,
    /// The IDs and addresses of the nodes in the `CLUSTER NODES` reply.
    pub(super) listed: Vec<(NodeId, String)>,
    /// The primary's state, or `None` for a replica.
    pub(super) observed: Option<ObservedPrimary>,
}

/// Sends the queries in one packet, so that the offset and the slots are read at the same instant.
pub(super) fn send_queries(node: &mut Connection) -> Result<()> {
    let commands: [&[&str]; 3] = [
        &["INFO", "server", "clients", "memory", "replication", "keyspace", "commandstats"],
        &["CLUSTER", "NODES"],
        &["CONFIG", "GET", MIN_REPLICAS, MAX_LAG, CONFIRMATION_POLICY, MAXMEMORY_RECORD],
    ];
    node.send_all(commands)
}

/// Reads the replies to [`send_queries`]. `storage` is the fingerprint of this Pod's storage location.
pub(super) fn read_reply(node: &mut Connection, storage: &Fingerprint) -> Result<NodeReply> {
    let info = Info::parse(&node.expect_reply()?.text())?;
    let lines = parse_cluster_nodes(&node.expect_reply()?.text())?;
    let config_items: Vec<String> = node.expect_reply()?.items().iter().map(Value::text).collect();
    let settings = config_items.as_chunks::<2>().0.iter().cloned().map(<(_, _)>::from).collect();
    let incomplete = || Error::Interrupted("its reply is incomplete".to_owned());
    let myself = lines.iter().find(|line| line.has_flag(Flag::Myself)).ok_or_else(incomplete)?;
    let known_nodes = lines.iter().filter(|line| !line.has_flag(Flag::Handshake));
    let listed = known_nodes.filter_map(|line| Some((line.id.clone(), node_address(line, node)?))).collect();
    let Replication::Primary { replicas, .. } = info.replication()? else {
        return Ok(NodeReply { id: myself.id.clone(), listed, observed: None });
    };
    let readers = info.count("connected_slaves").saturating_sub(replicas.len() as u64);
    let online = replicas.iter().filter(|replica| replica.online);
    let replicas = Replicas {
        online: online
            .map(|line| Replica { ip: line.ip, offset: line.offset, lag_s: line.lag.max(0).unsigned_abs() })
            .collect(),
        listed: lines.iter().filter(|line| line.primary.as_ref() == Some(&myself.id)).count(),
        confirm_policy: ConfirmationPolicy::in_settings(&settings),
        condition: WriteCondition::in_settings(&settings).ok_or_else(incomplete)?,
    };
    let mut primary = parse_primary(myself, &info, &replicas, storage)?;
    // A refill gets the usual `maxmemory`, so one that is only lowered for a while needs no new backup.
    primary.maxmemory = recorded_maxmemory(&settings).unwrap_or(primary.maxmemory);
    let observed = ObservedPrimary {
        address: node.address().to_owned(),
        primary,
        replicas,
        readers,
        is_shutting_down: info.get("shutdown_in_milliseconds").is_some(),
        clients: WaitaofStats {
            blocked: info.count("blocked_clients"),
            waitaof_calls: info.calls("waitaof"),
            kill_calls: info.calls("client|kill"),
        },
    };
    Ok(NodeReply { id: myself.id.clone(), listed, observed: Some(observed) })
}

fn parse_primary(
    myself: &NodeLine,
    info: &Info,
    replicas: &Replicas,
    storage: &Fingerprint,
) -> Result<Primary> {
    let (mut outgoing, mut incoming) = (BTreeMap::<NodeId, Vec<u16>>::new(), Vec::new());
    for open in &myself.open_slots {
        match open.direction {
            Direction::Migrating => outgoing.entry(open.other.clone()).or_default().push(open.slot),
            Direction::Importing => incoming.push(open.slot),
        }
    }
    // Keys received by an unfinished atomic slot migration are not in the key count (measured on Valkey
    // 9.1.2), so also check the migration's memory usage.
    let has_keys = info.keys()? > 0 || info.count("mem_cluster_slot_import") > 0;
    let history = info.write_history();
    Ok(Primary {
        node: myself.id.clone(),
        version: info.version()?,
        end: history.end,
        branch: history.branch,
        backlog_from: info
            .flag("repl_backlog_active")
            .then(|| info.count("repl_backlog_first_byte_offset").saturating_sub(1)),
        epoch: myself.epoch,
        is_empty: !has_keys && myself.slots.is_empty() && myself.open_slots.is_empty(),
        maxmemory: info.count("maxmemory"),
        used_memory: info.count("used_memory").saturating_sub(info.count("mem_not_counted_for_evict")),
        confirmable: replicas.confirmable(storage),
        waived: replicas.confirm_policy.as_ref().and_then(|confirm_policy| confirm_policy.waived.clone()),
        slots: myself.slots.clone(),
        outgoing: outgoing.into_iter().map(|(target, slots)| (target, Slots::from_iter(slots))).collect(),
        incoming: incoming.into_iter().collect(),
    })
}
