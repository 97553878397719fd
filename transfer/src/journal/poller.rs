//! Polls one node with the cheapest query that is enough. `CLUSTER NODES` grows with the cluster, so the node's own
//! line in it is reused until something shows that it may have changed:
//!
//! * The node has run a command that changes slots or roles, or its replication ID or replicas have changed.
//! * Another node's list disagrees with that line. A node loses a slot without a command only to a node that claims it.
//!
//! A line is not reused at all if it was read while slots were in motion, or in the same packet that first showed such
//! a command. The target of an atomic migration takes its slots only at the end of that event loop iteration.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use valkey_cluster_core::model::{Fingerprint, NodeId};
use valkey_cluster_core::protocol::{Flag, Info, NodeLine, parse_cluster_nodes};

use super::observed_primary::{Addresses, GET_SETTINGS, ObservedPrimary, incomplete_reply};
use crate::error::Result;
use crate::node::{Connection, Value, node_address};

/// How long an idle primary's state is reused. Each fresh one lets its reader send a keepalive.
const MAX_STATE_AGE: Duration = Duration::from_secs(2);
/// Interval for polling a replica while every slot has a primary.
const REPLICA_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The `CLUSTER` subcommands after which a node's own line may differ.
const LAYOUT_COMMANDS: [&str; 13] = [
    "addslots",
    "addslotsrange",
    "delslots",
    "delslotsrange",
    "flushslots",
    "setslot",
    "migrateslots",
    "syncslots",
    "bumpepoch",
    "set-config-epoch",
    "meet",
    "replicate",
    "reset",
];

/// What to ask a node. Each query includes the previous one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Query {
    /// `ROLE`, whose reply has about 100 bytes.
    Role,
    /// `INFO` and the settings, about 4 kB.
    State,
    /// `CLUSTER NODES`, about 124 bytes per node.
    Nodes,
}

/// The outcome of a query.
pub(super) enum Answer {
    /// The poller is up to date. Contains the node's list with each node's address, if that was read.
    Done(Vec<(NodeLine, Option<String>)>),
    /// Something has changed, and only this query can tell what.
    Ask(Query),
}

/// A connection to a node, and what is known about that node.
pub(super) struct Poller {
    connection: Connection,
    /// The reply to `ROLE` with the last state, if that was permitted.
    role: Option<Role>,
    /// `None` until the node's list is read, and once it may be outdated.
    own_line: Option<NodeLine>,
    /// The last values of the fields of `INFO` that change along with the layout.
    signs: Vec<Option<String>>,
    /// The last state; `None` for a replica.
    pub(super) observed: Option<ObservedPrimary>,
    /// When the node last replied to each kind of query.
    polled_at: Instant,
    state_at: Instant,
    pub(super) nodes_at: Instant,
}

/// A reply to `ROLE`, without the offsets of replicas.
#[derive(PartialEq, Eq)]
enum Role {
    Primary { offset: Value, replica_ips: Vec<String> },
    Replica,
}

impl Poller {
    pub(super) fn new(connection: Connection) -> Self {
        let now = Instant::now();
        Self {
            connection,
            role: None,
            own_line: None,
            signs: Vec::new(),
            observed: None,
            polled_at: now,
            state_at: now,
            nodes_at: now,
        }
    }

    /// Returns the query for a round that covers all primaries, if this node is due. `is_searching` means that some
    /// slots lack a primary.
    pub(super) fn routine_query(&self, is_searching: bool) -> Option<Query> {
        match &self.observed {
            _ if self.own_line.is_none() => Some(Query::Nodes),
            // A primary without slots is usually about to get some, or to become a replica.
            Some(observed) if observed.primary.slots.is_empty() => Some(Query::State),
            Some(_) if self.state_at.elapsed() >= MAX_STATE_AGE => Some(Query::State),
            Some(_) => Some(Query::Role),
            None => {
                (is_searching || self.polled_at.elapsed() >= REPLICA_POLL_INTERVAL).then_some(Query::Role)
            }
        }
    }

    /// Returns the cheapest query that reads the state afresh.
    pub(super) fn state_query(&self) -> Query {
        if self.own_line.is_some() { Query::State } else { Query::Nodes }
    }

    /// Sends the commands in one packet, so that the offset and the slots are read at the same instant.
    pub(super) fn send(&mut self, query: Query) -> Result<()> {
        let commands: [&[&str]; 4] = [
            &["ROLE"],
            &[
                "INFO",
                "server",
                "clients",
                "memory",
                "replication",
                "keyspace",
                "commandstats",
                "module_list",
            ],
            &GET_SETTINGS,
            &["CLUSTER", "NODES"],
        ];
        let count = match query {
            Query::Role => 1,
            Query::State => 3,
            Query::Nodes => 4,
        };
        self.connection.send_all(commands.into_iter().take(count))
    }

    /// Reads the replies to [`Self::send`]. `storage` is the fingerprint of this Pod's storage location.
    pub(super) fn receive(
        &mut self,
        query: Query,
        timeout: Duration,
        storage: &Fingerprint,
    ) -> Result<Answer> {
        self.connection.set_reply_timeout(timeout);
        let role = Role::parse(&self.connection.receive()?);
        self.polled_at = Instant::now();
        if query == Query::Role {
            if role.is_none() || role != self.role {
                return Ok(Answer::Ask(Query::State));
            }
            if let Some(observed) = &mut self.observed {
                observed.is_fresh = false;
            }
            return Ok(Answer::Done(Vec::new()));
        }
        let info = Info::parse(&self.connection.expect_reply()?.text())?;
        let items: Vec<String> = self.connection.expect_reply()?.items().iter().map(Value::text).collect();
        let settings: BTreeMap<_, _> = items.as_chunks::<2>().0.iter().cloned().map(<(_, _)>::from).collect();
        let earlier_signs = std::mem::replace(&mut self.signs, signs_in(&info));
        let is_unchanged = earlier_signs == self.signs;
        let (own_line, lines) = match self.own_line.take() {
            _ if query == Query::Nodes => self.read_nodes()?,
            Some(own_line) if is_unchanged => (own_line, Vec::new()),
            _ => return Ok(Answer::Ask(Query::Nodes)),
        };
        let dialed = self.connection.address().to_owned();
        let announced = node_address(&own_line, &self.connection).filter(|address| *address != dialed);
        self.observed =
            ObservedPrimary::parse(Addresses { dialed, announced }, (&info, &settings), &own_line, storage)?;
        (self.role, self.state_at) = (role, self.polled_at);
        self.own_line = Some(own_line).filter(|own_line| is_unchanged && !may_move_slots(own_line, &info));
        let with_address = |line| {
            let address = node_address(&line, &self.connection);
            (line, address)
        };
        Ok(Answer::Done(lines.into_iter().map(with_address).collect()))
    }

    /// Reads the reply to `CLUSTER NODES`, and also returns the nodes that have finished their handshake.
    fn read_nodes(&mut self) -> Result<(NodeLine, Vec<NodeLine>)> {
        let mut lines = parse_cluster_nodes(&self.connection.expect_reply()?.text())?;
        lines.retain(|line| !line.has_flag(Flag::Handshake));
        let myself =
            lines.iter().find(|line| line.has_flag(Flag::Myself)).ok_or_else(incomplete_reply)?.clone();
        self.nodes_at = self.polled_at;
        Ok((myself, lines))
    }

    /// Forgets the node's own line if a peer's list, given by node ID, has other slots for it and is not older.
    pub(super) fn compare_with(&mut self, lines: &BTreeMap<&NodeId, &NodeLine>) {
        self.own_line.take_if(|myself| {
            lines.get(&myself.id).is_some_and(|line| line.slots != myself.slots && line.epoch >= myself.epoch)
        });
    }
}

impl Role {
    /// Returns `None` for an error. The operator may not have granted the permission yet after an upgrade.
    fn parse(reply: &Value) -> Option<Self> {
        match reply.items() {
            [role, offset, replicas] if role.text() == "master" => {
                let replica_ips = replicas.items().iter().filter_map(|replica| replica.items().first());
                Some(Self::Primary {
                    offset: offset.clone(),
                    replica_ips: replica_ips.map(Value::text).collect(),
                })
            }
            [] => None,
            _ => Some(Self::Replica),
        }
    }
}

/// Returns the fields of `INFO` that change when a node's own line does, unless a peer takes its slots.
fn signs_in(info: &Info) -> Vec<Option<String>> {
    let commands = LAYOUT_COMMANDS.iter().map(|name| format!("cmdstat_cluster|{name}"));
    let names = ["role", "master_replid", "connected_slaves"].map(str::to_owned).into_iter().chain(commands);
    names.map(|name| info.get(&name).map(str::to_owned)).collect()
}

/// Whether the node may gain or lose slots without running another command. An atomic slot migration does that
/// while its target is importing and its source is paused (Valkey 9.1.2).
fn may_move_slots(myself: &NodeLine, info: &Info) -> bool {
    !myself.open_slots.is_empty()
        || info.count("mem_cluster_slot_import") > 0
        || info.get("paused_actions").is_some_and(|actions| actions != "none")
}
