//! The report of one Valkey node, or the reason why there is none.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

use crate::model::acl::{AclList, Digest};
use crate::model::full_sync::FullSyncs;
use crate::model::ids::{NodeId, PodName, PodUid, Version};
use crate::model::lost_writes::WriteHistory;
use crate::model::modules::{LoadedModules, ON_WRITE_ERROR};
use crate::model::peers::Peers;
use crate::model::slot_migration::{Memory, MigrationState, OpenSlots, SlotMigration};
use crate::model::slots::Slots;
use crate::model::writes::{WriteRefusal, WriteState};

/// A value that may be missing in this pass.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Observed<T> {
    /// The node replied.
    Reported(T),
    /// The node did not reply, for this reason.
    Unreachable(ProbeFailure),
    /// The node was not asked, because the Pod has no address yet.
    NotProbed,
}

impl<T> Observed<T> {
    /// Returns the value if it was observed in this pass.
    pub fn reported(&self) -> Option<&T> {
        match self {
            Observed::Reported(value) => Some(value),
            Observed::Unreachable(_) | Observed::NotProbed => None,
        }
    }
}

impl Observed<NodeReport> {
    /// Discards a report that comes from the node of another Pod. The address was reused, so the
    /// node of this Pod no longer runs.
    pub fn discard_if_other_pod(&mut self, pod: &PodName) {
        if self.reported().is_some_and(|n| n.is_elsewhere(pod)) {
            *self = Observed::Unreachable(ProbeFailure::Refused);
        }
    }
}

/// Why there is no report of a node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ProbeFailure {
    /// The connection was refused: no process listens at the address, not yet or no more.
    Refused,
    /// No reply in time: the worker, the network or the process hangs, or the address no longer
    /// exists.
    Timeout,
    /// The connection was closed before the reply was complete.
    Reset,
    /// The node does not accept the operator's credentials (WRONGPASS, NOAUTH, NOPERM).
    Auth,
    /// The node replies, but cannot serve yet (LOADING, BUSY).
    Busy,
    /// The node runs, and has no room for another connection (`maxclients`).
    TooManyClients,
    /// The reply could not be parsed.
    Garbled,
}

impl fmt::Display for ProbeFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Refused => "connection refused",
            Self::Timeout => "timeout",
            Self::Reset => "connection reset",
            Self::Auth => "authentication failed",
            Self::Busy => "busy",
            Self::TooManyClients => "too many clients",
            Self::Garbled => "unexpected response",
        })
    }
}

/// What one node reports about itself and about the other nodes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeReport {
    /// Id of the node.
    pub id: NodeId,
    /// Valkey version of the node.
    pub version: Version,
    /// Time since the process started, in milliseconds.
    pub uptime_ms: i64,
    /// Primary with its slots, or replica with its primary.
    pub role: Role,
    /// Slots in a key-by-key migration.
    pub open_slots: OpenSlots,
    /// Slot migrations, newest first: the running ones and the last ones that ended.
    pub slot_migrations: Vec<SlotMigration>,
    /// Memory and content of the node, if it reports them.
    pub memory: Option<Memory>,
    /// Whether `cluster_state` is `ok`.
    pub state_ok: bool,
    /// Config epoch of the node.
    pub epoch: u64,
    /// The other nodes that this node lists.
    pub peers: Peers,
    /// Addresses of the replicas that this node, as their primary, reports as `state=online`.
    pub online_replicas: BTreeSet<IpAddr>,
    /// The full syncs that it serves.
    pub syncs: FullSyncs,
    /// What decides whether it accepts writes.
    pub writes: WriteState,
    /// The writes that it has applied.
    pub write_history: WriteHistory,
    /// Its modules.
    pub modules: LoadedModules,
    /// Number of keys.
    pub keys: u64,
    /// Number of `MOVED` replies since its start.
    pub redirects: u64,
    /// How often a replica has asked it to hand over (`CLUSTER FAILOVER` without options).
    pub hand_overs: u64,
    /// Whether the node loads its data and cannot serve.
    pub loading: bool,
    /// Whether the replication user is enabled, which the operator does when it adopts the process.
    pub replication_enabled: bool,
    /// Users of the node. `None` if the operator lacks the permission, on a node that an earlier
    /// version of the operator set up.
    pub users: Option<AclList>,
    /// Hash of the password that the node sends to its primary.
    pub primary_password: Option<Digest>,
    /// Requested settings, as `CONFIG GET` shows them.
    pub config: BTreeMap<String, String>,
}

/// Setting with the readable name of a node: the name of its Pod, until the node may terminate.
pub const NODENAME: &str = "cluster-announce-human-nodename";

/// Prefix of [`NODENAME`] once the node may terminate; the UID of the Pod follows. The preStop hook
/// reads it in `nodes.conf`, which Valkey 8.0 to 9.1 update immediately (measured).
pub const RELEASED: &str = "released:";

/// Setting with the directory for files. It cannot be changed on a running node.
pub const DIRECTORY: &str = "dir";

/// Setting with the user as which a replica logs in to its primary.
pub const PRIMARY_USER: &str = "primaryuser";

/// The [`PRIMARY_USER`] of a stale replica. No such user exists, so the replica keeps an open link
/// but gets no new one.
pub const STALE_USER: &str = "_stale";

impl NodeReport {
    /// Returns the report of a healthy primary without slots, keys or peers. Test fixtures override
    /// the fields that they need.
    pub fn empty(id: NodeId, version: Version) -> Self {
        Self {
            id,
            version,
            role: Role::Primary { slots: Slots::none() },
            uptime_ms: 0,
            open_slots: OpenSlots::default(),
            slot_migrations: Vec::new(),
            memory: None,
            state_ok: true,
            epoch: 1,
            peers: Peers::default(),
            online_replicas: BTreeSet::new(),
            syncs: FullSyncs::default(),
            writes: WriteState::default(),
            write_history: WriteHistory::default(),
            modules: LoadedModules::default(),
            keys: 0,
            redirects: 0,
            hand_overs: 0,
            loading: false,
            replication_enabled: true,
            users: None,
            primary_password: None,
            config: BTreeMap::new(),
        }
    }

    /// Returns the slots that the node owns.
    pub fn slots(&self) -> &Slots {
        const NONE: &Slots = &Slots::none();
        match &self.role {
            Role::Primary { slots } => slots,
            Role::Replica { .. } => NONE,
        }
    }

    /// Whether the node lists no other node: it has not joined a cluster.
    pub fn is_isolated(&self) -> bool {
        self.peers.is_empty()
    }

    /// Whether the node may terminate as soon as this Pod is terminating. A mark for another Pod,
    /// which had the address before, has no effect: the preStop hook compares the UID.
    pub fn is_released(&self, pod: &PodUid) -> bool {
        self.config.get(NODENAME).and_then(|v| v.strip_prefix(RELEASED)) == Some(pod.as_str())
    }

    /// Returns the name of the Pod that the node runs in. `None` once the node may terminate.
    pub fn pod(&self) -> Option<PodName> {
        let name = self.config.get(NODENAME).filter(|name| !name.is_empty() && !name.starts_with(RELEASED));
        name.map(PodName::new)
    }

    /// Whether the node runs in another Pod: the address was reused since this Pod was read.
    pub fn is_elsewhere(&self, pod: &PodName) -> bool {
        self.pod().is_some_and(|name| name != *pod)
    }

    /// Whether slots are migrating to or from this node.
    pub fn is_moving_slots(&self) -> bool {
        self.is_exporting_slots() || !self.open_slots.incoming.is_empty()
    }

    /// Whether slots are migrating away from this node.
    ///
    /// Outgoing slots that a primary does not own are ignored: the replica that took over while the
    /// node was cut off has completed their migration. The outgoing slots of a replica are those of
    /// its primary.
    pub fn is_exporting_slots(&self) -> bool {
        let mut outgoing_slots = self.open_slots.outgoing.values();
        let is_source = match &self.role {
            Role::Primary { slots } => outgoing_slots.any(|s| s.overlaps(slots)),
            Role::Replica { .. } => outgoing_slots.next().is_some(),
        };
        is_source || self.runs_slot_migration()
    }

    /// Whether a slot migration to or from this node is running.
    pub fn runs_slot_migration(&self) -> bool {
        self.slot_migrations.iter().any(|j| j.state == MigrationState::Running)
    }

    /// Whether the operator has marked the node as a stale copy.
    pub fn is_marked_stale(&self) -> bool {
        self.config.get(PRIMARY_USER).is_some_and(|user| user == STALE_USER)
    }

    /// Whether the node, as a replica, ends instead of skipping a write that it cannot apply.
    pub fn ends_on_write_error(&self) -> bool {
        self.config.get(ON_WRITE_ERROR).is_some_and(|behavior| behavior.starts_with("panic"))
    }

    /// Whether commands such as `SAVE` can write into the memory of its container. That is so for
    /// nodes that an earlier release has started; later ones have a read-only directory.
    pub fn can_write_files(&self) -> bool {
        self.config.get(DIRECTORY).is_some_and(|dir| dir == "/dev/shm")
    }

    /// Returns why the node, as a primary, does not accept writes, unless its memory is the cause.
    pub fn write_refusal(&self) -> Option<WriteRefusal> {
        self.writes.refusal(&self.config)
    }

    /// Whether the node is retired: it is never a candidate in an election.
    pub fn is_retiring(&self) -> bool {
        self.config.get("cluster-replica-no-failover").is_some_and(|v| v == "yes")
    }
}

/// Role of a node in its shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Role {
    /// The node accepts writes for its slots. It may own none.
    Primary {
        /// The slots that the node owns.
        slots: Slots,
    },
    /// The node replicates from a primary.
    Replica {
        /// Id of the primary.
        of: NodeId,
        /// State of the replication link.
        link: ReplicationLink,
    },
}

/// Replication link of a replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ReplicationLink {
    /// Whether `master_link_status` is `up`.
    pub up: bool,
    /// Whether a full synchronization is running.
    pub syncing: bool,
    /// Received bytes of the replication stream (`slave_repl_offset`).
    pub offset: u64,
    /// Seconds since the last data from the primary (`master_last_io_seconds_ago`); −1 while the
    /// link is down.
    pub idle_seconds: i64,
}

/// Longest normal idle time of a replication link, in seconds. A primary sends a ping every two
/// seconds (`repl-ping-replica-period`), and Valkey reports whole seconds.
pub(crate) const LONGEST_IDLE_SECONDS: i64 = 3;

impl ReplicationLink {
    /// Whether the replica is in sync: the link is up and no full synchronization is running.
    pub fn in_sync(self) -> bool {
        self.up && !self.syncing
    }

    /// Whether the link is up but has been idle for longer than is possible on a working network.
    ///
    /// After a network failure the link stays up without data until TCP retransmits or
    /// `repl-timeout` closes it. Measured: 3 to 4 s after the end of a failure of 17 s.
    pub fn is_stalled(self) -> bool {
        self.up && self.idle_seconds > LONGEST_IDLE_SECONDS
    }
}

/// Makes nodes with equal lists of peers share one list.
pub fn share_equal_peer_lists<'a>(seen: impl Iterator<Item = &'a mut Observed<NodeReport>>) {
    let mut lists: Vec<Peers> = Vec::new();
    for seen in seen {
        let Observed::Reported(node) = seen else { continue };
        match lists.iter().find(|list| list.says_the_same_as(&node.peers)) {
            Some(list) => node.peers.lines = list.shared_lines(),
            None => lists.push(node.peers.clone()),
        }
    }
}

/// Returns one node for each distinct list of peers. Nodes that share a list report the same about
/// the others.
pub fn one_per_peer_list<'a>(
    reports: impl Iterator<Item = &'a NodeReport>,
) -> impl Iterator<Item = &'a NodeReport> {
    let mut seen = BTreeSet::new();
    reports.filter(move |n| seen.insert(n.peers.list_identity()))
}

/// Counters of a node's view of the cluster (`CLUSTER INFO`).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ClusterCounters {
    /// Number of nodes that it lists, including itself and handshakes.
    pub known_nodes: u32,
    /// Number of primaries with slots.
    pub size: u32,
    /// Highest config epoch in the cluster.
    pub current_epoch: u64,
    /// Number of slots that have an owner.
    pub slots_assigned: u16,
}
