//! Times every feature on a 3×1, and again with ten times the shards and the data.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::FutureExt;
use serde_json::{Value, json};

use crate::benchmark::measurement::{Measurement, Run};
use crate::benchmark::table::{Goal, Row, Table};
use crate::harness::backup_storage::BackupStorage;
use crate::harness::context::TestContext;
use crate::harness::load::bulk_data::{BulkData, FillLevel, Values};
use crate::harness::load::test_data::count_keys;
use crate::harness::operator::operator_metrics::pages_by_pod;
use crate::harness::valkey_cluster::Cluster;
use crate::scenarios::clients::changes::{crash_primary, patch, wait_until_settled};
use crate::scenarios::plugin::program::Plugin;
use crate::scenarios::transfer::rewind::{now, request_rewind, wait_for_rewind};
use crate::scenarios::transfer::steps::{back_up, delete_cluster, restoring_spec, wait_for_journal};

/// A cluster with default settings and backups on demand.
pub(super) const DEFAULTS: Measurement = Measurement {
    name: "tenfold",
    run: Run::OnSandbox(|context, table| compare_sizes(context, table, time_defaults).boxed_local()),
};

/// A cluster with a continuous backup, and therefore with `Safe`.
pub(super) const STORE: Measurement = Measurement {
    name: "tenfold_store",
    run: Run::OnSandbox(|context, table| compare_sizes(context, table, time_store).boxed_local()),
};

const USUAL_SHARDS: u16 = 3;
const BYTES_PER_SHARD: usize = 5_000_000;
const VALUE_BYTES: usize = 700;
/// Ten times the work may take this many times as long.
const MAX_RATIO: f64 = 15.0;
/// Timeout for each change.
const LIMIT: Duration = Duration::from_mins(15);
/// The plugin's commands that read the whole cluster.
const PLUGIN_COMMANDS: [&str; 5] =
    ["status demo", "check demo", "plan demo --set replicas=2", "top demo", "audit"];

/// The duration of each feature at one size.
struct Timings<'a> {
    context: &'a TestContext,
    shards: u16,
    times: Vec<(String, Duration)>,
}

impl Timings<'_> {
    async fn time<T>(&mut self, feature: &str, work: impl Future<Output = Result<T>>) -> Result<T> {
        let began = Instant::now();
        let result = Box::pin(work).await?;
        self.context.say(format_args!("{}×1, {feature}: {:.2?}", self.shards, began.elapsed()));
        self.times.push((feature.to_owned(), began.elapsed()));
        Ok(result)
    }

    /// Times a spec change until the cluster is Ready. The old Pods may leave later.
    async fn time_change(&mut self, feature: &str, cluster: &Cluster, fields: Value) -> Result<()> {
        self.time(feature, async {
            patch(cluster, fields).await?;
            cluster.ready(Instant::now(), LIMIT).await
        })
        .await?;
        wait_until_settled(cluster).await
    }

    /// Times the creation of a cluster, and then fills it.
    async fn time_creation(&mut self, namespace: &str, backup: Value) -> Result<Cluster> {
        let spec = json!({ "shards": self.shards, "replicas": 1, "backup": backup });
        let cluster = self.context.apply(namespace, "demo", spec).await?;
        self.time("creation", cluster.ready(cluster.applied, LIMIT)).await?;
        let bytes = usize::from(self.shards) * BYTES_PER_SHARD;
        BulkData::of(Values::Strings(VALUE_BYTES)).fill(&cluster, FillLevel::Bytes(bytes)).await?;
        Ok(cluster)
    }

    /// Times the changes that move data, and checks that they keep every key.
    async fn time_changes(&mut self, cluster: &Cluster) -> Result<()> {
        let (context, keys) = (self.context, count_keys(cluster).await?);
        self.time_change("rolling update", cluster, json!({ "restartedAt": "now" })).await?;
        self.time("repair after a crash", async {
            crash_primary(context, cluster).await?;
            wait_until_settled(cluster).await
        })
        .await?;
        self.time_change("one more shard", cluster, json!({ "shards": self.shards + 1 })).await?;
        self.time_change("one shard less", cluster, json!({ "shards": self.shards })).await?;
        ensure_keys(cluster, keys).await
    }
}

async fn compare_sizes(
    context: &TestContext,
    table: &Table,
    time_features: impl AsyncFn(&mut Timings<'_>) -> Result<()>,
) -> Result<()> {
    let time_size = async |shards| {
        let mut timings = Timings { context, shards, times: Vec::new() };
        time_features(&mut timings).await?;
        context.clean().await.map(|()| timings.times)
    };
    let (usual, tenfold) = (time_size(USUAL_SHARDS).await?, time_size(10 * USUAL_SHARDS).await?);
    for ((feature, baseline), (_, time)) in usual.into_iter().zip(tenfold) {
        let row = Row::new(format!("{feature}, 30×1"), time).against("3×1", baseline);
        table.add(row.with_goal(Goal::RatioAtMost(MAX_RATIO)));
    }
    Ok(())
}

async fn time_defaults(timings: &mut Timings<'_>) -> Result<()> {
    let context = timings.context;
    let namespace = context.namespace().await?;
    let plugin = Plugin::new(context, context.require_sandbox("runs the plugin")?, &namespace).await?;
    let bucket = BackupStorage::bucket(context, &namespace).await?;
    let cluster = timings.time_creation(&namespace, json!({ "storage": bucket.spec })).await?;
    timings.time("metrics of both operator Pods", pages_by_pod(context, "/metrics")).await?;
    for command in PLUGIN_COMMANDS {
        let arguments: Vec<&str> = command.split(' ').collect();
        let run = async {
            let output = tokio::task::block_in_place(|| plugin.output(&arguments))?;
            // `check` and `audit` report their findings in the exit code.
            ensure!(!output.stdout.is_empty(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
            Ok(())
        };
        timings.time(&format!("`kubectl valkey {command}`"), run).await?;
    }
    timings.time_change("live setting", &cluster, json!({ "config": { "timeout": "600" } })).await?;
    timings.time_changes(&cluster).await?;
    timings.time("backup", back_up(&cluster)).await?;

    let keys = count_keys(&cluster).await?;
    timings.time("deletion", delete_cluster(context, &cluster)).await?;
    let copy = context.apply(&namespace, "copy", restoring_spec(timings.shards, 1, &bucket)).await?;
    timings.time("restore", copy.ready(copy.applied, LIMIT)).await?;
    ensure_keys(&copy, keys).await?;
    delete_cluster(context, &copy).await
}

async fn time_store(timings: &mut Timings<'_>) -> Result<()> {
    let namespace = timings.context.namespace().await?;
    let bucket = BackupStorage::bucket(timings.context, &namespace).await?;
    let cluster = timings.time_creation(&namespace, bucket.continuous_backup("demo")).await?;
    wait_for_journal(&cluster).await?;
    timings.time_changes(&cluster).await?;
    wait_for_journal(&cluster).await?;

    let keys = count_keys(&cluster).await?;
    let rewind = async {
        request_rewind(&cluster, 1, now()).await?;
        wait_for_rewind(&cluster, 1).await
    };
    timings.time("rewind", rewind).await?;
    wait_for_journal(&cluster).await?;
    ensure_keys(&cluster, keys).await?;
    delete_cluster(timings.context, &cluster).await
}

async fn ensure_keys(cluster: &Cluster, expected: i64) -> Result<()> {
    let keys = count_keys(cluster).await?;
    ensure!(keys == expected, "{} has {keys} keys instead of {expected}", cluster.name);
    Ok(())
}
