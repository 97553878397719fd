//! Checks that a point-in-time restore brings all shards to the same moment.

use valkey_cluster_operator::model::transfer::journal::{Routes, SlotRoute};
use valkey_cluster_operator::model::{Moment, Slots};

use crate::sim::world::World;

/// The number of times to test, spread evenly over the period that can be restored from the newest backup.
const SAMPLES: i64 = 6;

impl World {
    /// Records each primary's actual stream offset, whether or not the journal can reach the primary.
    pub(super) fn record_stream_offsets(&mut self) {
        if !self.resource.desired.has_journal() {
            return;
        }
        let now = self.moment();
        for end in
            self.valkey.nodes.values().filter(|node| node.owns_slots()).map(|node| &node.write_history.end)
        {
            self.transfers.journal.offset_history.entry(end.id.clone()).or_default().insert(now, end.offset);
        }
    }

    /// Whether restoring to any of the sampled times would give some shard data from a different time.
    pub(super) fn has_inconsistent_restore(&self) -> bool {
        let Some(settings) = &self.resource.desired.backup else { return false };
        let (cluster, folder) = (self.cluster_key(), self.transfers.folder(&settings.storage));
        let (Some(backup), Some(last)) = (folder.catalog.made_by(&cluster).next(), folder.segments.last())
        else {
            return false;
        };
        let (Some(start), timeline) = (&backup.journal, &last.header.timeline) else { return false };
        let Some(window) = timeline.window_of(start, backup.finished_at, None) else { return false };
        for sample in 1..=SAMPLES {
            let requested = window.from.plus_ms(window.until.since(window.from) * sample / SAMPLES);
            // Writes have no timestamps while the journal Pod cannot poll some primary. For a time in such a
            // period, test the start of the period instead.
            let time = timeline.untimed_around(requested).map_or(requested, |period| period.from);
            if time <= window.from {
                continue;
            }
            let mut routes = Routes::new(&folder.data[&backup.name].snapshots, Some(time));
            for segment in
                folder.segments.iter().filter(|s| s.header.bookmark.segment >= start.bookmark.segment)
            {
                routes.add(&segment.header);
            }
            let was_observed = |leg: &&SlotRoute| {
                let id = leg.route.pieces.last().map(|piece| &piece.id);
                last.header.tracks.iter().any(|track| Some(&track.id) == id && track.seen_at >= time)
            };
            // A primary's writes after the journal last observed it may have been lost in a failover.
            let legs = routes.replay(&Slots::all()).owners;
            if legs.iter().filter(was_observed).any(|leg| self.differs_from_actual(leg, time)) {
                return true;
            }
        }
        false
    }

    /// Whether replaying `leg` (some slots, and the stream pieces that rebuild them) gives other data than
    /// their primary had at `time`.
    fn differs_from_actual(&self, leg: &SlotRoute, time: Moment) -> bool {
        let (journal, last) =
            (&self.transfers.journal, leg.route.pieces.last().expect("a route should not be empty"));
        let Some(offset_history) = journal.offset_history.get(&last.id) else { return false };
        let Some((_, actual)) = offset_history.range(..=time).next_back() else { return false };
        let counters = |offset| {
            let state = journal.state_at(&last.id, offset).into_iter().flatten();
            state.filter(|(slot, _)| leg.slots.contains(**slot)).collect::<Vec<_>>()
        };
        counters(*actual) != counters(last.until)
    }
}
