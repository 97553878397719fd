//! Compares the downtime of a rewind with a restore of the same data into a new cluster. A rewind
//! rolls a running cluster back to an earlier point in its continuous backup.

use std::cell::RefCell;
use std::time::Duration;

use anyhow::{Context as _, Result};
use futures::FutureExt;
use serde_json::json;

use crate::benchmark::measurement::{Measurement, Run};
use crate::benchmark::table::{Goal, Row, Table};
use crate::harness::backup_storage::BackupStorage;
use crate::harness::context::TestContext;
use crate::harness::load::outage_report::LIMIT;
use crate::harness::load::test_data::write_keys;
use crate::scenarios::transfer::rewind::{now, request_rewind, wait_for_rewind, while_writing};
use crate::scenarios::transfer::steps::{patch, wait_for_journal};

pub(super) const MEASUREMENT: Measurement =
    Measurement { name: "rewind", run: Run::OnSandbox(|context, table| run(context, table).boxed_local()) };

const KEYS: usize = 300_000;
const VALUE_BYTES: usize = 1000;

async fn run(context: &TestContext, table: &Table) -> Result<()> {
    let namespace = context.namespace().await?;
    let storage = BackupStorage::volume(context, &namespace, "backups", None).await?;
    let cluster = context.apply(&namespace, "demo", json!({ "shards": 3, "replicas": 1 })).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    write_keys(context, &cluster, KEYS, VALUE_BYTES).await?;
    patch(&cluster, json!({ "spec": { "backup": storage.continuous_backup("demo") } })).await?;
    wait_for_journal(&cluster).await?;

    let (rewind_to, writes) = (now(), RefCell::default());
    let rewind = async {
        request_rewind(&cluster, 1, rewind_to).await?;
        wait_for_rewind(&cluster, 1).await?;
        wait_for_journal(&cluster).await.map(drop)
    };
    while_writing(&cluster, &writes, rewind).await?;
    let writes = writes.into_inner();
    let gaps = writes
        .iter()
        .zip(writes.iter().skip(1))
        .map(|(last, next)| next.acknowledged.since(last.acknowledged));
    let downtime = Duration::from_millis(gaps.max().context("nothing was written")?.try_into()?);

    let source = json!({ "storage": storage.spec, "pointInTime": rewind_to.rfc_3339() });
    let copy = context
        .apply(&namespace, "copy", json!({ "shards": 3, "replicas": 1, "restore": { "backup": source } }))
        .await?;
    let restore_time = copy.ready(copy.applied, LIMIT).await?;
    let row = Row::new("downtime of a rewind, 3×1 with 300 MB", downtime);
    table.add(row.against("restore into a new cluster", restore_time).with_goal(Goal::RatioAtMost(1.0)));
    Ok(())
}
