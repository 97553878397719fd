//! Decides which writes a journal segment confirms. A write is only confirmed if every recovery path can restore it.

use std::collections::BTreeMap;

use super::{Confirmations, Recorder, Stream};
use crate::model::ids::NodeId;
use crate::model::lost_writes::StreamPosition;
use crate::model::transfer::journal::confirmed::{Ancestry, ConfirmedBranch};
use crate::model::transfer::journal::primary::Primary;

impl Recorder {
    /// Returns the offsets to confirm once the current segment is stored. Omits the streams that have not been
    /// observed since their last confirmation.
    pub(super) fn confirm(&mut self) -> Confirmations {
        let is_first = self.confirmed.is_empty();
        let mut confirmations = Confirmations::new();
        let has_news =
            |stream: &Stream| stream.last.as_ref().is_some_and(|last| last.round > stream.confirmed_round);
        let ids: Vec<String> =
            self.streams.iter().filter(|(_, stream)| has_news(stream)).map(|(id, _)| id.clone()).collect();
        for id in ids {
            if self.is_recoverable(&id)
                && let Some(offset) = self.confirm_stream(&id, is_first)
            {
                confirmations.insert(id, offset);
            }
        }
        confirmations
    }

    /// Whether reloading the shard from the backup would restore this stream's writes, up to its last observation
    /// in a closed segment.
    fn is_recoverable(&self, id: &str) -> bool {
        let (Some(base), Some(stream)) = (&self.base, self.streams.get(id)) else { return false };
        let Some(observation) = &stream.last else { return false };
        if observation.is_superseded || self.is_stale(&observation.primary) {
            return false;
        }
        if !self.can_decrypt(&base.start)
            || !stream.track.is_reached_from(base)
            || stream.track.has_shrunk_since(base)
            || stream.track.was_downgraded_since(base)
        {
            return false;
        }
        // A replay restores data by slot, regardless of who owns the slot now. So every slot that this primary may
        // have written to needs a replayable claim from this round or later, including slots that it has migrated
        // away or is importing.
        let durable_slots =
            self.replayable.slots_where(|latest| latest.round >= observation.round && !latest.is_stale);
        stream.track.written_to.is_subset(&durable_slots)
    }

    /// Records a stream's writes as confirmed, and returns the offset to acknowledge. `is_first` means that the
    /// journal had no confirmed writes before this segment.
    fn confirm_stream(&mut self, id: &str, is_first: bool) -> Option<u64> {
        let observation = self.streams.get(id)?.last.clone()?;
        let (primary, ancestors) = (&observation.primary, self.ancestors_of(&observation.primary).to_vec());
        let has_new_slots = match self.confirmed.branch_of(&Ancestry::of_primary(&ancestors, id)) {
            Some(branch) => !primary.slots.is_subset(&branch.slots),
            None => !is_first,
        };
        let offset = observation.covered_offset.min(primary.confirmable);
        // Keys that migrated here were already confirmed on their source, even if this primary's replicas lack
        // them. So while or after receiving slots, record the primary's whole stream as confirmed. A replica that
        // lacks those keys then counts as stale if it is promoted.
        let offset_to_record =
            if has_new_slots || !primary.incoming.is_empty() { primary.end.offset } else { offset };
        let stream = self.streams.get_mut(id)?;
        stream.track.written_to = primary.slots.or(&primary.incoming);
        if !stream.track.written_to.is_empty() {
            stream.confirmed_round = observation.round;
            // Stop at the last write, so that a replica that only lacks later heartbeats does not count as stale.
            let end = StreamPosition {
                id: id.to_owned(),
                offset: offset_to_record.min(stream.last_write.max(stream.inherited_offset)),
            };
            self.confirmed.extend(ConfirmedBranch {
                end,
                ancestors,
                slots: primary.slots.clone(),
                seen_at: observation.at,
            });
        }
        Some(offset)
    }

    /// Returns the ancestors of a primary's stream. If the recording started after a gap, it lists none, so this
    /// falls back to the immediate ancestor that the primary reports.
    pub(super) fn ancestors_of<'a>(&'a self, primary: &'a Primary) -> &'a [StreamPosition] {
        match self.streams.get(&primary.end.id) {
            Some(stream) if !stream.track.ancestors.is_empty() => &stream.track.ancestors,
            Some(_) | None => primary.branch.as_slice(),
        }
    }

    /// Returns a journal branch with confirmed writes that this primary lacks, if any.
    fn missing_from(&self, primary: &Primary) -> Option<&ConfirmedBranch> {
        self.confirmed.missing_from(&Ancestry::of_primary(self.ancestors_of(primary), &primary.end.id))
    }

    /// Whether this primary is missing confirmed writes.
    pub(super) fn is_stale(&self, primary: &Primary) -> bool {
        self.missing_from(primary).is_some()
    }

    /// Returns the slot owners that are missing confirmed writes, each with the branch that contains
    /// those writes.
    pub fn stale_primaries(&self) -> BTreeMap<NodeId, ConfirmedBranch> {
        let owners =
            self.connected_streams().map(|(_, primary)| primary).filter(|primary| !primary.slots.is_empty());
        owners
            .filter_map(|primary| Some((primary.node.clone(), self.missing_from(primary)?.clone())))
            .collect()
    }

    /// Forgets the confirmed writes that this primary lacks, if the operator has waived them because the shard was
    /// reloaded or the user accepted the loss.
    pub(super) fn drop_accepted_loss(&mut self, primary: &Primary) {
        let Some(id) = primary.waived.as_ref().filter(|_| self.is_stale(primary)) else { return };
        self.confirmed.forget(id);
        if let Some(stream) = self.streams.get_mut(id) {
            stream.last = None;
        }
    }
}
