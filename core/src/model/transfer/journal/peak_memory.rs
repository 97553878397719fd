//! Estimates the memory that a replay needs. A backup only knows its own size, and the data may have grown since.

use super::segment::Header;
use crate::model::balance::mul_div;
use crate::model::slots::Slots;

/// Each primary's slots and memory usage in bytes, at the cluster's peak total usage.
#[derive(Clone, Debug, Default)]
pub struct PeakMemory(Vec<(Slots, u64)>);

impl PeakMemory {
    /// Updates the peak from the next journal segment, whose header has one *track* per replication stream.
    pub fn add(&mut self, header: &Header) {
        let mut usage = Self::default();
        for track in header.owner_tracks() {
            // Usage above the limit is client buffers, which a replay does not need.
            let limit = track.maxmemory.filter(|limit| *limit > 0).unwrap_or(u64::MAX);
            usage.0.push((track.slots.clone(), track.used_memory.min(limit)));
        }
        if usage.of(&Slots::all()) > self.of(&Slots::all()) {
            *self = usage;
        }
    }

    /// Estimates the peak usage of these slots in bytes, assuming that all of a primary's slots were
    /// the same size.
    pub fn of(&self, slots: &Slots) -> u64 {
        let shares =
            self.0.iter().map(|(own, bytes)| mul_div(*bytes, own.and(slots).len().into(), own.len().into()));
        shares.fold(0, u64::saturating_add)
    }
}
