//! Builds the journal's segment headers. It decides where to resume each stream, which claims to include, and which
//! writes are durable once the segment is stored. The caller buffers each primary's replication stream, which it
//! receives over a connection called a *reader*.
//!
//! To *close* a segment is to finalize its contents before it is stored.

mod claims;
mod confirmations;

use std::collections::{BTreeMap, VecDeque};

use super::bookmark::{Bookmark, Start};
use super::confirmed::{Ancestry, ConfirmedWrites};
use super::mark::Mark;
use super::primary::Primary;
use super::report::StreamProgress;
use super::segment::{Chunk, Claim, Header};
use super::slot_map::SlotMap;
use super::timeline::Timeline;
use super::track::{BaseSnapshot, Track};
use crate::model::ids::{Moment, NodeId};
use crate::model::slots::Slots;

/// How long a stream without a reader is kept, in milliseconds, in case a promoted replica continues
/// it.
const UNREAD_STREAM_RETENTION_MS: i64 = 600_000;

/// For each replication ID, the offset up to which all writes would survive any failover and the loss
/// of every Pod.
pub type Confirmations = BTreeMap<String, u64>;

/// The state of the journal between two segments.
#[derive(Clone, Debug, Default)]
pub struct Recorder {
    /// The known streams, by replication ID.
    streams: BTreeMap<String, Stream>,
    /// Observations whose stream data is not in a segment yet, oldest first.
    pending: Vec<Observation>,
    /// The sequence number of the last observation round.
    round: u64,
    /// The last claim of each slot.
    claimed: SlotMap<ClaimPosition>,
    /// The last claim of each slot that a replay from `base` can reach without a gap.
    replayable: SlotMap<ClaimPosition>,
    timeline: Timeline,
    confirmed: ConfirmedWrites,
    /// The newest snapshot, from which a replay starts.
    base: Option<BaseSnapshot>,
    /// The last observation round before `base` was set. Every shard gets a claim after it, even without writes, so
    /// that a restore can compare the snapshot with the primary's key counts.
    base_round: u64,
    /// The last use of any encryption key that is no longer available. Data stored up to then may be unreadable.
    unreadable_until: Option<Moment>,
    /// Whether the previous Pod may still store data that this Pod missed.
    is_taking_over: bool,
}

/// A replication stream's [`Track`] (the recording state that segments store), plus state kept only in memory.
#[derive(Clone, Debug, Default)]
struct Stream {
    track: Track,
    /// The last observation of the stream's primary; `None` while the stream has no reader.
    primary: Option<Primary>,
    /// When the stream last had a reader, or was inherited from the previous Pod.
    needed_at: Moment,
    /// The end offset of the last complete command that was read.
    read_offset: u64,
    /// The end offset of the last write command that was read.
    last_write: u64,
    /// The offset up to which an earlier Pod read the stream. Any of those bytes may be writes.
    inherited_offset: u64,
    /// The last observation round for which writes were confirmed as durable.
    confirmed_round: u64,
    /// The number of rounds that left out the stream's primary because it had no writes.
    skipped_rounds: u64,
    /// The offset up to which the stream is in closed segments; `None` until this Pod closes a chunk of it.
    closed_offset: Option<u64>,
    /// The marks that were read but are not reflected in `track` yet, each with its end offset, in order.
    marks: VecDeque<(u64, Mark)>,
    /// The last observation covered by a closed segment.
    last: Option<Observation>,
}

/// The state of one primary in one observation round.
#[derive(Clone, Debug)]
struct Observation {
    round: u64,
    /// Like `round`, but without the rounds that skipped this primary.
    turn: u64,
    at: Moment,
    primary: Primary,
    claims: Vec<Claim>,
    /// The offset up to which the claims cover this primary's writes. For a migration target, this is
    /// the previous round's offset, because a key that arrived during this round would be restored from
    /// the source.
    covered_offset: u64,
    /// Whether a primary with a higher epoch reports some of the same slots, so this primary may have been
    /// replaced.
    is_superseded: bool,
}

/// The stream position that a slot's claim refers to.
#[derive(Clone, PartialEq, Eq, Debug)]
struct ClaimPosition {
    /// The replication id of the owner.
    id: String,
    /// The claimed offset in the owner's stream.
    offset: u64,
    /// The observation round; 0 for a claim inherited from the previous Pod.
    round: u64,
    at: Moment,
    /// Whether the claim also names the target of a key-by-key migration.
    has_importer: bool,
    /// The slots that the claim's key counts refer to, if it has any.
    counted: Option<Slots>,
    /// Whether the owner lacked confirmed writes.
    is_stale: bool,
}

impl Recorder {
    /// Creates a recorder that continues from the previous Pod's last segment, if any. In that case,
    /// the caller must later call [`Self::end_takeover`].
    pub fn after(last: Option<&Header>, now: Moment) -> Self {
        let Some(last) = last else { return Self::default() };
        let stream = |track: &Track| Stream {
            track: track.clone(),
            needed_at: now,
            read_offset: track.end,
            inherited_offset: track.end,
            ..Stream::default()
        };
        let (mut claimed, mut tracks) = (SlotMap::default(), Vec::from_iter(&last.tracks));
        tracks.sort_by_key(|track| track.seen_at);
        for Track { id, end, seen_at, slots, .. } in tracks {
            claimed.set(
                slots,
                ClaimPosition {
                    id: id.clone(),
                    offset: *end,
                    round: 0,
                    at: *seen_at,
                    has_importer: false,
                    counted: None,
                    is_stale: false,
                },
            );
        }
        Self {
            streams: last.tracks.iter().map(|track| (track.id.clone(), stream(track))).collect(),
            claimed,
            timeline: last.timeline.clone(),
            confirmed: last.confirmed.clone(),
            is_taking_over: true,
            ..Self::default()
        }
    }

    /// Completes the takeover using the previous Pod's final segment. A stream has no gap if that
    /// segment reaches the offset at which this Pod started reading.
    pub fn end_takeover(&mut self, last: Option<&Header>) {
        self.is_taking_over = false;
        let Some(last) = last else { return };
        self.timeline.merge(&last.timeline);
        self.confirmed.merge(&last.confirmed);
        for former in &last.tracks {
            let Some(Stream { track, .. }) = self.streams.get_mut(&former.id) else { continue };
            if !track.is_settled && former.end >= track.since {
                let Track { since, empty, is_settled, .. } = *former;
                *track =
                    Track { since, empty, is_settled, ancestors: former.ancestors.clone(), ..track.clone() };
            }
        }
    }

    /// Sets the newest snapshot, and returns whether it changed.
    pub fn set_base(&mut self, base: Option<BaseSnapshot>) -> bool {
        let is_new = self.base != base;
        if is_new {
            (self.base, self.base_round) = (base, self.round);
        }
        is_new
    }

    /// Records that this key encrypts the segment closed at `at`, or the backup that starts from that
    /// segment.
    pub fn note_key_use(&mut self, id: &str, at: Moment) {
        self.timeline.add_key_use(id, at);
    }

    /// Checks which of the encryption keys in use are still available. `is_available` takes a key ID.
    pub fn check_keys(&mut self, is_available: impl Fn(&str) -> bool) {
        let missing = self.timeline.keys.iter().filter(|(id, _)| !is_available(id));
        self.unreadable_until = missing.map(|(_, used)| *used).max();
    }

    /// Whether the available keys decrypt this backup and all segments after it.
    pub fn can_decrypt(&self, start: &Start) -> bool {
        self.unreadable_until < Some(start.bookmark.at)
    }

    /// Whether this primary's stream is already in the journal, or descends from a stream that is.
    pub fn knows_stream_of(&self, primary: &Primary) -> bool {
        self.resumable_stream(primary).is_some()
    }

    /// Whether a new reader for this primary must wait for the next segment. This applies if the primary's backlog
    /// no longer reaches back to where reading stopped, and some writes were read but are not claimed yet. Resuming
    /// now would restart the recording after a gap, and discard the pending claims for those writes.
    pub fn has_claims_before_gap(&self, primary: &Primary) -> bool {
        let Some(stream) = self.streams.get(&primary.end.id) else { return false };
        let has_pending = self.pending.iter().any(|observation| observation.primary.end.id == primary.end.id);
        Some(stream.read_offset) < primary.backlog_from && stream.last_write > stream.track.end && has_pending
    }

    /// Returns the offset at which a reader should resume, or `None` if the primary has no backlog. If
    /// the backlog no longer covers that offset, recording restarts at the stream's current end.
    pub fn resume(&mut self, primary: &Primary, now: Moment) -> Option<u64> {
        let backlog_from = primary.backlog_from?;
        let resumable = self
            .resumable_stream(primary)
            .filter(|resumable| resumable.read_offset >= backlog_from.max(resumable.track.since));
        let stream = resumable.unwrap_or_else(|| {
            let mut track = Track::beginning_at(&primary.end, now);
            // It is unknown when these slots started migrating in, so the whole stream is relevant.
            track.note_incoming(&primary.incoming, 0);
            // The primary may write to these slots and give them away before its first claim.
            track.written_to = primary.slots.or(&primary.incoming);
            // Treat the missed bytes as a write. That forces a claim into the next segment, and a replay detects
            // the gap because it cannot reach that claim.
            Stream {
                track,
                read_offset: primary.end.offset,
                last_write: primary.end.offset,
                ..Stream::default()
            }
        });
        let from = stream.read_offset;
        self.pending.retain(|observation| {
            observation.primary.end.id != primary.end.id
                || observation.primary.end.offset >= stream.track.since
        });
        self.streams.insert(primary.end.id.clone(), Stream { needed_at: now, ..stream });
        Some(from)
    }

    /// Returns the state to resume from: the primary's own stream, or else the stream that it replicated before its
    /// promotion, cut off at the promotion.
    fn resumable_stream(&self, primary: &Primary) -> Option<Stream> {
        if let Some(same) = self.streams.get(&primary.end.id) {
            return Some(same.clone());
        }
        let branch = primary.branch.as_ref()?;
        let former = self.streams.get(&branch.id)?;
        Some(Stream {
            track: former.track.continued_as(&primary.end.id, branch),
            read_offset: former.read_offset.min(branch.offset),
            last_write: former.last_write.min(branch.offset),
            inherited_offset: former.inherited_offset.min(branch.offset),
            marks: former.marks.iter().copied().filter(|(end, _)| *end <= branch.offset).collect(),
            ..Stream::default()
        })
    }

    /// Records that a stream was read up to the command boundary `end`, and that its last write ended
    /// at `last_write`. `marks` are the new ones, each with its end offset.
    pub fn note_read(&mut self, id: &str, (end, last_write): (u64, u64), marks: &[(u64, Mark)]) {
        if let Some(stream) = self.streams.get_mut(id) {
            (stream.read_offset, stream.last_write) = (end, stream.last_write.max(last_write));
            stream.marks.extend(marks);
        }
    }

    /// Records that a stream's reader has disconnected.
    pub fn note_disconnected(&mut self, id: &str, now: Moment) {
        if let Some(stream) = self.streams.get_mut(id) {
            (stream.primary, stream.needed_at) = (None, now);
        }
    }

    /// Whether a stream with a reader has writes that no closed segment claims.
    pub fn has_unclaimed_writes(&self) -> bool {
        self.connected_streams().any(|(stream, _)| stream.last_write > stream.track.end)
    }

    /// Whether each primary's writes can be confirmed without observing the others. That is not so while slots are
    /// moving, or until the writes from before a change of slots or epoch are confirmed.
    pub fn are_shards_independent(&self) -> bool {
        self.connected_streams().all(|(Stream { track, .. }, primary)| {
            let is_moving_slots = !primary.incoming.is_empty() || !primary.outgoing.is_empty();
            !is_moving_slots && track.epoch == primary.epoch && track.written_to == primary.slots
        })
    }

    /// Whether this primary's stream has been read up to its observed end.
    pub fn has_read(&self, primary: &Primary) -> bool {
        self.streams.get(&primary.end.id).is_some_and(|stream| stream.read_offset >= primary.end.offset)
    }

    /// Returns the end offset of the last write read from a stream.
    pub fn last_write(&self, id: &str) -> u64 {
        self.streams.get(id).map_or(0, |stream| stream.last_write)
    }

    /// Closes a segment with these chunks. Returns its header and the offsets to confirm once it is
    /// stored.
    pub fn close_segment(&mut self, bookmark: Bookmark, chunks: Vec<Chunk>) -> (Header, Confirmations) {
        for chunk in &chunks {
            if let Some(stream) = self.streams.get_mut(&chunk.id) {
                stream.closed_offset = stream.closed_offset.max(Some(chunk.end()));
            }
        }
        let claims = self.emit_claims(bookmark.at);
        if self.replayable.slots_where(|_| true).is_all() {
            self.timeline.complete_until =
                self.replayable.within(&Slots::all()).map(|(_, latest)| latest.at).min();
        }
        let confirmations = self.confirm();
        let tracks = self.streams.values().map(|stream| stream.track.clone()).collect();
        self.forget_old_streams(bookmark.at);
        let (timeline, confirmed) = (self.timeline.clone(), self.confirmed.clone());
        (Header { bookmark, chunks, claims, tracks, timeline, confirmed }, confirmations)
    }

    fn forget_old_streams(&mut self, now: Moment) {
        let (claimed, pending) = (&self.claimed, &self.pending);
        self.streams.retain(|id, stream| {
            stream.primary.is_some()
                || now.since(stream.needed_at) < UNREAD_STREAM_RETENTION_MS
                || !claimed.slots_where(|latest| latest.id == *id).is_empty()
                || pending.iter().any(|observation| observation.primary.end.id == *id)
        });
    }

    /// Whether a replay from the newest snapshot can reach the end of this stream.
    fn is_replayable(&self, id: &str) -> bool {
        let stream_and_base = self.streams.get(id).zip(self.base.as_ref());
        stream_and_base.is_some_and(|(stream, base)| stream.track.is_reached_from(base))
    }

    fn connected_streams(&self) -> impl Iterator<Item = (&Stream, &Primary)> {
        self.streams.values().filter_map(|stream| Some((stream, stream.primary.as_ref()?)))
    }

    /// Returns the primaries that are being recorded and have been observed at least once.
    pub fn followed(&self) -> impl Iterator<Item = &NodeId> {
        self.connected_streams().map(|(_, primary)| &primary.node)
    }

    /// Returns the progress for each followed primary. `stored` has the confirmed writes of the last stored segment.
    pub fn progress(&self, stored: &ConfirmedWrites) -> BTreeMap<NodeId, StreamProgress> {
        let progress = |(stream, primary): (&Stream, &Primary)| {
            let ancestry = Ancestry::of_primary(self.ancestors_of(primary), &primary.end.id);
            let confirmed = stored.branch_of(&ancestry).map_or(0, |branch| branch.end.offset);
            let received = stream.read_offset;
            let confirmed = if stream.last_write <= confirmed { received } else { confirmed };
            (primary.node.clone(), StreamProgress { received, confirmed })
        };
        self.connected_streams().map(progress).collect()
    }

    /// Returns the primaries whose current data cannot be recovered by replaying from the newest
    /// snapshot.
    pub fn unrecoverable(&self) -> impl Iterator<Item = &NodeId> {
        let is_readable = self.base.as_ref().is_some_and(|base| self.can_decrypt(&base.start));
        let is_too_old = |track: &Track, primary: &Primary| {
            track.is_downgrade(primary.version)
                || self.base.as_ref().is_some_and(|base| track.was_downgraded_since(base))
        };
        self.connected_streams()
            .filter(move |(stream, primary)| {
                !is_readable || !self.is_replayable(&primary.end.id) || is_too_old(&stream.track, primary)
            })
            .map(|(_, primary)| &primary.node)
    }

    /// Returns, by replication ID, the offset up to which a restore would have every write, if it restored to this
    /// stored segment's `complete_until` time. If only heartbeats follow a stream's stored part, the offset
    /// includes them.
    pub fn restorable_offsets(&self, stored: &Header) -> BTreeMap<String, u64> {
        let mut offsets = BTreeMap::new();
        for track in
            stored.tracks.iter().filter(|track| Some(track.seen_at) <= stored.timeline.complete_until)
        {
            if let Some(stream) = self.streams.get(&track.id) {
                let is_idle = stream.last_write <= track.end;
                offsets.insert(track.id.clone(), if is_idle { stream.read_offset } else { track.end });
            }
        }
        offsets
    }

    /// Returns the slots whose streams are being recorded.
    pub fn recorded_slots(&self) -> Slots {
        Slots::from_ranges(self.connected_streams().flat_map(|(_, primary)| primary.slots.ranges()).copied())
    }

    /// Returns the tracks of the connected primaries that own or are importing slots.
    fn serving_tracks(&self) -> impl Iterator<Item = &Track> {
        let serves = |(_, primary): &(_, &Primary)| !primary.slots.is_empty() || !primary.incoming.is_empty();
        self.connected_streams().filter(serves).map(|(stream, _)| &stream.track)
    }

    /// Whether all slots are being recorded and can be recovered by replaying from the newest snapshot.
    pub fn is_whole(&self) -> bool {
        self.recorded_slots().is_all()
            && self.base_problem().is_none()
            && self.stale_primaries().is_empty()
            && self.serving_tracks().all(|track| self.is_replayable(&track.id))
    }

    /// Whether a new snapshot is needed to make some primary's writes restorable. A gap only counts
    /// once a closed segment records it.
    pub fn needs_snapshot(&self) -> bool {
        self.base_problem().is_some()
            || self.serving_tracks().any(|track| track.is_settled && !self.is_replayable(&track.id))
    }

    /// Returns why a lost shard could not be reloaded from the newest snapshot. Does not check whether each
    /// stream's recording reaches back to that snapshot; `is_replayable` does.
    pub fn base_problem(&self) -> Option<&'static str> {
        let base = self.base.as_ref()?;
        if !self.can_decrypt(&base.start) {
            Some("a key that the newest backup needs is no longer in the encryption Secret")
        } else if self.timeline.has_gap_after(&base.start) {
            Some("the journal has a gap")
        } else if self.serving_tracks().any(|track| track.has_shrunk_since(base)) {
            Some(
                "maxmemory, the databases, the size limits or the modules were reduced, so the journal may not load",
            )
        } else if self.serving_tracks().any(|track| track.was_downgraded_since(base)) {
            Some("a primary runs an older Valkey version, which cannot load the journal")
        } else {
            None
        }
    }

    /// Whether the cluster has been scaled in since its newest snapshot, so that the snapshot may no
    /// longer fit.
    pub fn has_scaled_in(&self) -> bool {
        self.is_whole()
            && self.base.as_ref().is_some_and(|base| self.serving_tracks().count() < base.shards.len())
    }

    /// Whether a stream's start has yet to be recorded, so that a segment is needed even without
    /// writes.
    pub fn has_unrecorded_stream_start(&self) -> bool {
        !self.is_taking_over && self.serving_tracks().any(|track| !track.is_settled)
    }
}
