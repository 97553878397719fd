//! Compares the replicas and a restore of a cluster that has a journal with its primaries: each key's database, type,
//! value and expiry, and the function libraries. Writes must have stopped.
//!
//! * `nodes`: connects to a cluster's nodes, and confirms their writes
//! * `data`: reads and compares what the nodes hold
//! * `restore`: restores the journal into a new cluster

pub(crate) mod data;
pub(crate) mod nodes;
mod restore;

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join;
use kube::api::{ApiResource, DeleteParams, DynamicObject, ListParams};
use kube::{Api, Client, ResourceExt as _};
use serde_json::Value;
use valkey_cluster_operator::api::ValkeyCluster;

use self::data::{ClusterData, Data, wait_for_libraries};
use self::nodes::confirm_writes;
use self::restore::restore_journal;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::{DEFAULT_TIMEOUT, eventually};

/// The result of a comparison that found no difference.
pub(crate) struct Comparison {
    /// What the primaries hold.
    pub(crate) data: Data,
    replicas: usize,
    took: Duration,
}

impl Comparison {
    /// Returns a line for the output.
    pub(crate) fn summary(&self) -> String {
        let (keys, libraries) = (self.data.contents.count(), self.data.libraries.len());
        let (replicas, seconds) = (self.replicas, self.took.as_secs_f64());
        format!(
            "{replicas} replicas and a restore match the primaries: {keys} keys, {libraries} libraries ({seconds:.1} s)"
        )
    }
}

/// Returns the names of the clusters in a namespace that have a journal, however they were created. A cluster that has
/// never formed, such as a sample that was applied paused, has no data to compare.
///
/// # Errors
/// If the API server does not list them within 30 s.
pub(crate) async fn clusters_with_journal(client: &Client, namespace: &str) -> Result<Vec<String>> {
    // Some scenarios leave specs that the operator's types cannot hold.
    let resource = ApiResource::erase::<ValkeyCluster>(&());
    let api = Api::<DynamicObject>::namespaced_with(client.clone(), namespace, &resource);
    let list = async || match api.list(&ListParams::default()).await {
        Ok(list) => Ok(list.items),
        // The scenario has removed the CRD.
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(Vec::new()),
        Err(error) => Err(error.into()),
    };
    let clusters = eventually("the list of clusters", DEFAULT_TIMEOUT, list).await?;
    let has_journal = |cr: &&DynamicObject| {
        let is_true = |field| cr.data.pointer(field) == Some(&Value::Bool(true));
        is_true("/spec/backup/continuous") && is_true("/status/formed")
    };
    Ok(clusters.iter().filter(has_journal).map(DynamicObject::name_any).collect())
}

/// Waits until the journal has all writes, and compares each replica and a restore with the primaries.
///
/// # Errors
/// If anything differs, the restore fails or is reported as incomplete, or the cluster does not become healthy. The
/// restored cluster is then left for the diagnostics.
pub(crate) async fn compare_with_primaries(cluster: &Cluster) -> Result<Comparison> {
    let began = Instant::now();
    wait_for_libraries(cluster).await?;
    confirm_writes(cluster).await?;
    let restore = Box::pin(restore_journal(cluster));
    let (live, (restored, report)) = try_join(ClusterData::of(cluster), restore).await?;
    let restored_data = ClusterData::of(&restored).await.context("read the restored cluster")?.primaries;
    let mut problems = live.differing_replicas;
    if let Err(difference) = live.primaries.ensure_equal(&restored_data) {
        problems.push(format!("the restore of {} differs: {difference:#}", report.summary()));
    }
    if !report.is_complete() {
        problems
            .push(format!("the restore is reported as incomplete: {}", report.warning.unwrap_or_default()));
    }
    ensure!(problems.is_empty(), "{}", problems.join("; "));
    restored.api().delete(&restored.name, &DeleteParams::default()).await?;
    Ok(Comparison { data: live.primaries, replicas: live.replicas, took: began.elapsed() })
}
