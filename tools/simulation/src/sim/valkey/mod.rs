//! Simulates a Valkey process: its state and its view of the other nodes.

pub(crate) mod certificates;
mod cluster_bus;
pub(crate) mod commands;
mod election;
mod forks;
pub(crate) mod memory;
mod replication;
mod scripts;
pub(crate) mod slot_migration;
mod slot_stats;
mod slow_links;
mod stream;
pub(crate) mod users;
mod writes;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use rand::RngExt as _;
use rand_chacha::ChaCha12Rng;
use valkey_cluster_operator::model::acl::AclList;
use valkey_cluster_operator::model::lost_writes::WriteHistory;
use valkey_cluster_operator::model::node::{PRIMARY_USER, STALE_USER};
use valkey_cluster_operator::model::{MigrationState, NodeId, PodUid, Slots, Version, WorkerName};

use crate::sim::state::demand::{Counters, Demand};
use crate::sim::state::links::{BadLinks, InFlight};
use crate::sim::state::load::Load;
use crate::sim::state::memory::{Fork, MemoryUsage, Stream};

/// Who is responsible for a process's exit. The checks tolerate data loss after an exit caused by the
/// environment (an injected fault), but not after one that the operator caused or should have made safe.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ExitCause {
    Environment,
    Operator,
}

/// A peer's entry in `CLUSTER NODES`.
#[derive(Clone, PartialEq, Debug)]
#[allow(clippy::struct_excessive_bools, reason = "mirrors the flags in CLUSTER NODES")]
pub struct Entry {
    pub(crate) ip: Option<IpAddr>,
    /// The client address that the peer announces, which `CLUSTER NODES` shows instead of `ip`.
    pub(crate) announced: Option<IpAddr>,
    pub(crate) replica_of: Option<NodeId>,
    pub(crate) slots: Slots,
    /// Slots still attributed to the peer although its last packet did not claim them
    /// (`owner_not_claiming_slot`). Any other node can claim them, regardless of epoch.
    pub(crate) unclaimed: Slots,
    pub(crate) epoch: u64,
    /// Whether the handshake is still in progress, in which case the ID is a placeholder.
    pub(crate) handshake: bool,
    /// Whether the handshake was started by `CLUSTER MEET` on this node.
    pub(crate) started_by_meet: bool,
    pub(crate) suspected: bool,
    pub(crate) failed: bool,
    pub(crate) failed_at: i64,
    /// Whether the bus connection is open.
    pub(crate) connected: bool,
    /// The tick at which the outstanding ping was sent. The node timeout counts from there.
    pub(crate) ping_sent_at: Option<i64>,
    /// Whether the peer has no overdue ping.
    pub(crate) answers: bool,
    /// The tick of the last pong, which another node may have received instead.
    pub(crate) pong_at: i64,
    /// The tick at which the entry was created.
    pub(crate) since: i64,
    /// The tick at which a pong last delivered the peer's state.
    pub(crate) last_heard_at: i64,
    /// The slot owners that reported the node as failed, and when.
    pub(crate) reports: BTreeMap<NodeId, i64>,
}

impl Entry {
    /// Whether the peer claims any of these slots with a higher epoch.
    pub(crate) fn outranks(&self, slots: &Slots, epoch: u64) -> bool {
        self.epoch > epoch && self.slots.overlaps(slots) && self.slots.minus(&self.unclaimed).overlaps(slots)
    }

    pub(crate) fn new(ip: IpAddr, now: i64) -> Self {
        Self {
            ip: Some(ip),
            announced: None,
            replica_of: None,
            slots: Slots::none(),
            unclaimed: Slots::none(),
            epoch: 0,
            handshake: false,
            started_by_meet: false,
            suspected: false,
            failed: false,
            failed_at: 0,
            connected: true,
            ping_sent_at: None,
            answers: true,
            pong_at: now,
            since: now,
            last_heard_at: now,
            reports: BTreeMap::new(),
        }
    }
}

/// The replication link of a replica.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Replication {
    /// The process at the other end, which is found by address, not by id.
    pub partner: Option<NodeId>,
    /// Whether the replica receives the writes of its primary.
    pub up: bool,
    /// The tick at which a running full sync ends.
    pub(crate) sync_until: Option<i64>,
    /// Whether the current sync is a full sync, because the primary refused a partial one.
    pub(crate) is_full: bool,
    /// When the replica started waiting for its primary to fork for a full sync.
    pub(crate) waits_since: Option<i64>,
    /// Bytes received so far in the current full sync.
    pub(crate) received: u64,
    pub(crate) loading: bool,
    pub(crate) down_since: i64,
    /// Whether a full sync was ever completed. Valkey does not elect a replica without one.
    pub(crate) synced: bool,
}

/// The last acknowledgement that a primary received from a replica.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct Acknowledgement {
    pub ip: IpAddr,
    /// The tick at which the acknowledgement arrived.
    pub at: i64,
    pub offset: u64,
}

/// A Valkey process.
#[derive(Clone, PartialEq, Debug)]
pub struct Node {
    /// The node id.
    pub id: NodeId,
    /// 0 for the cluster under test. Other numbers are foreign clusters.
    pub(crate) cluster: u8,
    pub(crate) uid: PodUid,
    pub(crate) worker: WorkerName,
    pub(crate) ip: IpAddr,
    pub(crate) started: i64,
    /// The Valkey version.
    pub version: Version,
    /// The ID of the node's primary; `None` on a primary.
    pub replica_of: Option<NodeId>,
    /// The slots that the node owns.
    pub slots: Slots,
    /// The slots in a key-by-key migration, also called open or half-migrated slots. The value is `(true,
    /// target)` for `MIGRATING`, or `(false, source)` for `IMPORTING`.
    pub(crate) open_slots: BTreeMap<u16, (bool, NodeId)>,
    pub(crate) epoch: u64,
    pub(crate) current_epoch: u64,
    /// The epoch in which the node last voted.
    pub(crate) last_vote: u64,
    /// The peers in the node's `CLUSTER NODES`.
    pub peers: BTreeMap<NodeId, Entry>,
    /// Forgotten node IDs, each with the tick until which gossip cannot re-add it.
    pub(crate) banned: BTreeMap<NodeId, i64>,
    /// Whether `cluster_state` is `ok`.
    pub(crate) state_ok: bool,
    /// The last tick at which the node could not reach a majority of the slot owners.
    pub(crate) last_in_minority_at: i64,
    /// The node's settings, keyed by their `CONFIG GET` names.
    pub config: BTreeMap<String, String>,
    /// Whether the node's replication user is enabled, so that replicas can sync from it.
    pub(crate) replication_enabled: bool,
    /// The output of `ACL LIST`.
    pub users: AclList,
    /// The password for the node's replication link.
    pub(crate) primary_password: String,
    /// The simulated data: one counter per slot, which clients increment.
    pub(crate) data: BTreeMap<u16, u64>,
    /// The number of keys that are not in the replication stream. Only a full sync copies or removes them.
    pub(crate) stray_keys: u64,
    /// Identifies the data's replication history. Nodes with the same history can continue without a full
    /// sync.
    pub(crate) lineage: u64,
    /// The replication link to the node's primary.
    pub repl: Replication,
    /// The writes that are on their way to the node over a slow link.
    pub(crate) in_flight: InFlight,
    /// The replication stream of the bulk writes in runs with a `Load`, which determines buffer sizes.
    pub(crate) stream: Stream,
    /// The replication position and history for the clients' counter writes.
    pub(crate) write_history: WriteHistory,
    /// The number of planned failovers that replicas have requested from this node.
    pub(crate) hand_overs: u64,
    /// The last acknowledgement from each of the node's replicas.
    pub(crate) acknowledged: BTreeMap<NodeId, Acknowledgement>,
    /// The tick until which `maxclients` is exhausted.
    pub(crate) no_connections_until: i64,
    /// When an operator last renewed the node's fence.
    pub(crate) fence_renewed_at: Option<i64>,
    /// When the node was last promoted.
    pub(crate) promoted_at: Option<i64>,
    /// When the node was last promoted, if that was by an automatic election.
    pub(crate) elected_at: Option<i64>,
    /// When the node last resumed after a stall.
    pub(crate) resumed_at: Option<i64>,
    /// When the node's data became so stale that it needs a full sync.
    pub(crate) stale_since: Option<i64>,
    pub(crate) memory: MemoryUsage,
    /// CPU and per-slot work statistics.
    pub(crate) counters: Counters,
    pub(crate) fork: Option<Fork>,
    /// The tick at which the script that is blocking the node finishes.
    pub(crate) script_until: Option<i64>,
    /// When the current `CLIENT PAUSE WRITE` expires, in milliseconds.
    pub(crate) paused_until_ms: i64,
    /// The tick at which the replica will request votes.
    pub(crate) election_at: Option<i64>,
    /// The tick at which the process is scheduled to exit, and the cause.
    pub(crate) dies_at: Option<(i64, ExitCause)>,
}

impl Node {
    pub(crate) fn timeout_ms(&self) -> i64 {
        self.config.get("cluster-node-timeout").and_then(|v| v.parse().ok()).unwrap_or(15_000)
    }

    /// Returns the milliseconds after a pong at which the node pings that peer again.
    pub(crate) fn ping_interval_ms(&self) -> i64 {
        let configured = self.config.get("cluster-ping-interval").and_then(|v| v.parse().ok());
        configured.filter(|ms| *ms > 0).unwrap_or_else(|| self.timeout_ms() / 2)
    }

    /// Whether `cluster-replica-no-failover` is set, which the operator does to replicas that it is going
    /// to remove.
    pub(crate) fn is_retiring(&self) -> bool {
        self.config.get("cluster-replica-no-failover").is_some_and(|v| v == "yes")
    }

    /// Whether the operator has marked the node as stale, by changing the user that it replicates as. No
    /// primary accepts that user.
    pub(crate) fn is_marked_stale(&self) -> bool {
        self.has_setting(PRIMARY_USER, STALE_USER)
    }

    /// Whether the cluster bus and replication use TLS. Nodes with different modes cannot
    /// communicate.
    pub(crate) fn uses_tls(&self) -> bool {
        self.config.get("tls-cluster").is_some_and(|v| v == "yes")
    }

    /// Whether the node is a primary with slots.
    pub fn owns_slots(&self) -> bool {
        self.replica_of.is_none() && !self.slots.is_empty()
    }

    /// Whether the node has completed a handshake with this peer.
    pub(crate) fn knows(&self, id: &NodeId) -> bool {
        self.peers.get(id).is_some_and(|e| !e.handshake)
    }

    /// Returns the number of voters, which are the known slot owners, including this node.
    pub(crate) fn voters(&self) -> usize {
        self.peers.values().filter(|e| !e.slots.is_empty()).count() + usize::from(self.owns_slots())
    }
}

/// All processes and the state of the network.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Valkey {
    /// All processes by node id.
    pub nodes: BTreeMap<NodeId, Node>,
    pub(crate) partitioned: BTreeSet<WorkerName>,
    /// The partitioned workers that respond with TCP resets and can still reach the API server.
    pub(crate) rejecting: BTreeSet<WorkerName>,
    /// Whether a client waits in `BLPOP` on every node.
    pub(crate) has_blocked_clients: bool,
    /// The partitioned workers that can still reach each other.
    pub(crate) partitioned_together: BTreeSet<WorkerName>,
    /// One-way partitions. The first worker cannot connect to the second, but the reverse direction
    /// works.
    pub(crate) one_way_partitions: BTreeSet<(WorkerName, WorkerName)>,
    pub(crate) bad_links: BadLinks,
    /// Workers that only the operator cannot reach.
    pub(crate) hidden_from_operator: BTreeSet<WorkerName>,
    /// When the last partition ended.
    pub(crate) healed_at: i64,
    /// Partitioned primaries with half-migrated slots that have just been replaced by a replica.
    pub(crate) deposed_mid_migration: Vec<NodeId>,
    /// Slot migrations, the newest first.
    pub(crate) migrations: Vec<Migration>,
    /// The slot that has a key too large for a key-by-key migration.
    pub(crate) large_key: Option<u16>,
    /// Whether half-migrated slots have too many keys on their target to be rolled back.
    pub(crate) has_large_slots: bool,
    /// Addresses on powered-off workers. Connections to them time out.
    pub(crate) powered_off_ips: BTreeSet<IpAddr>,
    /// The memory limit and client load, if the run has a load.
    pub(crate) load: Option<Load>,
    /// The client demand per slot. With `None`, the work counters stay at zero.
    pub(crate) demand: Option<Demand>,
    /// A millisecond clock for the load, which needs a finer resolution than ticks.
    pub(crate) clock_ms: i64,
    /// The number of promotions so far, of any kind.
    pub failover_count: u64,
    /// The number of full syncs that replicas have started so far.
    pub full_sync_count: u64,
    /// The number of node IDs generated so far.
    next: u64,
}

/// A command's error reply.
pub(crate) type ErrorReply = String;

/// A migration started by `CLUSTER MIGRATESLOTS`.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Migration {
    pub source: NodeId,
    pub target: NodeId,
    pub slots: Slots,
    /// The tick at which the migration completes, or `AWAITING_FORK` while it waits for a fork.
    pub ends_at: i64,
    /// The tick at which `state` last changed.
    pub state_changed_at: i64,
    pub state: MigrationState,
    pub message: String,
}

impl Valkey {
    /// Returns a unique node ID. Like real IDs, these sort in random order.
    pub(crate) fn fresh_id(&mut self, rng: &mut ChaCha12Rng) -> NodeId {
        self.next += 1;
        let letter = char::from(b'a' + rng.random_range(0..26u8));
        NodeId::new(format!("{letter}{:03}", self.next))
    }

    /// Returns the node that listens on `ip`, if it is reachable from the worker `from`. `None` stands
    /// for the operator and the clients.
    pub(crate) fn node_at(&self, ip: IpAddr, from: Option<&WorkerName>) -> Option<&Node> {
        self.nodes.values().find(|n| n.ip == ip).filter(|n| self.responds_to(n, from))
    }

    /// Whether a node responds to requests from the given worker.
    pub(crate) fn responds_to(&self, node: &Node, from: Option<&WorkerName>) -> bool {
        !node.is_blocked() && self.can_reach(&node.worker, from)
    }

    /// Whether a running node is out of contact with its peers, because it is partitioned or blocked.
    pub(crate) fn is_out_of_contact(&self, node: &Node) -> bool {
        !self.responds_to(node, None)
    }

    /// Whether client writes are paused on a node.
    pub(crate) fn is_paused(&self, node: &Node) -> bool {
        self.clock_ms < node.paused_until_ms
    }

    /// Whether the network lets the worker `from` connect to the worker `to`. `None` stands for a client
    /// outside every partition.
    pub(crate) fn can_reach(&self, to: &WorkerName, from: Option<&WorkerName>) -> bool {
        let Some(from) = from else { return !self.partitioned.contains(to) };
        let is_on_same_side = (!self.partitioned.contains(from) && !self.partitioned.contains(to))
            || (self.partitioned_together.contains(from) && self.partitioned_together.contains(to));
        let is_path_broken = self.one_way_partitions.iter().any(|(a, b)| a == from && b == to)
            || self.bad_links.are_separated(from, to);
        from == to || (is_on_same_side && !is_path_broken)
    }

    /// Whether all packets to and from a worker are dropped, including those of its kubelet.
    pub(crate) fn drops_packets(&self, worker: &WorkerName) -> bool {
        self.partitioned.contains(worker) && !self.rejecting.contains(worker)
    }

    /// Whether a firewall resets the connections between two workers.
    pub(crate) fn firewall_resets(&self, to: &WorkerName, from: Option<&WorkerName>) -> bool {
        if self.rejecting.is_empty() || from == Some(to) {
            return false;
        }
        if from.is_some_and(|from| self.rejecting.contains(from)) {
            return true;
        }
        self.rejecting.contains(to) && !from.is_some_and(|from| self.drops_packets(from))
    }

    /// Whether a firewall resets the connections from a worker to the process at an address.
    pub(crate) fn firewall_resets_at(&self, ip: IpAddr, from: Option<&WorkerName>) -> bool {
        !self.rejecting.is_empty()
            && self.nodes.values().any(|n| n.ip == ip && self.firewall_resets(&n.worker, from))
    }

    /// Whether a node can reach the majority of the slot owners that it knows.
    pub(crate) fn reaches_majority(&self, id: &NodeId) -> bool {
        let node = &self.nodes[id];
        let owners = node.peers.iter().filter(|(_, e)| !e.slots.is_empty());
        let reached = |(peer, e): &(&NodeId, &Entry)| {
            e.ip.and_then(|ip| self.node_at(ip, Some(&node.worker))).is_some_and(|n| n.id == **peer)
        };
        owners.filter(reached).count() + usize::from(node.owns_slots()) > node.voters() / 2
    }

    pub(crate) fn get_mut(&mut self, id: &NodeId) -> &mut Node {
        self.nodes.get_mut(id).expect("the node should exist")
    }
}

impl Node {
    /// Turns the node into a replica. The link restarts, and the data stays until a sync replaces
    /// it.
    pub(crate) fn follow(&mut self, primary: NodeId, now: i64) {
        self.replica_of = Some(primary);
        self.slots = Slots::none();
        self.election_at = None;
        let synced = self.repl.synced;
        self.repl = Replication { down_since: now, synced, ..Replication::default() };
    }

    /// Marks a slot as migrating (`true`) to or importing from a peer. `None` marks it stable.
    pub(crate) fn set_migration_state(&mut self, slot: u16, state: Option<&(bool, NodeId)>) {
        match state {
            Some(state) => drop(self.open_slots.insert(slot, state.clone())),
            None => drop(self.open_slots.remove(&slot)),
        }
    }

    /// Forgets a peer and bans its ID for a minute.
    pub(crate) fn drop_entry(&mut self, id: &NodeId, now: i64) {
        self.peers.remove(id);
        self.open_slots.retain(|_, (_, other)| other != id);
        self.banned.insert(id.clone(), now + crate::sim::ticks(60_000));
    }
}
