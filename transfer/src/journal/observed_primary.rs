//! The state of a primary that the journal needs, and how to derive it from the replies.

use std::collections::BTreeMap;

use valkey_cluster_core::model::fence::WriteCondition;
use valkey_cluster_core::model::memory_pressure::lowered_maxmemory::recorded_maxmemory;
use valkey_cluster_core::model::transfer::journal::{
    CONFIRMATION_POLICY, Capabilities, ConfirmationPolicy, Primary, Replica, Replicas,
};
use valkey_cluster_core::model::valkey_config::{ARGUMENT_LIMITS, CLUSTER_DATABASES, MAXMEMORY_RECORD};
use valkey_cluster_core::model::writes::{MAX_LAG, MIN_REPLICAS};
use valkey_cluster_core::model::{Fingerprint, NodeId, Slots};
use valkey_cluster_core::protocol::{Direction, Info, NodeLine, Replication};

use crate::error::{Error, Result};

/// The command that reads the settings for [`ObservedPrimary::parse`].
pub(super) const GET_SETTINGS: [&str; 9] = [
    "CONFIG",
    "GET",
    MIN_REPLICAS,
    MAX_LAG,
    CONFIRMATION_POLICY,
    MAXMEMORY_RECORD,
    CLUSTER_DATABASES,
    ARGUMENT_LIMITS[0],
    ARGUMENT_LIMITS[1],
];

/// A primary's self-reported state.
#[derive(Clone)]
pub(super) struct ObservedPrimary {
    pub(super) addresses: Addresses,
    pub(super) primary: Primary,
    pub(super) replicas: Replicas,
    /// The number of replication clients that are not replicas, such as journal readers.
    pub(super) readers: u64,
    /// Whether the primary is shutting down and waiting for its replicas.
    pub(super) is_shutting_down: bool,
    pub(super) clients: WaitaofStats,
    /// Whether all of this was read in the current round. Otherwise the round has only shown that the primary's offset
    /// and its list of replicas are unchanged, which is not enough to acknowledge anything.
    pub(super) is_fresh: bool,
}

/// Where a new connection may reach a node.
#[derive(Clone)]
pub(super) struct Addresses {
    /// The address at which the polling connection was opened. A connection outlasts the route of a stable address, so
    /// this may lead to another node by now.
    pub(super) dialed: String,
    /// The address in the node's own line of `CLUSTER NODES`, if that differs.
    pub(super) announced: Option<String>,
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

impl ObservedPrimary {
    /// Builds the state of the node at `addresses`; `None` if it is a replica. `myself` is its own line in `CLUSTER
    /// NODES`. `storage` is the fingerprint of this Pod's storage location.
    pub(super) fn parse(
        addresses: Addresses,
        (info, settings): (&Info, &BTreeMap<String, String>),
        myself: &NodeLine,
        storage: &Fingerprint,
    ) -> Result<Option<Self>> {
        let Replication::Primary { replicas, .. } = info.replication()? else { return Ok(None) };
        let online = replicas.iter().filter(|replica| replica.online);
        let replicas = Replicas {
            online: online
                .map(|line| Replica {
                    ip: line.ip,
                    offset: line.offset,
                    lag_s: line.lag.max(0).unsigned_abs(),
                })
                .collect(),
            confirm_policy: ConfirmationPolicy::in_settings(settings),
            condition: WriteCondition::in_settings(settings).ok_or_else(incomplete_reply)?,
        };
        let primary = parse_primary(myself, (info, settings), &replicas, storage)?;
        Ok(Some(Self {
            addresses,
            primary,
            replicas,
            readers: info.count_readers(),
            is_shutting_down: info.get("shutdown_in_milliseconds").is_some(),
            clients: WaitaofStats {
                blocked: info.count("blocked_clients"),
                waitaof_calls: info.calls("waitaof"),
                kill_calls: info.calls("client|kill"),
            },
            is_fresh: true,
        }))
    }
}

pub(super) fn incomplete_reply() -> Error {
    Error::Interrupted("its reply is incomplete".to_owned())
}

fn parse_primary(
    myself: &NodeLine,
    (info, settings): (&Info, &BTreeMap<String, String>),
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
    let number = |name: &str| settings.get(name)?.parse::<u64>().ok();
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
        keys: info.key_counts()?,
        capabilities: Capabilities {
            // Valkey 8 has a single database in cluster mode, and no such setting.
            databases: number(CLUSTER_DATABASES).unwrap_or(1),
            argument_bytes: ARGUMENT_LIMITS
                .into_iter()
                .filter_map(number)
                .min()
                .ok_or_else(incomplete_reply)?,
            modules: info.modules().names().map(str::to_owned).collect(),
        },
        // A refill gets the usual `maxmemory`, so one that is only lowered for a while needs no new backup.
        maxmemory: recorded_maxmemory(settings).unwrap_or_else(|| info.count("maxmemory")),
        used_memory: info.count("used_memory").saturating_sub(info.count("mem_not_counted_for_evict")),
        confirmable: replicas.confirmable(storage),
        waived: replicas.confirm_policy.as_ref().and_then(|confirm_policy| confirm_policy.waived.clone()),
        slots: myself.slots.clone(),
        outgoing: outgoing.into_iter().map(|(target, slots)| (target, Slots::from_iter(slots))).collect(),
        incoming: incoming.into_iter().collect(),
    })
}
