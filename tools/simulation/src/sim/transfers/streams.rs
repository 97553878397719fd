//! Records each primary's data at every offset of its replication stream.

use crate::sim::state::transfers::{Counters, Journal};
use crate::sim::world::World;

impl World {
    /// Whether the spec asks for a continuous backup.
    pub(crate) fn wants_journal(&self) -> bool {
        self.resource.desired.backup.as_ref().is_some_and(|backup| backup.journal_interval_ms.is_some())
    }

    /// Records each primary's data at its current offset. If the data changed without a client write, as in
    /// a migration, flush or restore, advances the offset first.
    pub(crate) fn record_streams(&mut self) {
        if !self.wants_journal() {
            return;
        }
        for node in
            self.valkey.nodes.values_mut().filter(|node| node.cluster == 0 && node.replica_of.is_none())
        {
            let states = self.transfers.journal.streams.entry(node.write_history.end.id.clone()).or_default();
            match states.last_key_value() {
                Some((_, data)) if *data == node.data => continue,
                Some((offset, _)) if *offset == node.write_history.end.offset => node.record_write(),
                _ => {}
            }
            states.insert(node.write_history.end.offset, node.data.clone());
        }
    }
}

impl Journal {
    /// Returns the counters at an offset; `None` if the stream began later.
    pub(super) fn state_at(&self, id: &str, offset: u64) -> Option<&Counters> {
        self.streams.get(id)?.range(..=offset).next_back().map(|(_, state)| state)
    }

    /// Returns the offset of the last write to a slot up to `until`; `None` if this stream has none.
    pub(super) fn last_write_to(&self, slot: u16, id: &str, until: u64) -> Option<u64> {
        let mut states = self.streams.get(id)?.range(..=until).rev();
        let (mut written_at, last) = states.next()?;
        for (offset, state) in states {
            if state.get(&slot) != last.get(&slot) {
                return Some(*written_at);
            }
            written_at = offset;
        }
        None
    }
}
