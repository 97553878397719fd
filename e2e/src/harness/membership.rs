//! Checks that a cluster has had no failover and no replaced member.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, ensure};
use ledger::cluster_check::info_fields;

use crate::harness::server::Server;
use crate::harness::valkey_cluster::Cluster;

/// A cluster's members and primaries.
pub(crate) struct Membership {
    /// The UIDs of the member Pods.
    uids: BTreeSet<String>,
    /// The replication ID of each primary, by Pod name. Every promotion changes it, so a failover shows even after
    /// the primary has moved back.
    replication_ids: BTreeMap<String, String>,
}

impl Membership {
    /// Reads the current members and primaries.
    pub(crate) async fn of(cluster: &Cluster) -> Result<Self> {
        let mut replication_ids = BTreeMap::new();
        for pod in cluster.primaries().await? {
            let info = Server::of_pod(cluster, &pod).await?.call(&["INFO", "replication"]).await?;
            let fields = info_fields(info.text().unwrap_or_default());
            let id = fields.get("master_replid").with_context(|| format!("{pod} has no replication ID"))?;
            replication_ids.insert(pod, (*id).to_owned());
        }
        Ok(Self { uids: cluster.uids().await?, replication_ids })
    }

    /// Checks that the cluster still has these members and primaries.
    pub(crate) async fn ensure_unchanged(&self, cluster: &Cluster) -> Result<()> {
        let now = Self::of(cluster).await?;
        let (old, new) = (&self.replication_ids, &now.replication_ids);
        ensure!(old == new, "a shard has failed over: the primaries were {old:?}, and are {new:?}");
        ensure!(self.uids == now.uids, "a member was replaced or added: {:?}", cluster.workers().await?);
        Ok(())
    }
}
