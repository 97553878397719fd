//! Reads the commands of a replay from the journal. A *leg* (a [`SlotRoute`]) is the writes to one set of slots. Its
//! `route` lists the ranges of replication streams that contain them, one for each successive primary.

use std::collections::{BTreeSet, VecDeque};
use std::ops::ControlFlow;

use valkey_cluster_core::model::Slots;
use valkey_cluster_core::model::slots::SlotRange;
use valkey_cluster_core::model::transfer::journal::{Chunk, Piece, SlotRoute};
use valkey_cluster_core::protocol::replication_stream::split_command;
use valkey_cluster_core::protocol::writes::{is_one_of, parse_number};

use crate::archive::{Journal, JournalScan, NeededStreams};
use crate::error::{Error, Result};

/// A leg's turn ends after this many bytes of commands, so that the batches of all primaries fill together.
const TURN_BYTES: usize = 128 << 10;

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
        read_in_turns(&mut readers, chunks, sink)?;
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

/// Lets each leg read all `chunks` in order. The legs take turns, because a chunk can have many megabytes for one
/// primary, and the others would be idle meanwhile.
fn read_in_turns(
    readers: &mut [LegReader<'_>],
    chunks: &[(&Chunk, &[u8])],
    sink: &mut impl CommandSink,
) -> Result<()> {
    let mut waiting: VecDeque<_> = readers.iter_mut().map(|reader| (reader, chunks)).collect();
    while let Some((reader, unread)) = waiting.pop_front() {
        let [(chunk, bytes), later @ ..] = unread else { continue };
        let has_more = reader.read_chunk(chunk, bytes, sink)?;
        waiting.push_back((reader, if has_more { unread } else { later }));
    }
    Ok(())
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

    /// Reads the part of a chunk that comes next on this leg's route, for one turn. Returns whether there is more.
    fn read_chunk(&mut self, chunk: &Chunk, bytes: &[u8], sink: &mut impl CommandSink) -> Result<bool> {
        let is_next =
            |piece: &&Piece| piece.id == chunk.id && (piece.from..piece.until).contains(&self.next_offset);
        let Some(piece) = self.leg.route.pieces.iter().find(is_next) else { return Ok(false) };
        if !(chunk.from..chunk.end()).contains(&self.next_offset) {
            return Ok(false);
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
            let leftover = self.read_commands(&input, until - not_appended.len() as u64, usize::MAX, sink)?;
            // If all leftover bytes came from this chunk, the partial command has been read.
            if leftover <= appended.len() {
                rest = rest.get(appended.len() - leftover..).unwrap_or_default();
            } else {
                (self.partial_command, rest) = (input, not_appended);
            }
        }
        let leftover = self.read_commands(rest, until, TURN_BYTES, sink)?;
        if rest.len() - leftover >= TURN_BYTES {
            self.next_offset = until - leftover as u64;
            return Ok(leftover > 0);
        }
        self.partial_command.extend_from_slice(rest.get(rest.len() - leftover..).unwrap_or_default());
        self.next_offset = until;
        Ok(false)
    }

    /// Passes on the complete commands in `bytes`, which ends at stream offset `end`, until they total at least
    /// `enough_bytes`. Returns the number of leftover bytes.
    fn read_commands(
        &mut self,
        bytes: &[u8],
        end: u64,
        enough_bytes: usize,
        sink: &mut impl CommandSink,
    ) -> Result<usize> {
        let (mut rest, mut args, mut name) = (bytes, Vec::new(), Vec::new());
        while bytes.len() - rest.len() < enough_bytes
            && let Some(size) =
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

#[cfg(test)]
mod tests {
    use valkey_cluster_core::model::transfer::journal::Route;
    use valkey_cluster_core::protocol::resp::write_command;

    use super::*;

    /// The leg and the key of each command.
    impl CommandSink for Vec<(usize, u64)> {
        fn take(&mut self, command: &Command<'_>) -> Result<()> {
            self.push((command.leg, parse_number(command.args[1]).unwrap()));
            Ok(())
        }

        fn end_segments(&mut self, _: u64) -> Result<()> {
            Ok(())
        }
    }

    /// Reads two legs that each write values of these sizes to the keys 0, 1 and so on, in chunks of `chunk_size` bytes.
    fn read(value_sizes: &[usize], chunk_size: usize) -> Vec<(usize, u64)> {
        let mut stream = Vec::new();
        for (key, size) in value_sizes.iter().enumerate() {
            write_command(&mut stream, &["SET", &key.to_string(), &"v".repeat(*size)]).unwrap();
        }
        let legs = ["a", "b"].map(|id| {
            let pieces = vec![Piece { id: id.to_owned(), from: 0, until: stream.len() as u64 }];
            SlotRoute { route: Route { shard: None, empty: None, pieces }, slots: Slots::all(), since: 0 }
        });
        let mut chunks = Vec::new();
        for (index, bytes) in stream.chunks(chunk_size).enumerate() {
            let (from, length) = ((index * chunk_size) as u64, bytes.len() as u64);
            chunks.extend(["a", "b"].map(|id| (Chunk { id: id.to_owned(), from, length }, bytes)));
        }
        let chunks: Vec<_> = chunks.iter().map(|(chunk, bytes)| (chunk, *bytes)).collect();
        let mut readers: Vec<_> = legs.iter().enumerate().map(LegReader::new).collect();
        let mut commands = Vec::new();
        read_in_turns(&mut readers, &chunks, &mut commands).unwrap();
        assert!(readers.iter().all(LegReader::has_ended));
        commands
    }

    #[test]
    fn legs_take_turns_within_large_chunks() {
        let commands = read(&[TURN_BYTES / 2; 6], usize::MAX);
        let legs: Vec<usize> = commands.iter().map(|(leg, _)| *leg).collect();
        assert_eq!(legs, [0, 0, 0, 0, 1, 1, 0, 0, 1, 1, 1, 1]);
    }

    #[test]
    fn each_leg_keeps_its_order_wherever_chunks_and_turns_end() {
        let sizes = [1, 4000, TURN_BYTES - 30, 0, 3 * TURN_BYTES, 100, TURN_BYTES / 2].repeat(3);
        for chunk_size in [1000, TURN_BYTES - 1, TURN_BYTES, TURN_BYTES + 4031, 5 * TURN_BYTES, usize::MAX] {
            let commands = read(&sizes, chunk_size);
            for leg in 0..2 {
                let keys = commands.iter().filter(|(other, _)| *other == leg).map(|(_, key)| *key);
                assert!(keys.eq(0..sizes.len() as u64), "chunks of {chunk_size} bytes");
            }
        }
    }
}
