//! Turns observations of the primaries into [claims](crate::model::transfer::journal), and emits each claim once its
//! stream data is in a segment.

use std::collections::BTreeMap;

use super::{ClaimPosition, Observation, Recorder, Stream};
use crate::model::ids::Moment;
use crate::model::lost_writes::StreamPosition;
use crate::model::slots::Slots;
use crate::model::transfer::journal::mark::Mark;
use crate::model::transfer::journal::primary::Primary;
use crate::model::transfer::journal::segment::{Claim, Importer};
use crate::model::transfer::journal::slot_map::SlotMap;
use crate::model::transfer::journal::timeline::{Flush, Span};
use crate::model::transfer::journal::track::EmptyPoint;

/// The maximum number of observations queued while the storage is slow. Beyond that, writes are
/// recorded without timestamps.
const MAX_PENDING: usize = 20_000;
/// A primary counts as unobserved if two observations are more than this many milliseconds apart.
const UNOBSERVED_MS: i64 = 2_000;

impl Recorder {
    /// Records one round of observations of the connected primaries. `importers` holds a second
    /// observation of each key-by-key migration target, taken after all the others. `at` must be later
    /// than every observation.
    pub fn observe(&mut self, primaries: &[Primary], importers: &[Primary], at: Moment) {
        self.round += 1;
        let previous_offsets: BTreeMap<String, u64> = self
            .connected_streams()
            .map(|(_, primary)| (primary.end.id.clone(), primary.end.offset))
            .collect();
        for primary in primaries.iter().chain(importers) {
            let Some(stream) = self.streams.get_mut(&primary.end.id) else { continue };
            let before = stream.primary.as_ref().map_or(stream.track.end, |before| before.end.offset);
            stream.track.note_incoming(&primary.incoming, before);
            stream.primary = Some(primary.clone());
        }
        // Prefer an importer's second observation, unless the importer is also migrating slots away. A source's
        // observation must be older than its target's, so the first one is used then.
        for first in primaries {
            let later = importers.iter().find(|later| later.node == first.node && later.outgoing.is_empty());
            let mut observation = self.observation_of(later.unwrap_or(first), importers, at);
            if !observation.primary.incoming.is_empty() {
                observation.covered_offset = previous_offsets.get(&first.end.id).copied().unwrap_or(0);
            }
            if self.pending.len() < MAX_PENDING {
                self.pending.push(observation);
            }
        }
    }

    /// Records that the last round left out the streams for which `was_skipped` holds, because they had delivered
    /// no writes. Unlike a missing reply, that does not make the time of their next write uncertain.
    pub fn note_skipped(&mut self, was_skipped: impl Fn(&str) -> bool) {
        for (id, stream) in &mut self.streams {
            stream.skipped_rounds += u64::from(was_skipped(id));
        }
    }

    /// Builds a primary's claims: one for its slots that are not migrating, and one per group of migrating slots.
    /// Slots that a primary with a higher epoch also reports are left out.
    fn observation_of(&self, primary: &Primary, importers: &[Primary], at: Moment) -> Observation {
        let with_higher_epoch =
            self.connected_streams().map(|(_, other)| other).filter(|other| other.epoch > primary.epoch);
        let owned = with_higher_epoch.fold(primary.slots.clone(), |left, other| left.minus(&other.slots));
        let claim = |slots, importer| Claim {
            at,
            slots,
            owner: primary.end.clone(),
            keys: primary.own_keys(),
            importer,
            starts_over: false,
            is_stale: false,
        };
        let not_migrating =
            primary.outgoing.values().fold(owned.clone(), |left, migrating| left.minus(migrating));
        let mut claims = vec![claim(not_migrating, None)];
        for target in importers {
            let (Some(migrating), Some(stream)) =
                (primary.outgoing.get(&target.node), self.streams.get(&target.end.id))
            else {
                continue;
            };
            for (group, since) in &stream.track.importing {
                let importer = Importer { end: target.end.clone(), since: *since };
                claims.push(claim(group.and(migrating).and(&owned), Some(importer)));
            }
        }
        claims.retain(|claim| !claim.slots.is_empty());
        let is_superseded = owned != primary.slots;
        let skipped_rounds = self.streams.get(&primary.end.id).map_or(0, |stream| stream.skipped_rounds);
        Observation {
            round: self.round,
            turn: self.round.saturating_sub(skipped_rounds),
            at,
            primary: primary.clone(),
            claims,
            covered_offset: primary.end.offset,
            is_superseded,
        }
    }

    /// Returns the claims whose stream data is now in closed segments, omitting redundant claims.
    pub(super) fn emit_claims(&mut self, closed_at: Moment) -> Vec<Claim> {
        let (mut emitted, mut delayed) = (Vec::new(), SlotMap::default());
        for observation in std::mem::take(&mut self.pending) {
            let mut importers = observation.claims.iter().filter_map(|claim| claim.importer.as_ref());
            if self.is_in_closed_segment(&observation.primary.end)
                && importers.all(|importer| self.is_in_closed_segment(&importer.end))
            {
                self.advance_track(&observation, closed_at);
                self.record_initial_gap(&observation);
                self.record_overtaken_claims(&observation, &delayed);
                self.drop_accepted_loss(&observation.primary);
                let is_stale = self.is_stale(&observation.primary);
                for claim in &observation.claims {
                    let claim = &Claim { is_stale, ..claim.clone() };
                    let lost = self.record_lost_slots(claim, observation.round, closed_at);
                    let rest = Claim { slots: claim.slots.minus(&lost.slots), ..claim.clone() };
                    emitted.extend(
                        [lost, rest].into_iter().filter_map(|part| self.emit_claim(part, &observation)),
                    );
                }
            } else {
                delayed.set(&observation.primary.slots, observation.round);
                self.pending.push(observation);
            }
        }
        let pending = std::mem::take(&mut self.pending);
        self.pending = pending.into_iter().filter(|observation| self.may_be_emitted(observation)).collect();
        emitted
    }

    fn is_in_closed_segment(&self, position: &StreamPosition) -> bool {
        self.streams.get(&position.id).is_some_and(|stream| stream.closed_offset >= Some(position.offset))
    }

    /// Whether an observation's stream data can still arrive. It cannot if the reader disconnected
    /// before reading that far.
    fn may_be_emitted(&self, observation: &Observation) -> bool {
        let may_arrive = |position: &StreamPosition| {
            let stream = self.streams.get(&position.id);
            stream.is_some_and(|stream| stream.primary.is_some() || stream.read_offset >= position.offset)
        };
        let mut importers = observation.claims.iter().filter_map(|claim| claim.importer.as_ref());
        may_arrive(&observation.primary.end) && importers.all(|importer| may_arrive(&importer.end))
    }

    /// Updates the stream's track (its stored recording state) from the observation, and adds any flushes and
    /// unobserved periods to the timeline.
    fn advance_track(&mut self, observation: &Observation, closed_at: Moment) {
        let Some(stream) = self.streams.get_mut(&observation.primary.end.id) else { return };
        if stream.last.as_ref().is_some_and(|last| last.round > observation.round) {
            return;
        }
        let (track, offset) = (&mut stream.track, observation.primary.end.offset);
        let has_writes = stream.last_write > track.end;
        // A settled track without a last observation was recorded earlier, such as by the previous Pod.
        let has_missed_round = match &stream.last {
            Some(last) => observation.turn > last.turn + 1,
            None => track.is_settled,
        };
        let unobserved_ms = observation.at.since(track.seen_at);
        if has_writes && (has_missed_round || unobserved_ms > UNOBSERVED_MS) {
            self.timeline.add_untimed(Span { from: track.seen_at, until: observation.at });
        }
        while let Some((_, mark)) = stream.marks.pop_front_if(|(end, _)| *end <= offset) {
            match mark {
                Mark::Flush(name) => {
                    self.timeline.add_flush(Flush { before: track.seen_at, command: name.to_owned() });
                }
                Mark::Select(database) => track.database = database,
                Mark::ImportBegan => track.open_imports += 1,
                Mark::ImportEnded => track.end_import(),
            }
        }
        if observation.primary.looks_empty() && track.open_imports == 0 {
            track.empty = Some(EmptyPoint { offset, at: observation.at, database: track.database });
            track.is_settled = true;
        }
        if !observation.primary.slots.is_empty() {
            track.note_limits(&observation.primary, closed_at);
        }
        // If the epoch changed, the primary may have gained and lost any slot between the two
        // observations.
        let possibly_written =
            if track.epoch == observation.primary.epoch { &track.written_to } else { &Slots::all() };
        track.written_to = possibly_written.or(&observation.primary.slots).or(&observation.primary.incoming);
        (track.end, track.seen_at, track.epoch) = (offset, observation.at, observation.primary.epoch);
        track.slots = observation.primary.slots.clone();
        track.used_memory = observation.primary.used_memory;
        if track.is_downgrade(observation.primary.version) {
            track.downgraded_at = Some(closed_at);
        }
        track.server_version = observation.primary.version.to_string();
        stream.last = Some(observation.clone());
    }

    /// Records an untimed period if the observation claims slots whose former owner is still being read. A replay
    /// follows the order of the segments, so that owner's remaining claims cannot be emitted afterwards. `delayed` has
    /// the last round for which each slot's claim is waiting for stream data.
    fn record_overtaken_claims(&mut self, observation: &Observation, delayed: &SlotMap<u64>) {
        for (slots, round) in delayed.within(&observation.primary.slots) {
            let overtaken = self.claimed.within(&slots).filter(|(_, latest)| latest.round < *round);
            if let Some(from) = overtaken.map(|(_, latest)| latest.at).min() {
                self.timeline.add_untimed(Span { from, until: observation.at });
            }
        }
    }

    /// Records the claim for those of its slots that no later round has claimed. Returns it for the segment header,
    /// unless it adds nothing to the previous claim.
    fn emit_claim(&mut self, mut claim: Claim, observation: &Observation) -> Option<Claim> {
        let round = observation.round;
        claim.slots = claim.slots.minus(&self.claimed.slots_where(|latest| latest.round > round));
        if claim.slots.is_empty() {
            return None;
        }
        claim.keys.take_if(|_| claim.slots != observation.primary.slots);
        let counted = claim.keys.as_ref().map(|_| claim.slots.clone());
        let (id, has_importer) = (claim.owner.id.clone(), claim.importer.is_some());
        let last_write = self.last_write(&id);
        let unchanged = self.claimed.slots_where(|latest| {
            let is_same_kind =
                !latest.has_importer && latest.is_stale == claim.is_stale && latest.counted == counted;
            latest.round > self.base_round && latest.id == id && latest.offset >= last_write && is_same_kind
        });
        let is_new = has_importer || !claim.slots.is_subset(&unchanged);
        let is_replayable = self.is_replayable(&id)
            && claim.importer.as_ref().is_none_or(|importer| self.is_replayable(&importer.end.id));
        let latest = ClaimPosition {
            id,
            offset: claim.owner.offset,
            round,
            at: claim.at,
            has_importer,
            counted,
            is_stale: claim.is_stale,
        };
        if is_replayable {
            self.replayable.set(&claim.slots.minus(&self.started_over()), latest.clone());
        }
        self.claimed.set(&claim.slots, latest);
        is_new.then_some(claim)
    }

    /// Returns the part of a claim whose slots lost their data, and records the gap. A slot counts as lost if its
    /// previous claim is over `UNOBSERVED_MS` old, and no current stream is related to the stream in that claim.
    /// After a failover or migration, that stream or a descendant would still exist.
    fn record_lost_slots(&mut self, claim: &Claim, round: u64, closed_at: Moment) -> Claim {
        let owner = self.streams.get(&claim.owner.id).map(|stream| &stream.track);
        let has_vanished = |latest: &ClaimPosition| {
            let Some(former) = self.streams.get(&latest.id) else { return false };
            let mut present = self.connected_streams().map(|(stream, _)| &stream.track).chain(owner);
            let is_old = latest.round < round && claim.at.since(latest.at) > UNOBSERVED_MS;
            is_old && !present.any(|track| track.is_related_to(&former.track))
        };
        let slots = claim.slots.and(&self.claimed.slots_where(has_vanished));
        if !slots.is_empty() {
            let from = self.last_safe_time(&slots).unwrap_or(claim.at);
            self.timeline.add_gap(Span { from, until: closed_at });
            self.timeline.started_over = Some((closed_at, slots.or(&self.started_over())));
        }
        Claim { slots, starts_over: true, ..claim.clone() }
    }

    /// Returns the slots that have restarted empty after a data loss since the newest snapshot, or at any time if
    /// that snapshot is not known yet.
    fn started_over(&self) -> Slots {
        match &self.base {
            Some(base) => self.timeline.started_over_after(&base.start),
            None => self.timeline.started_over.clone().map_or_default(|(_, slots)| slots),
        }
    }

    /// Records the gap before a stream with no known predecessor, when its primary is first seen owning
    /// or importing slots.
    fn record_initial_gap(&mut self, observation: &Observation) {
        let slots = observation.primary.slots.or(&observation.primary.incoming);
        let Some(Stream { track, .. }) = self.streams.get_mut(&observation.primary.end.id) else { return };
        if track.is_settled || self.is_taking_over || slots.is_empty() {
            return;
        }
        track.is_settled = true;
        if let Some(from) = self.last_safe_time(&slots) {
            self.timeline.add_gap(Span { from, until: observation.at });
        }
    }

    /// Returns the latest time to which all of these slots can be restored, which is where a new gap begins.
    fn last_safe_time(&self, slots: &Slots) -> Option<Moment> {
        self.replayable.within(slots).map(|(_, latest)| latest.at).min().or(self.timeline.complete_until)
    }
}
