//! Tests an installation with Helm: it takes over from `install.yaml`, upgrades the CRD together
//! with the operator, and goes back, while an application writes. An uninstall leaves the clusters
//! alone.

mod charts;
mod kubeconform;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::{Api, CustomResourceExt as _};
use sandbox::Sandbox;
use sandbox::command::run as run_program;
use valkey_cluster_operator::api::ValkeyCluster;
use valkey_cluster_operator::api::crd::OPERATOR_LABEL;

use self::charts::{CLUSTER, Helm, OPERATOR};
use crate::harness::context::Stage;
use crate::harness::load::write_load::{GAP, Load};
use crate::harness::operator::operator_install::{self, DEPLOYMENT, NAMESPACE};
use crate::harness::operator::previous_release::FIRST_RELEASE;
use crate::harness::results::Skipped;
use crate::harness::valkey_cluster::Cluster;
use crate::scenarios::story::Story;

pub(crate) const STORY: Story = Story {
    name: "helm",
    about: "Helm installs, upgrades, rolls back, uninstalls and reinstalls the operator: the same Pods, no gap",
    run: |stage| run(stage).boxed_local(),
};

/// Name of the operator's release.
const RELEASE: &str = "valkey-cluster-operator";
/// A field that the CRD of the first release lacks, as JSON pointer into the schema.
const LATER_FIELD: &str = "/properties/status/properties/functions";
const LIMIT: Duration = Duration::from_mins(2);
/// Limit for reading a file from the history of this repository.
const GIT: Duration = Duration::from_secs(10);

async fn run(stage: &Stage) -> Result<()> {
    let sandbox = stage.sandbox("replaces the operator by one that Helm installs")?;
    let helm = tokio::task::block_in_place(|| Helm::new(sandbox.kubeconfig(), &stage.progress))?;
    charts::check(&helm)?;
    stage.say(kubeconform::validate(sandbox, &charts::check_values(&helm)?, &stage.progress)?.trim());
    forget_release(sandbox)?;
    let folder = std::env::temp_dir().join(format!("valkey-earlier-chart-{}", std::process::id()));
    let result = releases(stage, sandbox, &helm, &folder).await;
    // Restore the operator of the other stories, whatever the result.
    forget_release(sandbox)?;
    operator_install::install(sandbox, &stage.client).await?;
    if folder.exists() {
        fs::remove_dir_all(&folder)?;
    }
    result
}

/// Makes Helm forget the release. Its objects stay.
fn forget_release(sandbox: &Sandbox) -> Result<()> {
    sandbox.kubectl(["delete", "secrets", "-n", NAMESPACE, "-l", "owner=helm"]).map(drop)
}

async fn releases(stage: &Stage, sandbox: &Sandbox, helm: &Helm, folder: &Path) -> Result<()> {
    let cluster = cluster(stage, helm).await?;
    let before = cluster.uids().await?;
    let load = Load::start(stage, &cluster).await?;
    let began = Instant::now();
    upgrade_and_back(stage, sandbox, helm, folder).await?;
    foreign_crd(sandbox, helm)?;
    uninstall(stage, helm).await?;
    load.flowing().await.context("without an operator")?;
    install(stage, helm, &packaged(helm, folder)?, &[]).await.context("the second installation")?;
    ensure!(has_later_field(stage).await?, "the second installation has kept the earlier CRD");
    same_pods(&cluster, &before).await?;
    stage.say(format_args!("all releases within {:.1} s", began.elapsed().as_secs_f64()));
    load.judged(stage, "operator installed by Helm", 2, GAP).await
}

/// Packages the chart into this folder, as for a release, and returns the path of the archive.
fn packaged(helm: &Helm, folder: &Path) -> Result<String> {
    let folder = folder.to_string_lossy();
    helm.run(&["package", OPERATOR, "--destination", &folder])?;
    Ok(format!("{folder}/{RELEASE}-{}.tgz", env!("CARGO_PKG_VERSION")))
}

/// Creates a cluster with the chart for clusters.
async fn cluster(stage: &Stage, helm: &Helm) -> Result<Cluster> {
    let namespace = stage.namespace().await?;
    let cluster = Cluster::existing(stage.reach(), &stage.client, &namespace, "demo");
    helm.run(&["install", &cluster.name, CLUSTER, "--namespace", &namespace])?;
    stage.note(&cluster);
    cluster.ready(cluster.applied, LIMIT).await?;
    cluster.whole(3, 1, LIMIT).await?;
    Ok(cluster)
}

/// Installs the chart over `install.yaml` with an earlier CRD, upgrades it, and goes back.
async fn upgrade_and_back(stage: &Stage, sandbox: &Sandbox, helm: &Helm, folder: &Path) -> Result<()> {
    let earlier = match earlier_chart(folder) {
        Ok(()) => folder.to_str().context("the path of the chart is not text")?,
        Err(why) => {
            stage.leave_out("a chart with an earlier CRD", &why);
            OPERATOR
        }
    };
    install(stage, helm, earlier, &["--take-ownership"]).await.context("over install.yaml")?;
    let had = has_later_field(stage).await?;
    ensure!(had == (earlier == OPERATOR), "the earlier CRD was not installed");
    helm.run(&["upgrade", RELEASE, OPERATOR, "--namespace", NAMESPACE, "--wait"])?;
    ensure!(has_later_field(stage).await?, "the upgrade has not changed the CRD");
    helm.run(&["rollback", RELEASE, "1", "--namespace", NAMESPACE, "--wait"])?;
    ensure!(has_later_field(stage).await? == had, "the rollback has not changed the CRD");
    let release = sandbox.kubectl(["get", "deployment", DEPLOYMENT, "-n", NAMESPACE, "-o", "yaml"])?;
    ensure!(release.contains("managed-by: Helm"), "the Deployment does not belong to Helm");
    Ok(())
}

/// Installs a chart, and waits until two Pods of the operator are Ready.
async fn install(stage: &Stage, helm: &Helm, chart: &str, more: &[&str]) -> Result<()> {
    let usual = ["install", RELEASE, chart, "--namespace", NAMESPACE, "--wait"];
    helm.run(&[&usual, more].concat())?;
    operator_install::scale(&stage.client, 2).await
}

/// Checks that Helm does not touch a CRD without the label of this operator.
fn foreign_crd(sandbox: &Sandbox, helm: &Helm) -> Result<()> {
    let (key, value) = OPERATOR_LABEL;
    let label = |text: &str| sandbox.kubectl(["label", "crd", ValkeyCluster::crd_name(), text]);
    label(&format!("{key}-"))?;
    let upgrade = ["upgrade", RELEASE, OPERATOR, "--namespace", NAMESPACE];
    let refused = helm.is_refused(&upgrade, "belongs to another operator");
    label(&format!("{key}={value}"))?;
    refused
}

/// Uninstalls the operator. The CRD has to stay, and with it all clusters.
async fn uninstall(stage: &Stage, helm: &Helm) -> Result<()> {
    // Otherwise the ending Pods would send requests without their rights, and the story `rights`
    // would find them in the audit log.
    operator_install::scale(&stage.client, 0).await?;
    helm.run(&["uninstall", RELEASE, "--namespace", NAMESPACE, "--wait"])?;
    let deployments: Api<Deployment> = Api::namespaced(stage.client.clone(), NAMESPACE);
    ensure!(deployments.get_metadata_opt(DEPLOYMENT).await?.is_none(), "the Deployment is left");
    let crds: Api<CustomResourceDefinition> = Api::all(stage.client.clone());
    let crd = crds.get_metadata(ValkeyCluster::crd_name()).await.context("the CRD is gone")?;
    ensure!(crd.metadata.deletion_timestamp.is_none(), "the CRD is being deleted");
    Ok(())
}

/// Whether the CRD of the cluster is that of this version.
async fn has_later_field(stage: &Stage) -> Result<bool> {
    let crds: Api<CustomResourceDefinition> = Api::all(stage.client.clone());
    let crd = serde_json::to_value(crds.get(ValkeyCluster::crd_name()).await?)?;
    let schema = crd.pointer("/spec/versions/0/schema/openAPIV3Schema").context("the CRD has no schema")?;
    Ok(schema.pointer(LATER_FIELD).is_some())
}

/// Checks that the cluster is Ready and whole, with the same Pods as before.
async fn same_pods(cluster: &Cluster, before: &BTreeSet<String>) -> Result<()> {
    cluster.ready(Instant::now(), LIMIT).await?;
    cluster.whole(3, 1, LIMIT).await?;
    let after = cluster.uids().await?;
    ensure!(after == *before, "Pods were replaced: {before:?} became {after:?}");
    Ok(())
}

/// Writes a copy of the chart with the CRD of an earlier version into this folder.
///
/// # Errors
/// [`Skipped`] if the history is missing, as in a shallow clone.
fn earlier_chart(folder: &Path) -> Result<()> {
    let file = format!("{FIRST_RELEASE}:crds/{}.yaml", ValkeyCluster::crd_name());
    let mut show = Command::new("git");
    let crd = run_program(show.args(["show", &file]).current_dir(crate::root()), GIT).map_err(|_| {
        Skipped(format!("the history of this repository does not go back to {FIRST_RELEASE}"))
    })?;
    let mut copy = Command::new("cp");
    run_program(copy.arg("-r").arg(crate::root().join(OPERATOR)).arg(folder), GIT)?;
    let kept = "metadata:\n  annotations:\n    helm.sh/resource-policy: keep\n";
    fs::write(folder.join("earlier-crd.yaml"), crd.replacen("metadata:\n", kept, 1))?;
    // As a file of the chart, the text is not read as a template.
    fs::write(folder.join("templates/crd.yaml"), "{{ .Files.Get \"earlier-crd.yaml\" }}\n")?;
    Ok(())
}
