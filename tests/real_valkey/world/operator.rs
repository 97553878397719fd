//! Runs the real operator in-process, including its watches, controller, fork guards and monitor
//! connections. Each operator has its own runtime, so that it can be killed.

use std::num::NonZeroU16;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use kube::ResourceExt;
use simulation::api_server::ApiServer;
use tokio::runtime::Runtime;
use tokio_util::sync::CancellationToken;
use valkey_cluster_operator::controller;
use valkey_cluster_operator::controller::reconcile::reconcile;
use valkey_cluster_operator::kubernetes::client::Clients;
use valkey_cluster_operator::kubernetes::leader_election::Leadership;
use valkey_cluster_operator::kubernetes::watch::{self, Namespaces};
use valkey_cluster_operator::state::context::Ctx;
use valkey_cluster_operator::state::sampling::Sampling;
use valkey_cluster_operator::telemetry::Metrics;
use valkey_cluster_operator::util::mutex::lock;

use crate::world::operator_faults::{FaultyConnector, PendingFaults, ProcessFaults};

/// A record of the latest reconciliation.
#[derive(Clone, Debug, Default)]
pub(crate) struct LastPass {
    /// Start time of the reconciliation.
    began: Option<Instant>,
    /// When the operator became idle, with no steps to run and nothing to wait for.
    idle_since: Option<Instant>,
    /// The operator's metrics after the reconciliation, in Prometheus text format.
    metrics: String,
}

/// All operators' plans, in chronological order.
pub(crate) type PlanLog = Arc<Mutex<Vec<(Instant, String)>>>;

/// A running operator.
pub(crate) struct Operator {
    runtime: Option<Runtime>,
    process: Arc<ProcessFaults>,
    pass: Arc<Mutex<LastPass>>,
}

impl Operator {
    /// Starts a new operator. If `sampled` is set, it reads the peer lists of only a few nodes in each
    /// pass, as it does for large clusters.
    pub(crate) fn start(
        server: &ApiServer,
        faults: &Arc<Mutex<PendingFaults>>,
        sampled: bool,
        log: &PlanLog,
    ) -> Self {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let process = ProcessFaults::new(Arc::clone(faults));
        let (pass, endpoint) = (Arc::default(), server.separate_handle());
        let fault_state = Arc::clone(&process);
        endpoint.fault(move |call| fault_state.request_fault(call));
        runtime.spawn(run_operator(
            endpoint,
            Arc::clone(&process),
            sampled,
            Arc::clone(&pass),
            Arc::clone(log),
        ));
        Self { runtime: Some(runtime), process, pass }
    }

    /// Whether a script's `crash` event has killed the operator.
    pub(crate) fn is_dead(&self) -> bool {
        self.process.is_dead()
    }

    /// Returns when the operator became idle, provided it has reconciled since `event_at`.
    pub(crate) fn idle_since(&self, event_at: Instant) -> Option<Instant> {
        let pass = lock(&self.pass);
        pass.began.filter(|began| *began >= event_at)?;
        pass.idle_since
    }

    /// Returns the count of completed steps with this `step` metric label.
    pub(crate) fn steps_done(&self, step: &str) -> u64 {
        let series = format!("valkey_operator_steps_total{{outcome=\"done\",step=\"{step}\",");
        let pass = lock(&self.pass);
        let lines = pass.metrics.lines().filter(|line| line.starts_with(&series));
        lines.filter_map(|line| line.rsplit_once(' ')?.1.parse::<u64>().ok()).sum()
    }
}

impl Drop for Operator {
    /// Simulates SIGKILL: in-flight requests are aborted, and all state is lost.
    fn drop(&mut self) {
        self.process.die();
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

async fn run_operator(
    endpoint: ApiServer,
    process: Arc<ProcessFaults>,
    sampled: bool,
    last_pass: Arc<Mutex<LastPass>>,
    log: PlanLog,
) {
    let client = endpoint.client(super::NAMESPACE);
    let metrics = Metrics::new().unwrap();
    let (stores, triggers, watch_task) = watch::start_watches(&client, &Namespaces::All, &metrics);
    tokio::spawn(watch_task);
    stores.wait_until_synced().await;
    let mut ctx =
        Ctx::new(Clients::all(&client), (stores, triggers), metrics, Leadership::always(), "run".into());
    ctx.connector = Arc::new(FaultyConnector(Arc::clone(&process)));
    if sampled {
        ctx.sampling = Sampling { node_threshold: 1, owners: 1, others: 1 };
    }
    let concurrency = NonZeroU16::new(4).unwrap();
    let reconcile_fn = move |cluster, ctx: Arc<Ctx>| {
        let (process, last_pass, log) = (Arc::clone(&process), Arc::clone(&last_pass), Arc::clone(&log));
        reconcile_and_log(cluster, ctx, process, last_pass, log)
    };
    controller::run(Arc::new(ctx), concurrency, reconcile_fn, CancellationToken::new()).await;
}

async fn reconcile_and_log(
    cluster: Arc<valkey_cluster_operator::api::ValkeyCluster>,
    ctx: Arc<Ctx>,
    process: Arc<ProcessFaults>,
    last_pass: Arc<Mutex<LastPass>>,
    log: PlanLog,
) -> valkey_cluster_operator::error::Result<kube::runtime::controller::Action> {
    let began = Instant::now();
    let uid = cluster.uid().unwrap_or_default();
    let result = Box::pin(reconcile(cluster, Arc::clone(&ctx))).await;
    let plan = ctx.memory.lock_cluster(&uid).await.published.plan.clone();
    let effects = process.pass_ended();
    if process.is_dead() {
        return result;
    }
    let error_line = result.as_ref().err().map(|error| format!("failed: {error}\n"));
    let quiet = error_line.is_none() && effects == 0 && plan.lines().all(is_idle);
    let metrics = ctx.metrics.encode().unwrap_or_default();
    let text = error_line.unwrap_or(plan) + &failed_steps(&metrics);
    {
        let mut pass = lock(&last_pass);
        pass.metrics = metrics;
        pass.began = Some(began);
        pass.idle_since = quiet.then(|| pass.idle_since.unwrap_or(began));
    }
    let mut log = lock(&log);
    if log.last().is_none_or(|(_, last)| *last != text) {
        log.push((began, text));
    }
    result
}

/// Prefix of the log lines that count failed and stale steps.
pub(crate) const FAILED_STEPS_PREFIX: &str = "not done so far: ";

/// Formats the failed and stale step counts in `metrics` as log lines.
fn failed_steps(metrics: &str) -> String {
    let failed_steps =
        |line: &&str| line.contains("outcome=\"failed\"") || line.contains("outcome=\"stale\"");
    let format_line = |line: &str| {
        let labels = line.split_once('{').map_or(line, |(_, labels)| labels);
        format!("{FAILED_STEPS_PREFIX}{}\n", labels.replace(['"', '}'], ""))
    };
    metrics.lines().filter(failed_steps).map(format_line).collect()
}

/// Whether a line of the printed plan is consistent with an idle operator: either `quiet` (nothing to do)
/// or a blocked step, which `Plan::quiet` does not count as pending work either.
fn is_idle(line: &str) -> bool {
    line == "quiet" || line.starts_with("blocked ")
}

/// How long the operator must be idle before a cluster counts as settled. This is long enough to notice
/// a process that has just exited.
pub(crate) const MIN_IDLE_TIME: Duration = Duration::from_millis(1500);
