//! Plans a journal replay. It reads the segment headers in order and finds, for each slot, the stream
//! ranges that lead from a snapshot to the slot's last [`Claim`] (restore point). Memory usage does not
//! grow with the number of segments.

use std::collections::BTreeMap;

use super::segment::{Chunk, Claim, Header};
use super::slot_map::SlotMap;
use super::track::{EmptyPoint, Track};
use crate::model::ids::Moment;
use crate::model::key_counts::KeyCounts;
use crate::model::lost_writes::StreamPosition;
use crate::model::slots::Slots;

/// The snapshot of one shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Snapshot {
    /// The shard's index in the manifest.
    pub shard: usize,
    /// The replication position at which the snapshot was taken.
    pub position: StreamPosition,
    /// The slots that the shard owned.
    pub slots: Slots,
    /// Other shards' slots that were partly migrated to this shard.
    pub imported_slots: Slots,
}

/// A byte range in one replication stream.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Piece {
    /// The replication id.
    pub id: String,
    /// The start offset.
    pub from: u64,
    /// The end offset.
    pub until: u64,
}

impl Piece {
    fn empty_at(id: &str, offset: u64) -> Self {
        Self { id: id.to_owned(), from: offset, until: offset }
    }

    /// Adds the chunk if it follows without a gap.
    fn extend(&mut self, chunk: &Chunk) {
        if chunk.from <= self.until {
            self.until = self.until.max(chunk.end());
        }
    }
}

/// How to reconstruct a node's data at a given offset: a starting snapshot and the stream ranges to
/// replay.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Route {
    /// The index of the starting snapshot; `None` if the node started empty.
    pub shard: Option<usize>,
    /// Where the node looked empty, if there is no snapshot. Of the commands before that, only those of atomic slot
    /// imports apply, because the node hides their keys.
    pub empty: Option<EmptyPoint>,
    /// The bytes to replay, with one piece for each primary that the shard has had. Never empty.
    pub pieces: Vec<Piece>,
}

impl Route {
    /// Returns the start offset.
    pub fn start(&self) -> u64 {
        self.pieces.first().map_or(0, |piece| piece.from)
    }

    /// Returns the end offset.
    pub fn end(&self) -> u64 {
        self.pieces.last().map_or(0, |piece| piece.until)
    }

    fn ends_in(&self, id: &str) -> bool {
        self.pieces.last().is_some_and(|piece| piece.id == id)
    }

    /// Whether this route includes all of `other` and continues on a later primary.
    fn continues(&self, other: &Self) -> bool {
        self.pieces.iter().rev().skip(1).any(|piece| other.ends_in(&piece.id) && other.end() <= piece.until)
    }

    /// Truncates the route at `offset`. Returns `None` if the offset is outside the route.
    fn up_to(&self, offset: u64) -> Option<Self> {
        let first_state = self.empty.map_or(self.start(), |empty| empty.offset);
        if !(first_state..=self.end()).contains(&offset) {
            return None;
        }
        let truncate = |piece: &Piece| Piece { until: piece.until.min(offset), ..piece.clone() };
        Some(Self {
            pieces: self.pieces.iter().filter(|p| p.from <= offset).map(truncate).collect(),
            ..*self
        })
    }
}

/// A route restricted to a set of slots.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SlotRoute {
    /// The route.
    pub route: Route,
    /// The slots whose keys and commands are replayed.
    pub slots: Slots,
    /// Everything before this offset is skipped, including the snapshot.
    pub since: u64,
}

/// What a restore has to replay.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Replay {
    /// The routes that rebuild the data of the slots' owners. Each slot is in exactly one entry.
    pub owners: Vec<SlotRoute>,
    /// The migration targets' routes for partly migrated slots. They supply the keys that had already left the
    /// owners.
    pub importers: Vec<SlotRoute>,
    /// The number of keys that the source had in some groups of slots, at the end of their routes.
    pub key_counts: Vec<(Slots, KeyCounts)>,
    /// Slots with later writes that the journal cannot recover.
    pub unrecoverable_slots: Slots,
    /// The time of the last replayed claim; `None` if the snapshot is newer than every claim.
    pub last_write: Option<Moment>,
}

/// The best known state of a slot.
#[derive(Clone, PartialEq, Eq, Debug)]
struct SlotState {
    owner: Route,
    /// For a partly migrated slot, the target's route and the offset before which its data is ignored.
    importer: Option<(Route, u64)>,
    /// The time of the slot's claim, and the run (a series of one journal Pod's segments) that recorded it.
    claim: Option<(Moment, String)>,
    /// All slots of that claim, and the number of keys in them.
    key_counts: Option<(Slots, KeyCounts)>,
}

/// Whether a replay can reach a claim.
enum Reachability {
    Reached(Box<SlotState>),
    /// The snapshot is newer than the claim.
    Outdated,
    /// There is a gap in the stream before the claim.
    Unreachable,
}

/// The routes through the segments that were read so far.
#[derive(Clone, Debug)]
pub struct Routes {
    /// Claims after this time are ignored.
    until: Option<Moment>,
    /// The longest route that ends in each stream, by replication ID.
    longest_by_stream: BTreeMap<String, Route>,
    /// The bytes from the start of each stream's recording, if the segments have them, by replication ID.
    recorded_from_start: BTreeMap<String, Piece>,
    /// Each slot's state in the backup, before any replay.
    in_snapshot: SlotMap<SlotState>,
    /// Each slot's state after the claims applied so far.
    states: SlotMap<SlotState>,
    /// Slots with later writes that the journal cannot recover.
    unrecoverable_slots: Slots,
    /// Slots that restarted empty after a data loss. Their later writes do not apply to the snapshot.
    restarted_empty: Slots,
    /// The streams that lack confirmed writes, according to the last segment.
    stale_streams: Vec<String>,
    /// Whether no segment has been added yet. The first segment predates the snapshot.
    is_at_start: bool,
}

impl Routes {
    /// Starts planning from a backup's snapshots. The target is the state at `until`, or the latest
    /// state if it is `None`.
    pub fn new(snapshots: &[Snapshot], until: Option<Moment>) -> Self {
        let route = |source: &Snapshot| Route {
            shard: Some(source.shard),
            empty: None,
            pieces: vec![Piece::empty_at(&source.position.id, source.position.offset)],
        };
        let mut in_snapshot = SlotMap::default();
        for owner in snapshots {
            let owned = SlotState { owner: route(owner), importer: None, claim: None, key_counts: None };
            in_snapshot.set(&owner.slots, owned.clone());
            for target in snapshots {
                let state = SlotState { importer: Some((route(target), 0)), ..owned.clone() };
                in_snapshot.set(&owner.slots.and(&target.imported_slots), state);
            }
        }
        Self {
            until,
            longest_by_stream: snapshots
                .iter()
                .map(|source| (source.position.id.clone(), route(source)))
                .collect(),
            recorded_from_start: BTreeMap::new(),
            states: in_snapshot.clone(),
            in_snapshot,
            unrecoverable_slots: Slots::none(),
            restarted_empty: Slots::none(),
            stale_streams: Vec::new(),
            is_at_start: true,
        }
    }

    /// Processes the next segment.
    pub fn add(&mut self, header: &Header) {
        self.add_writes(header);
        if self.until.is_none() {
            self.stale_streams = header.stale_streams().cloned().collect();
        }
    }

    /// Like [`Self::add`], but cheaper, for a segment in which the state of the shards has not changed.
    pub fn add_writes(&mut self, header: &Header) {
        self.extend_routes(header);
        for track in &header.tracks {
            let Some(empty) = track.empty else { continue };
            if self.longest_by_stream.get(&track.id).is_none_or(|route| route.end() < empty.offset) {
                self.longest_by_stream.insert(track.id.clone(), self.route_from_empty(&track.id, empty));
            }
        }
        // Repeat for the routes that were just added.
        self.extend_routes(header);
        let until = self.until;
        for claim in header.claims.iter().filter(|claim| until.is_none_or(|until| claim.at <= until)) {
            self.apply(claim, &header.bookmark.segment.run);
        }
        self.is_at_start = false;
    }

    /// Returns the route for a node that looked empty. It starts with the recording if possible, because the empty
    /// points of releases up to 0.5.0 can lie in the middle of an atomic slot import.
    fn route_from_empty(&self, id: &str, empty: EmptyPoint) -> Route {
        let recorded = self.recorded_from_start.get(id);
        let recorded = recorded.filter(|piece| (piece.from..=piece.until).contains(&empty.offset));
        let piece = recorded.cloned().unwrap_or_else(|| Piece::empty_at(id, empty.offset));
        Route { shard: None, empty: Some(empty), pieces: vec![piece] }
    }

    /// Extends each stream's route with the segment's chunks that continue it without a gap.
    fn extend_routes(&mut self, header: &Header) {
        for chunk in &header.chunks {
            let track = header.tracks.iter().find(|track| track.id == chunk.id);
            if let Some(branched) = track.and_then(|track| self.branched_route(track, chunk)) {
                self.longest_by_stream.insert(chunk.id.clone(), branched);
            }
            if track.is_some_and(|track| track.since == chunk.from) {
                self.recorded_from_start.insert(chunk.id.clone(), Piece::empty_at(&chunk.id, chunk.from));
            }
            let last = self.longest_by_stream.get_mut(&chunk.id).and_then(|route| route.pieces.last_mut());
            for piece in last.into_iter().chain(self.recorded_from_start.get_mut(&chunk.id)) {
                piece.extend(chunk);
            }
        }
    }

    /// Returns a route for a promoted replica, if this chunk connects to its former primary's route and
    /// no other route reaches the chunk. Writes on the former primary after the promotion are excluded.
    fn branched_route(&self, track: &Track, chunk: &Chunk) -> Option<Route> {
        // The stream's own route is enough if it starts from a snapshot or already reaches the chunk.
        let makes_branch_redundant = |own: &Route| own.shard.is_some() || chunk.from <= own.end();
        if self.longest_by_stream.get(&track.id).is_some_and(makes_branch_redundant) {
            return None;
        }
        let branch = track.ancestors.last()?;
        let former = self.longest_by_stream.get(&branch.id)?;
        let mut route =
            former.up_to(branch.offset.min(former.end())).filter(|shared| chunk.from <= shared.end())?;
        route.pieces.push(Piece::empty_at(&track.id, route.end()));
        Some(route)
    }

    /// Makes the claim the restore point of its slots, except for those that already have a later one. If a replay
    /// cannot reach the claim, adds the slots to `unrecoverable_slots` instead. `run` identifies the journal Pod
    /// that recorded the claim.
    fn apply(&mut self, claim: &Claim, run: &str) {
        if claim.is_stale && self.until.is_none() {
            return;
        }
        let reachability = self.check_reachability(claim, run);
        if claim.starts_over && !self.is_at_start {
            self.restarted_empty = self.restarted_empty.or(&claim.slots);
            self.unrecoverable_slots = self.unrecoverable_slots.or(&claim.slots);
        }
        // While one journal Pod takes over from another, both record claims. Their clocks may differ, so order
        // claims by offset where possible.
        let is_ahead_of_claim = |state: &SlotState| {
            if state.owner.ends_in(&claim.owner.id) {
                return state.owner.end() > claim.owner.offset;
            }
            let Some((at, _)) = state.claim.as_ref().filter(|(_, source)| source != run) else {
                return false;
            };
            match &reachability {
                Reachability::Reached(new) if new.owner.continues(&state.owner) => false,
                Reachability::Reached(new) if state.owner.continues(&new.owner) => true,
                _ => *at > claim.at,
            }
        };
        let slots =
            claim.slots.minus(&self.restarted_empty).minus(&self.states.slots_where(is_ahead_of_claim));
        match reachability {
            Reachability::Reached(state) => self.states.set(&slots, *state),
            Reachability::Outdated => {
                for (group, state) in self.in_snapshot.within(&slots) {
                    self.states.set(&group, state.clone());
                }
                self.unrecoverable_slots =
                    self.unrecoverable_slots.minus(&claim.slots.minus(&self.restarted_empty));
            }
            Reachability::Unreachable => {
                self.unrecoverable_slots = self.unrecoverable_slots.or(&slots);
                return;
            }
        }
        self.unrecoverable_slots = self.unrecoverable_slots.minus(&slots);
    }

    fn check_reachability(&self, claim: &Claim, run: &str) -> Reachability {
        let positions = [Some(&claim.owner), claim.importer.as_ref().map(|importer| &importer.end)];
        let is_in_snapshot = |position: &&StreamPosition| {
            let route = self.longest_by_stream.get(&position.id);
            route.is_some_and(|route| route.shard.is_some() && position.offset < route.start())
        };
        if positions.iter().flatten().any(is_in_snapshot) {
            return Reachability::Outdated;
        }
        let route_to =
            |position: &StreamPosition| self.longest_by_stream.get(&position.id)?.up_to(position.offset);
        let Some(owner) = route_to(&claim.owner) else { return Reachability::Unreachable };
        let importer = match &claim.importer {
            None => None,
            Some(importer) => match route_to(&importer.end) {
                Some(route) => Some((route, importer.since)),
                None => return Reachability::Unreachable,
            },
        };
        let key_counts = claim.keys.clone().map(|keys| (claim.slots.clone(), keys));
        Reachability::Reached(Box::new(SlotState {
            owner,
            importer,
            claim: Some((claim.at, run.to_owned())),
            key_counts,
        }))
    }

    /// Returns the replay for these slots.
    pub fn replay(&self, slots: &Slots) -> Replay {
        // The snapshot itself may have been taken from a stale primary.
        let stale_slots =
            self.states.slots_where(|state| self.stale_streams.iter().any(|id| state.owner.ends_in(id)));
        let mut replay = Replay {
            unrecoverable_slots: self.unrecoverable_slots.or(&stale_slots).and(slots),
            ..Replay::default()
        };
        for (group, state) in self.states.within(slots) {
            add_slot_route(
                &mut replay.owners,
                SlotRoute { route: state.owner.clone(), slots: group.clone(), since: 0 },
            );
            // The counts only apply if no later claim has replaced some of their slots.
            replay.key_counts.extend(state.key_counts.clone().filter(|(counted, _)| *counted == group));
            if let Some((route, since)) = state.importer.clone() {
                add_slot_route(&mut replay.importers, SlotRoute { route, slots: group, since });
            }
            replay.last_write = replay.last_write.max(state.claim.as_ref().map(|(at, _)| *at));
        }
        replay
    }
}

/// Adds `new` to the list, merging its slots into an entry with the same route and `since` if there is one.
fn add_slot_route(entries: &mut Vec<SlotRoute>, new: SlotRoute) {
    match entries.iter_mut().find(|known| known.route == new.route && known.since == new.since) {
        Some(known) => known.slots = known.slots.or(&new.slots),
        None => entries.push(new),
    }
}
