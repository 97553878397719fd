//! Records the journal: reads the replication stream of every primary, and stores all of them in segments.
//!
//! One loop owns the [`Recorder`]. In each *round* it asks all primaries for their offsets and slots, and
//! then confirms what is stored. Everything that can block for long has a thread of its own.

mod clock;
mod followers;
mod keeper;
mod link;
mod nodes;
mod outbox;
mod sighting;
mod standing;
mod surroundings;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use valkey_cluster_core::model::Moment;
use valkey_cluster_core::model::lost_writes::StreamPosition;
use valkey_cluster_core::model::transfer::Task;
use valkey_cluster_core::model::transfer::journal::{Bookmark, Primary, Recorder, SegmentId};

use self::clock::Clock;
use self::followers::{Followers, importers_of};
use self::keeper::{Expectations, Keeper};
use self::link::{Intake, Piece};
use self::nodes::Nodes;
use self::outbox::Outbox;
use self::sighting::Sighting;
use self::standing::Standing;
use self::surroundings::Event;
pub use self::surroundings::Surroundings;
use crate::archive::Journal;
use crate::error::{Error, Result};
use crate::progress::Progress;

/// Time between two rounds while clients write. It is the precision of a restore to a point in time.
const ROUND: Duration = Duration::from_millis(100);
/// Time between two rounds of an idle cluster.
const IDLE_ROUND: Duration = Duration::from_millis(500);
/// Time between two rounds after a primary was lost. The backlog of its successor may be small.
const SEARCH_ROUND: Duration = Duration::from_millis(40);
/// For how long the rounds are that frequent.
const SEARCH: Duration = Duration::from_secs(30);
/// The longest time between two rounds while a client has just begun to wait for the acknowledgement of a replica.
const HURRIED_ROUND: Duration = Duration::from_millis(2);
/// A segment that is stored this soon after its round is confirmed without another round. The replies within one
/// round can be older than this.
const FRESH_ROUND: Duration = Duration::from_millis(20);
/// How long a segment waits for the bytes up to the offsets of its round.
const IN_FLIGHT: Duration = Duration::from_millis(20);
/// Time between two segments of an idle cluster, which prove that there were no writes. It grows with the
/// time since the last one.
const HEARTBEAT: (Duration, Duration) = (Duration::from_secs(2), Duration::from_mins(1));
/// How long the first segment waits for all primaries. It makes the former Pod end.
const START: Duration = Duration::from_secs(5);
/// After so long without a reply of any node, the Pod ends, and the next one gets new addresses.
const DESERTED: Duration = Duration::from_secs(8);
/// The same for a Pod that is asked to end.
const DESERTED_WHILE_STOPPING: Duration = Duration::from_secs(1);
/// The time before its deadline at which the Pod closes its last segment.
const LAST_SEGMENT: Duration = Duration::from_secs(3);
/// How long a Pod that is ending tries to store its last writes.
const LAST_WRITES: Duration = Duration::from_secs(15);
/// The bytes that may wait for the storage: a quarter of the memory limit, within these bounds.
const BUFFER: (u64, u64) = (8 << 20, 4 << 30);

/// Records the journal of the cluster, with a segment every `interval` while clients write. Returns when
/// another Pod has taken over, or at the deadline.
///
/// # Errors
/// If the storage cannot be read at the start, or if no node replies any more.
pub fn record_journal(
    task: &Task,
    surroundings: &Arc<dyn Surroundings>,
    interval: Duration,
    progress: &Progress,
) -> Result<()> {
    let mut pod = Pod::start(task, surroundings, interval)?;
    let mut reported_at = None;
    loop {
        pod.wait();
        if let Some(end) = pod.step() {
            return end;
        }
        if reported_at.is_none_or(|at: Instant| at.elapsed() >= ROUND) {
            progress.show_journal(pod.standing.report(&pod.recorder, &pod.outbox, pod.clock.now()));
            reported_at = Some(Instant::now());
        }
    }
}

struct Pod {
    surroundings: Arc<dyn Surroundings>,
    interval: Duration,
    events: Receiver<Event>,
    pieces: Receiver<Piece>,
    expectations: Arc<Expectations>,
    clock: Clock,
    recorder: Recorder,
    nodes: Nodes,
    followers: Followers,
    outbox: Outbox,
    standing: Standing,
    times: Times,
    /// Whether something has happened that the next round should not wait for.
    wants_round: bool,
    /// Whether something has happened that the next segment should tell at once.
    wants_segment: bool,
    ending: Option<Ending>,
}

/// When things have last happened.
struct Times {
    start: Instant,
    round: Instant,
    segment: Instant,
    /// The last write, or else the start of the Pod.
    write: Instant,
    /// The start of the Pod, or the end of a reader.
    search: Instant,
}

/// The Pod stores what it has, and ends.
struct Ending {
    result: Result<()>,
    since: Instant,
    /// Whether a segment has all streams up to a round after that time.
    has_closed: bool,
}

impl Pod {
    fn start(task: &Task, surroundings: &Arc<dyn Surroundings>, interval: Duration) -> Result<Self> {
        let (archive, cluster) = (surroundings.archive()?, task.cluster.clone());
        let journal = archive.journal_of(&cluster);
        let runs = journal.runs()?;
        let (run, last) = (Journal::run_after(&runs)?, journal.header_to_continue(&runs)?);
        tracing::info!(run, "recording the journal");
        let ((event_sender, events), (piece_sender, pieces)) = (channel(), channel());
        let intake = Arc::new(Intake {
            surroundings: Arc::clone(surroundings),
            pieces: piece_sender,
            events: event_sender.clone(),
            waiting: AtomicUsize::new(0),
            limit: (archive.memory_limit / 4).clamp(BUFFER.0, BUFFER.1).try_into().unwrap_or(usize::MAX),
        });
        let expectations = Arc::new(Expectations::default());
        let keeper = Keeper {
            cluster: cluster.clone(),
            run: run.clone(),
            surroundings: Arc::clone(surroundings),
            expectations: Arc::clone(&expectations),
            events: event_sender.clone(),
        };
        std::thread::spawn(move || keeper.run());
        let totals = last.as_ref().map(|last| last.bookmark.clone()).unwrap_or_default();
        let mut clock = Clock::after(totals.at);
        let started_at = clock.now();
        let (first, start) = (Bookmark { segment: SegmentId { run, sequence: 0 }, ..totals }, Instant::now());
        Ok(Self {
            surroundings: Arc::clone(surroundings),
            interval,
            events,
            pieces,
            expectations,
            clock,
            recorder: Recorder::after(last.as_ref(), started_at),
            nodes: Nodes::new(task, Arc::clone(surroundings), event_sender),
            followers: Followers::new(Arc::clone(&intake)),
            outbox: Outbox::new(cluster.clone(), first, intake),
            standing: Standing {
                cluster,
                started_at,
                confirmed: last.map(|last| last.confirmed).unwrap_or_default(),
                stored: None,
                findings: None,
                refusal: None,
                obstacle: None,
            },
            times: Times { start, round: start, segment: start, write: start, search: start },
            wants_round: true,
            wants_segment: false,
            ending: None,
        })
    }

    /// Sleeps until a round may be due, and takes what has happened.
    fn wait(&mut self) {
        let due = self.times.round + self.round_interval();
        let pause =
            if self.wants_round { Duration::ZERO } else { due.saturating_duration_since(Instant::now()) };
        let first = self.events.recv_timeout(pause.min(ROUND)).ok();
        let events: Vec<Event> = first.into_iter().chain(self.events.try_iter()).collect();
        // The last pieces of a reader come before its end.
        self.take_pieces();
        for event in events {
            self.handle(event);
        }
    }

    fn take_pieces(&mut self) {
        while let Ok(piece) = self.pieces.try_recv() {
            self.take_piece(piece);
        }
    }

    fn take_piece(&mut self, piece: Piece) {
        self.wants_round |= piece.bytes.is_empty();
        if piece.last_write > 0 {
            self.times.write = Instant::now();
        }
        self.followers.note(&piece, &mut self.recorder);
        self.outbox.push(piece);
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Wake => {}
            Event::Dialed(address, connection) => {
                self.wants_round |= connection.is_ok();
                self.nodes.dialed(&address, connection);
            }
            Event::Unlinked(id) => {
                self.followers.note_unlinked(&id);
                self.recorder.note_unlinked(&id, self.clock.now());
                // The shard may be lost, and its refill should find the last writes.
                self.wants_segment |= self.outbox.first_queued_write().is_some();
                (self.times.search, self.wants_round) = (Instant::now(), true);
            }
            Event::Stored => {
                let Some(upload) = self.outbox.take_stored() else { return };
                self.followers.note_stored(&upload.confirmations);
                self.standing.confirmed = upload.header.confirmed.clone();
                (self.standing.stored, self.standing.refusal) = (Some(upload), None);
                self.expectations.has_begun.store(true, SeqCst);
                if self.times.round.elapsed() < FRESH_ROUND {
                    self.followers.acknowledge();
                } else {
                    self.wants_round = true;
                }
            }
            Event::NotStored(why) => self.standing.refusal = Some(why),
            Event::Found(findings) => {
                self.wants_segment |= self.recorder.set_base(findings.base.clone());
                for backup in findings.catalog.made_by(&self.standing.cluster) {
                    if let (Some(key), Some(start)) = (&backup.key_id, &backup.journal) {
                        self.recorder.note_key_use(key, start.bookmark.at);
                    }
                }
                self.standing.findings = Some(*findings);
            }
            Event::TookOver(last) => {
                self.recorder.end_takeover(last.as_deref());
                if let Some(last) = last {
                    self.clock.advance_past(last.bookmark.at);
                    self.wants_segment = true;
                }
            }
            Event::Superseded => self.end_with(Ok(())),
        }
    }

    fn end_with(&mut self, result: Result<()>) {
        self.ending.get_or_insert(Ending { result, since: Instant::now(), has_closed: false });
    }

    /// Does what is due. Returns the result once the Pod has ended.
    fn step(&mut self) -> Option<Result<()>> {
        let deadline = self.surroundings.deadline();
        self.check_for_end(deadline);
        let is_idle = self.outbox.upload.is_none();
        let is_drained = is_idle && self.outbox.first_queued_write().is_none();
        if let Some(ending) = &self.ending {
            // Under load there are always new writes. They are the next Pod's.
            let has_stored_all = ending.has_closed && is_idle;
            let has_nothing = is_drained && self.standing.stored.is_none();
            let is_late =
                deadline.is_some_and(|at| at <= Instant::now()) || ending.since.elapsed() > LAST_WRITES;
            if has_stored_all || has_nothing || is_late {
                return Some(ending.result.clone());
            }
        }
        let may_close = is_idle && (self.is_segment_due() || self.followers.is_asked());
        if self.wants_round || may_close || self.times.round.elapsed() >= self.round_interval() {
            let mut primaries = self.run_round();
            if is_idle && self.is_segment_due() {
                // The writes of a target are confirmed one round late.
                if primaries.iter().any(|primary| !primary.incoming.is_empty()) {
                    primaries = self.run_round();
                }
                self.close_segment(&primaries);
            }
        }
        None
    }

    fn check_for_end(&mut self, deadline: Option<Instant>) {
        // The time for which this process was frozen does not count.
        let silence = self.times.round.saturating_duration_since(self.nodes.heard_at);
        match deadline {
            Some(deadline)
                if deadline <= Instant::now() + LAST_SEGMENT || silence > DESERTED_WHILE_STOPPING =>
            {
                self.end_with(Ok(()));
            }
            None if silence > DESERTED => {
                let why = self.nodes.last_error.as_ref().map(Error::to_string).unwrap_or_default();
                self.end_with(Err(Error::Refused(format!(
                    "cannot read from any node in the cluster ({why})"
                ))));
            }
            Some(_) | None => {}
        }
    }

    fn is_searching(&self) -> bool {
        self.followers.is_linking() || !self.recorder.followed_slots().is_all()
    }

    fn round_interval(&self) -> Duration {
        let for_replicas = self.followers.wait_for_replicas();
        if let Some(waited) = for_replicas.filter(|waited| *waited < ROUND) {
            waited.min(HURRIED_ROUND)
        } else if self.is_searching() && self.times.search.elapsed() < SEARCH {
            SEARCH_ROUND
        } else if self.recorder.has_unobserved_writes() || for_replicas.is_some() {
            ROUND
        } else {
            IDLE_ROUND
        }
    }

    fn is_segment_due(&self) -> bool {
        if self.standing.stored.is_none() && self.ending.is_none() {
            let has_waited = self.times.start.elapsed() > START && self.recorder.followed().next().is_some();
            return !self.is_searching() || has_waited || self.outbox.is_full();
        }
        let (waited, has_writes) = (self.times.segment.elapsed(), self.recorder.has_open_writes());
        let has_news = self.wants_segment || (self.recorder.has_unsettled_stream() && waited >= ROUND);
        has_news
            || (self.ending.is_some() && waited >= SEARCH_ROUND)
            || self.outbox.is_full()
            || self.followers.is_awaited()
            || ((has_writes || self.outbox.first_queued_write().is_some()) && waited >= self.interval)
            || waited
                >= self
                    .times
                    .segment
                    .saturating_duration_since(self.times.write)
                    .clamp(HEARTBEAT.0, HEARTBEAT.1)
                    .max(self.interval)
    }

    /// Observes all primaries, and returns those whose streams are being read.
    fn run_round(&mut self) -> Vec<Primary> {
        (self.times.round, self.wants_round) = (Instant::now(), false);
        let sightings = self.nodes.survey(self.is_searching());
        let importers = self.nodes.ask_again(&importers_of(&sightings));
        let (at, followers) = (self.clock.now(), &self.followers);
        let followed = |all: &[Sighting]| -> Vec<Primary> {
            all.iter()
                .filter(|sighting| followers.is_up(sighting))
                .map(|sighting| sighting.primary.clone())
                .collect()
        };
        let primaries = followed(&sightings);
        self.recorder.observe(&primaries, &followed(&importers), at);
        let has_rival =
            sightings.iter().any(|sighting| sighting.readers > u64::from(followers.is_up(sighting)));
        // A primary that has not replied may have one.
        if has_rival || sightings.len() >= self.recorder.followed().count() {
            self.expectations.has_rival.store(has_rival, SeqCst);
        }
        self.expectations.backup.store(self.standing.wanted_backup(&self.recorder).is_some(), SeqCst);
        let lacks_replicas =
            |sighting: &&Sighting| sighting.replicas.are_too_few() && !sighting.primary.slots.is_empty();
        self.standing.obstacle = sightings.iter().find(lacks_replicas).map(|sighting| {
            format!(
                "the primary for slots {} has too few replicas and is rejecting writes",
                sighting.primary.slots
            )
        });
        for sighting in &sightings {
            self.followers.attend(sighting, &mut self.recorder, at);
        }
        self.followers.tidy(self.times.round);
        self.followers.acknowledge();
        primaries
    }

    /// Tells the recorder which keys the Secret has now. If it is unusable, storing the segment reports that.
    fn check_keys(&mut self, at: Moment) {
        let Ok(archive) = self.surroundings.archive() else { return };
        if let Some(current) = archive.keys.as_ref().and_then(|keys| keys.encryption().ok()) {
            self.recorder.note_key_use(&current.key_id, at);
        }
        self.recorder.check_keys(|id| archive.keys.as_ref().is_some_and(|keys| keys.has(id)));
    }

    fn close_segment(&mut self, primaries: &[Primary]) {
        let deadline = Instant::now() + IN_FLIGHT;
        while !primaries.iter().all(|primary| self.recorder.has_read(primary)) {
            let left = deadline.checked_duration_since(Instant::now());
            let Some(piece) = left.and_then(|left| self.pieces.recv_timeout(left).ok()) else { break };
            self.take_piece(piece);
        }
        let is_complete = primaries.len() >= self.recorder.followed().count();
        let at = self.clock.now();
        self.check_keys(at);
        let header = self.outbox.close_segment(&mut self.recorder, at);
        self.followers.note_closed(header);
        (self.times.segment, self.wants_segment) = (Instant::now(), false);
        if let Some(ending) = &mut self.ending {
            let has_end = |end: &StreamPosition| {
                header.tracks.iter().any(|track| track.id == end.id && track.end >= end.offset)
            };
            ending.has_closed = is_complete && primaries.iter().all(|primary| has_end(&primary.end));
        }
    }
}
