//! The case of a primary's worker that drops a tenth of its packets.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use sandbox::link_faults::Loss;
use serde_json::json;
use tokio::time::sleep;
use valkey_cluster_operator::model::Slots;

use super::pair::{Member, sandbox_of};
use super::writer::{Route, Writer, Writes};
use crate::harness::fault_guard::drop_packets;
use crate::harness::membership::Membership;
use crate::scenarios::failures::workers::{leader_worker, primary_on};
use crate::scenarios::full_nodes::trial::CaseRun;

const LOSS: Loss = Loss::percent(10);
/// How long packets are dropped. It exceeds the time after which a replica on a bad path is replaced.
const DURATION: Duration = Duration::from_mins(1);

pub(super) async fn nothing_changes(trial: &CaseRun<'_>) -> Result<()> {
    let sandbox = sandbox_of(trial.context)?;
    let cluster = trial.cluster(json!({ "shards": 3, "replicas": 1 })).await?;
    let leader = leader_worker(trial.context).await?;
    let (shard, pod, worker) = primary_on(&cluster, |worker| worker != leader).await?;
    let route = Route {
        worker: &leader,
        address: Member::find(&cluster, pod).await?.address,
        slot: Slots::share(shard, 3).iter().next().context("the shard has no slots")?,
    };
    let writer = Writer::start(sandbox, &cluster, route, Writes::Acknowledged).await?;
    let before = Membership::of(&cluster).await?;
    let link = drop_packets(sandbox, &worker, LOSS)?;
    let began = Instant::now();
    sleep(DURATION).await;
    link.repair()?;
    trial.record_measurement(format_args!("write gap {:.1?}", writer.longest_gap_since(began)));
    before.ensure_unchanged(&cluster).await?;
    writer.stop_and_ensure_none_lost(&cluster, shard).await
}
