//! The primaries that an import reads: one server, or those of a cluster.

use valkey_cluster_core::model::Slots;
use valkey_cluster_core::model::transfer::Task;
use valkey_cluster_core::plan::algorithms::restore_layout::SourceData;
use valkey_cluster_core::protocol::Info;

use crate::error::{Error, Result};
use crate::load::{Needs, SourceModules, Targets};
use crate::node::{Access, Connection, ShardNodes, own_line, shards_listed_by};
use crate::parallel::map_parallel;

/// Servers that are asked at the same time.
const PARALLEL: usize = 16;

pub(super) struct Sources<'a> {
    pub(super) access: &'a Access,
    pub(super) all: Vec<Source>,
    pub(super) modules: SourceModules,
}

pub(super) struct Source {
    pub(super) address: String,
    /// The slots whose keys it has; all for a standalone server.
    pub(super) slots: Slots,
    /// Its shard, if it is part of a cluster.
    shard: Option<ShardNodes>,
    /// What it has said about itself at the start.
    pub(super) info: Info,
}

impl<'a> Sources<'a> {
    pub(super) fn find(address: &str, access: &'a Access) -> Result<Self> {
        let mut seed = Connection::open(address, access)?;
        let shards = if seed.info(&["cluster"])?.flag("cluster_enabled") {
            shards_listed_by(&mut seed, &Slots::all())?.into_iter().map(Some).collect()
        } else {
            vec![None]
        };
        let modules = SourceModules::named(seed.modules()?);
        let all = map_parallel(shards, PARALLEL, |shard, _| {
            let (address, slots) =
                shard.as_ref().map_or((address, Slots::all()), |s| (&s.primary, s.slots.clone()));
            let info = Connection::open(address, access)?.info(&["server", "memory", "keyspace"])?;
            Ok(Source { address: address.to_owned(), slots, shard, info })
        })?;
        let this = Self { access, all, modules };
        this.check_unchanged().map(|()| this)
    }

    pub(super) fn keys(&self) -> u64 {
        self.all.iter().filter_map(|source| source.info.keys().ok()).fold(0, u64::saturating_add)
    }

    /// Refuses data that the targets cannot take, as far as `INFO` shows it.
    pub(super) fn check_fit(&self, task: &Task, targets: &Targets<'_>) -> Result<()> {
        let infos = || self.all.iter().map(|source| &source.info);
        let by_slot = self.all.iter().flat_map(|source| {
            let average = source.info.count("used_memory_dataset") / u64::from(source.slots.len().max(1));
            source.slots.iter().map(move |slot| (slot, average))
        });
        let shards = self.all.iter().map(|source| source.slots.clone()).collect();
        let needs = Needs {
            version: infos().filter_map(|info| info.get("valkey_version")?.parse().ok()).max(),
            databases: infos()
                .flat_map(Info::used_databases)
                .map(|number| u64::from(number) + 1)
                .max()
                .unwrap_or(0),
            data: SourceData { bytes: by_slot.collect(), shards, largest_value: 0 },
        };
        targets.check(task, &needs)
    }

    /// Returns an error unless all reply, and have the slots that they had.
    pub(super) fn check_unchanged(&self) -> Result<()> {
        map_parallel(&self.all, PARALLEL, |source, _| {
            source.offset(&mut Connection::open(&source.address, self.access)?)
        })
        .map(drop)
    }

    /// Returns how many bytes of writes each has had; `None` if one does not reply.
    ///
    /// # Errors
    /// If one has other slots or another role than at the start.
    pub(super) fn offsets(&self) -> Result<Option<Vec<u64>>> {
        let all = map_parallel(&self.all, PARALLEL, |source, _| {
            let Ok(mut server) = Connection::open(&source.address, self.access) else { return Ok(None) };
            match source.offset(&mut server) {
                Err(_) if server.info(&["cluster"]).is_err() => Ok(None),
                offset => offset.map(Some),
            }
        })?;
        Ok(all.into_iter().collect())
    }
}

impl Source {
    /// Returns its replication offset. A moving slot is deleted in one stream and written in
    /// another, in no order, so that the import has to begin again.
    fn offset(&self, server: &mut Connection) -> Result<u64> {
        if let Some(shard) = &self.shard
            && !own_line(server, shard)?.open_slots.is_empty()
        {
            return Err(server.failure(Error::Interrupted("the source moves slots".to_owned())));
        }
        let info = server.info(&["replication"])?;
        // A replica cannot tell whether it has the last writes.
        if info.get("role") != Some("master") {
            let why = "the source is a replica; set spec.restore.server.address to its primary";
            return Err(server.failure(Error::Refused(why.to_owned())));
        }
        Ok(info.number("master_repl_offset")?)
    }
}
