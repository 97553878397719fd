//! Tests an operator for one namespace, installed as `crdgen install --namespaces` prints it: it
//! works there, and sends no request for another namespace.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use kube::api::DeleteParams;
use sandbox::Sandbox;
use sandbox::command::{self, cargo_command};
use serde_json::json;
use valkey_cluster_operator::installation::rbac;
use valkey_cluster_operator::resources::labels;

use super::permissions::{self, AuditedRequests};
use crate::harness::context::TestContext;
use crate::harness::operator::operator_install;
use crate::harness::wait::eventually;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "an operator with permissions in only one namespace works there, and no request is denied",
    run: |context| run(context).boxed_local(),
};

const LIMIT: Duration = Duration::from_mins(2);
/// Limit for `cargo crdgen`, which may have to be compiled or wait for another build.
const CRDGEN: Duration = Duration::from_mins(10);

async fn run(context: &TestContext) -> Result<()> {
    let sandbox = context.sandbox("removes most of the operator's permissions, and reads the audit log")?;
    let (here, elsewhere) = (context.namespace().await?, context.namespace().await?);
    // Stop the operator with all permissions first: it would be refused requests that this installation
    // does not allow.
    operator_install::scale_operator(&context.client, 0).await?;
    let result = async {
        let operators = start_operator(context, sandbox, &here).await?;
        live(context, &here, &elsewhere).await?;
        anyhow::Ok(operators)
    }
    .await;
    // Restore the operator for all namespaces for the next scenario, whatever the result.
    operator_install::scale_operator(&context.client, 0).await?;
    operator_install::install_operator(sandbox, &context.client).await?;
    // Read the log only now: a watch appears in it when it has ended.
    judge(context, &AuditedRequests::sent_by(&sandbox.audit_log_path(), &result?)?, &here)
}

/// Starts the operator for one namespace, and returns the UIDs of its Pods.
async fn start_operator(context: &TestContext, sandbox: &Sandbox, here: &str) -> Result<BTreeSet<String>> {
    let began = Instant::now();
    install(sandbox, here)?;
    operator_install::scale_operator(&context.client, 2)
        .await
        .context("with permissions in one namespace")?;
    context.say(format_args!("installed for {here} in {:.1} s", began.elapsed().as_secs_f64()));
    let pods = operator_install::operator_pods(&context.client).await?;
    Ok(pods.into_iter().filter_map(|pod| pod.metadata.uid).collect())
}

/// Creates and deletes a cluster in the operator's namespace, while one in another namespace is
/// ignored.
async fn live(context: &TestContext, here: &str, elsewhere: &str) -> Result<()> {
    let spec = || json!({ "shards": 1, "replicas": 1 });
    let waiting = context.apply(elsewhere, "demo", spec()).await?;
    let cluster = context.apply(here, "demo", spec()).await?;
    let ready = cluster.ready(cluster.applied, LIMIT).await?;
    cluster.whole(1, 1, LIMIT).await?;
    context.say(format_args!("Ready after {:.2} s", ready.as_secs_f64()));
    ensure!(
        waiting.get().await?.status.is_none_or(|s| s.observed_generation == Some(-1)),
        "it has looked after a cluster in {elsewhere}"
    );
    ensure!(waiting.pods().await?.is_empty(), "it has made Pods in {elsewhere}");
    // Delete it, so that the operator for all namespaces does not create it later.
    waiting.api().delete(&waiting.name, &DeleteParams::default()).await?;
    cluster.api().delete(&cluster.name, &DeleteParams::default()).await?;
    let secrets: Api<Secret> = Api::namespaced(context.client.clone(), here);
    let secret = labels::secret_name(&cluster.name);
    eventually("the last Pod to be gone, and the passwords with it", LIMIT, async || {
        let left = cluster.pods().await?.len();
        let passwords = secrets.get_metadata_opt(&secret).await?.is_some();
        ensure!(left == 0 && !passwords, "{left} Pods are left, and {secret}: {passwords}");
        Ok(())
    })
    .await
}

/// Installs with the same field manager as the other installation, so that each removes the fields
/// of the other.
fn install(sandbox: &Sandbox, namespace: &str) -> Result<()> {
    let mut crdgen = cargo_command(["crdgen", "install", "--namespaces", namespace]);
    let manifest = tokio::task::block_in_place(|| command::run_for_stdout(&mut crdgen, CRDGEN))?;
    operator_install::apply_manifest(sandbox, &manifest)
}

/// Judges the requests that the audit log contains of this scenario.
fn judge(context: &TestContext, seen: &AuditedRequests, here: &str) -> Result<()> {
    ensure!(seen.used.contains("watch /pods"), "the operator's watches are missing from the audit log");
    seen.within(&permissions::permission_names(&[rbac::NAMESPACED, rbac::GLOBAL, rbac::OWN].concat()))?;
    let places: BTreeSet<String> = [here, operator_install::NAMESPACE].map(str::to_owned).into();
    let foreign: BTreeSet<_> = seen.namespaces.difference(&places).cloned().collect();
    ensure!(
        foreign.is_empty(),
        "it was in namespaces that are not its own: {}",
        permissions::join_permissions(&foreign)
    );
    context.say(format_args!("{} requests, none refused, none elsewhere", seen.requests));
    Ok(())
}
