//! Faults that scenarios cause, and their repair: at the latest when the scenario ends, even if it
//! fails.

use anyhow::{Context as _, Result};
use nix::sys::signal::{Signal, kill};

use crate::harness::backup_storage::BackupStorage;
use crate::harness::context::TestContext;
use crate::harness::operator::operator_install;
use crate::harness::valkey_cluster::{CLIENT_PORT, Cluster};
use sandbox::address::Worker;
use sandbox::progress::Progress;
use sandbox::{Container, Platform, Running, Sandbox};

/// The port of the cluster bus.
pub(crate) const BUS_PORT: u16 = 16379;

type Repair = Box<dyn FnOnce() -> Result<()> + Send>;

/// A fault that lasts until [`Mend::repair`] is called or this is dropped.
pub(crate) struct FaultGuard {
    what: String,
    repair: Option<Repair>,
}

impl FaultGuard {
    fn new(what: String, repair: impl FnOnce() -> Result<()> + Send + 'static) -> Self {
        Self { what, repair: Some(Box::new(repair)) }
    }

    /// Repairs the fault.
    ///
    /// # Errors
    /// If the repair fails.
    pub(crate) fn repair(mut self) -> Result<()> {
        let repair = self.repair.take().context("it is mended already")?;
        tokio::task::block_in_place(repair).with_context(|| format!("cannot mend {}", self.what))
    }
}

impl Drop for FaultGuard {
    fn drop(&mut self) {
        if let Some(repair) = self.repair.take()
            && let Err(error) = tokio::task::block_in_place(repair)
        {
            eprintln!("cannot mend {}: {error:#}", self.what);
        }
    }
}

/// Parses the name of a sandbox worker.
///
/// # Errors
/// If the sandbox has no worker with this name.
pub(crate) fn parse_worker(name: &str) -> Result<Worker> {
    name.parse().map_err(anyhow::Error::msg)
}

/// Disconnects a worker from the network.
///
/// # Errors
/// If there is no such worker.
pub(crate) fn cut_worker(sandbox: &Sandbox, name: &str) -> Result<FaultGuard> {
    let (at, sandbox) = (parse_worker(name)?, sandbox.clone());
    sandbox.cut(at)?;
    Ok(FaultGuard::new(format!("the cable of {name}"), move || sandbox.heal(at)))
}

/// Makes the firewall of a worker reset all Valkey connections that enter or leave it. Its kubelet
/// still reports, and its Pods still reach the storage.
///
/// # Errors
/// If there is no such worker.
pub(crate) fn reject_valkey_ports(sandbox: &Sandbox, name: &str) -> Result<FaultGuard> {
    const PORTS: &[u16] = &[CLIENT_PORT, BUS_PORT];
    let (at, sandbox) = (parse_worker(name)?, sandbox.clone());
    sandbox.reject(at, PORTS, true)?;
    Ok(FaultGuard::new(format!("the firewall of {name}"), move || sandbox.reject(at, PORTS, false)))
}

/// Imitates the network of another platform.
///
/// # Errors
/// If the sandbox cannot do so.
pub(crate) fn imitate(sandbox: &Sandbox, platform: Platform) -> Result<FaultGuard> {
    let (before, own) = (Platform::of(sandbox.instance()), sandbox.clone());
    let guard = FaultGuard::new("the network".to_owned(), move || own.imitate(before, &Progress::hidden()));
    tokio::task::block_in_place(|| sandbox.imitate(platform, &Progress::hidden()))?;
    Ok(guard)
}

/// Suspends the kube-proxy of a worker, which then keeps its routes.
///
/// # Errors
/// If there is no such worker.
pub(crate) fn suspend_proxy(sandbox: &Sandbox, name: &str) -> Result<FaultGuard> {
    let (at, sandbox) = (parse_worker(name)?, sandbox.clone());
    sandbox.signal_proxy(at, Signal::SIGSTOP)?;
    Ok(FaultGuard::new(format!("the kube-proxy of {name}"), move || {
        sandbox.signal_proxy(at, Signal::SIGCONT)
    }))
}

/// Suspends the server of a bucket.
///
/// # Errors
/// If the storage is a volume.
pub(crate) fn suspend_bucket(bucket: &BackupStorage) -> Result<FaultGuard> {
    let server = bucket.server.as_ref().context("a volume has no server")?.process_id()?;
    kill(server, Signal::SIGSTOP)?;
    Ok(FaultGuard::new("the bucket".to_owned(), move || Ok(kill(server, Signal::SIGCONT)?)))
}

/// Switches a worker off. The repair waits until the worker is Ready again.
///
/// # Errors
/// If there is no such worker.
pub(crate) fn power_off(sandbox: &Sandbox, name: &str) -> Result<FaultGuard> {
    let (at, sandbox) = (parse_worker(name)?, sandbox.clone());
    let mend = sandbox.clone();
    let mend = FaultGuard::new(format!("the power of {name}"), move || mend.start(at, &Progress::hidden()));
    tokio::task::block_in_place(|| sandbox.kill(at))?;
    Ok(mend)
}

/// How a worker is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WorkerLoss {
    /// See [`power_off`].
    Power,
    /// See [`cut_worker`].
    Cable,
}

impl WorkerLoss {
    /// Takes the power or the cable of this worker.
    pub(crate) fn cause(self, sandbox: &Sandbox, worker: &str) -> Result<FaultGuard> {
        match self {
            Self::Power => power_off(sandbox, worker),
            Self::Cable => cut_worker(sandbox, worker),
        }
    }
}

/// Taints a worker. The taint is written as for kubectl: `key=value:Effect`.
///
/// # Errors
/// If there is no such worker.
pub(crate) async fn taint_worker(context: &TestContext, worker: &str, taint: &str) -> Result<FaultGuard> {
    let (effectless, effect) = taint.split_once(':').context("a taint has an effect")?;
    let key = effectless.split('=').next().unwrap_or_default();
    let (off, node, kubernetes) =
        (format!("{key}:{effect}-"), worker.to_owned(), context.kubernetes().clone());
    context.kubectl(&["taint", "node", worker, taint]).await?;
    Ok(FaultGuard::new(format!("the taint {taint} of {worker}"), move || {
        kubernetes.kubectl(&["taint", "node", &node, &off]).map(drop)
    }))
}

/// Closes a worker to new Pods.
///
/// # Errors
/// If there is no such worker.
pub(crate) async fn cordon_worker(context: &TestContext, worker: &str) -> Result<FaultGuard> {
    let (node, kubernetes) = (worker.to_owned(), context.kubernetes().clone());
    context.kubectl(&["cordon", worker]).await?;
    Ok(FaultGuard::new(format!("the cordon of {worker}"), move || {
        kubernetes.kubectl(&["uncordon", &node]).map(drop)
    }))
}

/// Suspends a component of the control plane.
///
/// # Errors
/// If it does not run.
pub(crate) fn suspend_component(sandbox: &Sandbox, component: &'static str) -> Result<FaultGuard> {
    sandbox.hang(component)?;
    let sandbox = sandbox.clone();
    Ok(FaultGuard::new(component.to_owned(), move || sandbox.go_on(component)))
}

/// Suspends a server. The repair does nothing if the server has ended in the meantime.
///
/// # Errors
/// If it does not run.
pub(crate) fn suspend_server(sandbox: &Sandbox, server: Running) -> Result<FaultGuard> {
    sandbox.signal_running(&server, Signal::SIGSTOP)?;
    let sandbox = sandbox.clone();
    Ok(FaultGuard::new("a server that was stopped".to_owned(), move || {
        let _ = sandbox.signal_running(&server, Signal::SIGCONT);
        Ok(())
    }))
}

/// Drops all packets from and to a Pod.
///
/// # Errors
/// If there is no such worker.
pub(crate) fn isolate_pod(sandbox: &Sandbox, on: &str, pod: std::net::IpAddr) -> Result<FaultGuard> {
    let (at, sandbox) = (parse_worker(on)?, sandbox.clone());
    sandbox.isolate(at, pod)?;
    Ok(FaultGuard::new(format!("the network of {pod}"), move || sandbox.rejoin(at, pod)))
}

/// Drops the traffic of a Pod to and from one port, as a firewall does. Without [`BUS_PORT`],
/// clients, replication and the operator still reach it. Without the client port, only the other
/// nodes do.
///
/// # Errors
/// If there is no such worker.
pub(crate) fn block_port(
    sandbox: &Sandbox,
    on: &str,
    pod: std::net::IpAddr,
    port: u16,
) -> Result<FaultGuard> {
    let (at, sandbox) = (parse_worker(on)?, sandbox.clone());
    sandbox.filter(at, pod, port, true)?;
    Ok(FaultGuard::new(format!("port {port} of {pod}"), move || sandbox.filter(at, pod, port, false)))
}

/// Returns the running server of a member, for a signal at a later time.
///
/// # Errors
/// [`crate::harness::results::Skipped`] outside the sandbox; or if the server does not run.
pub(crate) async fn running_server(context: &TestContext, cluster: &Cluster, pod: &str) -> Result<Running> {
    let container = Container { namespace: &cluster.namespace, pod, name: "server" };
    context.sandbox("it kills processes on the workers")?.find(&container).await
}

/// Kills a server (SIGKILL).
///
/// # Errors
/// [`crate::harness::results::Skipped`] outside the sandbox; or if the server does not run.
pub(crate) async fn kill_server(context: &TestContext, cluster: &Cluster, pod: &str) -> Result<()> {
    let container = Container { namespace: &cluster.namespace, pod, name: "server" };
    context.sandbox("it kills processes on the workers")?.signal(&container, Signal::SIGKILL).await
}

/// Kills a process of the operator (SIGKILL). It does not release its lease, and its Pod restarts
/// it.
///
/// # Errors
/// [`crate::harness::results::Skipped`] outside the sandbox; or if the process does not run.
pub(crate) async fn kill_operator(context: &TestContext, pod: &str) -> Result<()> {
    let container =
        Container { namespace: operator_install::NAMESPACE, pod, name: operator_install::CONTAINER };
    context.sandbox("it kills processes on the workers")?.signal(&container, Signal::SIGKILL).await
}
