//! Runs the operator or a subcommand: starts the components, shuts them down in order and sets the exit
//! code.
//!
//! The exit codes are documented in the `--help` text in `cli.rs`.

use std::pin::pin;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use clap::Parser;
use kube::Api;
use tokio::runtime::Runtime;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use valkey_cluster_core::protocol::tls_verifier::crypto_provider;

use crate::cli::{Command, Flags};
use crate::controller::{self, better_leader, cleanup, last_pass, own_pods, reconcile};
use crate::installation::{TOKEN_REFUSED_EXIT_CODE, deletion_policy_names};
use crate::kubernetes::client::{self, Timeouts};
use crate::kubernetes::installed_crd::{CrdWait, wait_for_usable_crd};
use crate::kubernetes::leader_election::{Election, ElectionOutcome, Leadership, LeaseSettings};
use crate::kubernetes::watch;
use crate::node_metrics::exporter;
use crate::node_metrics::inventory::OperatorInventory;
use crate::node_metrics::pages::NodePages;
use crate::state::context::{Ctx, Runtimes};
use crate::telemetry::http::{self, DeferredPages};
use crate::telemetry::{Metrics, Readiness, logs};
use crate::{transfer, valkey};

/// Minimum number of runtime threads, so that planning a large cluster does not delay other passes or
/// Lease renewal.
const MIN_THREADS: usize = 2;
/// Maximum number of runtime threads. This is enough for a thousand nodes, because querying them is
/// I/O-bound.
const MAX_THREADS: usize = 4;
/// How long in-progress passes may take to finish after a signal. A pass's own timeouts are much
/// shorter, and the Pod's grace period is 30 s.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(20);
/// How long the fork guards may take at shutdown to abort their full syncs and unpause writes.
const GUARD_STOP_TIMEOUT: Duration = Duration::from_secs(4);

/// Runs the operator or the selected subcommand, and returns the exit code.
pub fn run() -> ExitCode {
    let flags = Flags::parse();
    let result = match &flags.command {
        None => start_runtime(&flags),
        Some(Command::Exporter(node)) => {
            run_until_signal(&flags, |stop| exporter::run(node, stop)).map(|()| ExitCode::SUCCESS)
        }
        Some(Command::Transfer) => {
            let run = |stop| {
                raise_open_files_limit();
                transfer::run(stop)
            };
            run_until_signal(&flags, run).map(|succeeded| u8::from(!succeeded).into())
        }
    };
    match result {
        Ok(code) => code,
        Err(error) => {
            // Print the error even if logging does not work.
            eprintln!("valkey-cluster-operator: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn start_runtime(flags: &Flags) -> anyhow::Result<ExitCode> {
    // The crypto provider must be installed before any TLS configuration is built. This only fails if
    // one is already installed.
    let _ = crypto_provider().install_default();
    logs::start_logging(flags.log_format, &flags.log_level)?;
    std::panic::set_hook(Box::new(|panic| tracing::error!(%panic, "panic")));
    let cores = std::thread::available_parallelism().map_or(MIN_THREADS, usize::from);
    let threads = cores.clamp(MIN_THREADS, MAX_THREADS);
    // Node health monitors and the renewals of fences get their own runtimes, so that they never queue behind reconcile
    // passes.
    let (monitors, fences) = (build_runtime("monitors", threads / 2)?, build_runtime("fences", threads / 2)?);
    let runtimes = Runtimes { monitors: monitors.handle().clone(), fences: fences.handle().clone() };
    build_runtime("passes", threads)?.block_on(run_operator(flags, runtimes))
}

fn build_runtime(name: &str, threads: usize) -> anyhow::Result<Runtime> {
    tokio::runtime::Builder::new_multi_thread()
        .thread_name(name)
        .worker_threads(threads)
        .thread_stack_size(valkey::THREAD_STACK_BYTES)
        .enable_all()
        .build()
        .context("failed to start the asynchronous runtime")
}

/// Raises the soft open-file limit to the hard limit. The operator keeps up to three connections per
/// node, and containerd 2 starts containers with a soft limit of 1024.
fn raise_open_files_limit() {
    match rlimit::increase_nofile_limit(u64::MAX) {
        Ok(limit) => tracing::info!(limit, "set the limit on open files"),
        Err(error) => tracing::warn!(%error, "failed to raise the open file limit"),
    }
}

/// Runs a subcommand, cancelling its token when a signal arrives.
fn run_until_signal<T>(
    flags: &Flags,
    program: impl AsyncFnOnce(CancellationToken) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    logs::start_logging(flags.log_format, &flags.log_level)?;
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("failed to start the asynchronous runtime")?
        .block_on(async {
            let (mut signals, stop) = (Signals::listen()?, CancellationToken::new());
            let mut running_task = pin!(program(stop.clone()));
            tokio::select! {
                ended = &mut running_task => ended,
                () = signals.next() => {
                    stop.cancel();
                    running_task.await
                }
            }
        })
}

/// Starts the components that both leader and standby run: health checks, metrics, watches and leader
/// election. Then runs the controllers, which check leadership before making changes. Only the health checks and
/// metrics start before the CRD is usable.
async fn run_operator(flags: &Flags, runtimes: Runtimes) -> anyhow::Result<ExitCode> {
    tracing::info!(version = env!("CARGO_PKG_VERSION"), "starting");
    raise_open_files_limit();
    let mut signals = Signals::listen()?;
    let (metrics, ready) = (Metrics::new()?, Readiness::default());
    let stop_serving = CancellationToken::new();
    let (listener, node_pages) = (http::bind_listen_address(flags.listen).await?, DeferredPages::default());
    let (served_metrics, pages) = (metrics.clone(), node_pages.clone());
    let http_server =
        tokio::spawn(http::serve_with(listener, served_metrics, ready.clone(), pages, stop_serving.clone()));

    let config = client::infer_config().await?;
    let operator_namespace = config.default_namespace.clone();
    let lease_namespace = flags.lease_namespace.clone().unwrap_or_else(|| operator_namespace.clone());
    let clients = client::create_clients(config, flags.api_qps, Timeouts::default())?;
    tokio::select! {
        waited = wait_for_usable_crd(&clients.api, |reason| ready.set_unready(reason)) => match waited? {
            CrdWait::Usable => ready.set_unready(Readiness::UNSYNCED),
            CrdWait::Unauthorized => return Ok(report_rejected_token()),
        },
        () = signals.next() => {
            tracing::info!("stopped");
            return Ok(ExitCode::SUCCESS);
        }
    }
    let (stores, triggers, watch_driver) = watch::start_watches(&clients.watch, &flags.namespaces, &metrics);
    let watch_task = tokio::spawn(watch_driver);
    let syncing_stores = stores.clone();
    let readiness = ready.clone();
    tokio::spawn(async move {
        syncing_stores.wait_until_synced().await;
        readiness.set_ready();
        tracing::info!("caches synced");
    });

    let is_restricted = matches!(flags.namespaces, watch::Namespaces::Only(_));
    let deletion_policies = deletion_policy_names(is_restricted.then_some(operator_namespace.as_str()));
    let identity = flags.identity()?;
    let lease = Api::namespaced(clients.lease.clone(), &lease_namespace);
    let (leadership, election) = start_election(flags, lease, &identity, &metrics);
    let default_clients = flags.default_allowed_clients.clone();
    let ctx = Ctx::new(clients, (stores, triggers), metrics, leadership, identity);
    let ctx = Arc::new(Ctx { runtimes, default_clients, deletion_policies, ..ctx });
    let inventory = OperatorInventory { ctx: Arc::clone(&ctx), ready };
    node_pages.set(Arc::new(NodePages::new(inventory, flags.node_metrics.detail())));
    let exit_code = supervise_controllers(flags, Arc::clone(&ctx), election, watch_task, &mut signals).await;
    // Do not leave fences armed or tripped on exit if that can be avoided.
    last_pass::reset_fences(&ctx).await;
    stop_serving.cancel();
    // The server enforces its own shutdown timeout.
    let _ = http_server.await;
    tracing::info!("stopped");
    exit_code
}

/// The leader election task and its cancellation token.
struct ElectionTask {
    task: JoinHandle<ElectionOutcome>,
    stop: CancellationToken,
}

fn start_election(
    flags: &Flags,
    api: Api<k8s_openapi::api::coordination::v1::Lease>,
    identity: &str,
    metrics: &Metrics,
) -> (Leadership, Option<ElectionTask>) {
    if flags.no_lease {
        tracing::warn!("running without leader election: start only one instance");
        metrics.set_leader(true);
        return (Leadership::always(), None);
    }
    let stop = CancellationToken::new();
    let (election, leadership) =
        Election::new(api, LeaseSettings::new(&flags.lease_name, identity), metrics.clone());
    (leadership, Some(ElectionTask { task: tokio::spawn(election.run(stop.clone())), stop }))
}

/// Runs the controllers until a signal arrives, another process takes the lease, or the API server rejects this
/// Pod's token. Returns the exit code.
async fn supervise_controllers(
    flags: &Flags,
    ctx: Arc<Ctx>,
    election: Option<ElectionTask>,
    mut watch_task: JoinHandle<()>,
    signals: &mut Signals,
) -> anyhow::Result<ExitCode> {
    let stop = CancellationToken::new();
    let mut controllers = tokio::spawn(run_controllers(Arc::clone(&ctx), flags.concurrency, stop.clone()));
    let (mut election_task, release_lease) = match election {
        Some(running) => (running.task, Some(running.stop)),
        None => (tokio::spawn(std::future::pending()), None),
    };
    tokio::select! {
        () = signals.next() => tracing::info!("shutting down, waiting for running reconciles"),
        ended = &mut election_task => {
            // Another process is already the leader, so abort in-progress passes instead of draining
            // them.
            controllers.abort();
            stop_guards(&ctx).await;
            if matches!(ended, Ok(ElectionOutcome::Unauthorized)) {
                return Ok(report_rejected_token());
            }
            tracing::error!(?ended, "lost leadership");
            return Ok(ExitCode::from(3));
        }
        ended = &mut controllers => anyhow::bail!("the controllers stopped unexpectedly: {ended:?}"),
        ended = &mut watch_task => anyhow::bail!("the watches stopped unexpectedly: {ended:?}"),
    }
    stop.cancel();
    tokio::select! {
        ended = tokio::time::timeout(DRAIN_TIMEOUT, &mut controllers) => if ended.is_err() {
            tracing::warn!(timeout = ?DRAIN_TIMEOUT, "shutdown timed out, aborting running reconciles");
            controllers.abort();
        },
        () = signals.next() => {
            tracing::warn!("second signal, aborting running reconciles");
            controllers.abort();
        }
    }
    stop_guards(&ctx).await;
    if let Some(release_lease) = release_lease {
        // Release the lease last, once the controllers and fork guards have stopped.
        release_lease.cancel();
        let _ = election_task.await;
    }
    Ok(ExitCode::SUCCESS)
}

/// Logs what to do about a rejected token, and returns the exit code.
fn report_rejected_token() -> ExitCode {
    tracing::error!(
        "the API server rejected this Pod's token; delete the Pod so that its replacement gets a valid one"
    );
    ExitCode::from(TOKEN_REFUSED_EXIT_CODE)
}

/// Stops the fork guards. Otherwise their write pauses would block clients until the next leader takes over.
async fn stop_guards(ctx: &Ctx) {
    if tokio::time::timeout(GUARD_STOP_TIMEOUT, ctx.memory.stop_guards()).await.is_err() {
        tracing::warn!(timeout = ?GUARD_STOP_TIMEOUT, "fork guards still running, leaving them to the next leader");
    }
}

/// Runs the controllers once the caches have synced. A standby also observes clusters, but cleanup only
/// starts after acquiring the lease.
async fn run_controllers(ctx: Arc<Ctx>, concurrency: std::num::NonZeroU16, stop: CancellationToken) {
    tokio::select! {
        () = ctx.stores.wait_until_synced() => {}
        () = stop.cancelled() => return,
    }
    let passes = controller::run(Arc::clone(&ctx), concurrency, reconcile::reconcile, stop.clone());
    let leader_tasks = async {
        let mut leadership = ctx.leadership.clone();
        tokio::select! {
            () = leadership.wait_until_leader() => {}
            () = stop.cancelled() => return,
        }
        ctx.reconcile_all();
        tokio::join!(
            cleanup::run(Arc::clone(&ctx), stop.clone()),
            stop.run_until_cancelled(own_pods::keep_on_separate_workers(&ctx))
        );
    };
    tokio::join!(passes, leader_tasks, stop.run_until_cancelled(better_leader::replace_cut_off_leader(&ctx)));
}

/// SIGTERM (from Kubernetes) and SIGINT (from a terminal).
struct Signals {
    term: Signal,
    interrupt: Signal,
}

impl Signals {
    fn listen() -> anyhow::Result<Self> {
        let listen = |kind| signal(kind).context("failed to register the signal handlers");
        Ok(Self { term: listen(SignalKind::terminate())?, interrupt: listen(SignalKind::interrupt())? })
    }

    async fn next(&mut self) {
        tokio::select! {
            _ = self.term.recv() => {}
            _ = self.interrupt.recv() => {}
        }
    }
}
