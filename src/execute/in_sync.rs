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

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use futures::executor::block_on;

    use super::*;
    use crate::model::in_sync::InSyncSet;
    use crate::model::{Moment, NodeId, Shard};

    /// Records the stages that ran.
    #[derive(Default)]
    struct Stages {
        stored: InSyncSets,
        /// The results of the next writes, last first. Further writes succeed.
        writes: Vec<Result<bool, ()>>,
        /// What another process stores when a write conflicts.
        rival: Option<InSyncSets>,
        is_first_shard_down: bool,
        log: Vec<String>,
    }

    #[expect(clippy::unused_async_trait_impl, reason = "an effect must happen only when it is awaited")]
    impl InSyncEffects for Stages {
        type Error = ();

        async fn read(&mut self) -> Result<Option<StoredSets>, ()> {
            Ok(Some(StoredSets { sets: self.stored.clone(), version: None }))
        }

        async fn tighten(&mut self, changes: &[&SetChange]) -> Vec<Outcome> {
            self.log.push(format!("tighten {}", changes.len()));
            let mut outcomes = vec![Outcome::Done; changes.len()];
            if let Some(first) = outcomes.first_mut().filter(|_| self.is_first_shard_down) {
                *first = Outcome::Failed("down".into());
            }
            outcomes
        }

        async fn write(&mut self, sets: &InSyncSets, _: Option<&str>) -> Result<bool, ()> {
            self.log.push(format!("write {}", sets.len()));
            let result = self.writes.pop().unwrap_or(Ok(true));
            if let Some(rival) = self.rival.take() {
                self.stored = rival;
            }
            result
        }

        async fn relax(&mut self, changes: &[&SetChange]) -> Vec<Outcome> {
            self.log.push(format!("relax {}", changes.len()));
            Vec::new()
        }
    }

    fn set() -> InSyncSet {
        InSyncSet {
            primary: NodeId::new("a"),
            epoch: 1,
            since: Moment(0),
            members: BTreeMap::new(),
            excluded: BTreeMap::new(),
            successor: None,
            loss: None,
        }
    }

    /// Records the first sets of two shards, and returns the outcome and the stages.
    fn run(mut stages: Stages) -> (Result<Outcome, ()>, String) {
        let changes =
            [0, 1].map(|shard| (Shard(shard), SetChange { to: Some(set()), ..SetChange::default() }));
        let outcome = block_on(change_sets(&mut stages, &changes.into()));
        (outcome, stages.log.join(", "))
    }

    #[test]
    fn retries_conflict_with_other_fields() {
        let stages = Stages { writes: vec![Ok(false)], ..Stages::default() };
        assert_eq!(run(stages), (Ok(Outcome::Done), "tighten 2, write 2, write 2, relax 2".to_owned()));
    }

    #[test]
    fn never_relaxes_without_confirmed_write() {
        let lost_reply = Stages { writes: vec![Err(())], ..Stages::default() };
        assert_eq!(run(lost_reply), (Err(()), "tighten 2, write 2".to_owned()));
        let overtaken =
            Stages { writes: vec![Ok(false)], rival: Some([(Shard(1), set())].into()), ..Stages::default() };
        assert_eq!(run(overtaken), (Ok(stale_outcome()), "tighten 2, write 2".to_owned()));
    }

    #[test]
    fn tightens_nothing_that_cannot_be_recorded() {
        let outdated_plan = Stages { stored: [(Shard(0), set())].into(), ..Stages::default() };
        assert_eq!(run(outdated_plan), (Ok(stale_outcome()), String::new()));
    }

    #[test]
    fn records_only_tightened_shards() {
        let (outcome, log) = run(Stages { is_first_shard_down: true, ..Stages::default() });
        assert_eq!(outcome, Ok(Outcome::Failed("down".into())));
        assert_eq!(log, "tighten 2, write 1, relax 1");
    }
}
