//! The state that a Valkey node reports, or the reason it could not be read.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

use crate::model::acl::{AclList, Digest, JOURNAL_USER, is_on};
use crate::model::full_sync::FullSyncs;
use crate::model::ids::{Moment, NodeId, PodName, PodUid, Version};
use crate::model::lost_writes::WriteHistory;
use crate::model::modules::{LoadedModules, ON_WRITE_ERROR};
use crate::model::peers::Peers;
use crate::model::slot_migration::{Memory, MigrationState, OpenSlots, SlotMigration};
use crate::model::slots::Slots;
use crate::model::writes::{WriteRefusal, WriteState};

/// The result of querying a node in this reconciliation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Observed<T> {
    /// The node replied.
    Reported(T),
    /// The node did not reply, for this reason.
    Unreachable(ProbeFailure),
    /// The node was not queried, because the Pod has no address yet.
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
    /// Discards a report that came from another Pod's node. The address was reused, so this Pod's node
    /// is no longer running.
    pub fn discard_if_other_pod(&mut self, pod: &PodName) {
        if self.reported().is_some_and(|n| n.is_in_other_pod(pod)) {
            *self = Observed::Unreachable(ProbeFailure::Refused);
        }
    }
}

/// Why a node could not be queried.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ProbeFailure {
    /// The connection was refused, because the process has not started listening or has exited.
    Refused,
    /// The request timed out: the worker, network or process is unresponsive, or the address no longer
    /// exists.
    Timeout,
    /// The connection was closed before the reply was complete.
    Reset,
    /// The node does not accept the operator's credentials (WRONGPASS, NOAUTH, NOPERM).
    Auth,
    /// The node replies, but cannot serve yet (LOADING, BUSY).
    Busy,
    /// The node is running but has reached its connection limit (`maxclients`).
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
    /// The node ID.
    pub id: NodeId,
    /// Valkey version of the node.
    pub version: Version,
    /// Time since the process started, in milliseconds.
    pub uptime_ms: i64,
    /// Primary with its slots, or replica with its primary.
    pub role: Role,
    /// Slots in a key-by-key migration.
    pub open_slots: OpenSlots,
    /// Running and recently finished atomic slot migrations, newest first.
    pub slot_migrations: Vec<SlotMigration>,
    /// Memory usage and data size, if the node reports them.
    pub memory: Option<Memory>,
    /// Whether `cluster_state` is `ok`.
    pub state_ok: bool,
    /// Config epoch of the node.
    pub epoch: u64,
    /// The other nodes that this node lists.
    pub peers: Peers,
    /// Addresses of the replicas that this node, as their primary, reports as `state=online`.
    pub online_replicas: BTreeSet<IpAddr>,
    /// The full syncs that the node is serving.
    pub syncs: FullSyncs,
    /// The state that determines whether the node accepts writes.
    pub writes: WriteState,
    /// The writes that the node has applied.
    pub write_history: WriteHistory,
    /// The loaded modules.
    pub modules: LoadedModules,
    /// Number of keys.
    pub keys: u64,
    /// Number of `MOVED` replies since startup.
    pub redirects: u64,
    /// Number of clients that were disconnected to stay within `maxmemory-clients`, since startup.
    pub evicted_clients: u64,
    /// Number of planned failover requests received from replicas (`CLUSTER FAILOVER` without options).
    pub hand_overs: u64,
    /// Whether the node is loading its data and cannot serve requests.
    pub loading: bool,
    /// Whether the ACL user for replication is enabled. It is disabled until the operator has set up the node.
    pub replication_enabled: bool,
    /// The node's users. `None` if the operator lacks permission to list them, which happens on nodes
    /// set up by an earlier operator version.
    pub users: Option<AclList>,
    /// Hash of the password that the node sends to its primary.
    pub primary_password: Option<Digest>,
    /// The settings that the operator queried, as `CONFIG GET` shows them.
    pub config: BTreeMap<String, String>,
}

/// Setting for the node's human-readable name. It holds the Pod name until the operator *releases* the node, which
/// lets the Pod's preStop hook finish so that the node can exit.
pub const NODENAME: &str = "cluster-announce-human-nodename";

/// The [`NODENAME`] prefix that releases a node for termination, followed by the Pod UID. The preStop
/// hook reads it from `nodes.conf`, which Valkey 8.0 to 9.1 update immediately (measured).
pub const RELEASED_PREFIX: &str = "released:";

/// Setting for the working directory. It cannot be changed at runtime.
pub const WORKING_DIRECTORY: &str = "dir";

/// Setting for the username that a replica uses to authenticate to its primary.
pub const PRIMARY_USER: &str = "primaryuser";

/// The [`PRIMARY_USER`] of a stale replica. No such user exists, so the replica keeps an established
/// link but cannot reconnect.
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
            evicted_clients: 0,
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

    /// Whether the node has no peers, meaning that it has not joined a cluster.
    pub fn is_isolated(&self) -> bool {
        self.peers.is_empty()
    }

    /// Whether the node has been released to exit as soon as this Pod is terminating. A release meant
    /// for an earlier Pod with the same address has no effect, because the preStop hook compares UIDs.
    pub fn is_released(&self, pod: &PodUid) -> bool {
        self.config.get(NODENAME).and_then(|v| v.strip_prefix(RELEASED_PREFIX)) == Some(pod.as_str())
    }

    /// Returns the name of the node's Pod, or `None` once the node is released for termination.
    pub fn pod(&self) -> Option<PodName> {
        let name =
            self.config.get(NODENAME).filter(|name| !name.is_empty() && !name.starts_with(RELEASED_PREFIX));
        name.map(PodName::new)
    }

    /// Whether the node runs in another Pod: the address was reused since this Pod was read.
    pub fn is_in_other_pod(&self, pod: &PodName) -> bool {
        self.pod().is_some_and(|name| name != *pod)
    }

    /// Whether slots are migrating to or from this node.
    pub fn is_moving_slots(&self) -> bool {
        self.is_exporting_slots() || !self.open_slots.incoming.is_empty()
    }

    /// Whether slots are migrating away from this node.
    ///
    /// A primary's outgoing slots only count while it owns them. If it no longer does, the entries are left over:
    /// one of its replicas took over during a partition and finished the migration. On a replica, any outgoing
    /// slots count, because it reports those of its primary. So does a running atomic migration in either
    /// direction.
    pub fn is_exporting_slots(&self) -> bool {
        let mut outgoing_slots = self.open_slots.outgoing.values();
        let is_source = match &self.role {
            Role::Primary { slots } => outgoing_slots.any(|s| s.overlaps(slots)),
            Role::Replica { .. } => outgoing_slots.next().is_some(),
        };
        is_source || self.runs_slot_migration()
    }

    /// Whether an atomic slot migration (`CLUSTER MIGRATESLOTS`) to or from this node is running.
    pub fn runs_slot_migration(&self) -> bool {
        self.slot_migrations.iter().any(|j| j.state == MigrationState::Running)
    }

    /// Whether the journal user is enabled on the node.
    pub fn admits_journal(&self) -> bool {
        self.users.as_ref().and_then(|users| users.get(JOURNAL_USER)).is_some_and(|acl| is_on(acl))
    }

    /// Whether the operator has marked the node as a stale copy.
    pub fn is_marked_stale(&self) -> bool {
        self.config.get(PRIMARY_USER).is_some_and(|user| user == STALE_USER)
    }

    /// Whether the node, as a replica, exits instead of skipping a write that it cannot apply.
    pub fn exits_on_write_error(&self) -> bool {
        self.config.get(ON_WRITE_ERROR).is_some_and(|behavior| behavior.starts_with("panic"))
    }

    /// Whether commands such as `SAVE` can write files that count against the container's memory. This
    /// is true for nodes started by an earlier release; newer nodes have a read-only working directory.
    pub fn can_write_files(&self) -> bool {
        self.config.get(WORKING_DIRECTORY).is_some_and(|dir| dir == "/dev/shm")
    }

    /// Returns why the node would reject writes as a primary, other than for lack of memory.
    pub fn write_refusal(&self) -> Option<WriteRefusal> {
        self.writes.refusal(&self.config)
    }

    /// Whether the node is barred from failover elections (`cluster-replica-no-failover`), which marks it as
    /// retiring.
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
        /// The primary's node ID.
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
    /// After a network failure the link stays up without data until TCP retransmits or `repl-timeout` closes it.
    /// After a 17 s outage, this was measured to take another 3 to 4 s.
    pub fn is_stalled(self) -> bool {
        self.up && self.idle_seconds > LONGEST_IDLE_SECONDS
    }

    /// Returns when the link last received data, to within a second, provided that it is up.
    pub fn last_received(self, now: Moment) -> Moment {
        now.plus_ms(-1000 * self.idle_seconds)
    }
}

/// Deduplicates equal peer lists, so that the reports share one allocation.
pub fn share_equal_peer_lists<'a>(observed: impl Iterator<Item = &'a mut Observed<NodeReport>>) {
    let mut lists: Vec<Peers> = Vec::new();
    for observed in observed {
        let Observed::Reported(node) = observed else { continue };
        match lists.iter().find(|list| list.has_same_entries(&node.peers)) {
            Some(list) => node.peers.lines = list.shared_entries(),
            None => lists.push(node.peers.clone()),
        }
    }
}

/// Returns one report per distinct peer list. Nodes that share a list have the same view of the
/// cluster.
pub fn one_per_peer_list<'a>(
    reports: impl Iterator<Item = &'a NodeReport>,
) -> impl Iterator<Item = &'a NodeReport> {
    let mut seen = BTreeSet::new();
    reports.filter(move |n| seen.insert(n.peers.list_identity()))
}

/// Like [`one_per_peer_list`], but skips the lists that were inferred instead of read in this pass. Those show every
/// peer as reached, so they are no evidence that one is alive.
pub fn one_per_read_peer_list<'a>(
    reports: impl Iterator<Item = &'a NodeReport>,
) -> impl Iterator<Item = &'a NodeReport> {
    one_per_peer_list(reports.filter(|node| !node.peers.is_inferred()))
}

/// Counters that summarize a node's view of the cluster (`CLUSTER INFO`).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ClusterCounters {
    /// Number of known nodes, including the node itself and pending handshakes.
    pub known_nodes: u32,
    /// Number of primaries with slots.
    pub size: u32,
    /// Highest config epoch in the cluster.
    pub current_epoch: u64,
    /// Number of slots that have an owner.
    pub slots_assigned: u16,
}
