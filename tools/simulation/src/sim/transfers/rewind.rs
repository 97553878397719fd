//! Simulates rewinds and checks their invariants.

use valkey_cluster_operator::api::rewind_status::{RewindState, RewindStatus};
use valkey_cluster_operator::model::transfer::journal::NeededSegments;
use valkey_cluster_operator::model::transfer::{RewindRequest, TransferResult};
use valkey_cluster_operator::model::{Moment, Slots};

use crate::sim::state::transfers::{Counters, Folder};
use crate::sim::valkey::Node;
use crate::sim::world::World;

impl World {
    fn rewind_status(&self) -> Option<&RewindStatus> {
        self.resource.status.as_ref()?.rewind.as_ref()
    }

    /// Whether a requested rewind has not ended, or still awaits the backup that follows it.
    pub(super) fn has_unfinished_rewind(&self) -> bool {
        self.transfers.rewind.is_some()
            && self.rewind_status().is_none_or(|last| !last.has_ended() || last.refill_to.is_some())
    }

    pub(super) fn request_rewind(&mut self, to: Moment) {
        let number = self.rewind_status().map_or(1, |last| last.number + 1);
        let request = RewindRequest { uid: self.resource.desired.key.uid.clone(), number, to };
        self.transfers.rewind = Some(request.to_string());
    }

    /// Requests a rewind to the time that the status gives for undoing the last one, if there is such a time.
    pub(super) fn undo_rewind(&mut self) {
        if let Some(time) =
            self.rewind_status().and_then(|last| Moment::from_rfc_3339(last.undo_to.as_ref()?))
        {
            self.request_rewind(time);
        }
    }

    /// Returns the name of the newest backup from which the journal can be replayed up to this time.
    pub(super) fn backup_at<'a>(&self, folder: &'a Folder, time: Moment) -> Result<&'a str, String> {
        let timeline = &folder.segments.last().ok_or("there is no journal")?.header.timeline;
        let (cluster, needed) =
            (self.cluster_key(), NeededSegments { starts: Vec::new(), trims: Vec::new() });
        let mut backups = folder.catalog.made_by(&cluster);
        let covering = backups
            .find(|backup| backup.window(timeline, &needed).is_some_and(|window| window.contains(time)));
        Ok(&covering.ok_or("the time is outside the recovery windows")?.name)
    }

    /// Returns the data (one counter per slot) that a restore to this time would load.
    fn counters_at(&self, time: Moment) -> Result<Counters, String> {
        self.counters_in(self.transfers.folder(&self.storage()), time)
    }

    fn counters_in(&self, folder: &Folder, time: Moment) -> Result<Counters, String> {
        let name = self.backup_at(folder, time)?;
        Ok(self
            .replayed(folder, name, &Slots::all(), Some(time))
            .ok_or("the backup has no journal")?
            .counters)
    }

    /// Simulates the Pod that checks whether the backups and the journal can restore this time.
    pub(super) fn check_rewind(&self, to: Moment) -> TransferResult {
        TransferResult::RewindChecked(self.counters_at(to).map(drop))
    }

    /// Checks a `status.rewind` update that is about to be written.
    pub(crate) fn check_rewind_update(&mut self, next: Option<&RewindStatus>) {
        let Some(next) = next else { return };
        let was_loading = self.rewind_status().is_some_and(|last| last.phase == RewindState::Loading);
        let is_loading = next.phase == RewindState::Loading;
        if is_loading && !was_loading {
            self.transfers.discarded_by_rewind = std::mem::take(&mut self.clients.acknowledged);
            self.checks.guarantees.confirmed.clear();
            self.checks.guarantees.missing.clear();
        }
        let mut violation = None;
        if self.rewind_status() != Some(next) {
            violation = self.unrestorable_write(next);
        }
        if was_loading {
            violation = violation.or_else(|| self.node_open_to_clients());
        }
        if was_loading && !is_loading {
            violation = violation.or_else(|| self.counter_mismatch(next));
        }
        if let Some(why) = violation {
            self.checks.record_violation(self.now, format!("rewind: {why}"));
        }
    }

    /// Returns an error unless undoing the rewind would restore every write that it discarded. This must hold
    /// even after expired backups have been deleted.
    fn unrestorable_write(&self, rewind: &RewindStatus) -> Option<String> {
        let time = Moment::from_rfc_3339(rewind.undo_to.as_ref()?)?;
        // If the spec has moved to another storage since, the journal is still in the previous one.
        let in_any_storage =
            self.transfers.folders.values().find_map(|folder| self.counters_in(folder, time).ok());
        let restored = match in_any_storage.map_or_else(|| self.counters_at(time), Ok) {
            Ok(restored) => restored,
            Err(why) => return Some(format!("it cannot be undone, because {why}")),
        };
        let (slot, value) = self
            .transfers
            .discarded_by_rewind
            .iter()
            .find(|(slot, value)| restored.get(slot) < Some(value))?;
        Some(format!("undoing it would lose write {value} to slot {slot}"))
    }

    /// Returns an error if a node with data is open to clients, which none may be while the shards are being
    /// loaded.
    fn node_open_to_clients(&self) -> Option<String> {
        let mut nodes = self.valkey.nodes.values().filter(|node| node.cluster == 0 && !node.data.is_empty());
        // A node that was replaced behind a partition may serve stale reads until it has been shut down.
        let is_replaced = |node: &Node| {
            let object = self.kube.by_uid(&node.uid);
            object.is_none_or(|object| object.pod.terminating && self.valkey.is_out_of_contact(node))
        };
        nodes
            .find(|node| !node.is_closed() && !is_replaced(node))
            .map(|node| format!("{} is open to clients", node.id))
    }

    /// Returns an error unless the shards reopen with exactly the data that they had at the target time.
    fn counter_mismatch(&self, rewind: &RewindStatus) -> Option<String> {
        let expected = self.counters_at(Moment::from_rfc_3339(&rewind.to)?).ok()?;
        let owners = self
            .valkey
            .nodes
            .values()
            .filter(|n| n.cluster == 0 && n.owns_slots() && !self.valkey.is_out_of_contact(n));
        for node in owners {
            if !expected.iter().filter(|(slot, _)| node.slots.contains(**slot)).eq(&node.data) {
                return Some(format!("{} opens with data from another time", node.id));
            }
        }
        None
    }
}
