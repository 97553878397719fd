//! Follows each primary: starts and ends its reader, notices the clients that wait for the storage, and
//! confirms their writes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, Instant};

use valkey_cluster_core::model::lost_writes::StreamPosition;
use valkey_cluster_core::model::transfer::journal::{Confirmations, Header, REPLAY_SINCE, Recorder};
use valkey_cluster_core::model::{Moment, NodeId};

use super::link::{Intake, Link, Piece, create_backlog};
use super::sighting::{Clients, Sighting};

/// For how long a primary without slots is left alone. Each new member is one for a moment.
const NEWCOMER: Duration = Duration::from_secs(1);
/// The pause between two attempts to read a stream.
const RETRY: Duration = Duration::from_millis(250);
/// The pause between two attempts to make a primary keep a backlog.
const BACKLOG_RETRY: Duration = Duration::from_secs(2);
/// Time between two acknowledgements that confirm nothing new.
const KEEP_ALIVE: Duration = Duration::from_secs(2);
/// For how long after a `WAITAOF` each request for an acknowledgement is taken for another one.
const WAITAOF_IN_USE: Duration = Duration::from_mins(1);
/// For how long after a renewal the fence is one of the blocked clients.
const FENCE: Duration = Duration::from_secs(3);
/// For how long the reader of a primary stays that does not reply. It may be busy.
const REMEMBERED: Duration = Duration::from_secs(20);

/// The primaries, by their replication ids.
pub(super) struct Followers {
    intake: Arc<Intake>,
    all: BTreeMap<String, Follower>,
}

struct Follower {
    link: Option<Link>,
    /// Whether the primary has accepted the reader, and the reader is to stay.
    is_up: bool,
    /// The earliest time for the next reader.
    retry_at: Instant,
    seen_at: Instant,
    /// The last write before a request for an acknowledgement that is not judged yet.
    asked_for: Option<u64>,
    /// The writes for which clients may be waiting, and which no closed segment covers.
    awaited: Option<Awaited>,
    /// The offset that the in-sync replicas had in the last round.
    confirmable: u64,
    /// Whether its replicas allowed an acknowledgement in that round.
    may_acknowledge: bool,
    /// The offset up to which closed segments have the writes, and the in-sync replicas had them by then.
    closed: u64,
    /// The offset up to which they are safe.
    stored: u64,
    /// The offset that the primary was told, and when.
    confirmed: (u64, Option<Instant>),
    demand: Demand,
}

/// The end offsets of the oldest and the newest write that clients are waiting for.
#[derive(Clone, Copy)]
struct Awaited {
    first: u64,
    last: u64,
    since: Instant,
}

/// Tells the requests of `WAITAOF` from those of `WAIT`, which the fence sends all the time. The stream
/// has the same command for both, and each segment costs money.
#[derive(Default)]
struct Demand {
    last: Clients,
    waitaof_at: Option<Instant>,
    renewal_at: Option<Instant>,
    guessed_at: Option<Instant>,
}

impl Demand {
    fn note(&mut self, clients: Clients, now: Instant) {
        if clients.waitaof_calls != self.last.waitaof_calls {
            self.waitaof_at = Some(now);
        }
        if clients.kill_calls != self.last.kill_calls {
            self.renewal_at = Some(now);
        }
        self.last = clients;
    }

    /// A call is counted only when it ends. For the first one, any blocked client is reason enough, but
    /// only once a second.
    fn is_of_waitaof(&mut self, now: Instant) -> bool {
        let is_within = |at: Option<Instant>, span| at.is_some_and(|at| now < at + span);
        if is_within(self.waitaof_at, WAITAOF_IN_USE) {
            return true;
        }
        let fences = u64::from(is_within(self.renewal_at, FENCE));
        let may_guess = self.last.blocked > fences && !is_within(self.guessed_at, Duration::from_secs(1));
        if may_guess {
            self.guessed_at = Some(now);
        }
        may_guess
    }
}

impl Followers {
    pub(super) fn new(intake: Arc<Intake>) -> Self {
        Self { intake, all: BTreeMap::new() }
    }

    /// Takes what a reader has read.
    pub(super) fn note(&mut self, piece: &Piece, recorder: &mut Recorder) {
        recorder.note_read(&piece.id, (piece.read, piece.last_write), &piece.flushes);
        let Some(follower) = self.all.get_mut(&piece.id) else { return };
        follower.is_up |= piece.bytes.is_empty();
        if piece.asks_for_ack {
            follower.asked_for = Some(recorder.last_write(&piece.id));
        }
    }

    /// Takes the end of a reader, after all its pieces.
    pub(super) fn note_unlinked(&mut self, id: &str) {
        if let Some(follower) = self.all.get_mut(id) {
            (follower.link, follower.is_up, follower.confirmed) = (None, false, (0, None));
        }
    }

    /// Whether the stream of this primary is being read.
    pub(super) fn is_up(&self, sighting: &Sighting) -> bool {
        self.all.get(&sighting.primary.end.id).is_some_and(|follower| follower.is_up)
    }

    /// Acts on what a primary has just said.
    pub(super) fn attend(&mut self, sighting: &Sighting, recorder: &mut Recorder, at: Moment) {
        let (now, primary) = (Instant::now(), &sighting.primary);
        let is_newcomer = primary.slots.is_empty() && !recorder.knows(primary);
        let first_try = if is_newcomer { now + NEWCOMER } else { now };
        let follower = self.all.entry(primary.end.id.clone()).or_insert_with(|| Follower::new(first_try));
        (follower.seen_at, follower.may_acknowledge) = (now, sighting.replicas.allow_acknowledgement());
        follower.demand.note(sighting.clients, now);
        // A server that shuts down waits for a reader that never acknowledges its offset.
        let has_to_leave =
            sighting.replicas.are_too_few() || (sighting.is_shutting_down && recorder.has_read(primary));
        match &follower.link {
            Some(link) if has_to_leave => link.close(),
            Some(_) if follower.is_up => follower.serve(sighting, now),
            Some(_) => {}
            None => {
                let has_room = self.intake.waiting.load(SeqCst) < self.intake.limit / 2;
                let may_join = !sighting.replicas.are_too_few()
                    && !sighting.is_shutting_down
                    && primary.version >= REPLAY_SINCE;
                if has_room
                    && may_join
                    && !recorder.has_claims_before_gap(primary)
                    && follower.retry_at <= now
                {
                    follower.link(sighting, recorder.resume(primary, at), &self.intake);
                }
            }
        }
    }

    /// Ends the readers of the primaries that have not replied for long, and then forgets those. No segment is
    /// hurried for a primary that has missed the round that began at this time.
    pub(super) fn tidy(&mut self, round: Instant) {
        for silent in self.all.values_mut().filter(|follower| follower.seen_at < round) {
            (silent.confirmable, silent.may_acknowledge) = (0, false);
        }
        let is_gone = |follower: &Follower| follower.seen_at.elapsed() > REMEMBERED;
        self.all
            .values()
            .filter(|follower| is_gone(follower))
            .flat_map(|gone| &gone.link)
            .for_each(Link::close);
        self.all.retain(|_, follower| follower.link.is_some() || !is_gone(follower));
    }

    /// Whether a primary has asked for an acknowledgement of writes that no closed segment has.
    pub(super) fn is_asked(&self) -> bool {
        self.all
            .values()
            .any(|follower| follower.is_up && follower.asked_for.is_some_and(|write| write > follower.closed))
    }

    /// Whether a client waits for a write that the next segment would confirm.
    pub(super) fn is_awaited(&self) -> bool {
        self.all.values().any(|f| f.is_up && f.awaited.is_some_and(|awaited| awaited.first <= f.confirmable))
    }

    /// Returns the shortest time for which clients have waited for an in-sync replica, if any are waiting.
    pub(super) fn wait_for_replicas(&self) -> Option<Duration> {
        let waiting = self
            .all
            .values()
            .filter_map(|f| f.awaited.filter(|awaited| f.is_up && awaited.first > f.confirmable));
        waiting.map(|awaited| awaited.since.elapsed()).min()
    }

    /// Whether a reader is connecting.
    pub(super) fn is_linking(&self) -> bool {
        self.all.values().any(|follower| follower.link.is_some() && !follower.is_up)
    }

    pub(super) fn note_closed(&mut self, header: &Header) {
        for track in &header.tracks {
            if let Some(follower) = self.all.get_mut(&track.id) {
                follower.note_closed(track.end);
            }
        }
    }

    pub(super) fn note_stored(&mut self, confirmations: &Confirmations) {
        for (id, follower) in &mut self.all {
            follower.stored = confirmations.get(id).copied().unwrap_or(0).max(follower.stored);
        }
    }

    /// Confirms the stored writes as far as the last round allows.
    pub(super) fn acknowledge(&mut self) {
        for follower in self.all.values_mut().filter(|follower| follower.is_up) {
            follower.acknowledge(Instant::now());
        }
    }
}

/// Returns the targets to which these primaries give keys one by one.
pub(super) fn importers_of(sightings: &[Sighting]) -> BTreeSet<&NodeId> {
    sightings.iter().flat_map(|sighting| sighting.primary.outgoing.keys()).collect()
}

impl Follower {
    fn new(retry_at: Instant) -> Self {
        Self {
            link: None,
            is_up: false,
            retry_at,
            seen_at: retry_at,
            asked_for: None,
            awaited: None,
            confirmable: 0,
            may_acknowledge: false,
            closed: 0,
            stored: 0,
            confirmed: (0, None),
            demand: Demand::default(),
        }
    }

    /// Starts the reader at an offset. Without one, the primary has no backlog.
    fn link(&mut self, sighting: &Sighting, offset: Option<u64>, intake: &Arc<Intake>) {
        let address = sighting.address.clone();
        if let Some(offset) = offset {
            let after = StreamPosition { id: sighting.primary.end.id.clone(), offset };
            self.link = Some(Link::start(address, after, Arc::clone(intake)));
            self.retry_at = Instant::now() + RETRY;
        } else {
            create_backlog(address, Arc::clone(&intake.surroundings));
            self.retry_at = Instant::now() + BACKLOG_RETRY;
        }
    }

    fn note_closed(&mut self, end: u64) {
        self.closed = self.closed.max(end.min(self.confirmable));
        self.awaited.take_if(|awaited| awaited.last <= self.closed);
        if let Some(awaited) = self.awaited.as_mut().filter(|awaited| awaited.first <= self.closed) {
            (awaited.first, awaited.since) = (self.closed + 1, Instant::now());
        }
    }

    fn serve(&mut self, sighting: &Sighting, now: Instant) {
        self.confirmable = sighting.primary.confirmable;
        if let Some(write) = self.asked_for.take().filter(|write| *write > self.closed)
            && self.demand.is_of_waitaof(now)
        {
            self.awaited.get_or_insert(Awaited { first: write, last: write, since: now }).last = write;
        }
    }

    fn acknowledge(&mut self, now: Instant) {
        let Some(link) = self.link.as_ref().filter(|_| self.may_acknowledge) else { return };
        // The terms may have changed while the segment was being stored.
        let offset = self.stored.min(self.confirmable);
        let (before, sent_at) = self.confirmed;
        if offset > before || sent_at.is_none_or(|at| at + KEEP_ALIVE <= now) {
            link.confirm(offset);
            self.confirmed = (offset.max(before), Some(now));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_client_in_waitaof_gets_a_segment_for_each_request() {
        let (mut demand, now) = (Demand::default(), Instant::now());
        let mut request = |blocked, waitaof_calls| {
            demand.note(Clients { blocked, waitaof_calls, kill_calls: 1 }, now);
            demand.is_of_waitaof(now)
        };
        assert!(!request(1, 0), "the fence");
        assert_eq!([request(2, 0), request(2, 0)], [true, false], "WAIT, or the first WAITAOF");
        assert_eq!([request(2, 1), request(2, 2)], [true, true]);
    }
}
