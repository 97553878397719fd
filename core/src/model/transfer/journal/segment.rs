//! What a segment says about its bytes. Later releases read every field, and ignore those that they do
//! not know.

use serde::{Deserialize, Serialize};

use super::bookmark::Bookmark;
use super::confirmed::{Ancestry, ConfirmedWrites};
use super::timeline::Timeline;
use super::track::Track;
use crate::model::ids::Moment;
use crate::model::lost_writes::StreamPosition;
use crate::model::slots::Slots;

/// Everything in a segment but the bytes of the streams.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Header {
    /// The segment itself, so that a file under another name is noticed.
    #[serde(flatten)]
    pub bookmark: Bookmark,
    /// The ranges whose bytes follow the header, in this order.
    pub chunks: Vec<Chunk>,
    /// The claims whose bytes are in this segment or in an earlier one, the oldest first.
    pub claims: Vec<Claim>,
    /// The streams that were being recorded. The next Pod continues them.
    pub tracks: Vec<Track>,
    /// The history of the whole journal.
    pub timeline: Timeline,
    /// The writes that clients may be told are durable once this segment is stored.
    #[serde(default, skip_serializing_if = "ConfirmedWrites::is_empty")]
    pub confirmed: ConfirmedWrites,
}

impl Header {
    /// Returns the replication ids of the streams that lack confirmed writes.
    pub fn stale_streams(&self) -> impl Iterator<Item = &String> {
        let is_stale = |track: &&Track| {
            self.confirmed.missing_from(&Ancestry::of_primary(&track.ancestors, &track.id)).is_some()
        };
        self.tracks.iter().filter(is_stale).map(|track| &track.id)
    }
}

/// A range of one stream. It may begin and end within a command, and repeat earlier bytes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Chunk {
    /// The replication id.
    pub id: String,
    /// The number of bytes in the stream before it.
    pub from: u64,
    /// Its size in bytes.
    pub length: u64,
}

impl Chunk {
    /// Returns the offset of its end.
    pub fn end(&self) -> u64 {
        self.from.saturating_add(self.length)
    }
}

/// Says that the keys of some slots were those of a stream up to an offset.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Claim {
    /// A time shortly after that, by the clock of the Pod.
    pub at: Moment,
    /// The slots.
    pub slots: Slots,
    /// The end of the stream of their owner, which is between two commands and in no transaction.
    pub owner: StreamPosition,
    /// The node that has some of their keys, while they are migrated key by key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub importer: Option<Importer>,
    /// Whether the owner has not got the keys of the former owner, as after the loss of a shard.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub starts_over: bool,
    /// Whether the owner lacks confirmed writes. Only a restore to a point in time follows such a claim.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_stale: bool,
}

/// The target of slots that are partly migrated.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Importer {
    /// The end of its stream. It was read after that of the owner, so it has every key that the owner
    /// has given away.
    #[serde(flatten)]
    pub end: StreamPosition,
    /// An offset from before the first key arrived. Earlier commands for these slots do not count.
    pub since: u64,
}
