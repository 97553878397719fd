//! The gateway sample manifest, which these scenarios use unmodified.

use std::time::Duration;

use anyhow::{Context as _, Result};
use serde_json::Value;

use crate::harness::context::TestContext;
use crate::harness::external::balancers::Balancers;
use crate::harness::external::zone::Zone;

const SAMPLE: &str = include_str!("../../../../manifests/samples/external-gateway.yaml");
/// The sample cluster's name.
pub(super) const NAME: &str = "edge";
/// The name of the gateway's resources.
pub(super) const GATEWAY: &str = "edge-gateway";
/// The sample's external domain.
pub(super) const DOMAIN: &str = "valkey.example.com";

/// Splits the sample into the cluster manifest and the gateway manifests.
fn manifests() -> Result<(&'static str, &'static str)> {
    SAMPLE.split_once("\n---\n").context("the sample has only one object")
}

/// Returns the sample cluster's spec.
pub(super) fn sample_spec() -> Result<Value> {
    let cluster: Value = serde_saphyr::from_str(manifests()?.0)?;
    cluster.get("spec").cloned().context("the sample does not begin with its cluster")
}

/// Applies the gateway, and returns the fake load balancer controller that gives it an address and a
/// hostname.
pub(super) async fn apply_gateway(context: &TestContext, namespace: &str, zone: &Zone) -> Result<Balancers> {
    let sandbox = context.require_sandbox("builds an HAProxy image")?;
    tokio::task::block_in_place(|| sandbox.load_haproxy(&context.progress))?;
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, manifests()?.1)?;
    context.kubectl(&["apply", "-n", namespace, "-f", &file.path().to_string_lossy()]).await?;
    Ok(Balancers::start(&context.client, namespace, zone, Duration::ZERO))
}

/// Waits until all gateway Pods are ready.
pub(super) async fn wait_for_gateway(context: &TestContext, namespace: &str) -> Result<()> {
    context.kubectl(&["rollout", "status", "-n", namespace, "deployment", GATEWAY, "--timeout=2m"]).await?;
    Ok(())
}
