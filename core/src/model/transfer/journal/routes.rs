//! Plans a replay: reads the headers of the segments in order, and finds for each slot the bytes that
//! lead from a snapshot to its last claim. Its memory does not grow with the number of segments.

use std::collections::BTreeMap;

use super::segment::{Chunk, Claim, Header};
use super::slot_map::SlotMap;
use super::track::Track;
use crate::model::ids::Moment;
use crate::model::lost_writes::StreamPosition;
use crate::model::slots::Slots;

/// The snapshot of one shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Snapshot {
    /// Its number in the manifest.
    pub shard: usize,
    /// Its place in the stream.
    pub position: StreamPosition,
    /// The slots that it owns.
    pub slots: Slots,
    /// The partly migrated slots of other shards of which it has keys.
    pub imported_slots: Slots,
}

/// A range of one stream.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Piece {
    /// The replication id.
    pub id: String,
    /// The number of bytes before it.
    pub from: u64,
    /// The offset of its end.
    pub until: u64,
}

/// The way to the data of one node at one offset.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Route {
    /// The number of the snapshot with which it begins; `None` if it begins without keys.
    pub shard: Option<usize>,
    /// The bytes to replay, with one piece for each primary that the shard has had. Never empty.
    pub pieces: Vec<Piece>,
}

impl Route {
    fn beginning_at(shard: Option<usize>, id: &str, offset: u64) -> Self {
        Self { shard, pieces: vec![Piece { id: id.to_owned(), from: offset, until: offset }] }
    }

    /// Returns the offset of its beginning.
    pub fn start(&self) -> u64 {
        self.pieces.first().map_or(0, |piece| piece.from)
    }

    /// Returns the offset of its end.
    pub fn end(&self) -> u64 {
        self.pieces.last().map_or(0, |piece| piece.until)
    }

    fn ends_in(&self, id: &str) -> bool {
        self.pieces.last().is_some_and(|piece| piece.id == id)
    }

    /// Whether it leads through all of the other route, and on to a later primary.
    fn continues(&self, other: &Self) -> bool {
        self.pieces.iter().rev().skip(1).any(|piece| other.ends_in(&piece.id) && other.end() <= piece.until)
    }

    /// Returns it up to an offset, if it gets there.
    fn up_to(&self, offset: u64) -> Option<Self> {
        if !(self.start()..=self.end()).contains(&offset) {
            return None;
        }
        let cut = |piece: &Piece| Piece { until: piece.until.min(offset), ..piece.clone() };
        Some(Self {
            shard: self.shard,
            pieces: self.pieces.iter().filter(|p| p.from <= offset).map(cut).collect(),
        })
    }
}

/// The part of a route that concerns some slots.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Leg {
    /// The route.
    pub route: Route,
    /// The slots whose keys and commands are taken.
    pub slots: Slots,
    /// The offset before which nothing is taken, not even the snapshot.
    pub since: u64,
}

/// What a restore has to replay.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Replay {
    /// One leg for each slot.
    pub owners: Vec<Leg>,
    /// The legs of the targets of partly migrated slots. They add the keys that the owners lack.
    pub importers: Vec<Leg>,
    /// The slots that had later writes, which the journal cannot reach.
    pub behind: Slots,
    /// The time of the last claim that is replayed; `None` if the snapshot is newer than all.
    pub last_write: Option<Moment>,
}

/// The best known state of a slot.
#[derive(Clone, PartialEq, Eq, Debug)]
struct State {
    owner: Route,
    importer: Option<(Route, u64)>,
    /// The time of its claim, and the run that has it.
    claim: Option<(Moment, String)>,
}

/// What a claim is worth.
enum Reach {
    Reached(State),
    /// The snapshot is newer.
    Outdated,
    /// Bytes before it are missing.
    Unreachable,
}

/// The routes through the segments that were read so far.
#[derive(Clone, Debug)]
pub struct Routes {
    /// Later claims do not count.
    until: Option<Moment>,
    /// By replication id, the longest route that ends in that stream.
    longest: BTreeMap<String, Route>,
    in_snapshot: SlotMap<State>,
    states: SlotMap<State>,
    behind: Slots,
    /// The slots that have started over. What came afterwards does not continue the snapshot.
    abandoned: Slots,
    /// The streams that lack confirmed writes, according to the last segment.
    stale_streams: Vec<String>,
    /// Whether the next segment is the first, which is from before the snapshot.
    is_at_start: bool,
}

impl Routes {
    /// Begins with the snapshots of a backup, for the state at `until` or else the last one.
    pub fn new(snapshots: &[Snapshot], until: Option<Moment>) -> Self {
        let route = |of: &Snapshot| Route::beginning_at(Some(of.shard), &of.position.id, of.position.offset);
        let mut in_snapshot = SlotMap::default();
        for owner in snapshots {
            in_snapshot.set(&owner.slots, State { owner: route(owner), importer: None, claim: None });
            for target in snapshots {
                let state = State { owner: route(owner), importer: Some((route(target), 0)), claim: None };
                in_snapshot.set(&owner.slots.and(&target.imported_slots), state);
            }
        }
        Self {
            until,
            longest: snapshots.iter().map(|of| (of.position.id.clone(), route(of))).collect(),
            states: in_snapshot.clone(),
            in_snapshot,
            behind: Slots::none(),
            abandoned: Slots::none(),
            stale_streams: Vec::new(),
            is_at_start: true,
        }
    }

    /// Takes the next segment.
    pub fn add(&mut self, header: &Header) {
        self.extend_routes(header);
        for track in &header.tracks {
            let Some(empty) = track.empty else { continue };
            if self.longest.get(&track.id).is_none_or(|route| route.end() < empty.offset) {
                self.longest.insert(track.id.clone(), Route::beginning_at(None, &track.id, empty.offset));
            }
        }
        // Once more, for the routes that have just begun.
        self.extend_routes(header);
        let until = self.until;
        for claim in header.claims.iter().filter(|claim| until.is_none_or(|until| claim.at <= until)) {
            self.apply(claim, &header.bookmark.segment.run);
        }
        self.is_at_start = false;
        if self.until.is_none() {
            self.stale_streams = header.stale_streams().cloned().collect();
        }
    }

    fn extend_routes(&mut self, header: &Header) {
        for chunk in &header.chunks {
            let track = header.tracks.iter().find(|track| track.id == chunk.id);
            if let Some(branched) = track.and_then(|track| self.branched_route(track, chunk)) {
                self.longest.insert(chunk.id.clone(), branched);
            }
            let last = self.longest.get_mut(&chunk.id).and_then(|route| route.pieces.last_mut());
            if let Some(last) = last.filter(|last| chunk.from <= last.until) {
                last.until = last.until.max(chunk.end());
            }
        }
    }

    /// Returns the route of a promoted replica, if this chunk joins that of its former primary and no other
    /// route leads to the chunk. What the former primary has written after the promotion is left out.
    fn branched_route(&self, track: &Track, chunk: &Chunk) -> Option<Route> {
        let has_own = |own: &Route| own.shard.is_some() || chunk.from <= own.end();
        if self.longest.get(&track.id).is_some_and(has_own) {
            return None;
        }
        let branch = track.ancestors.last()?;
        let former = self.longest.get(&branch.id)?;
        let mut route =
            former.up_to(branch.offset.min(former.end())).filter(|shared| chunk.from <= shared.end())?;
        route.pieces.push(Piece { id: track.id.clone(), from: route.end(), until: route.end() });
        Some(route)
    }

    fn apply(&mut self, claim: &Claim, run: &str) {
        if claim.is_stale && self.until.is_none() {
            return;
        }
        let reach = self.reach(claim, run);
        if claim.starts_over && !self.is_at_start {
            self.abandoned = self.abandoned.or(&claim.slots);
            self.behind = self.behind.or(&claim.slots);
        }
        // While one Pod takes over from another, both record. Offsets are compared rather than their clocks.
        let is_further = |state: &State| {
            if state.owner.ends_in(&claim.owner.id) {
                return state.owner.end() > claim.owner.offset;
            }
            let Some((at, _)) = state.claim.as_ref().filter(|(_, of)| of != run) else { return false };
            match &reach {
                Reach::Reached(new) if new.owner.continues(&state.owner) => false,
                Reach::Reached(new) if state.owner.continues(&new.owner) => true,
                _ => *at > claim.at,
            }
        };
        let slots = claim.slots.minus(&self.abandoned).minus(&self.states.slots_where(is_further));
        match reach {
            Reach::Reached(state) => self.states.set(&slots, state),
            Reach::Outdated => {
                for (group, state) in self.in_snapshot.within(&slots) {
                    self.states.set(&group, state.clone());
                }
                self.behind = self.behind.minus(&claim.slots.minus(&self.abandoned));
            }
            Reach::Unreachable => {
                self.behind = self.behind.or(&slots);
                return;
            }
        }
        self.behind = self.behind.minus(&slots);
    }

    fn reach(&self, claim: &Claim, run: &str) -> Reach {
        let positions = [Some(&claim.owner), claim.importer.as_ref().map(|importer| &importer.end)];
        let is_in_snapshot = |position: &&StreamPosition| {
            let route = self.longest.get(&position.id);
            route.is_some_and(|route| route.shard.is_some() && position.offset < route.start())
        };
        if positions.iter().flatten().any(is_in_snapshot) {
            return Reach::Outdated;
        }
        let route_to = |position: &StreamPosition| self.longest.get(&position.id)?.up_to(position.offset);
        let Some(owner) = route_to(&claim.owner) else { return Reach::Unreachable };
        let importer = match &claim.importer {
            None => None,
            Some(importer) => match route_to(&importer.end) {
                Some(route) => Some((route, importer.since)),
                None => return Reach::Unreachable,
            },
        };
        Reach::Reached(State { owner, importer, claim: Some((claim.at, run.to_owned())) })
    }

    /// Returns the replay for these slots.
    pub fn replay(&self, slots: &Slots) -> Replay {
        // The snapshot itself may be of a stale primary.
        let astray =
            self.states.slots_where(|state| self.stale_streams.iter().any(|id| state.owner.ends_in(id)));
        let mut replay = Replay { behind: self.behind.or(&astray).and(slots), ..Replay::default() };
        for (group, state) in self.states.within(slots) {
            add_leg(&mut replay.owners, Leg { route: state.owner.clone(), slots: group.clone(), since: 0 });
            if let Some((route, since)) = state.importer.clone() {
                add_leg(&mut replay.importers, Leg { route, slots: group, since });
            }
            replay.last_write = replay.last_write.max(state.claim.as_ref().map(|(at, _)| *at));
        }
        replay
    }
}

fn add_leg(legs: &mut Vec<Leg>, new: Leg) {
    match legs.iter_mut().find(|leg| leg.route == new.route && leg.since == new.since) {
        Some(leg) => leg.slots = leg.slots.or(&new.slots),
        None => legs.push(new),
    }
}
