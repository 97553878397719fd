//! The case of a full sync that takes long because every link is slow.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use sandbox::link_faults::Rate;
use serde_json::json;

use super::pair::Pair;
use crate::harness::fault_guard::slow_link;
use crate::harness::load::bulk_data::{BulkData, FillLevel, Values};
use crate::harness::server::Server;
use crate::harness::wait::eventually;
use crate::scenarios::full_nodes::trial::CaseRun;

const RATE: Rate = Rate::mbit(2);
/// The size of the data, which takes 40 s at [`RATE`].
const DATA_BYTES: usize = 10_000_000;

pub(super) async fn one_sync_is_enough(trial: &CaseRun<'_>) -> Result<()> {
    let Pair { sandbox, cluster, primary, replica, third_worker, .. } =
        Pair::create(trial, json!({})).await?;
    BulkData::of(Values::Strings(20_000)).fill(&cluster, FillLevel::Bytes(DATA_BYTES)).await?;
    let [syncs_before] = Server::at(&cluster, primary.address).await?.info(["sync_full"]).await?;
    let workers = [&primary.worker, &replica.worker, &third_worker];
    let links =
        workers.into_iter().map(|worker| slow_link(sandbox, worker, RATE)).collect::<Result<Vec<_>>>()?;
    cluster.delete_pod(&replica.pod).await?;
    let mut seen = BTreeSet::new();
    eventually("the replica to be replaced", trial.limit, async || {
        seen.extend(cluster.uids().await?);
        ensure!(!cluster.pods().await?.contains_key(&replica.pod), "{} is still there", replica.pod);
        Ok(())
    })
    .await?;
    drop(links);
    trial.wait_until_healthy(&cluster).await?;
    let [syncs] = Server::at(&cluster, primary.address).await?.info(["sync_full"]).await?;
    let (pods, syncs) = (seen.len().saturating_sub(2), syncs.saturating_sub(syncs_before));
    ensure!((pods, syncs) == (1, 1), "the replacement took {pods} Pods and {syncs} full syncs");
    Ok(())
}
