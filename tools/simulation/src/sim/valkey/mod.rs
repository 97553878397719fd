//! Simulates a Valkey process: its state, its view of the other nodes, and the commands that it
//! accepts.

pub(crate) mod certificates;
mod cluster_bus;
mod election;
mod forks;
pub(crate) mod memory;
mod replication;
mod scripts;
pub(crate) mod slot_migration;
mod slot_stats;
mod stream;
pub(crate) mod users;
mod writes;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use rand::Rng;
use rand::rngs::StdRng;
use valkey_cluster_operator::model::acl::AclList;
use valkey_cluster_operator::model::lost_writes::WriteHistory;
use valkey_cluster_operator::model::node::{PRIMARY_USER, STALE_USER};
use valkey_cluster_operator::model::{MigrationState, NodeId, PodUid, Slots, Version, WorkerName};

use crate::sim::state::demand::{Counters, Demand};
use crate::sim::state::load::Load;
use crate::sim::state::memory::{Fork, Stream, Taken};

/// The cause of a process's end. Data may be lost if the environment ends it, but not if the
/// operator does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Cause {
    Environment,
    Operator,
}

/// An entry about another node in `CLUSTER NODES`.
#[derive(Clone, PartialEq, Debug)]
#[allow(clippy::struct_excessive_bools, reason = "they are the flags of a line of CLUSTER NODES")]
pub struct Entry {
    pub(crate) ip: Option<IpAddr>,
    /// The address that is shown instead of `ip`.
    pub(crate) announced: Option<IpAddr>,
    pub(crate) replica_of: Option<NodeId>,
    pub(crate) slots: Slots,
    /// The slots that it is still listed with, although its last packet did not claim them
    /// (`owner_not_claiming_slot`). Any other claim wins them, whatever its epoch.
    pub(crate) unclaimed: Slots,
    pub(crate) epoch: u64,
    /// The id is a placeholder until the handshake is complete.
    pub(crate) handshake: bool,
    /// Whether the handshake was started by `CLUSTER MEET` on this node.
    pub(crate) meets: bool,
    pub(crate) suspected: bool,
    pub(crate) failed: bool,
    pub(crate) failed_at: i64,
    /// Whether the bus connection is open.
    pub(crate) connected: bool,
    /// For how many ticks a ping would not have been answered.
    pub(crate) silent_ticks: i64,
    pub(crate) since: i64,
    pub(crate) heard: i64,
    /// The slot owners that reported the node as failed, and when.
    pub(crate) reports: BTreeMap<NodeId, i64>,
}

impl Entry {
    /// Whether it claims any of these slots with a higher epoch.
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
            meets: false,
            suspected: false,
            failed: false,
            failed_at: 0,
            connected: true,
            silent_ticks: 0,
            since: now,
            heard: now,
            reports: BTreeMap::new(),
        }
    }

    /// Whether no ping has waited long: one is sent within 0.3 s, and is late 0.25 s after that.
    pub(crate) fn answers(&self) -> bool {
        self.silent_ticks < crate::sim::ticks(600)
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
    /// Whether the primary has refused a partial sync.
    pub(crate) is_full: bool,
    /// Since when the replica waits for the fork of a full sync.
    pub(crate) waits_since: Option<i64>,
    /// Bytes that a running full sync has brought.
    pub(crate) received: u64,
    pub(crate) loading: bool,
    pub(crate) down_since: i64,
    /// Whether a full sync was ever completed. Valkey does not elect a replica without one.
    pub(crate) synced: bool,
}

/// What a primary last heard from a replica.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct Acknowledgement {
    pub ip: IpAddr,
    /// The tick at which it arrived.
    pub at: i64,
    pub offset: u64,
}

/// A Valkey process.
#[derive(Clone, PartialEq, Debug)]
pub struct Node {
    /// The node id.
    pub id: NodeId,
    /// 0 is the cluster of the run; other numbers are foreign clusters.
    pub(crate) cluster: u8,
    pub(crate) uid: PodUid,
    pub(crate) worker: WorkerName,
    pub(crate) ip: IpAddr,
    pub(crate) started: i64,
    /// The version of Valkey.
    pub version: Version,
    /// The id of its primary; `None` on a primary.
    pub of: Option<NodeId>,
    /// The slots that it owns.
    pub slots: Slots,
    /// Half-migrated slots: whether they are outgoing, and the node at the other end.
    pub(crate) open: BTreeMap<u16, (bool, NodeId)>,
    pub(crate) epoch: u64,
    pub(crate) current_epoch: u64,
    pub(crate) last_vote: u64,
    /// The other nodes in its `CLUSTER NODES`.
    pub view: BTreeMap<NodeId, Entry>,
    /// Forgotten ids, and until when gossip does not add them again.
    pub(crate) banned: BTreeMap<NodeId, i64>,
    pub(crate) state_ok: bool,
    pub(crate) minority_at: i64,
    /// Its settings, by their names in `CONFIG GET`.
    pub config: BTreeMap<String, String>,
    pub(crate) admitted: bool,
    /// The output of `ACL LIST`.
    pub users: AclList,
    /// The password for the connection to its primary.
    pub(crate) primary_password: String,
    /// Counters by slot: one in each slot that clients write to.
    pub(crate) data: BTreeMap<u16, u64>,
    /// Number of writes to keys that were dropped. The replication offset includes them.
    pub(crate) dropped: u64,
    /// The replication history of its data. Nodes with the same history can continue without a full
    /// sync.
    pub(crate) lineage: u64,
    /// The link to its primary.
    pub repl: Replication,
    pub(crate) stream: Stream,
    /// The writes of the clients' counters, as its replication stream has them.
    pub(crate) write_history: WriteHistory,
    /// How often a replica has asked it to hand over.
    pub(crate) hand_overs: u64,
    /// Its replicas, each with its last acknowledgement.
    pub(crate) acknowledged: BTreeMap<NodeId, Acknowledgement>,
    /// Until this tick, `maxclients` is used up.
    pub(crate) no_connections_until: i64,
    /// When an operator last renewed its fence.
    pub(crate) fence_renewed_at: Option<i64>,
    /// When it was last promoted, if Valkey's own election did that.
    pub(crate) elected_at: Option<i64>,
    /// When it last resumed after a stall.
    pub(crate) resumed_at: Option<i64>,
    /// Since when it has keys that only a full sync can bring up to date.
    pub(crate) stale_since: Option<i64>,
    pub(crate) memory: Taken,
    pub(crate) counters: Counters,
    pub(crate) fork: Option<Fork>,
    /// The tick at which the script ends that blocks it.
    pub(crate) script_until: Option<i64>,
    /// The end of `CLIENT PAUSE WRITE`, in milliseconds.
    pub(crate) paused_until_ms: i64,
    pub(crate) election_at: Option<i64>,
    pub(crate) dies_at: Option<(i64, Cause)>,
}

impl Node {
    pub(crate) fn timeout_ms(&self) -> i64 {
        self.config.get("cluster-node-timeout").and_then(|v| v.parse().ok()).unwrap_or(15_000)
    }

    pub(crate) fn retiring(&self) -> bool {
        self.config.get("cluster-replica-no-failover").is_some_and(|v| v == "yes")
    }

    /// Whether the operator has marked it as stale, so that no primary accepts it.
    pub(crate) fn is_marked_stale(&self) -> bool {
        self.is_set(PRIMARY_USER, STALE_USER)
    }

    /// Whether the cluster bus and replication use TLS. Nodes with different modes cannot
    /// communicate.
    pub(crate) fn speaks_tls(&self) -> bool {
        self.config.get("tls-cluster").is_some_and(|v| v == "yes")
    }

    /// Whether it is a primary with slots.
    pub fn leads(&self) -> bool {
        self.of.is_none() && !self.slots.is_empty()
    }

    /// Whether it lists this id, after a completed handshake.
    pub(crate) fn knows(&self, id: &NodeId) -> bool {
        self.view.get(id).is_some_and(|e| !e.handshake)
    }

    /// Returns the number of known slot owners, including itself. These can vote.
    pub(crate) fn voters(&self) -> usize {
        self.view.values().filter(|e| !e.slots.is_empty()).count() + usize::from(self.leads())
    }
}

/// All processes and the state of the network.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Valkey {
    /// All processes by node id.
    pub nodes: BTreeMap<NodeId, Node>,
    pub(crate) cut: BTreeSet<WorkerName>,
    /// Those of the cut-off workers that answer with resets, and still reach the API server.
    pub(crate) rejecting: BTreeSet<WorkerName>,
    /// Whether a client waits in `BLPOP` on every node.
    pub(crate) has_blocked_clients: bool,
    /// Those of the cut-off workers that still reach each other.
    pub(crate) cut_together: BTreeSet<WorkerName>,
    /// Pairs of workers: the first cannot open connections to the second, which can still reach it.
    pub(crate) one_way_cuts: BTreeSet<(WorkerName, WorkerName)>,
    /// Workers that only the operator cannot reach.
    pub(crate) hidden: BTreeSet<WorkerName>,
    /// When the last partition ended.
    pub(crate) healed_at: i64,
    /// Primaries behind a partition with half-migrated slots, whose replicas were elected a moment
    /// ago.
    pub(crate) left_behind: Vec<NodeId>,
    /// Slot migrations, the newest first.
    pub(crate) transfers: Vec<Transfer>,
    /// The slot with a key that cannot move key by key.
    pub(crate) large_key: Option<u16>,
    /// Whether open slots have too many keys on their target to be rolled back.
    pub(crate) has_large_slots: bool,
    /// Addresses on workers without power, where connections time out.
    pub(crate) dark: BTreeSet<IpAddr>,
    /// The memory limit and the data, if the run has them.
    pub(crate) load: Option<Load>,
    /// What the clients ask of each slot. Without it they cause no work that counts.
    pub(crate) demand: Option<Demand>,
    /// The time of the load in milliseconds, which is finer than the ticks.
    pub(crate) clock_ms: i64,
    next: u64,
}

/// The error reply to a refused command.
pub(crate) type Refusal = String;

/// A migration started by `CLUSTER MIGRATESLOTS`.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Transfer {
    pub source: NodeId,
    pub target: NodeId,
    pub slots: Slots,
    pub ends_at: i64,
    pub moved_at: i64,
    pub state: MigrationState,
    pub message: String,
}

impl Valkey {
    /// Returns an id that no other node has. The order of the ids is random, like that of real
    /// ones.
    pub(crate) fn fresh_id(&mut self, rng: &mut StdRng) -> NodeId {
        self.next += 1;
        let letter = char::from(b'a' + rng.random_range(0..26u8));
        NodeId::new(format!("{letter}{:03}", self.next))
    }

    /// Returns the process that listens at an address and can be reached from a worker (`None`:
    /// from the operator and the clients).
    pub(crate) fn listening(&self, ip: IpAddr, from: Option<&WorkerName>) -> Option<&Node> {
        self.nodes.values().find(|n| n.ip == ip).filter(|n| self.replies(n, from))
    }

    /// Whether a node replies to what comes from a worker.
    pub(crate) fn replies(&self, node: &Node, from: Option<&WorkerName>) -> bool {
        !node.is_blocked() && self.reach(&node.worker, from)
    }

    /// Whether a node runs and learns nothing of the others: it is cut off or blocked.
    pub(crate) fn is_absent(&self, node: &Node) -> bool {
        !self.replies(node, None)
    }

    /// Whether a node holds back the writes of its clients.
    pub(crate) fn is_paused(&self, node: &Node) -> bool {
        self.clock_ms < node.paused_until_ms
    }

    pub(crate) fn reach(&self, to: &WorkerName, from: Option<&WorkerName>) -> bool {
        let Some(from) = from else { return !self.cut.contains(to) };
        let is_on_same_side = (!self.cut.contains(from) && !self.cut.contains(to))
            || (self.cut_together.contains(from) && self.cut_together.contains(to));
        from == to || (is_on_same_side && !self.one_way_cuts.iter().any(|(a, b)| a == from && b == to))
    }

    /// Whether all packets to and from a worker are dropped, including those of its kubelet.
    pub(crate) fn drops_packets(&self, worker: &WorkerName) -> bool {
        self.cut.contains(worker) && !self.rejecting.contains(worker)
    }

    /// Whether a firewall resets the connections between two workers.
    pub(crate) fn resets(&self, to: &WorkerName, from: Option<&WorkerName>) -> bool {
        if self.rejecting.is_empty() || from == Some(to) {
            return false;
        }
        if from.is_some_and(|from| self.rejecting.contains(from)) {
            return true;
        }
        self.rejecting.contains(to) && !from.is_some_and(|from| self.drops_packets(from))
    }

    /// Whether a firewall resets the connections from a worker to the process at an address.
    pub(crate) fn resets_at(&self, ip: IpAddr, from: Option<&WorkerName>) -> bool {
        !self.rejecting.is_empty() && self.nodes.values().any(|n| n.ip == ip && self.resets(&n.worker, from))
    }

    /// Whether a node can reach the majority of the slot owners that it knows.
    pub(crate) fn hears_majority(&self, id: &NodeId) -> bool {
        let node = &self.nodes[id];
        let owners = node.view.iter().filter(|(_, e)| !e.slots.is_empty());
        let reached = |(peer, e): &(&NodeId, &Entry)| {
            e.ip.and_then(|ip| self.listening(ip, Some(&node.worker))).is_some_and(|n| n.id == **peer)
        };
        owners.filter(reached).count() + usize::from(node.leads()) > node.voters() / 2
    }

    pub(crate) fn get_mut(&mut self, id: &NodeId) -> &mut Node {
        self.nodes.get_mut(id).expect("the caller has just seen it")
    }

    // === Commands ===

    pub(crate) fn meet(&mut self, on: &NodeId, ip: IpAddr, now: i64, rng: &mut StdRng) {
        let placeholder = self.fresh_id(rng);
        let node = self.get_mut(on);
        if node.ip == ip || node.view.values().any(|e| e.handshake && e.ip == Some(ip)) {
            return;
        }
        let entry = Entry { handshake: true, meets: true, ..Entry::new(ip, now) };
        node.view.insert(NodeId::new(format!("?{placeholder}")), entry);
    }

    pub(crate) fn add_slots(&mut self, on: &NodeId, slots: &Slots) -> Result<(), Refusal> {
        let node = self.get_mut(on);
        let busy = node.view.values().fold(node.slots.clone(), |all, e| all.or(&e.slots)).and(slots);
        if !busy.is_empty() {
            return Err(format!("Slot {} is already busy", busy.ranges()[0].first));
        }
        if node.of.is_some() {
            return Err("a replica owns no slots".to_owned());
        }
        node.slots = node.slots.or(slots);
        Ok(())
    }

    pub(crate) fn set_config_epoch(&mut self, on: &NodeId, epoch: u64) -> Result<(), Refusal> {
        let node = self.get_mut(on);
        if !node.view.is_empty() {
            return Err(
                "The user can assign a config epoch only when the node does not know any other node".into()
            );
        }
        if node.epoch != 0 {
            return Err("Node config epoch is already non-zero".into());
        }
        node.epoch = epoch;
        node.current_epoch = node.current_epoch.max(epoch);
        Ok(())
    }

    pub(crate) fn replicate(&mut self, on: &NodeId, primary: &NodeId, now: i64) -> Result<(), Refusal> {
        let node = self.get_mut(on);
        let Some(entry) = node.view.get(primary).filter(|e| !e.handshake) else {
            return Err(format!("Unknown node {primary}"));
        };
        if entry.replica_of.is_some() {
            return Err("I can only replicate a master, not a replica.".into());
        }
        if node.of.is_none() && (!node.slots.is_empty() || !node.data.is_empty()) {
            return Err("To set a master the node must be empty and without assigned slots.".into());
        }
        if node.of.as_ref() != Some(primary) {
            node.follow(primary.clone(), now);
        }
        Ok(())
    }

    pub(crate) fn forget(&mut self, on: &NodeId, id: &NodeId, now: i64) -> Result<(), Refusal> {
        let node = self.get_mut(on);
        if node.id == *id {
            return Err("I tried hard but I can't forget myself...".into());
        }
        if node.of.as_ref() == Some(id) {
            return Err("Can't forget my master!".into());
        }
        if !node.view.contains_key(id) && !node.banned.contains_key(id) {
            return Err(format!("Unknown node {id}"));
        }
        node.drop_entry(id, now);
        // Gossip distributes the ban (7.2 and newer): within a second all nodes have removed the
        // id.
        let friends: Vec<NodeId> =
            node.view.iter().filter(|(_, e)| !e.handshake).map(|(i, _)| i.clone()).collect();
        for friend in friends {
            if let Some(other) = self.nodes.get_mut(&friend)
                && other.knows(on)
                && other.id != *id
                && other.of.as_ref() != Some(id)
            {
                other.drop_entry(id, now);
            }
        }
        Ok(())
    }

    /// Sets an epoch above all epochs that the node knows.
    pub(crate) fn bump_epoch(&mut self, on: &NodeId) {
        let node = self.get_mut(on);
        let highest = node.view.values().map(|e| e.epoch).max().unwrap_or(0).max(node.current_epoch);
        if node.epoch == 0 || node.epoch < highest {
            node.current_epoch = highest + 1;
            node.epoch = node.current_epoch;
        }
    }

    pub(crate) fn config_set(&mut self, on: &NodeId, key: &str, value: &str) -> Result<(), Refusal> {
        let node = self.get_mut(on);
        if !node.config.contains_key(key) {
            return Err(format!("Unknown option or number of arguments for CONFIG SET - '{key}'"));
        }
        if value == "nonsense" {
            return Err(format!("CONFIG SET failed (possibly related to argument '{key}')"));
        }
        node.config.insert(key.to_owned(), as_shown_by_server(value));
        Ok(())
    }
}

/// Returns a value as the server shows it: sizes in bytes.
pub(crate) fn as_shown_by_server(value: &str) -> String {
    match value.strip_suffix("mb").map(str::parse::<u64>) {
        Some(Ok(n)) => (n << 20).to_string(),
        Some(Err(_)) | None => value.to_owned(),
    }
}

impl Node {
    /// Turns the node into a replica. The link restarts, and the data stays until a sync replaces
    /// it.
    pub(crate) fn follow(&mut self, primary: NodeId, now: i64) {
        self.of = Some(primary);
        self.slots = Slots::none();
        self.election_at = None;
        let synced = self.repl.synced;
        self.repl = Replication { down_since: now, synced, ..Replication::default() };
    }

    pub(crate) fn set_open(&mut self, slot: u16, state: Option<&(bool, NodeId)>) {
        match state {
            Some(state) => drop(self.open.insert(slot, state.clone())),
            None => drop(self.open.remove(&slot)),
        }
    }

    pub(crate) fn drop_entry(&mut self, id: &NodeId, now: i64) {
        self.view.remove(id);
        self.open.retain(|_, (_, other)| other != id);
        self.banned.insert(id.clone(), now + crate::sim::ticks(60_000));
    }
}
