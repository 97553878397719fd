//! Refills a shard from a journal whose writes fragment the memory of the nodes that replay them.

use std::time::Instant;

use anyhow::{Result, ensure};
use futures::FutureExt;

use super::steps::{LIMIT, expect_refill, kill_shards, wait_for_journal, write_durably};
use crate::harness::backup_storage::BackupStorage;
use crate::harness::context::TestContext;
use crate::harness::load::paced_client::PacedClient;
use crate::harness::load::pipelines::Pipelines;
use crate::harness::load::test_data::count_keys;
use crate::harness::memory_watch::MemoryWatch;
use crate::scenarios::full_nodes::fragmentation::{
    MEMORY_LIMIT, delete_most_small_values, fill_with_small_values, write_larger_values,
};
use crate::scenarios::full_nodes::trial::{Allocator, CaseRun, spec_with_memory_limit, with_field};
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "a refill that replays a shift in value sizes restores every key, and gets no Pod OOMKilled",
    run: |context| run(context).boxed_local(),
};

async fn run(context: &TestContext) -> Result<()> {
    for allocator in [Allocator::System, Allocator::Defragmenting] {
        let trial = CaseRun::begin(context, LIMIT).await?;
        MemoryWatch::new(context, &trial.namespace).during(shift_and_refill(&trial, allocator)).await?;
        context.clean().await?;
    }
    Ok(())
}

async fn shift_and_refill(trial: &CaseRun<'_>, allocator: Allocator) -> Result<()> {
    let context = trial.context;
    let volume = BackupStorage::volume(context, &trial.namespace, "backups", None).await?;
    let spec =
        with_field(&spec_with_memory_limit(1, 1, MEMORY_LIMIT), "backup", volume.continuous_backup("demo"));
    let cluster = trial.cluster(allocator.in_spec(&spec)?).await?;
    wait_for_journal(&cluster).await?;
    let mut client = PacedClient::new(&cluster, 1);
    let small_keys = fill_with_small_values(&cluster, &mut client).await?;
    delete_most_small_values(&mut client, small_keys).await?;
    write_larger_values(&mut client).await?;
    trial.wait_for_usual_maxmemory(&cluster).await?;
    wait_for_journal(&cluster).await?;
    write_durably(&mut Pipelines::new(&cluster, LIMIT).await?, "last", &[&["SET", "last", "1"]]).await?;
    let before = count_keys(&cluster).await?;

    let began = Instant::now();
    expect_refill(&cluster, kill_shards(context, &cluster, &[0])).await?;
    let seconds = began.elapsed().as_secs_f64();
    context.say(format_args!("{allocator:?} allocator: {before} keys are refilled after {seconds:.1} s"));
    trial.wait_for_usual_maxmemory(&cluster).await?;
    let keys = count_keys(&cluster).await?;
    ensure!(keys == before, "{keys} of {before} keys were refilled");
    Ok(())
}
