//! Prepares a Kubernetes cluster with the operator installed. The sandbox is a local Kubernetes cluster,
//! and runs an operator built from this source tree.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use kube::Client;

use crate::external_cluster::ExternalCluster;
use crate::harness::context::{Suite, TestContext};
use crate::harness::environment::ClusterAccess;
use crate::harness::operator::operator_install;
use crate::harness::wait::eventually;
use sandbox::cli::ClusterOptions;
use sandbox::progress::Progress;
use sandbox::{Sandbox, UpOptions};

/// Where the scenarios run.
#[derive(Clone, Debug)]
pub enum Target {
    /// The named sandbox.
    Sandbox(String),
    /// An existing cluster.
    External(ClusterOptions),
}

/// A Kubernetes cluster with the operator installed.
struct Installation {
    kubernetes: ClusterAccess,
    /// A client with administrator permissions.
    client: Client,
}

/// Installs the operator on each target and removes the namespaces that killed test runs left behind.
///
/// # Errors
/// If Kubernetes or the operator does not start.
pub async fn prepare_contexts(
    targets: &[Target],
    suite: Suite,
    tls: bool,
    progress: &Progress,
) -> Result<Vec<TestContext>> {
    let mut contexts = Vec::new();
    for target in targets {
        let installation = match target {
            Target::Sandbox(name) => on_sandbox(name, progress).await?,
            Target::External(options) => on_external_cluster(options.clone(), progress).await?,
        };
        let mut context =
            TestContext::new(installation.kubernetes, installation.client, suite, progress.clone())
                .encrypted(tls);
        context.shares_machine = targets.len() > 1;
        context.remove_stale_namespaces().await?;
        contexts.push(context);
    }
    for context in &contexts {
        wait_for_services(context).await?;
    }
    Ok(contexts)
}

/// Like [`prepare_contexts`], but for a single sandbox, using the full suite's settings.
pub(crate) async fn prepare_sandbox(name: &str, progress: &Progress) -> Result<TestContext> {
    let installation = on_sandbox(name, progress).await?;
    let context =
        TestContext::new(installation.kubernetes, installation.client, Suite::Full, progress.clone());
    context.remove_stale_namespaces().await?;
    wait_for_services(&context).await?;
    Ok(context)
}

/// Waits until the sandbox's Services are reachable. That takes 30 s after the sandbox starts, because the
/// control plane's kube-proxy first spends that long looking for its Node object.
async fn wait_for_services(context: &TestContext) -> Result<()> {
    let Some(sandbox) = context.kubernetes().sandbox() else { return Ok(()) };
    let api_server = SocketAddr::new(sandbox.configuration().ip_family.primary().api_service, 443);
    eventually("kube-proxy on the control plane", Duration::from_mins(2), async || {
        tokio::time::timeout(Duration::from_secs(1), sandbox.connect(api_server)).await?.map(drop)
    })
    .await
}

async fn on_external_cluster(options: ClusterOptions, progress: &Progress) -> Result<Installation> {
    let external = ExternalCluster::open(options, progress).await?;
    let step = progress.step("operator");
    operator_install::install_on(&external, progress).await?;
    step.done("Ready");
    Ok(Installation { client: external.client(), kubernetes: Arc::new(external) })
}

async fn on_sandbox(name: &str, progress: &Progress) -> Result<Installation> {
    let sandbox = tokio::task::block_in_place(|| Sandbox::up(name, UpOptions::default(), progress))?;
    let client = sandbox.client().await?;
    let step = progress.step("operator");
    sandbox::operator::deploy(&sandbox)?;
    // Also waits until the previous Pods have terminated.
    operator_install::scale_operator(&client, 2).await?;
    step.done("Ready");
    Ok(Installation { kubernetes: Arc::new(sandbox), client })
}
