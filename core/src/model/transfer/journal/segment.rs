//! The segment header format. Later releases must be able to read every field, and readers ignore
//! unknown fields.

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};

use super::bookmark::Bookmark;
use super::confirmed::{Ancestry, ConfirmedWrites};
use super::timeline::Timeline;
use super::track::{BaseSnapshot, Track};
use crate::model::ids::Moment;
use crate::model::key_counts::KeyCounts;
use crate::model::lost_writes::StreamPosition;
use crate::model::slots::Slots;

/// A segment's metadata, which precedes the stream data.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Header {
    /// The segment's own position in the journal, used to detect renamed files.
    #[serde(flatten)]
    pub bookmark: Bookmark,
    /// The ranges whose bytes follow the header, in this order.
    pub chunks: Vec<Chunk>,
    /// Claims whose stream data is in this or an earlier segment, oldest first.
    pub claims: Vec<Claim>,
    /// The streams that were being recorded. The next Pod continues them.
    pub tracks: Vec<Track>,
    /// The whole journal's restorable times, gaps and flushes.
    pub timeline: Timeline,
    /// The writes that clients may be told are durable once this segment is stored.
    #[serde(default, skip_serializing_if = "ConfirmedWrites::is_empty")]
    pub confirmed: ConfirmedWrites,
}

impl Header {
    /// Returns the size of all chunks, in bytes.
    pub fn data_len(&self) -> u64 {
        Chunk::total_len(&self.chunks)
    }

    /// Returns the replication ids of the streams whose primaries are missing some of their shard's confirmed
    /// writes.
    pub fn stale_streams(&self) -> impl Iterator<Item = &String> {
        let is_stale = |track: &&Track| {
            self.confirmed.missing_from(&Ancestry::of_primary(&track.ancestors, &track.id)).is_some()
        };
        self.tracks.iter().filter(is_stale).map(|track| &track.id)
    }

    /// Returns the tracks of the primaries that own slots. Omits former primaries, whose slots a more recently
    /// seen stream has.
    pub(super) fn owner_tracks(&self) -> Vec<&Track> {
        let mut tracks: Vec<&Track> = self.tracks.iter().collect();
        tracks.sort_by_key(|track| Reverse(track.seen_at));
        let mut owned = Slots::none();
        tracks.retain(|track| {
            let is_owner = !track.slots.is_subset(&owned);
            owned = owned.or(&track.slots);
            is_owner
        });
        tracks
    }

    /// Whether a replay from `base` leads to this segment without a gap, and still fits the cluster. A newer
    /// snapshot then adds nothing to the recovery window.
    pub fn continues(&self, base: &BaseSnapshot) -> bool {
        let owners = self.owner_tracks();
        let is_restorable = |track: &&Track| {
            track.is_reached_from(base) && !track.has_shrunk_since(base) && !track.was_downgraded_since(base)
        };
        owners.len() >= base.shards.len()
            && owners.iter().all(is_restorable)
            && !self.timeline.has_gap_after(&base.start)
    }
}

/// A byte range in one replication stream. It may start or end in the middle of a command, and may
/// overlap earlier chunks.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Chunk {
    /// The replication id.
    pub id: String,
    /// The start offset in the stream.
    pub from: u64,
    /// The size in bytes.
    pub length: u64,
}

impl Chunk {
    /// Returns the size of these chunks, in bytes.
    pub fn total_len(chunks: &[Self]) -> u64 {
        chunks.iter().map(|chunk| chunk.length).fold(0, u64::saturating_add)
    }

    /// Cuts this chunk's bytes off the start of `data`. Returns `None` if that is too short.
    pub fn cut_from<'a>(&self, data: &mut &'a [u8]) -> Option<&'a [u8]> {
        data.split_off(..usize::try_from(self.length).ok()?)
    }

    /// Returns the end offset.
    pub fn end(&self) -> u64 {
        self.from.saturating_add(self.length)
    }
}

/// States that replaying a stream up to an offset reproduces the contents of certain slots at a given
/// time.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Claim {
    /// A time shortly after the offset was observed, by the journal Pod's clock.
    pub at: Moment,
    /// The slots that the claim covers.
    pub slots: Slots,
    /// The slot owner's stream position. It is always on a command boundary and outside any
    /// transaction.
    pub owner: StreamPosition,
    /// The number of keys in these slots at that position, including expired ones that were not deleted yet. `None`
    /// unless these are all of the owner's slots and none is being migrated key by key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<KeyCounts>,
    /// The migration target that already holds some of the keys, during a key-by-key migration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub importer: Option<Importer>,
    /// Whether the owner took over the slots without their keys, such as after a shard was lost.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub starts_over: bool,
    /// Whether the owner lacks writes that clients were told are durable. A restore to the latest state skips such
    /// a claim, but a restore to a point in time uses it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_stale: bool,
}

/// The target of a key-by-key migration in progress.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Importer {
    /// The target's stream position. It was read after the owner's position, so it covers every key
    /// that had left the owner.
    #[serde(flatten)]
    pub end: StreamPosition,
    /// An offset from before the first key arrived. Earlier commands for these slots are ignored.
    pub since: u64,
}
