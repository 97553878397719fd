//! Replays the journal's recorded writes after the snapshots have been loaded, while the shards are
//! still closed to clients.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use valkey_cluster_core::model::transfer::TransferPhase;
use valkey_cluster_core::model::transfer::journal::{Chunk, Piece, SlotRoute};
use valkey_cluster_core::protocol::replication_stream::split_command;

use crate::archive::{Journal, JournalScan, NeededStreams};
use crate::error::{Error, Result};
use crate::load::{MemoryGuard, Routed, Router, Targets, Writer};
use crate::progress::Progress;

/// Replays one *leg* (a [`SlotRoute`]): the writes to one set of slots. The leg's `route` lists the ranges of
/// replication streams that contain these writes, one for each successive primary.
pub(super) struct LegReplayer<'a> {
    leg: &'a SlotRoute,
    router: Router<'a>,
    /// The stream offset of the next byte to replay.
    next_offset: u64,
    /// A partial command that continues in the next chunk.
    partial_command: Vec<u8>,
    /// The names of the keyless commands that were skipped.
    keyless: BTreeSet<String>,
}

/// Where the replayed commands go.
struct Output<'a> {
    targets: &'a Targets<'a>,
    writer: Writer<'a>,
    memory: MemoryGuard,
}

/// Replays all legs in a single pass over the journal. Returns the names of commands that were skipped
/// because they have no key.
pub(super) fn replay(
    (journal, scan): (&Journal<'_>, &JournalScan),
    mut replayers: Vec<LegReplayer<'_>>,
    targets: &Targets<'_>,
    progress: &Progress,
) -> Result<BTreeSet<String>> {
    if replayers.iter().all(LegReplayer::has_ended) {
        return Ok(BTreeSet::new());
    }
    progress.begin(TransferPhase::Replaying, scan.segments());
    let mut output =
        Output { targets, writer: Writer::new(targets, 1, true), memory: MemoryGuard::new(targets) };
    let needed = NeededStreams::of(replayers.iter().map(|replayer| replayer.leg));
    journal.read_data((&scan.segment_ranges, &scan.merges), &needed, &mut |chunks, segments| {
        for (chunk, bytes) in chunks {
            replayers.iter_mut().try_for_each(|replayer| replayer.replay_chunk(chunk, bytes, &mut output))?;
        }
        output.writer.keep_alive()?;
        // In this phase, the progress counts segments rather than keys.
        progress.add_keys(segments);
        Ok(if replayers.iter().all(LegReplayer::has_ended) {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        })
    })?;
    if let Some(replayer) = replayers.iter().find(|replayer| !replayer.has_ended()) {
        return Err(Error::Damaged(format!("the journal is missing writes to slots {}", replayer.leg.slots)));
    }
    output.writer.finish()?;
    Ok(replayers.into_iter().flat_map(|replayer| replayer.keyless).collect())
}

impl<'a> LegReplayer<'a> {
    pub(super) fn new(leg: &'a SlotRoute, router: Router<'a>) -> Self {
        Self {
            leg,
            router,
            next_offset: leg.route.start(),
            partial_command: Vec::new(),
            keyless: BTreeSet::new(),
        }
    }

    fn has_ended(&self) -> bool {
        self.next_offset == self.leg.route.end() && self.partial_command.is_empty()
    }

    /// Replays the part of a chunk that comes next on this leg's route.
    fn replay_chunk(&mut self, chunk: &Chunk, bytes: &[u8], output: &mut Output<'_>) -> Result<()> {
        let is_next =
            |piece: &&Piece| piece.id == chunk.id && (piece.from..piece.until).contains(&self.next_offset);
        let Some(piece) = self.leg.route.pieces.iter().find(is_next) else { return Ok(()) };
        if !(chunk.from..chunk.end()).contains(&self.next_offset) {
            return Ok(());
        }
        let until = piece.until.min(chunk.end());
        let index = |offset: u64| usize::try_from(offset - chunk.from).unwrap_or(usize::MAX);
        let mut rest = bytes.get(index(self.next_offset)..index(until)).unwrap_or_default();
        // Complete the partial command from the previous chunk. Append in doubling steps to avoid
        // copying the whole chunk.
        while !self.partial_command.is_empty() && !rest.is_empty() {
            let mut input = std::mem::take(&mut self.partial_command);
            let (appended, not_appended) = rest.split_at(rest.len().min(input.len().max(4096)));
            input.extend_from_slice(appended);
            let leftover = self.apply_all(&input, until - not_appended.len() as u64, output)?;
            // If all leftover bytes came from this chunk, the partial command has been replayed.
            if leftover <= appended.len() {
                rest = rest.get(appended.len() - leftover..).unwrap_or_default();
            } else {
                (self.partial_command, rest) = (input, not_appended);
            }
        }
        let leftover = self.apply_all(rest, until, output)?;
        self.partial_command.extend_from_slice(rest.get(rest.len() - leftover..).unwrap_or_default());
        self.next_offset = until;
        Ok(())
    }

    /// Replays the complete commands in `rest`, which ends at stream offset `end`. Returns the number
    /// of leftover bytes.
    fn apply_all(&mut self, mut rest: &[u8], end: u64, output: &mut Output<'_>) -> Result<usize> {
        let (mut args, mut name) = (Vec::new(), Vec::new());
        while let Some(size) =
            split_command(rest, &mut args).map_err(|error| Error::Damaged(error.to_string()))?
        {
            name.clear();
            name.extend(args.first().into_iter().flat_map(|arg| arg.iter().map(u8::to_ascii_uppercase)));
            // Skip commands before the offset `since`, except `SELECT`, which later commands depend on.
            if end - rest.len() as u64 >= self.leg.since || name == b"SELECT" {
                self.apply_command(&name, &args, output)?;
                output.memory.check(&mut output.writer)?;
            }
            rest = rest.get(size..).unwrap_or_default();
        }
        Ok(rest.len())
    }

    fn apply_command(&mut self, name: &[u8], args: &[&[u8]], output: &mut Output<'_>) -> Result<()> {
        if name == b"CLUSTER" {
            // Only `FLUSHSLOT` matters. The other subcommands coordinate migrations, whose keys are
            // added and removed by ordinary commands.
            let flushed = flushed_slot(args).filter(|slot| self.router.selection.slots.contains(*slot));
            let Some(slot) = flushed else { return Ok(()) };
            output.writer.flush()?;
            return output.targets.delete_keys(&[slot].into_iter().collect(), None);
        }
        let write = self.router.parse(name, args);
        let keys = self.router.keys_of(&write)?.ok_or_else(|| self.router.unknown_command(name))?;
        match self.router.apply(&write, &keys, &mut output.writer)? {
            Routed::Done => {}
            Routed::Keyless => drop(self.keyless.insert(name.escape_ascii().to_string())),
            Routed::AcrossSlots => {
                let why = format!("the journal has a {} with keys in several slots", name.escape_ascii());
                return Err(Error::Refused(format!("{why}; restore an earlier pointInTime")));
            }
        }
        Ok(())
    }
}

/// Returns the slot of a `CLUSTER FLUSHSLOT`.
fn flushed_slot(args: &[&[u8]]) -> Option<u16> {
    let [_, subcommand, slot, ..] = args else { return None };
    str::from_utf8(slot).ok()?.parse().ok().filter(|_| subcommand.eq_ignore_ascii_case(b"FLUSHSLOT"))
}
