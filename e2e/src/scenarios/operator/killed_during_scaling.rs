//! Kills processes during slot migration under write load: the operator at random points of scale-outs
//! and scale-ins, then a migration's source and target. Scaling must still complete.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use serde_json::{Value, json};

use crate::harness::context::TestContext;
use crate::harness::load::test_data::{count_keys, write_keys};
use crate::harness::load::write_load::Load;
use crate::harness::operator::operator_process::{RestartingOperator, with_killable_operator};
use crate::harness::valkey_cluster::Cluster;
use crate::scenarios::scaling::migration_interrupted;
use crate::scenarios::scaling::migration_interrupted::MigrationSide;
use crate::scenarios::scaling::scale_shards::kubectl_scale;
use crate::scenarios::scaling::scale_shards::{LIMIT, OLD_IMAGE, check_even_slots};
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "scaling completes when the operator, a source node or a target node is killed during slot \
            migration",
    run: |context| run(context).boxed_local(),
};

/// Approximate duration of a scaling operation, over which the kills are spread.
const KILL_WINDOW: Duration = Duration::from_secs(6);
/// The size of each value, in bytes.
const VALUE_BYTES: usize = 2000;
/// How many acknowledged writes may be lost when a primary is killed before replicating them. The write checker can
/// lose one write on each connection to that primary. This limit is generous: it is about the number of its
/// connections to all shards.
const MAX_LOST_WRITES: u64 = 12;

async fn run(context: &TestContext) -> Result<()> {
    let why = "kills a local operator process and processes on the workers";
    with_killable_operator(context, why, async |operator| scale_with_kills(context, operator).await).await
}

async fn scale_with_kills(context: &TestContext, operator: &mut RestartingOperator<'_>) -> Result<()> {
    // With 60,000 keys, each change migrates 30 MB. The cluster with `OLD_IMAGE` below gets only 4,000 keys,
    // because it migrates key by key.
    let filled = FilledCluster::new(context, json!({ "shards": 3, "replicas": 1 }), 60_000).await?;
    for round in 0..context.times(3, 30) {
        let shards = if round % 2 == 0 { 4 } else { 3 };
        let load = Load::start(context, &filled.cluster).await?;
        kubectl_scale(context, &filled.cluster, shards).await?;
        let kill_summary = operator.kill_repeatedly(1, KILL_WINDOW).await?;
        filled
            .verify_scaled(
                context,
                load,
                shards,
                (&format!("scaling to {shards} shards, operator {kill_summary}"), 0),
            )
            .await?;
    }
    filled.kill_source_and_target(context).await?;
    for _ in 0..context.times(0, 1) {
        let old = json!({ "shards": 3, "replicas": 1, "image": OLD_IMAGE });
        FilledCluster::new(context, old, 4_000)
            .await?
            .kill_source_and_target(context)
            .await
            .context(OLD_IMAGE)?;
    }
    Ok(())
}

/// A cluster and the number of keys written to it.
struct FilledCluster {
    cluster: Cluster,
    count: usize,
}

impl FilledCluster {
    async fn new(context: &TestContext, spec: Value, count: usize) -> Result<Self> {
        let cluster = context.cluster(spec).await?;
        cluster.ready(cluster.applied, LIMIT).await?;
        write_keys(context, &cluster, count, VALUE_BYTES).await?;
        Ok(Self { cluster, count })
    }

    /// Kills the source of one slot migration, then the target of another.
    async fn kill_source_and_target(&self, context: &TestContext) -> Result<()> {
        let cluster = &self.cluster;
        for (side, what) in [
            (MigrationSide::Source, "migration source killed"),
            (MigrationSide::Target, "migration target killed"),
        ] {
            // Start from three shards, whatever the previous rounds have left.
            kubectl_scale(context, cluster, 3).await?;
            cluster.wait_healthy(3, 1, LIMIT).await?;
            cluster.ready(Instant::now(), LIMIT).await?;
            let load = Load::start(context, cluster).await?;
            kubectl_scale(context, cluster, 4).await?;
            migration_interrupted::kill_during_migration(context, cluster, (0, 3), side)
                .await
                .context(what)?;
            self.verify_scaled(context, load, 4, (what, MAX_LOST_WRITES)).await?;
        }
        Ok(())
    }

    /// Waits for scaling to finish, and stops `load`. The slots must be spread evenly, the keys written at the
    /// start must remain, and at most `max_lost` acknowledged writes may be lost. `what` labels the messages.
    async fn verify_scaled(
        &self,
        context: &TestContext,
        load: Load,
        shards: u16,
        (what, max_lost): (&str, u64),
    ) -> Result<()> {
        let (cluster, began) = (&self.cluster, Instant::now());
        cluster.wait_healthy(usize::from(shards), 1, LIMIT).await.with_context(|| what.to_owned())?;
        load.refresh_nodes(cluster).await?;
        load.wait_for_writes().await?;
        cluster.ready(began, LIMIT).await.with_context(|| what.to_owned())?;
        check_even_slots(cluster, shards).await.with_context(|| what.to_owned())?;
        let (report, _) = load.end(context, what).await?;
        ensure!(report.lost() <= max_lost, "{what}: {} acknowledged writes are lost", report.lost());
        let remaining = count_keys(cluster).await?;
        ensure!(
            usize::try_from(remaining)? >= self.count,
            "{what}: only {remaining} of {} keys remain",
            self.count
        );
        context.say(format_args!(
            "{what}: healthy {:.1} s later, {remaining} keys",
            began.elapsed().as_secs_f64()
        ));
        Ok(())
    }
}
