//! The primaries that receive data while their shards are closed to clients. Checks that the data fits
//! before a load, and that they still have it afterwards.

use std::sync::{Mutex, OnceLock};
use std::thread::sleep;
use std::time::{Duration, Instant};

use valkey_cluster_core::model::memory_budget::percent_of;
use valkey_cluster_core::model::quantity::format_count;
use valkey_cluster_core::model::transfer::journal::PeakMemory;
use valkey_cluster_core::model::transfer::{EncodedLayout, Loaded, NodeMemory, Task, owners_fingerprint};
use valkey_cluster_core::model::valkey_config::{ARGUMENT_LIMITS, IMPORT_MODE, MAXMEMORY};
use valkey_cluster_core::model::{NodeId, SLOTS, Slots, Version};
use valkey_cluster_core::plan::algorithms::restore_layout::{LayoutChoice, SourceData, choose_layout};
use valkey_cluster_core::protocol::rdb::KNOWN_RELEASE;
use valkey_cluster_core::protocol::replication_stream::LOADER_FLUSHALL;
use valkey_cluster_core::resources::system_users::RESTORE_USER;

use crate::error::{Error, Result};
use crate::node::{Access, Connection, ShardNodes, Value, find_shards, own_line};
use crate::parallel::map_parallel;

/// Maximum number of primaries to query concurrently.
const MAX_PARALLEL: usize = 16;
/// Timeout for replicas to acknowledge the writes. A primary drops an unresponsive replica after 20 s.
const REPLICA_ACK_TIMEOUT: Duration = Duration::from_mins(2);

/// The percentage of `maxmemory` that the data may peak at while the journal is replayed. It exceeds 100
/// because a node that is closed to clients can also use the memory reserved for their buffers.
const PEAK_PERCENT: u64 = 102;

/// The primaries that receive the keys.
pub(crate) struct Targets<'a> {
    pub(crate) access: &'a Access,
    pub(super) memory: Option<NodeMemory>,
    pub(super) all: Vec<Target>,
    /// Maps each slot to its owner's index in `all`.
    owners: Vec<usize>,
}

pub(super) struct Target {
    pub(super) shard: ShardNodes,
    /// The config epoch, which changes with every failover.
    epoch: u64,
    version: Version,
    /// The `evicted_keys` counter before the load.
    evicted: u64,
    /// Why writing to this primary was stopped, if it was.
    pub(super) interruption: OnceLock<String>,
    /// Held while a stream sends a large value, so that the primary and its replicas buffer only one at a time.
    pub(super) large_value_turn: Mutex<()>,
}

/// The requirements that the nodes must meet to load the data.
pub(crate) struct Requirements {
    /// The Valkey versions that wrote the data, each with its slots. Data from Redis has none.
    pub(crate) versions: Vec<(Version, Slots)>,
    /// The highest non-empty database index, plus 1.
    pub(crate) databases: u64,
    /// The size and distribution of the data.
    pub(crate) data: SourceData,
}

/// A shard whose primary and replicas are fully loaded.
pub(crate) struct LoadedShard {
    id: NodeId,
    pub(crate) slots: Slots,
    keys: u64,
    /// The number of keys evicted during the load.
    evicted: u64,
}

impl<'a> Targets<'a> {
    /// Finds the primaries for these slots. They must own no other slots, because they will be flushed.
    pub(crate) fn find(task: &Task, access: &'a Access, slots: &Slots) -> Result<Self> {
        let all = map_parallel(find_shards(&task.seeds, access, slots)?, MAX_PARALLEL, |shard, _| {
            if !shard.slots.is_subset(slots) {
                return Err(Error::Refused(format!(
                    "{} owns slots other than those being loaded",
                    shard.primary
                )));
            }
            let mut node = Connection::open(&shard.primary, access)?;
            let (epoch, info) = (own_line(&mut node, &shard)?.epoch, node.info(&["server", "stats"])?);
            let (version, evicted) = (info.version()?, info.count("evicted_keys"));
            Ok(Target {
                shard,
                epoch,
                version,
                evicted,
                interruption: OnceLock::new(),
                large_value_turn: Mutex::new(()),
            })
        })?;
        let owner =
            |slot| all.iter().position(|target| target.shard.slots.contains(slot)).unwrap_or(usize::MAX);
        Ok(Self { access, memory: task.memory, owners: (0..SLOTS).map(owner).collect(), all })
    }

    /// Returns the index in `all` of a slot's primary.
    pub(super) fn owner_of(&self, slot: u16) -> Option<usize> {
        self.owners.get(usize::from(slot)).copied()
    }

    /// Returns the oldest Valkey version among the targets.
    pub(crate) fn oldest_version(&self) -> Version {
        self.all.iter().map(|target| target.version).min().unwrap_or(KNOWN_RELEASE)
    }

    /// Returns the total number of keys across all targets and databases.
    pub(crate) fn count_keys(&self) -> Result<u64> {
        Ok(self.on_each(|_, node| Ok(node.info(&["keyspace"])?.keys()?))?.into_iter().sum())
    }

    /// Returns the address of an arbitrary target.
    pub(crate) fn any_address(&self) -> &str {
        self.all.first().map_or("", |target| &target.shard.primary)
    }

    pub(super) fn on_each<T: Send>(
        &self,
        query: impl Fn(&Target, &mut Connection) -> Result<T> + Sync,
    ) -> Result<Vec<T>> {
        map_parallel(&self.all, MAX_PARALLEL, |target, _| {
            query(target, &mut Connection::open(&target.shard.primary, self.access)?)
        })
    }

    /// Rejects data that the nodes cannot hold. If the data needs a different slot layout, returns it as
    /// `Error::NeedsLayout`, after flushing the nodes so that the slots can move without keys.
    pub(crate) fn check(&self, task: &Task, requirements: &Requirements) -> Result<()> {
        match self.layout_for(task, requirements)? {
            None => Ok(()),
            Some(encoded_layout) => self.flush_all(false).and(Err(Error::NeedsLayout(encoded_layout))),
        }
    }

    /// Rejects a journal replay during which a shard's data would exceed `PEAK_PERCENT` of `maxmemory`. Assumes the
    /// slots per shard in `new_layout` if given, and the current ones otherwise.
    pub(crate) fn check_peak(
        &self,
        (data, peak): (&SourceData, &PeakMemory),
        new_layout: Option<Vec<Slots>>,
    ) -> Result<()> {
        let (mut layout, limit) = (new_layout.unwrap_or_else(|| self.layout()), self.lowest_maxmemory()?);
        layout.retain(|slots| !data.is_sure_to_fit(slots, self.memory, limit));
        let needed = layout.iter().map(|slots| peak.of(slots)).max().unwrap_or(0);
        if limit == 0 || needed <= percent_of(limit, PEAK_PERCENT) {
            return Ok(());
        }
        Err(Error::Refused(format!(
            "a shard would need {} MiB for the data of that time, but maxmemory is {} MiB; raise \
             spec.resources.limits.memory or spec.shards",
            needed >> 20,
            limit >> 20
        )))
    }

    fn layout(&self) -> Vec<Slots> {
        self.all.iter().map(|target| target.shard.slots.clone()).collect()
    }

    /// Returns the lowest `maxmemory` in bytes, or 0 if no primary has a limit.
    fn lowest_maxmemory(&self) -> Result<u64> {
        let limits = self.on_each(|_, node| Ok(node.info(&["memory"])?.count("maxmemory")))?;
        Ok(limits.into_iter().filter(|limit| *limit > 0).min().unwrap_or(0))
    }

    /// Like [`Self::check`], but changes nothing. Returns the slot layout if the data needs a different one.
    pub(crate) fn layout_for(
        &self,
        task: &Task,
        requirements: &Requirements,
    ) -> Result<Option<EncodedLayout>> {
        for target in &self.all {
            let own = requirements.versions.iter().filter(|(_, slots)| slots.overlaps(&target.shard.slots));
            check_version(target.version, own.map(|(version, _)| *version).max())?;
        }
        self.check_settings(requirements.databases, requirements.data.largest_value)?;
        match choose_layout(task, &self.layout(), self.lowest_maxmemory()?, &requirements.data) {
            LayoutChoice::Keep => Ok(None),
            LayoutChoice::Change(encoded_layout) => Ok(Some(encoded_layout)),
            LayoutChoice::TooLarge(why) => Err(Error::Refused(why.to_string())),
        }
    }

    /// Rejects data that needs more databases than the nodes have, or whose largest value, in bytes, is too large.
    pub(crate) fn check_settings(&self, databases: u64, largest_value: u64) -> Result<()> {
        self.on_each(|_, node| {
            check_databases(node, databases).and_then(|()| check_value_size(node, largest_value))
        })
        .map(drop)
    }

    /// Deletes all keys, such as those from an earlier attempt, and with `libraries` also the function
    /// libraries. Waits until the memory is freed and the replicas have caught up.
    pub(crate) fn flush_all(&self, libraries: bool) -> Result<()> {
        let emptied = self.on_each(|_, node| {
            // A previous Pod may still be writing from a worker that Kubernetes considers lost.
            node.call(&["CLIENT", "KILL", "USER", RESTORE_USER, "SKIPME", "yes"])?;
            node.call(&[LOADER_FLUSHALL, "ASYNC"])?;
            if libraries {
                node.call(&["FUNCTION", "FLUSH"])?;
            }
            wait_for_free_memory(node)?;
            wait_for_replicas(node)
        });
        emptied.map(drop)
    }

    /// Suspends key expiry until the operator opens the shards, because a write that has yet to be replayed
    /// may extend the TTL of a key that looks expired now.
    pub(crate) fn suspend_expiry(&self) -> Result<()> {
        self.on_each(|_, node| node.call(&["CONFIG", "SET", IMPORT_MODE, "yes"])).map(drop)
    }

    /// Lifts `maxmemory` on the primaries that are sure to have room for their data. The operator sets it back when this
    /// Pod has ended.
    ///
    /// A node can go far beyond `maxmemory`, because it checks that only once per transaction or script, and a cache
    /// accepts writes while it evicts. A load sends the commands one by one, and would fail there.
    pub(crate) fn lift_maxmemory(&self, data: &SourceData) -> Result<()> {
        let lifted = self.memory.map_or(0, |memory| memory.limit).to_string();
        let results = self.on_each(|target, node| {
            let maxmemory = node.info(&["memory"])?.count(MAXMEMORY);
            if maxmemory > 0 && data.is_sure_to_fit(&target.shard.slots, self.memory, maxmemory) {
                node.call(&["CONFIG", "SET", MAXMEMORY, &lifted])?;
            }
            Ok(())
        });
        results.map(drop)
    }

    /// Returns whether all targets are responsive. A node is unresponsive while it loads a large value.
    ///
    /// # Errors
    /// Fails if a target was interrupted or has failed over.
    pub(crate) fn check_responsive(&self) -> Result<bool> {
        let replies = map_parallel(&self.all, MAX_PARALLEL, |target, _| {
            match Connection::open(&target.shard.primary, self.access) {
                Err(Error::Interrupted(_)) if target.interruption.get().is_none() => Ok(false),
                node => target.check_unchanged(&mut node?).map(|()| true),
            }
        })?;
        Ok(!replies.contains(&false))
    }

    /// Returns the fully loaded shards, and the first error among the other shards.
    pub(crate) fn loaded_shards(&self) -> Result<(Vec<LoadedShard>, Option<Error>)> {
        let confirm = |target: &Target| {
            let mut node = Connection::open(&target.shard.primary, self.access)?;
            target.check_unchanged(&mut node)?;
            let info = node.info(&["keyspace", "stats"])?;
            let evicted = info.count("evicted_keys").saturating_sub(target.evicted);
            Ok(LoadedShard {
                id: target.shard.id.clone(),
                slots: target.shard.slots.clone(),
                keys: info.keys()?,
                evicted,
            })
        };
        let results: Vec<Result<LoadedShard>> =
            map_parallel(&self.all, MAX_PARALLEL, |target, _| Ok(confirm(target)))?;
        let failure = results.iter().find_map(|shard| shard.as_ref().err().cloned());
        Ok((results.into_iter().flatten().collect(), failure))
    }
}

impl Target {
    /// Fails if writing to this primary was interrupted, or if its slots or config epoch have changed.
    fn check_unchanged(&self, node: &mut Connection) -> Result<()> {
        if let Some(why) = self.interruption.get() {
            return Err(Error::Interrupted(why.clone()));
        }
        if own_line(node, &self.shard)?.epoch == self.epoch {
            return Ok(());
        }
        Err(node.failure(Error::Interrupted("its shard has failed over".to_owned())))
    }
}

/// Summarizes a load from `source`. `skipped` is an optional warning about skipped data.
pub(crate) fn summarize_load(source: String, shards: &[LoadedShard], skipped: Option<String>) -> Loaded {
    let evicted: u64 = shards.iter().map(|shard| shard.evicted).sum();
    let eviction = (evicted > 0).then(|| {
        format!(
            "{} {} evicted while the data was being loaded",
            format_count(evicted, "key"),
            if evicted == 1 { "was" } else { "were" }
        )
    });
    let warning = eviction.into_iter().chain(skipped).reduce(|first, second| format!("{first}; {second}"));
    Loaded {
        source,
        keys: shards.iter().map(|shard| shard.keys).sum(),
        owners: owners_fingerprint(shards.iter().map(|shard| (&shard.id, &shard.slots))),
        is_complete: warning.is_none(),
        warning,
        ..Loaded::default()
    }
}

/// Waits until the node has finished lazily freeing deleted keys.
pub(super) fn wait_for_free_memory(node: &mut Connection) -> Result<()> {
    while node.info(&["memory"])?.count("lazyfree_pending_objects") > 0 {
        sleep(Duration::from_millis(10));
    }
    Ok(())
}

/// Waits until all online replicas have acknowledged this connection's writes.
pub(super) fn wait_for_replicas(node: &mut Connection) -> Result<()> {
    let began = Instant::now();
    while began.elapsed() < REPLICA_ACK_TIMEOUT {
        let online = node.info(&["replication"])?.replication()?.online_replicas().len();
        // The node rejects `WAIT` if it has been demoted to a replica.
        let confirmed = node
            .call(&["WAIT", &online.to_string(), "1000"])
            .map_err(|error| Error::Interrupted(error.to_string()))?;
        if matches!(confirmed, Value::Number(count) if usize::try_from(count).is_ok_and(|count| count >= online))
        {
            return Ok(());
        }
    }
    Err(node.failure(Error::Interrupted("its replicas have not acknowledged the writes".to_owned())))
}

/// Rejects data from a newer minor version. For example, Valkey 8.1 accepts some streams from 9.1 and
/// then crashes when they are read.
fn check_version(node_version: Version, data_version: Option<Version>) -> Result<()> {
    match data_version.filter(|newer| newer.line() > node_version.line()) {
        Some(newer @ Version { major, minor, .. }) => Err(Error::Refused(format!(
            "the data is from Valkey {newer} and cannot be loaded by Valkey {node_version}; set spec.image to \
             {major}.{minor} or newer"
        ))),
        None => Ok(()),
    }
}

fn check_databases(node: &mut Connection, databases: u64) -> Result<()> {
    let highest = databases.saturating_sub(1);
    node.send(&["SELECT", &highest.to_string()])?;
    match node.receive()? {
        Value::Error(_) => Err(missing_database(highest)),
        _ => Ok(()),
    }
}

/// Returns the error for a database that the nodes do not have.
pub(super) fn missing_database(number: u64) -> Error {
    Error::Refused(format!(
        "the data has keys in database {number}; use Valkey 9.0 or newer and set cluster-databases in \
         spec.config to {} or more, or, when importing from a server or RDB files, list databases in \
         spec.restore.sourceDatabases to load them into database 0",
        number.saturating_add(1)
    ))
}

fn check_value_size(node: &mut Connection, largest: u64) -> Result<()> {
    /// Allowance in bytes for the parts of a command other than its key and value.
    const COMMAND_OVERHEAD: u64 = 1024;
    for setting in ARGUMENT_LIMITS {
        let max = node
            .call(&["CONFIG", "GET", setting])?
            .items()
            .last()
            .and_then(|value| value.text().parse::<u64>().ok());
        if max.is_some_and(|max| max < largest.saturating_add(COMMAND_OVERHEAD)) {
            let needed = (largest >> 20) + 2;
            return Err(Error::Refused(format!(
                "the largest value is {largest} bytes; set {setting} in spec.config to {needed}mb or more"
            )));
        }
    }
    Ok(())
}
