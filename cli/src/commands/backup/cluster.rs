//! Reads a cluster for the commands that need `spec.backup`.

use anyhow::Result;
use valkey_cluster_core::api::ValkeyCluster;
use valkey_cluster_core::api::transfer_status::BackupStatus;

use crate::connection::Connection;
use crate::failure::Failure;

/// Reads the cluster, and fails if it has no `spec.backup`.
pub(super) async fn cluster_with_backups(connection: &Connection, name: &str) -> Result<ValkeyCluster> {
    let cluster = connection.cluster(name).await?;
    if cluster.spec.backup.is_none() {
        let why =
            format!("{name} has no backups configured: set spec.backup.storage to a bucket or a volume");
        return Err(Failure::Refused(why).into());
    }
    Ok(cluster)
}

pub(super) fn backup_status(cluster: &ValkeyCluster) -> Option<&BackupStatus> {
    cluster.status.as_ref()?.backup.as_ref()
}
