//! Gives the real stages of a change to the in-sync sets their effects in the simulated world.

use futures::FutureExt as _;
use valkey_cluster_operator::execute::in_sync::{InSyncEffects, StoredSets, change_sets};
use valkey_cluster_operator::execute::valkey::outcome::StepError::{Failed, Stale};
use valkey_cluster_operator::model::in_sync::InSyncSets;
use valkey_cluster_operator::model::step::{NodeSettings, SetChange, SetChanges};
use valkey_cluster_operator::model::{NodeId, Outcome, Target};
use valkey_cluster_operator::plan::record::{in_sync_status, recorded_in_sync};

use super::StepError;
use crate::sim::world::World;

#[expect(clippy::unused_async_trait_impl, reason = "an effect must happen only when it is awaited")]
impl InSyncEffects for World {
    type Error = StepError;

    async fn read(&mut self) -> Result<Option<StoredSets>, StepError> {
        Ok(Some(StoredSets { sets: self.in_sync_sets(), version: None }))
    }

    async fn tighten(&mut self, changes: &[&SetChange]) -> Vec<Outcome> {
        changes.iter().map(|change| outcome_of(self.prepare_set_change(change))).collect()
    }

    async fn write(&mut self, sets: &InSyncSets, _: Option<&str>) -> Result<bool, StepError> {
        self.resource.status.get_or_insert_default().in_sync = in_sync_status(sets);
        if self.operator_faults.responses_to_lose > 0 {
            return Err(StepError::Failed("the answer never came".to_owned()));
        }
        Ok(true)
    }

    async fn relax(&mut self, changes: &[&SetChange]) -> Vec<Outcome> {
        changes.iter().map(|change| outcome_of(self.apply_settings(&change.settings_after_write))).collect()
    }
}

fn outcome_of(result: Result<(), String>) -> Outcome {
    result.map_or_else(Outcome::Stale, |()| Outcome::Done)
}

impl World {
    /// Returns the in-sync sets stored in the status.
    pub(crate) fn in_sync_sets(&self) -> InSyncSets {
        self.resource.status.as_ref().map_or_default(|status| recorded_in_sync(&status.in_sync))
    }

    /// Records changes to the in-sync sets.
    pub(super) fn record_in_sync(&mut self, changes: &SetChanges) -> Result<(), StepError> {
        match change_sets(self, changes).now_or_never().expect("simulated effects should never wait")? {
            Outcome::Done => Ok(()),
            Outcome::Stale(why) => Err(StepError::Stale(why)),
            Outcome::Failed(why) => Err(StepError::Failed(why.message)),
            Outcome::CopiesDiffer(differences) => Err(StepError::CopiesDiffer(differences)),
        }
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
                return Err("it does not replicate from its primary".to_owned());
            }
            self.wait_for_writes(joining, primary).map_err(|(Stale(why) | Failed(why))| why)?;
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
        self.pause_writes(&on.node, ms);
        Ok(())
    }

    /// `CLIENT PAUSE WRITE`, which never shortens a pause.
    pub(super) fn pause_writes(&mut self, id: &NodeId, ms: u64) {
        let until = self.moment().0 + ms.cast_signed();
        let node = self.valkey.get_mut(id);
        node.paused_until_ms = node.paused_until_ms.max(until);
    }
}
