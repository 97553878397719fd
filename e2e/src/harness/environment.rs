//! Gives scenarios access to a Kubernetes cluster and the Valkey nodes in it. That is either the *sandbox*, which the
//! tests start locally, or an existing cluster.
//!
//! The *write checker* is a test client that writes continuously, and reports lost writes and outages.

use std::net::SocketAddr;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use futures::FutureExt;
use futures::future::{BoxFuture, LocalBoxFuture};

use crate::external_cluster::{ExternalCluster, WriteCheckerPod};
use crate::harness::results::Skipped;
use ledger::resp::{Access, plain_socket};
use ledger::{Options, WriteChecker, WriteCheckerHandle, WriteReport, client_lanes};
use sandbox::command::{run_for_output, stdout_of_success};
use sandbox::{Sandbox, Worker};

/// Timeout for a kubectl command.
const KUBECTL_TIMEOUT: Duration = Duration::from_mins(5);

/// How an application connects to a Valkey cluster.
pub struct Application {
    pub(crate) namespace: String,
    pub(crate) access: Access,
    /// Translates the endpoints that nodes announce into addresses to connect to.
    pub(crate) address_map: Option<ledger::AddressMap>,
    pub(crate) uses_tls: bool,
    /// Writes per second per connection (sandbox only). `None` selects the write checker's default.
    pub(crate) rate: Option<f64>,
}

/// Access to a Kubernetes cluster.
pub trait Environment: Send + Sync {
    /// Returns a kubectl command with administrator permissions. The caller adds the arguments.
    fn kubectl_command(&self) -> Command;
    /// Returns the kubectl command as a user types it.
    fn kubectl_display(&self) -> String;
    /// Returns the connection settings for the nodes in a namespace, without credentials.
    fn access(&self, namespace: &str) -> Access;
    /// Starts a write checker against `nodes`, running as close to them as the environment allows.
    ///
    /// A write counts as acknowledged once `copies` replicas also have it. Writers that use a client
    /// library cannot confirm that, so they only run if `copies` is 0.
    fn start_write_checker<'a>(
        &'a self,
        client: Application,
        nodes: &'a [SocketAddr],
        copies: u16,
    ) -> BoxFuture<'a, Result<Box<dyn RunningChecker>>>;
    /// Returns the sandbox, which can inject faults that the Kubernetes API cannot. `None` for an
    /// external cluster.
    fn sandbox(&self) -> Option<&Sandbox>;

    /// Runs kubectl and returns its output.
    ///
    /// # Errors
    /// If it fails or takes longer than five minutes.
    fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        let mut command = self.kubectl_command();
        command.args(arguments);
        let output = run_for_output(&mut command, KUBECTL_TIMEOUT, None)?;
        stdout_of_success(&command, &output)
    }
}

/// A running write checker, in this process or in a Pod.
pub trait RunningChecker {
    /// Records the current time under `name` in the report.
    fn mark(&self, name: &str);
    /// Waits until each of the checker's own writers (those that use no client library) gets its writes
    /// acknowledged again.
    fn wait_for_writes(&self) -> LocalBoxFuture<'_, Result<()>>;
    /// Stops the write checker and returns its report.
    fn stop(self: Box<Self>) -> LocalBoxFuture<'static, Result<WriteReport>>;
}

/// Reaches the nodes directly, from inside the sandbox's network.
impl Environment for Sandbox {
    fn kubectl_command(&self) -> Command {
        Self::kubectl_command(self)
    }

    fn kubectl_display(&self) -> String {
        Self::kubectl_display(self)
    }

    fn access(&self, _: &str) -> Access {
        Access::through(sandbox_connector(self))
    }

    fn start_write_checker<'a>(
        &'a self,
        client: Application,
        nodes: &'a [SocketAddr],
        copies: u16,
    ) -> BoxFuture<'a, Result<Box<dyn RunningChecker>>> {
        async move {
            let mut options = Options::new(nodes.iter().map(ToString::to_string).collect());
            options.access = client.access;
            options.address_map = client.address_map;
            options.client_lanes = client_lanes(copies);
            options.copies = copies;
            options.rate = client.rate.unwrap_or(options.rate);
            Ok(Box::new(WriteChecker::start(options).await?) as Box<dyn RunningChecker>)
        }
        .boxed()
    }

    fn sandbox(&self) -> Option<&Sandbox> {
        Some(self)
    }
}

/// Reaches the nodes with nothing but a kubeconfig.
impl Environment for ExternalCluster {
    fn kubectl_command(&self) -> Command {
        Self::kubectl_command(self)
    }

    fn kubectl_display(&self) -> String {
        Self::kubectl_display(self)
    }

    fn access(&self, namespace: &str) -> Access {
        Self::access(self, namespace)
    }

    fn start_write_checker<'a>(
        &'a self,
        client: Application,
        nodes: &'a [SocketAddr],
        copies: u16,
    ) -> BoxFuture<'a, Result<Box<dyn RunningChecker>>> {
        async move {
            if client.uses_tls || client.access.credentials.user.is_some() {
                let why = "needs the sandbox: the write checker Pod supports neither TLS nor authentication";
                bail!(Skipped(why.to_owned()));
            }
            Ok(Box::new(WriteCheckerPod::start(self, &client.namespace, nodes, copies).await?)
                as Box<dyn RunningChecker>)
        }
        .boxed()
    }

    fn sandbox(&self) -> Option<&Sandbox> {
        None
    }
}

impl RunningChecker for WriteCheckerHandle {
    fn mark(&self, name: &str) {
        Self::mark(self, name);
    }

    fn wait_for_writes(&self) -> LocalBoxFuture<'_, Result<()>> {
        self.wait_for_acks().boxed_local()
    }

    fn stop(self: Box<Self>) -> LocalBoxFuture<'static, Result<WriteReport>> {
        Self::stop(*self).boxed_local()
    }
}

impl RunningChecker for WriteCheckerPod {
    fn mark(&self, name: &str) {
        Self::mark(self, name);
    }

    fn wait_for_writes(&self) -> LocalBoxFuture<'_, Result<()>> {
        self.wait_for_acks().boxed_local()
    }

    fn stop(self: Box<Self>) -> LocalBoxFuture<'static, Result<WriteReport>> {
        Self::stop(*self).boxed_local()
    }
}

/// A shared handle to the Kubernetes cluster under test.
pub type ClusterAccess = Arc<dyn Environment>;

/// Returns a connector that connects from inside the sandbox's network.
pub(crate) fn sandbox_connector(sandbox: &Sandbox) -> ledger::resp::Connector {
    let sandbox = sandbox.clone();
    std::sync::Arc::new(move |addr| {
        let sandbox = sandbox.clone();
        Box::pin(async move { sandbox.connect(addr).await.map(plain_socket).map_err(std::io::Error::other) })
    })
}

/// Returns a connector that connects from a worker, and so stays on that worker's side of a partition.
pub(crate) fn worker_connector(sandbox: &Sandbox, worker: Worker) -> ledger::resp::Connector {
    let sandbox = sandbox.clone();
    Arc::new(move |addr| {
        let sandbox = sandbox.clone();
        Box::pin(async move {
            sandbox.connect_from(worker, addr).await.map(plain_socket).map_err(std::io::Error::other)
        })
    })
}
