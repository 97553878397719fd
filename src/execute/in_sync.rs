//! The order of the stages that change in-sync sets, which the operator and the simulation share.
//!
//! A change first tightens the shard's nodes, with settings that satisfy both the old and the new set. It then writes
//! the new set to `status.inSync`, provided that the old set is still recorded there. Only after the API server has
//! confirmed that write does it relax the nodes to match the new set alone. It can therefore stop anywhere.

use crate::model::Outcome;
use crate::model::in_sync::InSyncSets;
use crate::model::step::{SetChange, SetChanges};

/// Maximum number of attempts to write `status.inSync` when updates to other fields cause conflicts.
const MAX_ATTEMPTS: usize = 3;

const OUTDATED_CRD: &str = "the installed CRD has no status.inSync; apply this release's CRD";

/// `status.inSync` as read from the API server.
#[derive(Debug)]
pub struct StoredSets {
    /// The recorded sets.
    pub sets: InSyncSets,
    /// The `resourceVersion` of the `ValkeyCluster` that was read.
    pub version: Option<String>,
}

/// The effects of the stages, on the API server and on the nodes.
#[expect(async_fn_in_trait, reason = "callers know the implementation, and so whether its futures are Send")]
pub trait InSyncEffects {
    /// A failed request to the API server. A write may still have taken effect.
    type Error;

    /// Reads the sets without a cache. Returns `None` if the cluster no longer exists.
    async fn read(&mut self) -> Result<Option<StoredSets>, Self::Error>;

    /// Whether the API server would store these sets. An outdated CRD prunes the field.
    async fn can_store(&mut self, sets: &InSyncSets) -> Result<bool, Self::Error>;

    /// Applies each change's stricter settings, and checks its primary and joining replicas. Returns one outcome
    /// per change, in order.
    async fn tighten(&mut self, changes: &[&SetChange]) -> Vec<Outcome>;

    /// Writes the sets. Returns `false` if the object has changed since `version` was read.
    async fn write(&mut self, sets: &InSyncSets, version: Option<&str>) -> Result<bool, Self::Error>;

    /// Applies each change's final settings.
    async fn relax(&mut self, changes: &[&SetChange]) -> Vec<Outcome>;
}

/// Records the changes. A shard whose nodes cannot be tightened does not block other shards.
///
/// # Errors
/// If a request to the API server fails. No node has then been relaxed.
pub async fn change_sets<E: InSyncEffects>(
    effects: &mut E,
    changes: &SetChanges,
) -> Result<Outcome, E::Error> {
    let Some(stored) = read_if_unchanged(effects, changes).await? else { return Ok(stale_outcome()) };
    // Without this check, an outdated CRD would leave the nodes with the stricter settings forever.
    if stored.sets.is_empty() && !effects.can_store(&with_changes(&stored, changes)).await? {
        return Ok(Outcome::Failed(OUTDATED_CRD.to_owned()));
    }
    let mut outcomes = effects.tighten(&changes.values().collect::<Vec<_>>()).await;
    let mut tightened = SetChanges::new();
    for ((shard, change), outcome) in changes.iter().zip(&outcomes) {
        if *outcome == Outcome::Done {
            tightened.insert(*shard, change.clone());
        }
    }
    if !tightened.is_empty() && !write_if_unchanged(effects, stored, &tightened).await? {
        return Ok(stale_outcome());
    }
    outcomes.extend(effects.relax(&tightened.values().collect::<Vec<_>>()).await);
    Ok(outcomes.into_iter().find(|outcome| *outcome != Outcome::Done).unwrap_or(Outcome::Done))
}

/// Reads the sets. Returns `None` if an affected one has changed since planning.
async fn read_if_unchanged<E: InSyncEffects>(
    effects: &mut E,
    changes: &SetChanges,
) -> Result<Option<StoredSets>, E::Error> {
    let is_unchanged = |stored: &StoredSets| {
        changes.iter().all(|(shard, change)| stored.sets.get(shard) == change.from.as_ref())
    };
    Ok(effects.read().await?.filter(is_unchanged))
}

/// Writes the changes, retrying conflicts as long as the affected sets are unchanged. Returns whether they were
/// written.
async fn write_if_unchanged<E: InSyncEffects>(
    effects: &mut E,
    mut stored: StoredSets,
    changes: &SetChanges,
) -> Result<bool, E::Error> {
    for _ in 0..MAX_ATTEMPTS {
        if effects.write(&with_changes(&stored, changes), stored.version.as_deref()).await? {
            return Ok(true);
        }
        let Some(newer) = read_if_unchanged(effects, changes).await? else { break };
        stored = newer;
    }
    Ok(false)
}

fn with_changes(stored: &StoredSets, changes: &SetChanges) -> InSyncSets {
    let mut sets = stored.sets.clone();
    for (shard, change) in changes {
        change.apply_to(&mut sets, *shard);
    }
    sets
}

fn stale_outcome() -> Outcome {
    Outcome::Stale("the in-sync replicas in the status have since changed".to_owned())
}
