//! Runs the [stages](crate::execute::in_sync) of a change to the in-sync sets against the API server and the nodes.

use futures::FutureExt as _;
use kube::ResourceExt as _;
use serde_json::json;

use crate::api::ValkeyCluster;
use crate::execute::Executor;
use crate::execute::in_sync::{InSyncEffects, StoredSets, change_sets};
use crate::execute::valkey::{PARALLEL, ValkeyExecutor};
use crate::model::Outcome;
use crate::model::in_sync::InSyncSets;
use crate::model::step::{SetChange, SetChanges};
use crate::plan::record::{in_sync_status, recorded_in_sync};
use crate::status::write_for_step;
use crate::util::mutex::lock;
use crate::util::parallel::join_limited;

impl Executor<'_> {
    /// Records the changes in `status.inSync`.
    pub(super) async fn record_in_sync(&self, changes: &SetChanges) -> kube::Result<Outcome> {
        let Some(nodes) = &self.nodes else {
            return Ok(Outcome::Stale("the system user passwords are not known yet".to_owned()));
        };
        change_sets(&mut LiveEffects { executor: self, nodes }, changes).await
    }
}

struct LiveEffects<'e, 'a> {
    executor: &'e Executor<'a>,
    nodes: &'e ValkeyExecutor,
}

impl InSyncEffects for LiveEffects<'_, '_> {
    type Error = kube::Error;

    async fn read(&mut self) -> kube::Result<Option<StoredSets>> {
        let key = &self.executor.snapshot.desired.key;
        let cluster = self.executor.api::<ValkeyCluster>().get_opt(&key.name).await?;
        let Some(cluster) = cluster.filter(|live| live.uid().as_ref() == Some(&key.uid)) else {
            return Ok(None);
        };
        let sets = in_sync_sets(&cluster);
        lock(&self.executor.memory).published.in_sync = Some(sets.clone());
        Ok(Some(StoredSets { sets, version: cluster.resource_version() }))
    }

    async fn tighten(&mut self, changes: &[&SetChange]) -> Vec<Outcome> {
        let mut futures = Vec::new();
        for change in changes {
            futures.push(self.nodes.prepare_set_change(change).boxed());
        }
        join_limited(futures, PARALLEL).await
    }

    async fn write(&mut self, sets: &InSyncSets, version: Option<&str>) -> kube::Result<bool> {
        let (api, name) = (self.executor.api::<ValkeyCluster>(), &self.executor.snapshot.desired.key.name);
        let fields = json!({ "inSync": Some(in_sync_status(sets)).filter(|entries| !entries.is_empty()) });
        let queue = self.executor.status_queue();
        let Some(written) = write_for_step(&api, name, version.map(str::to_owned), fields, &queue).await?
        else {
            return Ok(false);
        };
        let stored = in_sync_sets(&written);
        let is_stored = stored == *sets;
        lock(&self.executor.memory).published.in_sync = Some(stored);
        Ok(is_stored)
    }

    async fn relax(&mut self, changes: &[&SetChange]) -> Vec<Outcome> {
        let mut futures = Vec::new();
        for change in changes {
            futures.push(self.nodes.finish_set_change(change).boxed());
        }
        join_limited(futures, PARALLEL).await
    }
}

fn in_sync_sets(cluster: &ValkeyCluster) -> InSyncSets {
    cluster.status.as_ref().map_or_default(|status| recorded_in_sync(&status.in_sync))
}
