//! Reads the commands of a replay from the journal. A *leg* (a [`SlotRoute`]) is the writes to one set of slots. Its
//! `route` lists the ranges of replication streams that contain them, one for each successive primary.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use valkey_cluster_core::model::Slots;
use valkey_cluster_core::model::slots::SlotRange;
use valkey_cluster_core::model::transfer::journal::{Chunk, Piece, SlotRoute};
use valkey_cluster_core::protocol::replication_stream::split_command;
use valkey_cluster_core::protocol::writes::{is_one_of, parse_number};

use crate::archive::{Journal, JournalScan, NeededStreams};
use crate::error::{Error, Result};

/// A command of a leg.
pub(super) struct Command<'a> {
    /// The leg's index.
    pub(super) leg: usize,
    /// The name in upper case.
    pub(super) name: &'a [u8],
    /// All words, including the name.
    pub(super) args: &'a [&'a [u8]],
    /// If set, the command only applies to keys in these slots.
    pub(super) only_slots: Option<&'a Slots>,
}

/// Receives the commands of all legs. Each leg's are in order.
pub(super) trait CommandSink {
    fn take(&mut self, command: &Command<'_>) -> Result<()>;

    /// Is called after the commands of this many segments.
    fn end_segments(&mut self, count: u64) -> Result<()>;
}

/// Reads all legs in a single pass over the journal. Returns the slots that lack keys, because the journal has only the
/// end of an atomic slot import.
///
/// # Errors
/// `Damaged` if the journal does not have all of a leg's bytes, or any error from `sink`.
pub(super) fn read_legs<'a>(
    (journal, scan): (&Journal<'_>, &JournalScan),
    legs: impl IntoIterator<Item = &'a SlotRoute>,
    sink: &mut impl CommandSink,
) -> Result<Slots> {
    let mut readers: Vec<LegReader<'_>> = legs.into_iter().enumerate().map(LegReader::new).collect();
    if readers.iter().all(LegReader::has_ended) {
        return Ok(Slots::none());
    }
    let needed = NeededStreams::of(readers.iter().map(|reader| reader.leg));
    journal.read_data((&scan.segment_ranges, &scan.merges), &needed, &mut |chunks, segments| {
        for (chunk, bytes) in chunks {
            readers.iter_mut().try_for_each(|reader| reader.read_chunk(chunk, bytes, sink))?;
        }
        sink.end_segments(segments)?;
        Ok(if readers.iter().all(LegReader::has_ended) {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        })
    })?;
    if let Some(reader) = readers.iter().find(|reader| !reader.has_ended()) {
        return Err(Error::Damaged(format!("the journal is missing writes to slots {}", reader.leg.slots)));
    }
    let incomplete = readers.iter().filter(|reader| reader.imports.has_missed_start);
    Ok(incomplete.fold(Slots::none(), |slots, reader| slots.or(&reader.leg.slots)))
}

/// Explains the slots that [`read_legs`] returns.
pub(super) const MISSED_IMPORT: &str =
    "the journal lacks the start of a scale-out, so some of its keys may be missing";

struct LegReader<'a> {
    index: usize,
    leg: &'a SlotRoute,
    /// The stream offset of the next byte to read.
    next_offset: u64,
    /// A partial command that continues in the next chunk.
    partial_command: Vec<u8>,
    imports: Imports,
}

/// The atomic slot imports on a route that starts without a snapshot.
#[derive(Default)]
struct Imports {
    /// The names of the imports that have begun.
    names: BTreeSet<Vec<u8>>,
    /// Their slots, all of whose keys are in the stream from then on.
    slots: Slots,
    /// Whether an import succeeded that had begun before the route.
    has_missed_start: bool,
}

impl Imports {
    /// Follows `CLUSTER SYNCSLOTS ESTABLISH … NAME name SLOTSRANGE first last …` and
    /// `CLUSTER SYNCSLOTS FINISH STATE success NAME name` (Valkey 9.1.2).
    fn follow(&mut self, args: &[&[u8]], is_after_empty_point: bool) {
        let [_, _, action, options @ ..] = args else { return };
        let after =
            |option| options.iter().copied().skip_while(move |arg| !is_one_of(arg, &[option])).skip(1);
        let Some(name) = after("NAME").next() else { return };
        if is_one_of(action, &["ESTABLISH"]) {
            let bounds: Vec<u16> =
                after("SLOTSRANGE").map_while(|arg| parse_number(arg)?.try_into().ok()).collect();
            let ranges = bounds.as_chunks::<2>().0.iter().map(|&[first, last]| SlotRange { first, last });
            self.slots = self.slots.or(&Slots::from_ranges(ranges));
            self.names.insert(name.to_vec());
        } else if is_after_empty_point
            && after("STATE").next().is_some_and(|state| is_one_of(state, &["success"]))
        {
            self.has_missed_start |= !self.names.contains(name);
        }
    }
}

impl<'a> LegReader<'a> {
    fn new((index, leg): (usize, &'a SlotRoute)) -> Self {
        Self {
            index,
            leg,
            next_offset: leg.route.start(),
            partial_command: Vec::new(),
            imports: Imports::default(),
        }
    }

    fn has_ended(&self) -> bool {
        self.next_offset == self.leg.route.end() && self.partial_command.is_empty()
    }

    /// Reads the part of a chunk that comes next on this leg's route.
    fn read_chunk(&mut self, chunk: &Chunk, bytes: &[u8], sink: &mut impl CommandSink) -> Result<()> {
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
            let leftover = self.read_commands(&input, until - not_appended.len() as u64, sink)?;
            // If all leftover bytes came from this chunk, the partial command has been read.
            if leftover <= appended.len() {
                rest = rest.get(appended.len() - leftover..).unwrap_or_default();
            } else {
                (self.partial_command, rest) = (input, not_appended);
            }
        }
        let leftover = self.read_commands(rest, until, sink)?;
        self.partial_command.extend_from_slice(rest.get(rest.len() - leftover..).unwrap_or_default());
        self.next_offset = until;
        Ok(())
    }

    /// Passes on the complete commands in `rest`, which ends at stream offset `end`. Returns the number
    /// of leftover bytes.
    fn read_commands(&mut self, mut rest: &[u8], end: u64, sink: &mut impl CommandSink) -> Result<usize> {
        let (mut args, mut name) = (Vec::new(), Vec::new());
        while let Some(size) =
            split_command(rest, &mut args).map_err(|error| Error::Damaged(error.to_string()))?
        {
            name.clear();
            name.extend(args.first().into_iter().flat_map(|arg| arg.iter().map(u8::to_ascii_uppercase)));
            let offset = end - rest.len() as u64;
            let is_after_empty_point = self.leg.route.empty.is_none_or(|empty| offset >= empty.offset);
            if name == b"CLUSTER" && self.leg.route.empty.is_some() {
                self.imports.follow(&args, is_after_empty_point);
            }
            // Skip commands before the offset `since`, except `SELECT`, which later commands depend on.
            if offset >= self.leg.since || name == b"SELECT" {
                let only_slots = (!is_after_empty_point).then_some(&self.imports.slots);
                sink.take(&Command { leg: self.index, name: &name, args: &args, only_slots })?;
            }
            rest = rest.get(size..).unwrap_or_default();
        }
        Ok(rest.len())
    }
}
