//! Tests commands and settings that write files, which would count toward the container's memory.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::trial::{CaseRun, spec_with_memory_limit};
use crate::harness::load::bulk_data::{BulkData, FillLevel, Values};
use crate::harness::load::overwrites::Overwrites;
use crate::harness::load::test_data::count_keys;
use crate::harness::server::Server;
use crate::harness::wait::eventually;

/// Persistence settings, as [name, a value that enables it, the value with which the operator disables it].
const PERSISTENCE: [[&str; 3]; 2] = [["appendonly", "yes", "no"], ["save", "1 1", ""]];
/// Timeout for a setting to be reverted. The operator observes an idle cluster every 30 s.
const REVERT_TIMEOUT: Duration = Duration::from_mins(1);

/// Sends the commands that backup scripts use. They may be rejected or fail, but must not reduce the
/// memory available for data.
pub(super) async fn save_by_hand(trial: &CaseRun<'_>) -> Result<()> {
    let cluster = trial.cluster(spec_with_memory_limit(1, 0, "128Mi")).await?;
    let data = BulkData::of(Values::Strings(10_000)).fill(&cluster, FillLevel::Percent(70)).await?;
    let mut server = Server::primary(&cluster, 0).await?;
    for command in ["SAVE", "BGSAVE", "BGREWRITEAOF"] {
        server.attempt(&[command]).await?;
        eventually(&format!("{command} to finish"), trial.limit, async || {
            let children = server.info(["rdb_bgsave_in_progress", "aof_rewrite_in_progress"]).await?;
            ensure!(children == [0, 0], "a child process is still running");
            Ok(())
        })
        .await?;
    }
    let data = data.fill(&cluster, FillLevel::Percent(95)).await?;
    trial.ensure_recovers_with_keys(&cluster, i64::try_from(data.count)?).await
}

/// Enables persistence manually under write load. The change must be rejected or reverted, and writes
/// must continue.
pub(super) async fn append_only_by_hand(trial: &CaseRun<'_>) -> Result<()> {
    let cluster = trial.cluster(spec_with_memory_limit(1, 1, "512Mi")).await?;
    let data = BulkData::of(Values::Strings(10_000)).fill(&cluster, FillLevel::Bytes(20_000_000)).await?;
    let before = count_keys(&cluster).await?;
    for address in cluster.addresses().await?.into_values() {
        let mut server = Server::at(&cluster, address).await?;
        for [name, on, _] in PERSISTENCE {
            server.attempt(&["CONFIG", "SET", name, on]).await?;
        }
    }
    let overwrites = Overwrites::start(&cluster, &data).await?;
    eventually("persistence to be off", REVERT_TIMEOUT, async || {
        for (pod, address) in cluster.addresses().await? {
            let mut server = Server::at(&cluster, address).await?;
            for [name, _, off] in PERSISTENCE {
                let value = server.setting(name).await?;
                ensure!(value == off, "{name} is still {value} on {pod}");
            }
        }
        Ok(())
    })
    .await?;
    overwrites.stop().await?;
    trial.ensure_recovers_with_keys(&cluster, before).await?;
    // Write more data than a persistence file has room for. This would fail if persistence were still on.
    data.fill(&cluster, FillLevel::Bytes(90_000_000)).await.map(drop)
}
