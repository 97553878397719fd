//! Estimates the memory that a replay needs. A backup only knows its own size, and the data may have grown since.

use std::collections::BTreeMap;

use super::routes::SlotRoute;
use super::segment::Header;
use super::track::Track;
use crate::model::balance::mul_div;
use crate::model::slots::Slots;

/// The highest memory usage in some journal segments. Sizes are in bytes.
#[derive(Clone, Debug, Default)]
pub struct PeakMemory {
    /// Each primary's slots and usage, at the cluster's peak total usage.
    of_cluster: Vec<(Slots, u64)>,
    /// Each primary's own peak, by replication ID.
    by_stream: BTreeMap<String, u64>,
}

impl PeakMemory {
    /// Updates the peaks from the next journal segment, whose header has one *track* per replication stream.
    pub fn add(&mut self, header: &Header) {
        let usage = header.owner_tracks().into_iter().map(|track| (track.slots.clone(), usage_of(track)));
        let usage: Vec<(Slots, u64)> = usage.collect();
        if share_of(&usage, &Slots::all()) > self.of(&Slots::all()) {
            self.of_cluster = usage;
        }
        for track in header.tracks.iter().filter(|track| !track.slots.is_empty()) {
            // Release 0.4.0 recorded only the limit.
            let bytes = if track.used_memory == 0 { limit_of(track) } else { usage_of(track) };
            let peak = self.by_stream.entry(track.id.clone()).or_default();
            *peak = bytes.max(*peak);
        }
    }

    /// Estimates the peak usage of these slots in bytes, assuming that all of a primary's slots were
    /// the same size.
    pub fn of(&self, slots: &Slots) -> u64 {
        share_of(&self.of_cluster, slots)
    }

    /// Returns the slots that each shard has at the end of these routes, with its peak usage along them. An unknown
    /// peak is `u64::MAX`.
    pub fn by_shard(&self, owners: &[SlotRoute]) -> Vec<(Slots, u64)> {
        let mut shards = BTreeMap::<Option<&String>, (Slots, u64)>::new();
        for SlotRoute { route, slots, .. } in owners {
            let peak = route.pieces.iter().filter_map(|piece| self.by_stream.get(&piece.id)).max();
            let (all_slots, bytes) = shards.entry(route.pieces.last().map(|piece| &piece.id)).or_default();
            (*all_slots, *bytes) = (all_slots.or(slots), peak.copied().unwrap_or(u64::MAX).max(*bytes));
        }
        let mut shards: Vec<(Slots, u64)> = shards.into_values().collect();
        shards.sort();
        shards
    }
}

fn limit_of(track: &Track) -> u64 {
    track.maxmemory.filter(|limit| *limit > 0).unwrap_or(u64::MAX)
}

/// Returns the usage up to `maxmemory`. What exceeds it is temporary, and fits into any node with the same limit.
fn usage_of(track: &Track) -> u64 {
    track.used_memory.min(limit_of(track))
}

fn share_of(usage: &[(Slots, u64)], slots: &Slots) -> u64 {
    let shares =
        usage.iter().map(|(own, bytes)| mul_div(*bytes, own.and(slots).len().into(), own.len().into()));
    shares.fold(0, u64::saturating_add)
}
