//! Changes in-sync sets, which list the members of each shard that may be promoted. A change has three stages.
//! First it prepares the shard's nodes, with write and failover settings that satisfy both the old and the new
//! set. Then it writes the new set to `status.inSync`, provided that the old set is still recorded there. Finally
//! it relaxes the nodes' settings to match the new set alone.

use futures::FutureExt as _;
use kube::ResourceExt as _;
use kube::api::{Patch, PatchParams};
use serde_json::json;

use super::patch_params;
use crate::api::ValkeyCluster;
use crate::execute::Executor;
use crate::execute::valkey::{PARALLEL, ValkeyExecutor};
use crate::model::in_sync::InSyncSets;
use crate::model::step::{SetChange, SetChanges};
use crate::model::{Outcome, Shard};
use crate::report::{in_sync_status, recorded_in_sync};
use crate::util::mutex::lock;
use crate::util::parallel::join_limited;

/// Maximum number of attempts to write `status.inSync` when updates to other fields cause conflicts.
const MAX_ATTEMPTS: usize = 3;

const OUTDATED_CRD: &str = "the installed CRD has no status.inSync; apply this release's CRD";

/// `status.inSync` as read from the API server.
struct StoredInSyncSets {
    sets: InSyncSets,
    /// The `resourceVersion` of the `ValkeyCluster` that was read.
    version: Option<String>,
}

impl Executor<'_> {
    /// Records the changes in `status.inSync`. A shard whose nodes cannot be prepared does not block
    /// other shards.
    pub(super) async fn record_in_sync(&self, changes: &SetChanges) -> kube::Result<Outcome> {
        let Some(nodes) = &self.nodes else {
            return Ok(Outcome::Stale("the system user passwords are not known yet".to_owned()));
        };
        let all_changes: Vec<_> = changes.iter().collect();
        let Some(live) = self.read_if_unchanged(&all_changes).await? else { return Ok(stale_outcome()) };
        // Check with a dry run that the CRD has the field. Otherwise the new set could not be recorded, and
        // the nodes would keep the stricter settings forever.
        if live.sets.is_empty() && !self.patch_in_sync(&live, &all_changes, &patch_params().dry_run()).await?
        {
            return Ok(Outcome::Failed(OUTDATED_CRD.to_owned()));
        }
        let mut outcomes = prepare_all(nodes, changes).await;
        let prepared: Vec<_> = all_changes
            .into_iter()
            .zip(&outcomes)
            .filter(|(_, outcome)| **outcome == Outcome::Done)
            .map(|(change, _)| change)
            .collect();
        if !prepared.is_empty() && !self.write_if_unchanged(live, &prepared).await? {
            return Ok(stale_outcome());
        }
        // Now that the new sets are recorded, the nodes no longer need to satisfy the old ones.
        let mut relax_futures = Vec::new();
        for (_, change) in prepared {
            relax_futures.push(nodes.finish_set_change(change).boxed());
        }
        outcomes.extend(join_limited(relax_futures, PARALLEL).await);
        Ok(outcomes.into_iter().find(|outcome| *outcome != Outcome::Done).unwrap_or(Outcome::Done))
    }

    /// Reads `status.inSync`, bypassing the cache. Returns `None` if an affected set has changed since
    /// planning.
    async fn read_if_unchanged(
        &self,
        changes: &[(&Shard, &SetChange)],
    ) -> kube::Result<Option<StoredInSyncSets>> {
        let key = &self.snapshot.desired.key;
        let cluster = self.api::<ValkeyCluster>().get_opt(&key.name).await?;
        let Some(cluster) = cluster.filter(|live| live.uid().as_ref() == Some(&key.uid)) else {
            return Ok(None);
        };
        let sets = in_sync_sets(&cluster);
        lock(&self.memory).published.in_sync = Some(sets.clone());
        let is_unchanged = changes.iter().all(|(shard, change)| sets.get(shard) == change.from.as_ref());
        Ok(is_unchanged.then(|| StoredInSyncSets { sets, version: cluster.resource_version() }))
    }

    /// Writes the changes, retrying conflicts as long as the affected sets are unchanged. Returns whether they
    /// were written.
    async fn write_if_unchanged(
        &self,
        mut live: StoredInSyncSets,
        changes: &[(&Shard, &SetChange)],
    ) -> kube::Result<bool> {
        for _ in 0..MAX_ATTEMPTS {
            match self.patch_in_sync(&live, changes, &patch_params()).await {
                Err(kube::Error::Api(status)) if status.is_conflict() => {}
                written => return written,
            }
            let Some(newer) = self.read_if_unchanged(changes).await? else { break };
            live = newer;
        }
        Ok(false)
    }

    /// Patches `status.inSync`. Returns whether the API server stored the field, which an outdated CRD
    /// would prune.
    async fn patch_in_sync(
        &self,
        live: &StoredInSyncSets,
        changes: &[(&Shard, &SetChange)],
        params: &PatchParams,
    ) -> kube::Result<bool> {
        let mut sets = live.sets.clone();
        for (shard, change) in changes {
            change.apply_to(&mut sets, **shard);
        }
        let field = Some(in_sync_status(&sets)).filter(|entries| !entries.is_empty());
        let body = if params.dry_run {
            json!({ "status": { "inSync": field } })
        } else {
            json!({ "metadata": { "resourceVersion": live.version }, "status": { "inSync": field } })
        };
        let name = &self.snapshot.desired.key.name;
        let written = self.api::<ValkeyCluster>().patch_status(name, params, &Patch::Merge(&body)).await?;
        let stored_sets = in_sync_sets(&written);
        if !params.dry_run {
            let published = &mut lock(&self.memory).published;
            published.queue.record_write(&written.metadata);
            published.in_sync = Some(stored_sets.clone());
        }
        Ok(stored_sets == sets)
    }
}

/// Applies settings that satisfy both the old and the new set. Returns one outcome per change, in order.
async fn prepare_all(nodes: &ValkeyExecutor, changes: &SetChanges) -> Vec<Outcome> {
    let mut prepare_futures = Vec::new();
    for change in changes.values() {
        prepare_futures.push(nodes.prepare_set_change(change).boxed());
    }
    join_limited(prepare_futures, PARALLEL).await
}

fn in_sync_sets(cluster: &ValkeyCluster) -> InSyncSets {
    cluster.status.as_ref().map(|status| recorded_in_sync(&status.in_sync)).unwrap_or_default()
}

fn stale_outcome() -> Outcome {
    Outcome::Stale("the in-sync replicas in the status have since changed".to_owned())
}
