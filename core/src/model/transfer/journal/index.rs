//! Condenses a series of segment headers to what a replay needs.
//!
//! Every header describes all shards, because the next Pod must be able to continue from it. An index repeats
//! that description only when it has changed in a way that affects a replay, so its size follows the writes.

use serde::{Deserialize, Serialize};

use super::confirmed::ConfirmedWrites;
use super::segment::{Chunk, Claim, Header};
use super::timeline::Timeline;
use super::track::Track;
use crate::model::ids::Moment;

/// A change in memory usage is recorded once it exceeds the usage divided by this.
const MEMORY_PRECISION: u64 = 256;
/// Changes in memory usage up to this many bytes are noise from client buffers.
const MEMORY_NOISE: u64 = 1 << 20;

/// One segment in an index. The fields are those of its [`Header`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct IndexEntry {
    /// The segment's number within its run.
    pub sequence: u64,
    at: Moment,
    segments: u64,
    /// The stream ranges in the segment.
    pub chunks: Vec<Chunk>,
    claims: Vec<Claim>,
    complete_until: Option<Moment>,
    /// `None` if the previous entry's state still applies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    state: Option<State>,
}

/// The part of a header that describes all shards.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct State {
    tracks: Vec<Track>,
    timeline: Timeline,
    confirmed: ConfirmedWrites,
}

impl IndexEntry {
    /// Turns the previous segment's `header` into this one's. Returns whether the state of the shards has changed.
    pub fn apply_to(self, header: &mut Header) -> bool {
        let has_new_state = self.state.is_some();
        if let Some(State { tracks, timeline, confirmed }) = self.state {
            (header.tracks, header.timeline, header.confirmed) = (tracks, timeline, confirmed);
        }
        header.bookmark.segment.sequence = self.sequence;
        (header.bookmark.at, header.bookmark.segments) = (self.at, self.segments);
        (header.chunks, header.claims) = (self.chunks, self.claims);
        header.timeline.complete_until = self.complete_until;
        has_new_state
    }
}

/// Builds the entries of one index.
#[derive(Debug, Default)]
pub struct Indexer {
    /// The last header whose state is in the index.
    recorded: Option<Header>,
}

impl Indexer {
    /// Returns the entry for the next segment.
    pub fn entry_for(&mut self, header: &Header) -> IndexEntry {
        let mut state = None;
        if !self.recorded.as_ref().is_some_and(|recorded| has_same_state(recorded, header)) {
            let Header { tracks, timeline, confirmed, .. } = header.clone();
            state = Some(State { tracks, timeline, confirmed });
            self.recorded = Some(header.clone());
        }
        IndexEntry {
            sequence: header.bookmark.segment.sequence,
            at: header.bookmark.at,
            segments: header.bookmark.segments,
            chunks: header.chunks.clone(),
            claims: header.claims.clone(),
            complete_until: header.timeline.complete_until,
            state,
        }
    }
}

/// Whether two headers differ only in the offsets and times that advance with every segment.
fn has_same_state(old: &Header, new: &Header) -> bool {
    let used_memory = |header: &Header| header.tracks.iter().map(|track| track.used_memory).sum::<u64>();
    let tolerance = (used_memory(old) / MEMORY_PRECISION).max(MEMORY_NOISE);
    let history =
        |timeline: &Timeline| Timeline { complete_until: None, keys: [].into(), ..timeline.clone() };
    old.tracks.iter().map(without_progress).eq(new.tracks.iter().map(without_progress))
        && history(&old.timeline) == history(&new.timeline)
        && used_memory(old).abs_diff(used_memory(new)) <= tolerance
        && old.stale_streams().eq(new.stale_streams())
}

fn without_progress(track: &Track) -> Track {
    Track { end: 0, seen_at: Moment::default(), used_memory: 0, database: 0, ..track.clone() }
}
