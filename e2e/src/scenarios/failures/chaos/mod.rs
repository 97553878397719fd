//! Runs seeded rounds of random faults and planned changes under write load. After each round, all faults are repaired
//! and the cluster must fully recover. After at most five faults, the writes stop: every write that reached two nodes
//! must still exist, and the replicas and a restore of the journal must match the primaries.
//!
//! * `options`: the parameters of a run
//! * `schedule`: generates the faults (pure)
//! * `bad_link`: generates the faults that degrade a link (pure)
//! * `survivable`: decides which faults to skip because they could lose data (pure)
//! * `act`: injects the faults
//! * `reload`: refills and rewinds the cluster
//! * `traffic`: writes, and checks for lost writes
//! * `unreplicated`: checks that a crash on a bad network loses no write silently
//! * `checks`: compares the data, and looks for false alarms
//! * this file: runs the rounds
//!
//! The write checker counts a write as acknowledged only once a replica has it too (`WAIT 1`), and no
//! fault removes the last in-sync copy while it runs, so none of these writes may be lost.
//!
//! With `--full`, the nodes are filled to `maxmemory` and have no journal. That option also adds runs on smaller
//! clusters. Their rounds contain only planned work, so they must keep every acknowledged write even without `WAIT`.

mod act;
mod bad_link;
mod checks;
mod options;
mod reload;
mod schedule;
mod survivable;
mod traffic;
mod unreplicated;

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use serde_json::{Value, json};

use self::act::FaultInjector;
use self::checks::Checks;
pub use self::options::{ChaosLength, ChaosOptions, ValkeyVersion};
pub use self::schedule::Size;
use self::schedule::{Reload, Round};
use self::traffic::Traffic;
use crate::harness::backup_storage::BackupStorage;
use crate::harness::comparison::nodes::confirm_writes;
use crate::harness::context::TestContext;
use crate::harness::load::bulk_data::{BulkData, FillLevel, Values};
use crate::harness::load::mixed_workload::MixedWorkload;
use crate::harness::load::overwrites::Overwrites;
use crate::harness::load::test_data::write_keys;
use crate::harness::memory_watch::MemoryWatch;
use crate::harness::operator::operator_install;
use crate::harness::results::TestTally;
use crate::harness::setup::prepare_sandbox;
use crate::harness::valkey_cluster::Cluster;
use crate::scenarios::scenario::Scenario;
use crate::scenarios::transfer::steps::patch;
use ledger::WriteCheckerHandle;
use sandbox::progress::Progress;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "the cluster recovers from each round of random faults, loses no replicated write, and keeps equal copies",
    run: |context| run_with_context_seed(context).boxed_local(),
};

/// The scenario's duration in minutes, for the CI suite and the full suite.
const SUITE_MINUTES: (usize, usize) = (2, 5);
/// Timeout for the cluster to reach the desired state after a round.
const RECOVERY_TIMEOUT: Duration = Duration::from_mins(3);
/// How often `remedy_refused_layout` checks a recovering cluster for a `WouldNotFit` status.
const STATUS_POLL_INTERVAL: Duration = Duration::from_secs(20);
/// The number and size in bytes of the first keys in a cluster with a journal. They give every migration keys to move.
const FIRST_KEYS: (usize, usize) = (4000, 500);
/// The memory limit of full nodes. It is small because a round can have twelve members and twelve
/// replacements.
const MEMORY_LIMIT: &str = "128Mi";
/// The values that nodes are filled with.
const FILL_VALUES: Values = Values::Strings(4000);
/// The number of hash tags in the fill data. Using so few makes the load uneven, which exercises
/// balancing.
const FILL_TAG_COUNT: usize = 60;

async fn run_with_context_seed(context: &TestContext) -> Result<()> {
    let options = ChaosOptions {
        seed: context.seed()?,
        length: ChaosLength::Minutes(context.times(SUITE_MINUTES.0, SUITE_MINUTES.1).try_into()?),
        round: None,
        shape: None,
        valkey: ValkeyVersion::V9_1,
        has_one_database: false,
        is_quick: false,
        is_full: false,
    };
    run_each_size(context, options).await
}

/// Implements `cargo sandbox chaos`. The named sandbox is started if necessary and left running.
///
/// # Errors
/// If the sandbox or the operator cannot be prepared.
pub async fn run_chaos(name: &str, options: ChaosOptions, progress: &Progress) -> Result<TestTally> {
    let context = prepare_sandbox(name, progress).await?;
    context.begin(SCENARIO.name());
    let result = run_each_size(&context, options).await;
    if result.is_err() {
        progress.line(context.diagnostics());
    }
    context.tear_down().await?;
    Ok(result.map_or_else(|error| TestTally::failed(format!("chaos: {error:#}")), |()| TestTally::passed()))
}

/// Runs one cluster after another. None of their Pods may be `OOMKilled`.
async fn run_each_size(context: &TestContext, options: ChaosOptions) -> Result<()> {
    for run in options.runs() {
        let namespace = context.namespace().await?;
        let mut memory = MemoryWatch::new(context, &namespace);
        memory.during(run_on_new_cluster(context, &namespace, run)).await.with_context(|| run.to_string())?;
        // The last round has ended with a comparison.
        context.tear_down().await?;
    }
    Ok(())
}

async fn run_on_new_cluster(context: &TestContext, namespace: &str, options: ChaosOptions) -> Result<()> {
    let sandbox = context.require_sandbox("powers off and partitions workers")?;
    context.say(format_args!("to reproduce: {options}"));
    let storage = if options.has_journal() {
        BackupStorage::bucket(context, namespace).await?
    } else {
        BackupStorage::volume(context, namespace, "backups", None).await?
    };
    let cluster = context.apply(namespace, "demo", initial_spec(options, &storage)).await?;
    cluster.ready(cluster.applied, RECOVERY_TIMEOUT).await?;
    let overwrites = if options.is_full { Some(fill_and_overwrite(&cluster).await?) } else { None };
    let checks =
        if options.has_journal() { Some(write_first_keys(context, &cluster, options).await?) } else { None };
    let injector = FaultInjector::new(context, sandbox, &cluster, &storage).await?;
    let run = Run {
        context,
        cluster: &cluster,
        options,
        injector,
        checks,
        traffic: None,
        workloads: 0,
        changes: 0,
    };
    run.run_rounds().await?;
    if let Some(overwrites) = overwrites {
        context.say(format_args!("{} overwrites/s", overwrites.stop().await?));
    }
    Ok(())
}

/// Returns the initial spec. Full nodes evict only keys with a TTL, so the write checker's keys are
/// never evicted.
fn initial_spec(options: ChaosOptions, storage: &BackupStorage) -> Value {
    let Size { shards, replicas } = options.initial_size();
    let image = format!("docker.io/valkey/valkey:{}", options.valkey);
    if options.is_full {
        return json!({ "shards": shards, "replicas": replicas, "image": image,
            "config": { "maxmemory-policy": "volatile-lru" }, "resources": { "limits": { "memory": MEMORY_LIMIT } },
            "backup": { "storage": storage.spec, "keep": { "last": 1 } } });
    }
    let config =
        if options.features().has_second_database { json!({ "cluster-databases": "2" }) } else { json!({}) };
    json!({ "shards": shards, "replicas": replicas, "image": image, "config": config,
        "failoverPolicy": { "mode": "Fast" }, "backup": storage.continuous_backup("demo") })
}

/// Fills all nodes, and starts a client that keeps them full even after a scale-out.
async fn fill_and_overwrite(cluster: &Cluster) -> Result<Overwrites> {
    let mut data = BulkData::of(FILL_VALUES)
        .limit_hash_tags(FILL_TAG_COUNT)
        .with_ttl(true)
        .fill(cluster, FillLevel::Full)
        .await?;
    // Write twice as many keys as currently fit, so that new shards fill up too.
    data.count *= 2;
    Overwrites::start(cluster, &data).await
}

/// Writes and confirms the first keys of a cluster with a journal, and returns the checks that expect them.
async fn write_first_keys<'a>(
    context: &'a TestContext,
    cluster: &'a Cluster,
    options: ChaosOptions,
) -> Result<Checks<'a>> {
    write_keys(context, cluster, FIRST_KEYS.0, FIRST_KEYS.1).await?;
    MixedWorkload::prepare(cluster, options.features()).await?;
    confirm_writes(cluster).await?;
    Checks::new(context, cluster).await
}

/// The state of a run on one cluster.
struct Run<'a> {
    context: &'a TestContext,
    cluster: &'a Cluster,
    options: ChaosOptions,
    injector: FaultInjector<'a>,
    /// `None` without a journal.
    checks: Option<Checks<'a>>,
    /// `None` at the start and after each comparison.
    traffic: Option<Traffic>,
    /// The number of mixed workloads so far.
    workloads: u32,
    /// The number of changes, faults and reloads so far, not counting skipped ones.
    changes: usize,
}

impl Run<'_> {
    async fn run_rounds(mut self) -> Result<()> {
        let (options, began, mut rounds) = (self.options, Instant::now(), 0);
        for round in options.rounds(self.injector.workers()) {
            rounds += 1;
            self.context.say(&round);
            let traffic = self.run_round(&round).await.with_context(|| round.to_string())?;
            let is_last = options.length.is_reached(began.elapsed(), rounds, self.changes);
            // After lost writes, stop while the logs still contain this round.
            if round.is_compared || is_last || traffic.has_lost_writes() {
                self.stop_and_check(traffic).await.with_context(|| format!("after {round}"))?;
            } else {
                self.traffic = Some(traffic);
            }
            if is_last {
                break;
            }
        }
        self.context.say(format_args!(
            "seed {}, {} on Valkey {}: {} changes and faults, {rounds} rounds and {} comparisons in {:.1} min",
            options.seed,
            options.initial_size(),
            options.valkey,
            self.changes,
            self.checks.map_or(0, |checks| checks.comparisons),
            began.elapsed().as_secs_f64() / 60.0,
        ));
        Ok(())
    }

    /// Runs a round until the cluster has recovered, and returns the traffic, which is still running.
    async fn run_round(&mut self, round: &Round) -> Result<Traffic> {
        if let Some(reload) = round.reload {
            Box::pin(self.reload(reload)).await?;
        }
        let traffic = match self.traffic.take() {
            Some(traffic) => traffic,
            None => self.start_traffic().await?,
        };
        traffic.checker.mark(&round.to_string());
        self.changes += self.injector.run_round(round).await?;
        let took = wait_for_recovery(self.context, self.cluster, &traffic.checker).await?.as_secs_f64();
        self.context.say(format_args!(
            "round {}: recovered {took:.1} s after the faults were repaired",
            round.number
        ));
        for write in std::mem::take(&mut self.injector.unreplicated) {
            write.ensure_kept_or_reported(self.cluster).await?;
        }
        Ok(traffic)
    }

    async fn reload(&mut self, reload: Reload) -> Result<()> {
        self.workloads += 1;
        let workload =
            MixedWorkload::start(self.cluster, self.options.features(), self.options.seed, self.workloads);
        let has_loaded = match reload {
            Reload::Refill(shard) => {
                reload::refill(self.context, self.cluster, shard, workload).await.map(|()| true)?
            }
            Reload::Rewind => Box::pin(reload::rewind(self.cluster, workload)).await?,
        };
        if has_loaded {
            self.changes += 1;
        } else {
            self.context.say("skipped: rewind: the journal has no timestamps for that time");
        }
        // The next faults must find a cluster that has a backup again.
        confirm_writes(self.cluster).await
    }

    async fn start_traffic(&mut self) -> Result<Traffic> {
        let (options, mut workload) = (self.options, None);
        if options.has_journal() {
            self.workloads += 1;
            workload = Some(
                MixedWorkload::start(self.cluster, options.features(), options.seed, self.workloads).await?,
            );
        }
        Traffic::start(self.cluster, options, workload).await
    }

    async fn stop_and_check(&mut self, traffic: Traffic) -> Result<()> {
        traffic.stop(self.context).await?;
        match &mut self.checks {
            Some(checks) => Box::pin(checks.run()).await,
            None => Ok(()),
        }
    }
}

/// Waits until both the nodes and Kubernetes report the desired state.
async fn wait_for_recovery(
    context: &TestContext,
    cluster: &Cluster,
    checker: &WriteCheckerHandle,
) -> Result<Duration> {
    let began = Instant::now();
    operator_install::scale_operator(&context.client, 2).await?;
    // The schedule's size would be wrong after a skipped resize.
    let (shards, replicas) = cluster.size().await?;
    let ready = async {
        cluster.wait_healthy(shards, replicas, RECOVERY_TIMEOUT).await?;
        cluster.ready(began, RECOVERY_TIMEOUT).await
    };
    tokio::select! {
        ready = ready => ready.map(drop)?,
        Err(error) = remedy_refused_layout(context, cluster) => return Err(error),
    }
    let pods = cluster.addresses().await?.len();
    ensure!(pods == shards * (replicas + 1), "{pods} Pods for {shards}x{replicas}");
    checker.wait_for_acks().await?;
    Ok(began.elapsed())
}

/// Waits until the operator refuses to move slots because the data would not fit (`WouldNotFit`). Then applies the
/// fix that the status suggests, as a user would: sets `spec.balance` again, or raises the memory limit. This
/// status is likely with full nodes, whose data is concentrated in a few hash tags.
async fn remedy_refused_layout(context: &TestContext, cluster: &Cluster) -> Result<()> {
    let refusal = loop {
        tokio::time::sleep(STATUS_POLL_INTERVAL).await;
        // The API server may still be recovering.
        let status = cluster.get().await.ok().and_then(|cr| cr.status);
        if let Some(status) = status.filter(|status| status.reason == "WouldNotFit") {
            break status.message;
        }
    };
    let spec = if refusal.contains("set spec.balance again") {
        json!({ "balance": { "by": "Traffic", "mode": "Report" } })
    } else {
        json!({ "resources": { "limits": { "memory": "512Mi" } } })
    };
    context.say(format_args!("applying {spec} for: {refusal}"));
    patch(cluster, json!({ "spec": spec })).await
}
