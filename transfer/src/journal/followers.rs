//! Follows each primary: starts and stops its stream reader, detects clients blocked in `WAITAOF`, and
//! acknowledges their writes once they are stored.
//!
//! [The main loop](super) defines rounds and closed segments. The operator's fence keeps a client blocked in `WAIT`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, Instant};

use valkey_cluster_core::model::lost_writes::StreamPosition;
use valkey_cluster_core::model::transfer::journal::{Confirmations, Header, REPLAY_SINCE, Recorder};
use valkey_cluster_core::model::{Moment, NodeId};

use super::link::{Link, Piece, ReaderContext, create_backlog};
use super::observed_primary::{ObservedPrimary, WaitaofStats};

/// How long to ignore a new primary without slots, because every new member briefly starts as an empty
/// primary.
const NEW_PRIMARY_DELAY: Duration = Duration::from_secs(1);
/// Delay between attempts to connect a reader.
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// Delay between attempts to make a primary create a replication backlog.
const BACKLOG_RETRY_DELAY: Duration = Duration::from_secs(2);
/// Interval between keepalive acknowledgements.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(2);
/// How long after a `WAITAOF` call every `REPLCONF GETACK` is assumed to come from `WAITAOF` too.
const WAITAOF_ACTIVE_PERIOD: Duration = Duration::from_mins(1);
/// How long after the fence is renewed to assume that one of the primary's blocked clients is the fence.
const FENCE_BLOCK_TIME: Duration = Duration::from_secs(3);
/// How long to keep the reader for an unresponsive primary, which may just be busy.
const UNRESPONSIVE_TIMEOUT: Duration = Duration::from_secs(20);

/// The followed primaries, keyed by replication ID.
pub(super) struct Followers {
    context: Arc<ReaderContext>,
    all: BTreeMap<String, Follower>,
}

/// One primary's stream reader (`link`) and acknowledgement state.
struct Follower {
    link: Option<Link>,
    /// Whether the reader is connected and the primary has accepted it.
    is_connected: bool,
    /// The earliest time to start a new reader.
    retry_at: Instant,
    /// When the primary last replied in a round.
    seen_at: Instant,
    /// The offset up to which the bytes that were read may be writes.
    written_offset: u64,
    /// The end offset of the last write before the latest `REPLCONF GETACK`, which a primary sends when a client
    /// blocks in `WAIT` or `WAITAOF`. The next round clears it, and adds it to `awaited` if the client seems to be
    /// in `WAITAOF`.
    requested_offset: Option<u64>,
    /// Writes that clients may be waiting for and that are not in a closed segment yet.
    awaited: Option<AwaitedWrites>,
    /// The highest offset that may be acknowledged: the one that all in-sync replicas had reached in the last
    /// round. It is 0 if that round could not establish this.
    confirmable: u64,
    /// Whether the primary's replicas were responsive in the last round. Otherwise nothing is acknowledged, because
    /// Valkey would count the reader as a healthy replica and keep an isolated primary writable.
    may_acknowledge: bool,
    /// The offset that can be acknowledged once the closed segments are stored. Writes up to it are in
    /// those segments, and had reached the in-sync replicas when the segments were closed.
    closed_offset: u64,
    /// The offset up to which writes are durably stored.
    stored_offset: u64,
    /// The last offset acknowledged to the primary, and when it was sent.
    last_ack: (u64, Option<Instant>),
    detector: WaitaofDetector,
}

/// The end offsets of the oldest and the newest write that clients are waiting for.
#[derive(Clone, Copy)]
struct AwaitedWrites {
    first: u64,
    last: u64,
    since: Instant,
}

/// Distinguishes `WAITAOF` from `WAIT`, which the fence runs constantly. Both appear in the stream as
/// `REPLCONF GETACK`, but only `WAITAOF` justifies the cost of storing an extra segment.
#[derive(Default)]
struct WaitaofDetector {
    last: WaitaofStats,
    waitaof_at: Option<Instant>,
    /// When the operator last renewed the fence, as shown by the `CLIENT KILL` that each renewal sends.
    renewal_at: Option<Instant>,
    /// When a request was last attributed to `WAITAOF` only because a client was blocked.
    guessed_at: Option<Instant>,
}

impl WaitaofDetector {
    /// Records a primary's latest statistics, and the time if `WAITAOF` or `CLIENT KILL` was called.
    fn note(&mut self, clients: WaitaofStats, now: Instant) {
        if clients.waitaof_calls != self.last.waitaof_calls {
            self.waitaof_at = Some(now);
        }
        if clients.kill_calls != self.last.kill_calls {
            self.renewal_at = Some(now);
        }
        self.last = clients;
    }

    /// Whether a `REPLCONF GETACK` probably comes from `WAITAOF`. It does if `WAITAOF` was called recently.
    /// Valkey only counts a call once it completes, so that would miss the first call. A blocked client
    /// other than the fence is therefore also taken as evidence, at most once per second.
    fn is_waitaof_request(&mut self, now: Instant) -> bool {
        let is_within = |at: Option<Instant>, span| at.is_some_and(|at| now < at + span);
        if is_within(self.waitaof_at, WAITAOF_ACTIVE_PERIOD) {
            return true;
        }
        let fence_clients = u64::from(is_within(self.renewal_at, FENCE_BLOCK_TIME));
        let may_guess =
            self.last.blocked > fence_clients && !is_within(self.guessed_at, Duration::from_secs(1));
        if may_guess {
            self.guessed_at = Some(now);
        }
        may_guess
    }
}

impl Followers {
    pub(super) fn new(context: Arc<ReaderContext>) -> Self {
        Self { context, all: BTreeMap::new() }
    }

    /// Records a chunk of the replication stream that a reader has received.
    pub(super) fn note(&mut self, piece: &Piece, recorder: &mut Recorder) {
        recorder.note_read(&piece.id, (piece.read, piece.last_write), &piece.marks);
        let Some(follower) = self.all.get_mut(&piece.id) else { return };
        // A reader sends an empty piece to signal that it has connected.
        follower.is_connected |= piece.bytes.is_empty();
        // The bytes from before the connection are unknown, and so is a command that has not ended yet.
        let end = piece.from + piece.bytes.len() as u64;
        let may_end_in_write = piece.bytes.is_empty() || piece.read < end;
        follower.written_offset =
            follower.written_offset.max(if may_end_in_write { end } else { piece.last_write });
        if piece.asks_for_ack {
            follower.requested_offset = Some(recorder.last_write(&piece.id));
        }
    }

    /// Records that a reader has stopped. Call this after processing all its pieces.
    pub(super) fn note_disconnected(&mut self, id: &str) {
        if let Some(follower) = self.all.get_mut(id) {
            (follower.link, follower.is_connected, follower.last_ack) = (None, false, (0, None));
        }
    }

    /// Whether this primary's stream is being read.
    pub(super) fn is_connected(&self, observed: &ObservedPrimary) -> bool {
        self.all.get(&observed.primary.end.id).is_some_and(|follower| follower.is_connected)
    }

    /// Whether the stream with this replication ID is being read, and all writes that it has delivered are
    /// acknowledged. Every other primary is *busy*.
    pub(super) fn is_idle(&self, id: &str) -> bool {
        self.all.get(id).is_some_and(|follower| {
            follower.is_connected
                && follower.written_offset <= follower.last_ack.0
                && follower.awaited.is_none()
                && follower.requested_offset.is_none_or(|offset| offset <= follower.closed_offset)
        })
    }

    /// Starts, updates or stops a primary's reader, based on a fresh observation.
    pub(super) fn update(&mut self, observed: &ObservedPrimary, recorder: &mut Recorder, at: Moment) {
        let (now, primary) = (Instant::now(), &observed.primary);
        let is_newcomer = primary.slots.is_empty() && !recorder.knows_stream_of(primary);
        let first_try = if is_newcomer { now + NEW_PRIMARY_DELAY } else { now };
        let follower = self.all.entry(primary.end.id.clone()).or_insert_with(|| Follower::new(first_try));
        (follower.seen_at, follower.may_acknowledge) = (now, observed.replicas.allow_acknowledgement());
        follower.detector.note(observed.clients, now);
        // Valkey counts the reader as a replica, so it must disconnect in two cases. If the primary has too few
        // real replicas, the reader would count in place of a missing one. If the primary is shutting down, it
        // would keep waiting for the reader, which never acknowledges a replication offset; the reader first reads
        // the remaining writes.
        let must_disconnect =
            observed.replicas.are_too_few() || (observed.is_shutting_down && recorder.has_read(primary));
        match &follower.link {
            Some(link) if must_disconnect => link.close(),
            Some(_) if follower.is_connected => follower.track_ack_request(observed, now),
            Some(_) => {}
            None => {
                let has_buffer_space = self.context.buffered_bytes.load(SeqCst) < self.context.limit / 2;
                let may_connect = !observed.replicas.are_too_few()
                    && !observed.is_shutting_down
                    && primary.version >= REPLAY_SINCE;
                if has_buffer_space
                    && may_connect
                    && !recorder.has_claims_before_gap(primary)
                    && follower.retry_at <= now
                {
                    follower.link(observed, recorder.resume(primary, at), &self.context);
                }
            }
        }
    }

    /// Stops and then removes the readers of long-unresponsive primaries. A primary that was not read afresh in
    /// the round started at `round_start` gets no acknowledgements and triggers no early segment.
    pub(super) fn prune(&mut self, round_start: Instant) {
        for unresponsive in self.all.values_mut().filter(|follower| follower.seen_at < round_start) {
            (unresponsive.confirmable, unresponsive.may_acknowledge) = (0, false);
        }
        let is_gone = |follower: &Follower| follower.seen_at.elapsed() > UNRESPONSIVE_TIMEOUT;
        self.all
            .values()
            .filter(|follower| is_gone(follower))
            .flat_map(|gone| &gone.link)
            .for_each(Link::close);
        self.all.retain(|_, follower| follower.link.is_some() || !is_gone(follower));
    }

    /// Whether a primary has requested an acknowledgement for writes that are not in a closed segment
    /// yet.
    pub(super) fn is_ack_requested(&self) -> bool {
        self.all.values().any(|follower| {
            follower.is_connected
                && follower.requested_offset.is_some_and(|write_offset| write_offset > follower.closed_offset)
        })
    }

    /// Whether a client waits for a write that the next segment would confirm.
    pub(super) fn has_waiter_for_next_segment(&self) -> bool {
        self.all
            .values()
            .any(|f| f.is_connected && f.awaited.is_some_and(|awaited| awaited.first <= f.confirmable))
    }

    /// Returns the shortest time that any client has been waiting for an in-sync replica, if any are
    /// waiting.
    pub(super) fn shortest_replica_wait(&self) -> Option<Duration> {
        let waiting_for_replicas = self
            .all
            .values()
            .filter_map(|f| f.awaited.filter(|awaited| f.is_connected && awaited.first > f.confirmable));
        waiting_for_replicas.map(|awaited| awaited.since.elapsed()).min()
    }

    /// Whether a reader is connecting.
    pub(super) fn is_connecting(&self) -> bool {
        self.all.values().any(|follower| follower.link.is_some() && !follower.is_connected)
    }

    /// Records how much of each stream a newly closed segment contains.
    pub(super) fn note_closed(&mut self, header: &Header) {
        for track in &header.tracks {
            if let Some(follower) = self.all.get_mut(&track.id) {
                follower.note_closed(track.end);
            }
        }
    }

    /// Records the offsets that may be acknowledged now that a segment is stored.
    pub(super) fn note_stored(&mut self, confirmations: &Confirmations) {
        for (id, follower) in &mut self.all {
            follower.stored_offset = confirmations.get(id).copied().unwrap_or(0).max(follower.stored_offset);
        }
    }

    /// Acknowledges stored writes, up to the offsets that the last round allows.
    pub(super) fn acknowledge(&mut self) {
        for follower in self.all.values_mut().filter(|follower| follower.is_connected) {
            follower.acknowledge(Instant::now());
        }
    }
}

/// Returns the targets of these primaries' key-by-key slot migrations.
pub(super) fn migration_targets(observations: &[ObservedPrimary]) -> BTreeSet<&NodeId> {
    observations.iter().flat_map(|observed| observed.primary.outgoing.keys()).collect()
}

impl Follower {
    fn new(retry_at: Instant) -> Self {
        Self {
            link: None,
            is_connected: false,
            retry_at,
            seen_at: retry_at,
            written_offset: 0,
            requested_offset: None,
            awaited: None,
            confirmable: 0,
            may_acknowledge: false,
            closed_offset: 0,
            stored_offset: 0,
            last_ack: (0, None),
            detector: WaitaofDetector::default(),
        }
    }

    /// Starts the reader at `offset`. `None` means that the primary has no backlog, so this creates the
    /// backlog instead.
    fn link(&mut self, observed: &ObservedPrimary, offset: Option<u64>, context: &Arc<ReaderContext>) {
        if let Some(offset) = offset {
            let after = StreamPosition { id: observed.primary.end.id.clone(), offset };
            self.link = Some(Link::start(observed.clone(), after, Arc::clone(context)));
            self.retry_at = Instant::now() + RETRY_DELAY;
        } else {
            create_backlog(observed.clone(), Arc::clone(&context.environment));
            self.retry_at = Instant::now() + BACKLOG_RETRY_DELAY;
        }
    }

    /// Records that a closed segment contains the stream up to `end`, and removes the writes that it will
    /// confirm from `awaited`.
    fn note_closed(&mut self, end: u64) {
        self.closed_offset = self.closed_offset.max(end.min(self.confirmable));
        self.awaited.take_if(|awaited| awaited.last <= self.closed_offset);
        if let Some(awaited) = self.awaited.as_mut().filter(|awaited| awaited.first <= self.closed_offset) {
            (awaited.first, awaited.since) = (self.closed_offset + 1, Instant::now());
        }
    }

    /// Updates `confirmable`, and adds a pending acknowledgement request to `awaited` if it seems to come from
    /// `WAITAOF`.
    fn track_ack_request(&mut self, observed: &ObservedPrimary, now: Instant) {
        self.confirmable = observed.primary.confirmable;
        if let Some(write_offset) =
            self.requested_offset.take().filter(|write_offset| *write_offset > self.closed_offset)
            && self.detector.is_waitaof_request(now)
        {
            self.awaited
                .get_or_insert(AwaitedWrites { first: write_offset, last: write_offset, since: now })
                .last = write_offset;
        }
    }

    fn acknowledge(&mut self, now: Instant) {
        let Some(link) = self.link.as_ref().filter(|_| self.may_acknowledge) else { return };
        // The required replicas may have changed while the segment was being stored.
        let offset = self.stored_offset.min(self.confirmable);
        let (last_offset, sent_at) = self.last_ack;
        if offset > last_offset || sent_at.is_none_or(|at| at + KEEP_ALIVE_INTERVAL <= now) {
            link.confirm(offset);
            self.last_ack = (offset.max(last_offset), Some(now));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distinguishes_waitaof_from_wait() {
        let (mut detector, now) = (WaitaofDetector::default(), Instant::now());
        let mut request = |blocked, waitaof_calls| {
            detector.note(WaitaofStats { blocked, waitaof_calls, kill_calls: 1 }, now);
            detector.is_waitaof_request(now)
        };
        assert!(!request(1, 0), "the fence's WAIT should be ignored");
        assert_eq!([request(2, 0), request(2, 0)], [true, false], "should guess only once per second");
        assert_eq!([request(2, 1), request(2, 2)], [true, true]);
    }
}
