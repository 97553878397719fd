//! Reads ranges of journal segments in order, from their [merges](super::merged) where those are intact, and
//! otherwise from the originals. Files are downloaded ahead of their use, within a memory budget.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, RangeInclusive};

use valkey_cluster_core::model::transfer::journal::{Chunk, Header, SegmentId, SlotRoute};
use valkey_cluster_core::protocol::segment::Segment;

use super::journal::{Journal, SegmentRange, segment_name};
use super::merged::{Index, MergeId, Section};
use crate::buffers::SpareBuffers;
use crate::error::{Error, Result};
use crate::parallel::map_ahead;

/// The memory reserved for a file whose size is not known yet, in bytes. No segment has more stream data.
const UNKNOWN_FILE_BYTES: u64 = 64 << 20;
/// The memory reserved for a decoded index, in bytes.
const INDEX_BYTES: u64 = 8 << 20;
/// The memory that is left for decompressing and replaying segments, in bytes.
const RESERVED_BYTES: u64 = 256 << 20;
/// The most concurrent reads of one kind.
const MAX_READS: u64 = 32;

/// Why stream data is read.
#[derive(Clone, Copy)]
enum Purpose {
    /// To find damage. The data of original segments is discarded as it is decompressed.
    Verify,
    Replay,
}

impl Purpose {
    /// Returns how many segments are decompressed at a time. Verifying one holds only its file, and so needs at most
    /// half the memory.
    fn decoders(self) -> usize {
        match self {
            Self::Verify => 4,
            Self::Replay => 2,
        }
    }
}

/// Consecutive segments that are found in one place.
enum Source {
    Original(SegmentId),
    /// The part of a merge with these sequence numbers.
    Merged(MergeId, RangeInclusive<u64>),
}

/// The parts of the replication streams that a replay uses: the lowest and highest offset by replication ID.
pub(crate) struct NeededStreams(BTreeMap<String, (u64, u64)>);

impl NeededStreams {
    pub(crate) fn of<'a>(legs: impl Iterator<Item = &'a SlotRoute>) -> Self {
        let mut streams = BTreeMap::new();
        for piece in legs.flat_map(|leg| &leg.route.pieces).filter(|piece| piece.from < piece.until) {
            let (from, until) = streams.entry(piece.id.clone()).or_insert((piece.from, piece.until));
            (*from, *until) = (piece.from.min(*from), piece.until.max(*until));
        }
        Self(streams)
    }

    fn includes(&self, chunk: &Chunk) -> bool {
        self.0.get(&chunk.id).is_some_and(|(from, until)| chunk.from < *until && chunk.end() > *from)
    }
}

/// A segment that is missing or damaged, and has no intact copy.
pub(crate) struct Damage {
    pub(crate) segment: SegmentId,
    pub(crate) why: String,
}

/// One step in reading the stream data.
enum Read {
    /// An original segment, with the size of its stream data in bytes if that is known.
    Original(SegmentId, Option<u64>),
    Copies(Copies),
    /// A segment without needed data.
    Skip,
}

/// The needed part of a merge's data file.
struct Copies {
    merge: MergeId,
    /// The segments that are read.
    range: RangeInclusive<u64>,
    sections: Vec<Section>,
    /// The size of the whole file, in bytes.
    file_len: u64,
    /// All chunks in those sections, each with its segment's sequence number, in their original order.
    chunks: Vec<(u64, Chunk)>,
}

/// The result of a [`Read`], where `T` is an original segment as a file or decoded.
enum Fetched<T> {
    Original(SegmentId, Result<T>),
    /// With the stream data of each section.
    Copies(Copies, Result<Vec<Vec<u8>>>),
    Skip,
}

/// The buffers of original segments that have been read.
struct Spares {
    files: SpareBuffers,
    /// For the decompressed contents.
    contents: SpareBuffers,
}

/// Receives the chunks of some consecutive segments, and the number of those segments.
type OnData<'a> = dyn FnMut(&[(&Chunk, &[u8])], u64) -> Result<ControlFlow<()>> + 'a;
/// Receives a header, and whether the state of the shards in it may differ from the previous one's.
type OnHeader<'a> = dyn FnMut(&Header, bool) -> Result<ControlFlow<()>> + 'a;

/// The merges that may cover some segments, in order.
#[derive(Default)]
pub(crate) struct Merges(Vec<MergeId>);

impl Merges {
    /// Splits the ranges by where their segments are found.
    fn sources<'a>(&'a self, ranges: &'a [SegmentRange]) -> impl Iterator<Item = Source> + 'a {
        ranges.iter().flat_map(move |(run, range)| {
            let mut rest = range.clone();
            std::iter::from_fn(move || {
                let id = SegmentId { run: run.clone(), sequence: rest.next()? };
                let candidate = self.0.get(self.0.partition_point(|merge| merge.first <= id).wrapping_sub(1));
                let Some(merge) =
                    candidate.filter(|merge| merge.first.run == *run && merge.last >= id.sequence)
                else {
                    return Some(Source::Original(id));
                };
                let last = merge.last.min(*range.end());
                rest = last.saturating_add(1)..=*range.end();
                Some(Source::Merged(merge.clone(), id.sequence..=last))
            })
        })
    }
}

/// The result of reading the headers of a [`Source`].
enum Headers {
    Original(Result<Box<Header>>),
    Merged(MergeId, RangeInclusive<u64>, Result<Index>),
}

impl Journal<'_> {
    /// Lists the merges in the runs of these ranges.
    pub(super) fn merges_in(&self, ranges: &[SegmentRange]) -> Result<Merges> {
        let by_run = ranges.iter().map(|(run, _)| self.merges(run)).collect::<Result<Vec<_>>>()?;
        Ok(Merges(by_run.concat()))
    }

    /// Passes each segment's header to `on_header` until it returns `Break`. An original segment is verified whole,
    /// but the data of a merged one is left to [`Self::verify_merged`].
    ///
    /// # Errors
    /// `Damaged` at the first segment whose header is lost.
    pub(super) fn read_headers(
        &self,
        (ranges, merges): (&[SegmentRange], &Merges),
        on_header: &mut OnHeader<'_>,
    ) -> Result<ControlFlow<()>> {
        let read = |source| match source {
            Source::Original(id) => Headers::Original(self.read_header(&id).map(Box::new)),
            Source::Merged(merge, range) => Headers::Merged(merge.clone(), range, self.read_index(&merge)),
        };
        let size =
            |source: &Source| if let Source::Original(_) = source { UNKNOWN_FILE_BYTES } else { INDEX_BYTES };
        std::thread::scope(|scope| {
            for found in map_ahead(scope, merges.sources(ranges), budget(self.read_ahead_bytes(), size), read)
            {
                let flow = match found {
                    Headers::Original(header) => on_header(&*header?, true)?,
                    Headers::Merged(merge, range, Ok(index)) => {
                        pass_headers(merge, &range, index, on_header)?
                    }
                    Headers::Merged(merge, range, Err(error)) => self.read_headers(
                        (&originals_after(error, merge, range)?, &Merges::default()),
                        on_header,
                    )?,
                };
                if flow.is_break() {
                    return Ok(flow);
                }
            }
            Ok(ControlFlow::Continue(()))
        })
    }

    /// Verifies the needed data of the merged segments. Returns the first damage.
    pub(super) fn verify_merged(
        &self,
        (ranges, merges): (&[SegmentRange], &Merges),
        needed: &NeededStreams,
    ) -> Result<Option<Damage>> {
        let sources = merges.sources(ranges).filter(|source| matches!(source, Source::Merged(..)));
        let flow =
            self.read_sources(sources, (needed, Purpose::Verify), &mut |_, _| Ok(ControlFlow::Continue(())))?;
        Ok(flow.break_value().flatten())
    }

    /// Passes the needed chunks, and perhaps others, to `on_data` in order until it returns `Break`.
    ///
    /// # Errors
    /// `Damaged` at the first segment whose needed data is lost.
    pub(crate) fn read_data(
        &self,
        (ranges, merges): (&[SegmentRange], &Merges),
        needed: &NeededStreams,
        on_data: &mut OnData<'_>,
    ) -> Result<()> {
        match self.read_sources(merges.sources(ranges), (needed, Purpose::Replay), on_data)? {
            ControlFlow::Break(Some(damage)) => Err(Error::Damaged(damage.why)),
            _ => Ok(()),
        }
    }

    /// Reads the needed data in three overlapping stages: indexes, downloads and decompression. Breaks if `on_data`
    /// does, or with the first damage.
    fn read_sources(
        &self,
        sources: impl Iterator<Item = Source>,
        (needed, purpose): (&NeededStreams, Purpose),
        on_data: &mut OnData<'_>,
    ) -> Result<ControlFlow<Option<Damage>>> {
        let (bytes, decoders) = (self.read_ahead_bytes(), purpose.decoders());
        let spares = Spares { files: SpareBuffers::new(decoders), contents: SpareBuffers::new(decoders) };
        std::thread::scope(|scope| {
            let plans = map_ahead(scope, sources, budget(bytes / 4, |_| INDEX_BYTES), |source| {
                self.plan(source, needed)
            });
            let files = map_ahead(scope, plans.flatten(), budget(bytes, Read::size), |read| {
                self.fetch(read, &spares)
            });
            let decode = |file| self.decode_fetched(file, purpose, &spares);
            for fetched in map_ahead(scope, files, (decoders as u64, |_: &_| 1), decode) {
                let flow = match fetched {
                    Fetched::Original(segment, Err(Error::Damaged(why))) => {
                        ControlFlow::Break(Some(Damage { segment, why }))
                    }
                    Fetched::Original(_, segment) => {
                        let segment = segment?;
                        let flow = on_data(&segment.chunks().collect::<Vec<_>>(), 1)?;
                        spares.contents.keep(segment.into_buffer());
                        flow.map_break(|()| None)
                    }
                    Fetched::Copies(copies, Ok(streams)) => {
                        copies.pass(&streams, on_data)?.map_break(|()| None)
                    }
                    Fetched::Copies(copies, Err(error)) => {
                        let originals = originals_after(error, copies.merge, copies.range)?;
                        let sources: Vec<Source> = Merges::default().sources(&originals).collect();
                        self.read_sources(sources.into_iter(), (needed, purpose), on_data)?
                    }
                    Fetched::Skip => on_data(&[], 1)?.map_break(|()| None),
                };
                if flow.is_break() {
                    return Ok(flow);
                }
            }
            Ok(ControlFlow::Continue(()))
        })
    }

    /// Returns the memory for files that are read ahead, in bytes. Only a bucket needs many concurrent reads, each of
    /// which costs the page faults of a new buffer.
    fn read_ahead_bytes(&self) -> u64 {
        let limit = self.archive.memory_limit;
        let spare = if self.archive.storage.is_volume() { 0 } else { limit.saturating_sub(RESERVED_BYTES) };
        (spare / 3 * 2).max(limit / 8)
    }

    /// Returns the reads for a source's needed data.
    fn plan(&self, source: Source, needed: &NeededStreams) -> Vec<Read> {
        let (merge, range) = match source {
            Source::Original(id) => return vec![Read::Original(id, None)],
            Source::Merged(merge, range) => (merge, range),
        };
        let id = |sequence| SegmentId { run: merge.first.run.clone(), sequence };
        let Ok(Index { contents, entries }) = self.read_index(&merge) else {
            return range.map(|sequence| Read::Original(id(sequence), None)).collect();
        };
        let (copied, large) = entries.split_at(contents.copied.min(entries.len()));
        let mut reads = Vec::new();
        if let Some(last) = copied.last().filter(|last| last.sequence >= *range.start()) {
            let chunks =
                copied.iter().flat_map(|entry| entry.chunks.iter().map(|chunk| (entry.sequence, chunk)));
            let chunks = chunks.filter(|(_, chunk)| needed.0.contains_key(&chunk.id));
            let file_len = contents.sections.last().map_or(0, |section| section.range.end);
            let sections = contents.sections.into_iter().filter(|section| needed.0.contains_key(&section.id));
            reads.push(Read::Copies(Copies {
                merge: merge.clone(),
                range: *range.start()..=last.sequence.min(*range.end()),
                sections: sections.collect(),
                file_len,
                chunks: chunks.map(|(sequence, chunk)| (sequence, chunk.clone())).collect(),
            }));
        }
        for entry in large.iter().filter(|entry| range.contains(&entry.sequence)) {
            let size = Chunk::total_len(&entry.chunks);
            let is_needed = entry.chunks.iter().any(|chunk| needed.includes(chunk));
            reads.push(if is_needed { Read::Original(id(entry.sequence), Some(size)) } else { Read::Skip });
        }
        reads
    }

    fn fetch(&self, read: Read, spares: &Spares) -> Fetched<Vec<u8>> {
        match read {
            Read::Original(id, _) => {
                let file = self.download_into(&segment_name(&id), spares.files.take());
                Fetched::Original(id, file)
            }
            Read::Copies(copies) => {
                let streams = self.read_sections(&copies.merge, &copies.sections, copies.file_len);
                Fetched::Copies(copies, streams)
            }
            Read::Skip => Fetched::Skip,
        }
    }

    fn decode_fetched(
        &self,
        fetched: Fetched<Vec<u8>>,
        purpose: Purpose,
        spares: &Spares,
    ) -> Fetched<Segment> {
        match fetched {
            Fetched::Original(id, Ok(mut file)) => {
                let decoded = match purpose {
                    Purpose::Verify => self.decode_header(&id, &mut file).map(|_| None),
                    Purpose::Replay => self.decode(&id, &mut file, spares.contents.take()).map(Some),
                };
                spares.files.keep(file);
                decoded.transpose().map_or(Fetched::Skip, |segment| Fetched::Original(id, segment))
            }
            Fetched::Original(id, Err(error)) => Fetched::Original(id, Err(error)),
            Fetched::Copies(copies, streams) => Fetched::Copies(copies, streams),
            Fetched::Skip => Fetched::Skip,
        }
    }
}

impl Read {
    /// Returns the most memory that the result needs until it is used, in bytes.
    fn size(&self) -> u64 {
        match self {
            Self::Original(_, size) => size.unwrap_or(UNKNOWN_FILE_BYTES),
            Self::Copies(copies) => copies
                .chunks
                .iter()
                .map(|(_, chunk)| chunk.length.saturating_mul(2))
                .fold(0, u64::saturating_add),
            Self::Skip => 0,
        }
    }
}

impl Copies {
    /// Cuts the sections' `streams` into the original chunks, and passes on those within the range.
    fn pass(&self, streams: &[Vec<u8>], on_data: &mut OnData<'_>) -> Result<ControlFlow<()>> {
        let ids = self.sections.iter().map(|section| section.id.as_str());
        let mut rests: BTreeMap<&str, &[u8]> = ids.zip(streams.iter().map(Vec::as_slice)).collect();
        let mut chunks = Vec::new();
        for (sequence, chunk) in &self.chunks {
            let bytes = rests.get_mut(chunk.id.as_str()).and_then(|rest| chunk.cut_from(rest));
            let bytes = bytes
                .ok_or_else(|| Error::Damaged(format!("the copy of {} is too short", self.merge.first)))?;
            if self.range.contains(sequence) {
                chunks.push((chunk, bytes));
            }
        }
        on_data(&chunks, self.range.end() - self.range.start() + 1)
    }
}

/// Returns the budget for [`map_ahead`] that lets up to [`MAX_READS`] reads of the given `size` use `bytes`.
fn budget<I>(bytes: u64, size: impl Fn(&I) -> u64) -> (u64, impl Fn(&I) -> u64) {
    (bytes, move |item| size(item).max(bytes / MAX_READS).max(1))
}

/// Passes the headers of an index's segments within `range` to `on_header`.
fn pass_headers(
    merge: MergeId,
    range: &RangeInclusive<u64>,
    index: Index,
    on_header: &mut OnHeader<'_>,
) -> Result<ControlFlow<()>> {
    let mut header = Header::default();
    header.bookmark.segment = merge.first;
    for entry in index.entries {
        let sequence = entry.sequence;
        let has_new_state = entry.apply_to(&mut header) || sequence == *range.start();
        if range.contains(&sequence) && on_header(&header, has_new_state)?.is_break() {
            return Ok(ControlFlow::Break(()));
        }
    }
    Ok(ControlFlow::Continue(()))
}

/// Returns the originals to read after a merge has failed with `error`.
///
/// # Errors
/// If the storage is unreachable, which the originals would not change.
fn originals_after(error: Error, merge: MergeId, range: RangeInclusive<u64>) -> Result<[SegmentRange; 1]> {
    if let Error::Unreachable(_) = error {
        return Err(error);
    }
    tracing::warn!(%error, "reading the original segments instead of their merged copy");
    Ok([(merge.first.run, range)])
}
