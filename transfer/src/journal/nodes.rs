//! Keeps a connection to every node, so that a promoted replica is detected immediately. An
//! unresponsive node delays only one polling round, and is then reconnected in the background.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::time::{Duration, Instant};

use valkey_cluster_core::model::transfer::Task;
use valkey_cluster_core::model::{Fingerprint, NodeId};

use super::environment::{Environment, Event};
use super::observed_primary::{ObservedPrimary, read_reply, send_queries};
use crate::error::{Error, Result};
use crate::node::Connection;

/// How long a round waits for the replies.
const REPLY_TIMEOUT: Duration = Duration::from_millis(250);
/// Delay between attempts to connect to an address.
const RECONNECT_DELAY: Duration = Duration::from_millis(200);
/// How long to keep retrying an address after it last appeared in `CLUSTER NODES`.
const ADDRESS_TTL: Duration = Duration::from_secs(30);
/// Interval for polling replicas while every slot has a primary.
const REPLICA_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The cluster's nodes, keyed by address.
pub(super) struct Nodes {
    environment: Arc<dyn Environment>,
    events: Sender<Event>,
    all: BTreeMap<String, Node>,
    /// The fingerprint of this Pod's storage location. The Pod confirms no writes to a primary whose confirmation
    /// policy, set by the operator, names a different location.
    storage: Fingerprint,
    /// When any node last replied.
    pub(super) last_reply_at: Instant,
    /// The last connection or query error.
    pub(super) last_error: Option<Error>,
}

struct Node {
    state: State,
    /// The node ID from its last reply, or as listed by its peers.
    id: Option<NodeId>,
    /// When this address last replied or appeared in a peer's `CLUSTER NODES`.
    listed_at: Instant,
}

enum State {
    Closed { retry_at: Instant },
    Dialing,
    Open { connection: Connection, poll_at: Instant },
}

impl Nodes {
    pub(super) fn new(task: &Task, environment: Arc<dyn Environment>, events: Sender<Event>) -> Self {
        let now = Instant::now();
        let all = task.seeds.iter().map(|address| (address.to_string(), Node::listed(now))).collect();
        let storage = task.journal.as_ref().map(|link| link.storage.clone()).unwrap_or_default();
        Self { environment, events, all, storage, last_reply_at: now, last_error: None }
    }

    /// Records the result of a connection attempt.
    pub(super) fn note_connection_attempt(&mut self, address: &str, connection: Result<Connection>) {
        let (Some(node), now) = (self.all.get_mut(address), Instant::now()) else { return };
        node.state = match connection {
            Ok(connection) => State::Open { connection, poll_at: now },
            Err(error) => {
                self.last_error = Some(error);
                State::Closed { retry_at: now + RECONNECT_DELAY }
            }
        };
    }

    /// Polls the nodes and returns the responsive primaries. With `is_searching` (a primary is still being
    /// looked for), polls every replica too, in case it was promoted.
    pub(super) fn survey(&mut self, is_searching: bool) -> Vec<ObservedPrimary> {
        let now = Instant::now();
        let observations = self.poll_where(|_, poll_at| is_searching || poll_at <= now);
        self.dial();
        observations
    }

    /// Polls these primaries again.
    pub(super) fn poll_again(&mut self, ids: &BTreeSet<&NodeId>) -> Vec<ObservedPrimary> {
        self.poll_where(|id, _| id.is_some_and(|id| ids.contains(id)))
    }

    /// Polls the connected nodes for which `is_due(id, poll_at)` holds, and records the addresses that they
    /// list. Returns the primaries that replied.
    fn poll_where(&mut self, is_due: impl Fn(Option<&NodeId>, Instant) -> bool) -> Vec<ObservedPrimary> {
        let mut queried = Vec::new();
        for node in self.all.values_mut() {
            if let State::Open { connection, poll_at } = &mut node.state
                && is_due(node.id.as_ref(), *poll_at)
            {
                let sent = send_queries(connection);
                queried.push((node, sent));
            }
        }
        let deadline = Instant::now() + REPLY_TIMEOUT;
        let (mut observations, mut listed, mut replied) = (Vec::new(), BTreeMap::new(), BTreeSet::new());
        for (node, sent) in queried {
            let State::Open { connection, poll_at } = &mut node.state else { continue };
            let remaining = deadline.saturating_duration_since(Instant::now()).max(Duration::from_millis(1));
            connection.set_reply_timeout(remaining);
            let reply = sent.and_then(|()| read_reply(connection, &self.storage));
            let now = Instant::now();
            match reply {
                // This node has already replied on another connection, so close this one. With stable
                // addresses, a node is reachable through both its Service and its Pod IP.
                Ok(reply) if !replied.insert(reply.id.clone()) => {
                    (node.id, node.state) = (Some(reply.id), State::Closed { retry_at: now });
                }
                Ok(reply) => {
                    *poll_at = if reply.observed.is_some() { now } else { now + REPLICA_POLL_INTERVAL };
                    (node.id, node.listed_at, self.last_reply_at) = (Some(reply.id), now, now);
                    observations.extend(reply.observed);
                    listed.extend(reply.listed.into_iter().map(|(id, address)| (address, id)));
                }
                Err(error) => {
                    node.state = State::Closed { retry_at: now + RECONNECT_DELAY };
                    self.last_error = Some(error);
                }
            }
        }
        let now = Instant::now();
        for (address, id) in listed {
            let node = self.all.entry(address).or_insert_with(|| Node::listed(now));
            if !matches!(node.state, State::Open { .. }) {
                (node.id, node.listed_at) = (Some(id), now);
            }
        }
        observations
    }

    /// Drops expired addresses, and starts connecting to the nodes that have no open connection.
    fn dial(&mut self) {
        let now = Instant::now();
        self.all.retain(|_, node| {
            !matches!(node.state, State::Closed { .. }) || now < node.listed_at + ADDRESS_TTL
        });
        let open = self.all.values().filter(|node| matches!(node.state, State::Open { .. }));
        let connected_ids: BTreeSet<NodeId> = open.filter_map(|node| node.id.clone()).collect();
        for (address, node) in &mut self.all {
            let is_due = matches!(node.state, State::Closed { retry_at } if retry_at <= now);
            if !is_due || node.id.as_ref().is_some_and(|id| connected_ids.contains(id)) {
                continue;
            }
            node.state = State::Dialing;
            let (address, environment, events) =
                (address.clone(), Arc::clone(&self.environment), self.events.clone());
            std::thread::spawn(move || {
                let connection = environment.access().and_then(|access| Connection::open(&address, &access));
                drop(events.send(Event::Dialed(address, connection)));
            });
        }
    }
}

impl Node {
    /// Creates the entry for a newly learned address, which is due to be connected immediately.
    fn listed(now: Instant) -> Self {
        Self { state: State::Closed { retry_at: now }, id: None, listed_at: now }
    }
}
