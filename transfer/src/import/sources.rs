//! The primaries that an import reads from: a standalone server, or all primaries in a cluster.

use valkey_cluster_core::model::Slots;
use valkey_cluster_core::model::transfer::{KeyFilter, Task};
use valkey_cluster_core::plan::algorithms::restore_layout::SourceData;
use valkey_cluster_core::protocol::Info;

use super::server::{ImportedServer, QUERY_TIMEOUT, Sentinel};
use crate::error::{Error, Result};
use crate::load::{Requirements, SourceModules, Targets};
use crate::node::{Access, Connection, PSYNC, ShardNodes, Value, own_line, shards_listed_by};
use crate::parallel::map_parallel;

/// Maximum number of servers to query concurrently.
pub(super) const MAX_PARALLEL: usize = 16;

/// All primaries that the import reads from, and which of their keys it imports.
pub(super) struct Sources<'a> {
    pub(super) access: &'a Access,
    pub(super) filter: &'a KeyFilter,
    pub(super) all: Vec<Source>,
    pub(super) modules: SourceModules,
    sentinel: Option<Sentinel<'a>>,
}

pub(super) struct Source {
    pub(super) address: String,
    /// The slots that the source owns, or all slots for a standalone server.
    pub(super) slots: Slots,
    /// The source's shard, if it is part of a cluster.
    shard: Option<ShardNodes>,
    /// The source's `INFO` reply at the start of the import.
    pub(super) info: Info,
    /// The name of the source's `PSYNC` command, which may have been renamed.
    pub(super) psync: String,
}

impl<'a> Sources<'a> {
    pub(super) fn find(server: &'a ImportedServer) -> Result<Self> {
        let (access, settings, sentinel) = (&server.access, &server.settings, Sentinel::at(server)?);
        let address = match &sentinel {
            Some(sentinel) => sentinel.primary()?,
            None => settings.address.clone(),
        };
        let mut seed = Connection::open(&address, access)?;
        let shards = if seed.info(&["cluster"])?.flag("cluster_enabled") {
            shards_listed_by(&mut seed, &Slots::all())?.into_iter().map(Some).collect()
        } else {
            vec![None]
        };
        let modules = SourceModules::named(seed.modules()?);
        let all = map_parallel(shards, MAX_PARALLEL, |shard, _| {
            let (address, slots) =
                shard.as_ref().map_or((&address, Slots::all()), |s| (&s.primary, s.slots.clone()));
            let mut primary = Connection::open(address, access)?;
            let info = primary.info(&["server", "memory", "replication", "keyspace"])?;
            // A replica cannot tell whether it has the latest writes.
            if info.get("role") != Some("master") {
                let why = "the source is a replica; set spec.restore.server.address to its primary";
                let is_named_by_spec = sentinel.is_none() && shard.is_none();
                let error = if is_named_by_spec { Error::Refused(why.to_owned()) } else { failed_over() };
                return Err(primary.failure(error));
            }
            let psync = psync_command_name(&mut primary, &settings.psync_commands)?;
            Ok(Source { address: address.clone(), slots, shard, info, psync })
        })?;
        let this = Self { access, filter: &settings.filter, all, modules, sentinel };
        this.check_unchanged().map(|_| this)
    }

    /// Returns the source if it is a standalone server without Sentinel. Nothing reports the failover of such a
    /// server.
    pub(super) fn sole_standalone(&self) -> Option<&Source> {
        self.all.first().filter(|source| source.shard.is_none() && self.sentinel.is_none())
    }

    /// Returns the number of keys in the imported databases.
    pub(super) fn keys_in(&self, info: &Info) -> u64 {
        let imported = info
            .used_databases()
            .into_iter()
            .filter(|number| self.filter.target_of((*number).into()).is_some());
        imported.map(|number| info.keys_in(number)).fold(0, u64::saturating_add)
    }

    /// Rejects data that the targets cannot hold, judging by the sources' `INFO` replies.
    pub(super) fn check_fit(&self, task: &Task, targets: &Targets<'_>) -> Result<()> {
        let infos = || self.all.iter().map(|source| &source.info);
        // With a filter, the size of the selected keys is unknown until they arrive.
        let by_slot = self.all.iter().filter(|_| self.filter.includes_all()).flat_map(|source| {
            let average = source.info.count("used_memory_dataset") / u64::from(source.slots.len().max(1));
            source.slots.iter().map(move |slot| (slot, average))
        });
        let shards = self.all.iter().map(|source| source.slots.clone()).collect();
        let databases =
            infos().flat_map(Info::used_databases).filter_map(|number| self.filter.target_of(number.into()));
        let requirements = Requirements {
            versions: infos()
                .filter_map(|info| Some((info.get("valkey_version")?.parse().ok()?, Slots::all())))
                .collect(),
            databases: databases.max().map_or(0, |highest| highest + 1),
            data: SourceData { bytes: by_slot.collect(), shards, ..SourceData::default() },
        };
        targets.check(task, &requirements)
    }

    /// Checks that the sources are still the primaries. Returns a warning if this cannot be confirmed
    /// because Sentinel is unresponsive.
    ///
    /// # Errors
    /// Fails if a source has failed over or its slots have changed. The import must then restart.
    pub(super) fn check_unchanged(&self) -> Result<Option<String>> {
        if let Some(sentinel) = &self.sentinel {
            return match sentinel.primary() {
                Ok(primary) if self.all.iter().all(|source| source.address == primary) => Ok(None),
                Ok(_) => Err(failed_over()),
                Err(error) => Ok(Some(format!("cannot get the primary from the Sentinel ({error})"))),
            };
        }
        let shards: Vec<&ShardNodes> = self.all.iter().filter_map(|source| source.shard.as_ref()).collect();
        map_parallel(shards, MAX_PARALLEL, |shard, _| check_shard(shard, self.access))?;
        Ok(None)
    }
}

fn failed_over() -> Error {
    Error::Interrupted("the source has failed over".to_owned())
}

/// Checks that a source shard has not failed over and is not migrating slots. A migrating key is
/// deleted in one stream and written in another, and the streams are not ordered relative to each
/// other.
fn check_shard(shard: &ShardNodes, access: &Access) -> Result<()> {
    let connect_if_serving = |address: &String| {
        let mut node = Connection::open_with_timeout(address, access, QUERY_TIMEOUT).ok()?;
        let is_serving = node.info(&["persistence"]).is_ok_and(|info| !info.is_loading());
        is_serving.then_some(node)
    };
    if let Some(mut primary) = connect_if_serving(&shard.primary) {
        return match own_line(&mut primary, shard) {
            Ok(line) if line.open_slots.is_empty() => Ok(()),
            Ok(_) => Err(primary.failure(Error::Interrupted("the source is migrating slots".to_owned()))),
            // The primary has since become unresponsive, which is reported elsewhere.
            Err(_) if connect_if_serving(&shard.primary).is_none() => Ok(()),
            Err(error) => Err(error),
        };
    }
    // The primary is unavailable, so ask the first replica that replies who owns the shard's slots now.
    let reported_owners = shard
        .replicas
        .iter()
        .find_map(|replica| shards_listed_by(&mut connect_if_serving(replica)?, &shard.slots).ok());
    if reported_owners.is_some_and(|owners| owners.iter().any(|owner| owner.id != shard.id)) {
        return Err(failed_over());
    }
    Ok(())
}

/// Returns the first of these `PSYNC` aliases that the server knows. Probes without arguments, which
/// has no side effects.
fn psync_command_name(server: &mut Connection, names: &[String]) -> Result<String> {
    for name in names {
        server.send(&[name])?;
        if matches!(server.receive()?, Value::Error(words) if words.contains("wrong number of arguments")) {
            return Ok(name.clone());
        }
    }
    Ok(PSYNC.to_owned())
}
