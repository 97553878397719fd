//! Prepares a Kubernetes cluster with the operator installed. For the sandbox, both are built from this
//! source tree.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use k8s_openapi::api::apps::v1::Deployment;
use kube::{Api, Client};

use crate::external_cluster::{ExternalCluster, Options};
use crate::harness::context::{Suite, TestContext};
use crate::harness::environment::ClusterAccess;
use crate::harness::operator::operator_install;
use crate::harness::wait::eventually;
use sandbox::progress::Progress;
use sandbox::{Sandbox, UpOptions};

/// Where the scenarios run.
#[derive(Clone, Debug)]
pub enum Target {
    /// The named sandbox.
    Sandbox(String),
    /// An existing cluster.
    External(Options),
}

/// A Kubernetes cluster with the operator installed.
pub(crate) struct Installation {
    pub(crate) kubernetes: ClusterAccess,
    /// A client with administrator permissions.
    pub(crate) client: Client,
    /// Whether the operator was newly installed.
    pub(crate) installed: bool,
}

/// Installs the operator on each target and cleans up after any killed runs.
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
        let mut times = Vec::new();
        let installation = prepare_target(target, progress, &mut times).await?;
        for (phase, took) in &times {
            progress.line(format_args!("{phase}: {:.1} s", took.as_secs_f64()));
        }
        let mut context =
            TestContext::new(installation.kubernetes, installation.client, suite, progress.clone())
                .encrypted(tls);
        context.shares_machine = targets.len() > 1;
        context.sweep().await?;
        contexts.push(context);
    }
    for context in &contexts {
        wait_for_services(context).await?;
    }
    Ok(contexts)
}

/// Like [`prepare_contexts`], for a command that has one sandbox to itself.
pub(crate) async fn prepare_sandbox(name: &str, progress: &Progress) -> Result<TestContext> {
    let installation = on_sandbox(name, progress, &mut Vec::new()).await?;
    let context =
        TestContext::new(installation.kubernetes, installation.client, Suite::Full, progress.clone());
    context.sweep().await?;
    wait_for_services(&context).await?;
    Ok(context)
}

/// Waits until the sandbox's Services are reachable. At startup, the control plane's kube-proxy spends
/// 30 s looking for its Node.
async fn wait_for_services(context: &TestContext) -> Result<()> {
    let Some(sandbox) = context.kubernetes().sandbox() else { return Ok(()) };
    let api_server = SocketAddr::new(sandbox.shape().ip_family.primary().api_service, 443);
    eventually("kube-proxy on the control plane", Duration::from_mins(2), async || {
        tokio::time::timeout(Duration::from_secs(1), sandbox.connect(api_server)).await?.map(drop)
    })
    .await
}

/// Starts or installs any missing or outdated components, and records the duration of each phase.
///
/// # Errors
/// If a phase fails. The error says where to find details.
pub(crate) async fn prepare_target(
    target: &Target,
    progress: &Progress,
    times: &mut Vec<(&'static str, Duration)>,
) -> Result<Installation> {
    match target {
        Target::Sandbox(name) => on_sandbox(name, progress, times).await,
        Target::External(options) => on_external_cluster(options.clone(), progress, times).await,
    }
}

async fn on_external_cluster(
    options: Options,
    progress: &Progress,
    times: &mut Vec<(&'static str, Duration)>,
) -> Result<Installation> {
    let began = Instant::now();
    let external = ExternalCluster::open(options, progress).await?;
    let step = progress.step("operator");
    let installed = operator_install::install_on(&external, progress).await?;
    step.done("Ready");
    times.push(("operator there and Ready", began.elapsed()));
    Ok(Installation { client: external.client(), kubernetes: Arc::new(external), installed })
}

async fn on_sandbox(
    name: &str,
    progress: &Progress,
    times: &mut Vec<(&'static str, Duration)>,
) -> Result<Installation> {
    let began = Instant::now();
    let sandbox = tokio::task::block_in_place(|| Sandbox::up(name, UpOptions::default(), progress))?;
    times.push(("sandbox up, images loaded", began.elapsed()));
    let built = progress.finished().into_iter().find(|(step, _)| step.starts_with("build operator"));
    if let Some((_, took)) = built {
        times.push(("  of that: operator and write checker built", took));
    }
    let began = Instant::now();
    let client = sandbox.client().await?;
    let step = progress.step("operator");
    let deployments: Api<Deployment> = Api::namespaced(client.clone(), operator_install::NAMESPACE);
    let old = deployments.get_opt(operator_install::DEPLOYMENT).await?.is_some();
    operator_install::install_operator(&sandbox, &client).await?;
    // The Pods may still be running the previously loaded image.
    if old {
        operator_install::restart_operator(&sandbox, &client).await?;
    }
    step.done("Ready");
    times.push(("operator installed and Ready", began.elapsed()));
    Ok(Installation { kubernetes: Arc::new(sandbox), client, installed: !old })
}
