//! Simulates replication over a slow link, which stays up but carries only half of what clients write.
//!
//! The replica therefore falls behind by half a second every second, and catches up while writes are paused.

use crate::sim::TICK_MS;
use crate::sim::state::links::{Batch, InFlight};
use crate::sim::valkey::Node;
use crate::sim::valkey::writes::WRITE_BYTES;

/// Clients write to each counter once in 200 ms on average, and a slow link needs this many milliseconds for it.
const MS_PER_WRITE: u64 = 400;

/// How many times longer a full sync takes over a slow link.
pub(super) const FULL_SYNC_SLOWDOWN: i64 = 8;

impl Node {
    /// Returns the bytes of this node's stream that a slow link carries in one tick.
    pub(crate) fn slow_bytes_per_tick(&self) -> u64 {
        self.data.len().max(1) as u64 * WRITE_BYTES * TICK_MS.unsigned_abs() / MS_PER_WRITE
    }

    /// Continues the source's stream after a partial sync. The writes since the link broke take their time too.
    pub(super) fn resume_slowly(&mut self, source: &Node, now: i64) {
        let (own, theirs) = (&mut self.write_history, &source.write_history);
        if own.end.id != theirs.end.id {
            let shared_until = theirs.branch.as_ref().map_or(0, |branch| branch.offset);
            self.in_flight.batches.retain(|batch| batch.offset <= shared_until);
            own.branch = Some(own.end.clone());
            own.end.id.clone_from(&theirs.end.id);
        }
        (self.stream.at.id, self.stream.previous_end) = (source.stream.at.id, source.stream.previous_end);
        self.stale_since = None;
        self.enqueue_writes(source, self.repl.down_since.min(now));
    }

    /// Queues the source's new writes, and receives what fits into this tick.
    pub(super) fn follow_slowly(&mut self, source: &Node, now: i64) {
        self.enqueue_writes(source, now);
        if std::mem::replace(&mut self.in_flight.advanced_at, now) != now {
            self.receive_for(TICK_MS.unsigned_abs());
        }
    }

    fn enqueue_writes(&mut self, source: &Node, written_at: i64) {
        let (queued_offset, data, position) = match self.in_flight.batches.back() {
            Some(last) => (last.offset, &last.data, last.position),
            None => (self.write_history.end.offset, &self.data, self.stream.at),
        };
        let offset = source.write_history.end.offset;
        if queued_offset == offset && *data == source.data && position.offset == source.stream.at.offset {
            return;
        }
        let bytes = offset.saturating_sub(queued_offset);
        self.in_flight.batches.push_back(Batch {
            written_at,
            transfer_ms: bytes * TICK_MS.unsigned_abs() / source.slow_bytes_per_tick(),
            offset,
            data: source.data.clone(),
            position: source.stream.at,
            memory: source.memory,
        });
    }

    /// Applies the queued writes that arrive within `ms` milliseconds.
    pub(crate) fn receive_for(&mut self, ms: u64) {
        let InFlight { batches, progress_ms, .. } = &mut self.in_flight;
        *progress_ms += ms;
        while let Some(batch) = batches.pop_front_if(|batch| batch.transfer_ms <= *progress_ms) {
            *progress_ms -= batch.transfer_ms;
            let history = &mut self.write_history;
            history.changes += batch.offset.saturating_sub(history.end.offset) / WRITE_BYTES;
            history.end.offset = batch.offset;
            self.data = batch.data;
            self.stream.at.offset = batch.position.offset;
            self.memory.follow(&batch.memory);
        }
        if batches.is_empty() {
            *progress_ms = 0;
        }
    }
}
