//! Chooses which of a shard's nodes to back up, and starts its snapshot.

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::{Duration, Instant};

use valkey_cluster_core::model::NodeId;
use valkey_cluster_core::model::lost_writes::StreamPosition;
use valkey_cluster_core::model::transfer::{NodeMemory, Task};
use valkey_cluster_core::protocol::{Info, Replication};

use super::guarded_nodes::{GuardedNodes, ShardDetails};
use super::survey::SurveyedShard;
use crate::archive::{ShardFile, StoredParts};
use crate::error::{Error, Result};
use crate::node::{
    Access, Connection, PSYNC, own_id, own_line, read_full_resync, replica_handshake, request_snapshot,
};

/// Timeout for a replica to catch up with its primary.
const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(500);
/// Timeout for a node to fork once the fork guard allows it.
const FORK_TIMEOUT: Duration = Duration::from_secs(5);

/// A node that is about to fork for a backup.
pub(super) struct Source {
    shard: SurveyedShard,
    stream: Connection,
    guard: GuardedNodes,
    /// The node's `INFO` reply.
    info: Info,
    /// The node's `maxmemory` in bytes, if it uses more than that.
    exceeded_maxmemory: Option<u64>,
    /// The primary's modules, all of which are also loaded on the chosen node.
    modules: BTreeSet<String>,
    /// The node's ID, if it forks on borrowed memory.
    borrower: Option<NodeId>,
}

/// A snapshot in progress.
pub(super) struct Snapshot {
    pub(super) stream: Connection,
    pub(super) guard: GuardedNodes,
    /// The manifest entry, whose statistics are filled in as the snapshot is read.
    pub(super) file: ShardFile,
}

impl Source {
    /// Chooses an in-sync replica, preferably one with borrowed memory, falling back to the primary. Backing up a
    /// primary delays full syncs and slot migrations, and its fork delays clients.
    ///
    /// Skips replicas that lack a module, because they appear in sync but have none of that module's keys, and
    /// replicas with a newer version, whose snapshot the primary's version could not load after a rollback.
    /// Also uses the primary if all of the shard's slots are migrating. On a replica, the timer that aborts the
    /// fork if this process hangs is a blocking command, which needs a key in a slot that is not migrating.
    pub(super) fn open(shard: SurveyedShard, access: &Access, task: &Task) -> Result<Self> {
        let mut primary = Connection::open(&shard.nodes.primary, access)?;
        check_slots(&mut primary, &shard)?;
        let (modules, slots) = (primary.modules()?, shard.stable_slots());
        let version = primary.info(&["server"])?.version()?;
        let addresses = if slots.is_empty() { &[][..] } else { &shard.nodes.replicas };
        let mut replicas = addresses.iter().filter_map(|address| connect_to_replica(address, &shard, access));
        // Only a loan is a reason to connect to all replicas, as each unreachable one adds a timeout.
        let mut preferred: Vec<_> =
            if task.loans.is_empty() { Vec::new() } else { replicas.by_ref().collect() };
        preferred.sort_by_key(|(id, _)| !task.loans.contains_key(id));
        let chosen = preferred.into_iter().chain(replicas).find_map(|(id, mut replica)| {
            replica.modules().ok().filter(|replica_modules| replica_modules.is_superset(&modules))?;
            let replica_version = replica.info(&["server"]).ok()?.version().ok()?;
            if replica_version.line() > version.line() {
                return None;
            }
            wait_for_writes(&mut replica, &primary.info(&["replication"]).ok()?).ok().map(|()| (id, replica))
        });
        let (id, replica) = match chosen {
            Some((id, replica)) => (id, Some(replica)),
            None => (shard.nodes.id.clone(), None),
        };
        let mut stream = Connection::open(replica.as_ref().unwrap_or(&primary).address(), access)?;
        if own_id(&mut stream)?.as_ref() != Some(&id) {
            return Err(
                stream.failure(Error::Interrupted("its address now points to another node".to_owned()))
            );
        }
        let info = stream.info(&["server", "memory"])?;
        replica_handshake(&mut stream, true)?;
        let borrowed_limit = task.loans.get(&id).copied();
        let memory = task.memory.map(|own| NodeMemory { limit: borrowed_limit.unwrap_or(own.limit), ..own });
        let details = ShardDetails { access, slots: &slots, memory, size: info.count("used_memory") };
        let guard = GuardedNodes::prepare(primary, replica, &stream, details)
            .map_err(|error| stream.failure(error))?;
        let exceeded_maxmemory = info.memory().and_then(|usage| {
            // The node's own setting may be lowered because of memory pressure.
            let usual = task.memory.map_or(usage.limit, |memory| memory.data);
            (1..usage.used).contains(&usual).then_some(usual)
        });
        Ok(Self {
            shard,
            stream,
            guard,
            info,
            exceeded_maxmemory,
            modules,
            borrower: borrowed_limit.map(|_| id),
        })
    }

    /// Returns the node's ID, if it forks on borrowed memory.
    pub(super) fn borrower(&self) -> Option<NodeId> {
        self.borrower.clone()
    }

    /// Starts the snapshot by making the node fork.
    pub(super) fn snapshot(mut self) -> Result<Snapshot> {
        request_snapshot(&mut self.stream, PSYNC)?;
        let position = read_full_resync(&mut self.stream, FORK_TIMEOUT)?;
        self.into_snapshot(position)
    }

    fn into_snapshot(mut self, position: StreamPosition) -> Result<Snapshot> {
        check_slots(&mut self.guard.primary, &self.shard)?;
        let file = ShardFile {
            shard: 0,
            imported_slots: self.shard.imported_slots(),
            slots: self.shard.nodes.slots,
            server_version: self.info.version()?.to_string(),
            rdb_version: 0,
            replication_id: position.id,
            offset: position.offset,
            stored: StoredParts::default(),
            keys: 0,
            databases: 0,
            largest_value: 0,
            dataset_bytes: self.info.count("used_memory_dataset"),
            exceeded_maxmemory: self.exceeded_maxmemory,
            slot_bytes: Vec::new(),
            modules: self.modules,
            module_types: BTreeSet::new(),
        };
        Ok(Snapshot { stream: self.stream, guard: self.guard, file })
    }

    fn primary_state(&mut self) -> Result<Info> {
        self.guard.primary.info(&["replication", "persistence"])
    }
}

/// Connects to one of the shard's replicas. Compares node IDs, because a replica's stable address may currently
/// lead to the primary or another node.
fn connect_to_replica(address: &str, shard: &SurveyedShard, access: &Access) -> Option<(NodeId, Connection)> {
    let mut replica = Connection::open(address, access).ok()?;
    let id = own_id(&mut replica).ok()?.filter(|id| *id != shard.nodes.id)?;
    Some((id, replica))
}

/// Forks all sources while writes are paused on every primary. Also returns the duration of the pause.
///
/// The pause could expire or be lifted by another client. To verify consistency, each primary's role
/// and change counter are compared before the first fork and after the last.
pub(super) fn take_cluster_wide_snapshots(mut sources: Vec<Source>) -> Result<(Vec<Snapshot>, Duration)> {
    let began = Instant::now();
    sources.iter_mut().try_for_each(|source| source.guard.pause_for_snapshot())?;
    let before = sources.iter_mut().map(Source::primary_state).collect::<Result<Vec<_>>>()?;
    for (source, primary) in sources.iter_mut().zip(&before) {
        source.guard.replica.iter_mut().try_for_each(|replica| wait_for_writes(replica, primary))?;
    }
    sources.iter_mut().try_for_each(|source| request_snapshot(&mut source.stream, PSYNC))?;
    let positions = sources.iter_mut().map(|source| read_full_resync(&mut source.stream, FORK_TIMEOUT));
    let positions = positions.collect::<Result<Vec<_>>>()?;
    for (source, before) in sources.iter_mut().zip(&before) {
        let after = source.primary_state()?;
        if ["role", "rdb_changes_since_last_save"].iter().any(|name| after.get(name) != before.get(name)) {
            let why = "it accepted writes or changed role during the pause";
            return Err(source.guard.primary.failure(Error::Interrupted(why.to_owned())));
        }
    }
    sources.iter_mut().try_for_each(|source| source.guard.end_snapshot_pause())?;
    let pause = began.elapsed();
    let snapshots =
        sources.into_iter().zip(positions).map(|(source, position)| source.into_snapshot(position));
    Ok((snapshots.collect::<Result<_>>()?, pause))
}

/// Checks that the primary's owned and migrating slots are unchanged since the backup first listed the
/// shards. Keys in a slot that has started migrating since then could be missing from every snapshot.
fn check_slots(primary: &mut Connection, shard: &SurveyedShard) -> Result<()> {
    if own_line(primary, &shard.nodes)?.open_slots == shard.open_slots {
        return Ok(());
    }
    Err(primary.failure(Error::Refused("slots are moving to or from it".to_owned())))
}

/// Waits until the replica reaches the offset in the primary's `INFO` reply.
fn wait_for_writes(replica: &mut Connection, primary: &Info) -> Result<()> {
    let began = Instant::now();
    while began.elapsed() < CATCH_UP_TIMEOUT {
        let replica_info = replica.info(&["replication"])?;
        match replica_info.replication()? {
            Replication::Replica { link, .. }
                if link.up && replica_info.get("master_replid") == primary.get("master_replid") =>
            {
                if link.offset >= primary.count("master_repl_offset") {
                    return Ok(());
                }
            }
            _ => break,
        }
        sleep(Duration::from_millis(1));
    }
    Err(replica.failure(Error::Interrupted("it is not in sync with its primary".to_owned())))
}
