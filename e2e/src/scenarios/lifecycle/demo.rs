//! Runs the demo on an existing Kubernetes cluster.

use std::time::Instant;

use anyhow::Result;
use sandbox::cli::ClusterOptions;
use sandbox::demo::Demo;
use sandbox::progress::Progress;

use crate::external_cluster::ExternalCluster;
use crate::harness::environment::Environment as _;
use crate::harness::operator::operator_install;

const NAMESPACE: &str = "valkey-demo";

/// Installs the operator if necessary, runs the demo, and leaves everything running.
///
/// # Errors
/// If the API server is unreachable, or the operator or the sample cluster does not start.
pub async fn run_external_demo(options: ClusterOptions, progress: &Progress) -> Result<()> {
    let began = Instant::now();
    let external = ExternalCluster::open(options, progress).await?;
    let is_new_operator = operator_install::install_on(&external, progress).await?;
    if external.kubectl(&["get", "namespace", NAMESPACE, "--ignore-not-found"])?.is_empty() {
        external.kubectl(&["create", "namespace", NAMESPACE])?;
    }
    let kubectl_display = &external.kubectl_display();
    let demo =
        Demo { kubectl: &|arguments| external.kubectl(arguments), kubectl_display, namespace: NAMESPACE };
    demo.run(&[("operator Ready", began.elapsed())], progress)?;
    println!("Remove it all:  {kubectl_display} delete namespace {NAMESPACE}");
    if is_new_operator {
        println!(
            "                {kubectl_display} delete -f manifests/install.yaml    # the operator and its CRD"
        );
    }
    Ok(())
}
