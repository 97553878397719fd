//! Updates in-sync sets, with the same order of operations as the real executor.
//!
//! A shard's in-sync set lists the members that may be promoted.

use valkey_cluster_operator::model::Target;
use valkey_cluster_operator::model::in_sync::InSyncSets;
use valkey_cluster_operator::model::step::{NodeSettings, SetChange, SetChanges};
use valkey_cluster_operator::report::{in_sync_status, recorded_in_sync};

use super::StepError;
use crate::sim::world::World;

impl World {
    /// Returns the in-sync sets stored in the status.
    pub(crate) fn in_sync_sets(&self) -> InSyncSets {
        self.resource.status.as_ref().map(|status| recorded_in_sync(&status.in_sync)).unwrap_or_default()
    }

    /// Writes changes to the in-sync sets to the status. Writes nothing if any affected set has changed since
    /// the plan was made. A change whose preparation fails is skipped, and the others are still written.
    pub(super) fn record_in_sync(&mut self, changes: &SetChanges) -> Result<(), StepError> {
        let mut sets = self.in_sync_sets();
        if changes.iter().any(|(shard, change)| sets.get(shard) != change.from.as_ref()) {
            return Err(StepError::Stale("the in-sync sets have changed".to_owned()));
        }
        let mut result = Ok(());
        for (shard, change) in changes {
            if let Err(why) = self.prepare_set_change(change) {
                result = Err(StepError::Stale(why));
                continue;
            }
            change.apply_to(&mut sets, *shard);
            // The real executor relaxes the nodes' settings only after the API server has confirmed the
            // write, so a lost response skips this.
            if self.operator_faults.responses_to_lose == 0 {
                result =
                    result.and(self.apply_settings(&change.settings_after_write).map_err(StepError::Stale));
            }
        }
        self.resource.status.get_or_insert_default().in_sync = in_sync_status(&sets);
        result
    }

    /// Tightens the nodes' fence settings as required before the status is written. If the change names a
    /// primary, checks that it still owns slots and that the members joining the set are replicating from it.
    fn prepare_set_change(&mut self, change: &SetChange) -> Result<(), String> {
        self.apply_settings(&change.settings_before_write)?;
        let Some(primary) = &change.primary else { return Ok(()) };
        if self.verified_facts(primary)?.own.slots.is_empty() {
            return Err("it is no longer a primary".to_owned());
        }
        for joining in &change.joining {
            self.verified_facts(joining)?;
            let link = &self.valkey.nodes[&joining.node].repl;
            if !link.up || link.partner.as_ref() != Some(&primary.node) {
                return Err("it is behind its primary".to_owned());
            }
        }
        Ok(())
    }

    fn apply_settings(&mut self, nodes: &[NodeSettings]) -> Result<(), String> {
        for (on, settings) in nodes {
            self.verified_facts(on)?;
            self.valkey.get_mut(&on.node).config.extend(settings.clone());
        }
        Ok(())
    }

    /// Pauses a node's writes for at least `ms` milliseconds.
    pub(super) fn hold_writes(&mut self, on: &Target, ms: u64) -> Result<(), StepError> {
        self.verified_facts(on).map_err(StepError::Stale)?;
        let until = self.moment().0 + ms.cast_signed();
        let node = self.valkey.get_mut(&on.node);
        node.paused_until_ms = node.paused_until_ms.max(until);
        Ok(())
    }
}
