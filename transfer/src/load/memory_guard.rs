//! Keeps the targets of a journal replay within their memory limit.
//!
//! A replay repeats the source's allocations, and so rebuilds any fragmentation that the source had shed by
//! defragmenting or being replaced. The operator cannot help, because a closed shard must neither lose keys nor
//! change its primary. The replay therefore pauses until the nodes are compact again.

use std::collections::{BTreeMap, VecDeque};
use std::thread::sleep;
use std::time::{Duration, Instant};

use valkey_cluster_core::model::memory_pressure::PressureLevels;
use valkey_cluster_core::model::memory_pressure::defrag::defrag_time_ms;
use valkey_cluster_core::model::resident::Resident;

use super::compaction::rewrite_keys;
use super::targets::{Target, Targets};
use super::writer::Writer;
use crate::error::{Error, Result};
use crate::node::Connection;

/// How long a write may take to show in a node's resident memory, which it samples every 100 ms.
const SAMPLE_AGE: Duration = Duration::from_millis(150);
/// The most resident memory that one byte of commands is assumed to add. Tiny keys need the most.
const GROWTH_PER_BYTE: u64 = 3;
/// Checks are at least the memory limit divided by this many bytes of commands apart.
const SHORTEST_INTERVAL_DIVISOR: u64 = 256;

/// Watches the resident memory of a replay's primaries and their replicas.
pub(crate) struct MemoryGuard {
    /// `None` if the nodes have no memory limit.
    levels: Option<PressureLevels>,
    /// The state of each target that has been written to, by its index in [`Targets::all`].
    watches: BTreeMap<usize, Watch>,
}

/// The state of one target. Sizes are in bytes.
#[derive(Default)]
struct Watch {
    /// The total sent at the last check.
    checked_at_bytes: u64,
    /// How much may be sent before the next check.
    allowance: u64,
    /// What was sent before each of the latest checks, which the nodes may not have reported yet.
    unreported: VecDeque<(Instant, u64)>,
    /// The resident memory that the last compaction left.
    compacted_to: u64,
}

/// The state of a shard's fullest node.
struct Reading {
    resident: Resident,
    is_defragmenting: bool,
}

impl MemoryGuard {
    pub(crate) fn new(targets: &Targets<'_>) -> Self {
        let levels = targets.memory.map(|memory| PressureLevels::new(memory.limit, memory.data));
        Self { levels, watches: BTreeMap::new() }
    }

    /// Checks the target that the writer last sent a command to, if that is due, and compacts it if necessary.
    ///
    /// # Errors
    /// If the target stays too close to its memory limit to continue.
    pub(crate) fn check(&mut self, writer: &mut Writer<'_>) -> Result<()> {
        let (Some(levels), Some((index, sent_bytes))) = (self.levels, writer.last_target()) else {
            return Ok(());
        };
        let watch = self.watches.entry(index).or_default();
        if sent_bytes - watch.checked_at_bytes < watch.allowance {
            return Ok(());
        }
        watch.unreported.retain(|(at, _)| at.elapsed() < SAMPLE_AGE);
        watch.unreported.push_back((Instant::now(), sent_bytes - watch.checked_at_bytes));
        writer.with_target(index, |writer, target| watch.check(writer, target, &levels))?;
        watch.checked_at_bytes = writer.last_target().map_or(sent_bytes, |(_, sent_bytes)| sent_bytes);
        Ok(())
    }
}

impl Watch {
    fn check(&mut self, writer: &mut Writer<'_>, target: &Target, levels: &PressureLevels) -> Result<()> {
        let mut nodes = Nodes::connect(target, writer.targets)?;
        let unreported: u64 = self.unreported.iter().map(|(_, bytes)| bytes * GROWTH_PER_BYTE).sum();
        let mut expected = nodes.read()?.resident.total + unreported;
        if expected >= levels.urgent {
            self.unreported.clear();
            expected = self.relieve(&mut nodes, writer, target, levels)?.total;
        }
        let headroom = levels.urgent.saturating_sub(expected);
        self.allowance = (headroom / 2 / GROWTH_PER_BYTE).max(levels.limit / SHORTEST_INTERVAL_DIVISOR);
        Ok(())
    }

    /// Frees what memory it can, with the cheapest remedy that is enough. Returns the resulting state.
    fn relieve(
        &mut self,
        nodes: &mut Nodes,
        writer: &mut Writer<'_>,
        target: &Target,
        levels: &PressureLevels,
    ) -> Result<Resident> {
        let mut reading = nodes.settle(writer)?;
        let held = reading.resident.held();
        let has_grown = held >= (self.compacted_to + 3 * levels.significant_change()).min(levels.critical);
        if held < levels.urgent || !has_grown || !levels.is_fragmented(&reading.resident) {
            return Ok(reading.resident);
        }
        let needs_more =
            |resident: &Resident| resident.held() >= levels.warn && levels.is_fragmented(resident);
        let (began, patience) = (Instant::now(), defrag_time_ms(levels.limit).unsigned_abs());
        while reading.is_defragmenting
            && needs_more(&reading.resident)
            && began.elapsed() < Duration::from_millis(patience)
        {
            reading = nodes.settle(writer)?;
        }
        if needs_more(&reading.resident) {
            tracing::info!(node = target.shard.primary, held, "compacting fragmented memory");
            rewrite_keys(target, writer, levels.limit)?;
            *nodes = Nodes::connect(target, writer.targets)?;
            reading = nodes.settle(writer)?;
        }
        self.compacted_to = reading.resident.held();
        if self.compacted_to >= levels.critical && levels.is_fragmented(&reading.resident) {
            return Err(Error::Refused(format!(
                "replaying the journal has fragmented the memory of {}, which holds {} of {} MiB even after a \
                 compaction; raise spec.resources.limits.memory",
                target.shard.primary,
                self.compacted_to >> 20,
                levels.limit >> 20
            )));
        }
        Ok(reading.resident)
    }
}

/// Connections to a target and its replicas. A replica that fails is the operator's concern, and is ignored.
struct Nodes {
    primary: Connection,
    replicas: Vec<Connection>,
}

impl Nodes {
    fn connect(target: &Target, targets: &Targets<'_>) -> Result<Self> {
        let open = |address: &String| Connection::open(address, targets.access);
        let replicas = target.shard.replicas.iter().filter_map(|address| open(address).ok()).collect();
        Ok(Self { primary: open(&target.shard.primary)?, replicas })
    }

    fn read(&mut self) -> Result<Reading> {
        let mut fullest = read_node(&mut self.primary)?;
        for reading in self.replicas.iter_mut().filter_map(|replica| read_node(replica).ok()) {
            if reading.resident.total > fullest.resident.total {
                fullest = reading;
            }
        }
        Ok(fullest)
    }

    /// Returns an exact reading: all writes are applied, free pages are purged, and the nodes have sampled the result.
    fn settle(&mut self, writer: &mut Writer<'_>) -> Result<Reading> {
        writer.keep_alive()?;
        writer.sync_with_replicas()?;
        self.primary.call(&["MEMORY", "PURGE"])?;
        self.replicas.retain_mut(|replica| replica.call(&["MEMORY", "PURGE"]).is_ok());
        sleep(SAMPLE_AGE);
        self.read()
    }
}

fn read_node(node: &mut Connection) -> Result<Reading> {
    let info = node.info(&["memory"])?;
    Ok(Reading { resident: info.resident(), is_defragmenting: info.count("active_defrag_running") > 0 })
}
