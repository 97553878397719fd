//! The sample with the gateway, which these scenarios run as it is.

use std::time::Duration;

use anyhow::{Context as _, Result};
use serde_json::Value;

use crate::harness::context::TestContext;
use crate::harness::external::balancers::Balancers;
use crate::harness::external::zone::Zone;

const SAMPLE: &str = include_str!("../../../../manifests/samples/external-gateway.yaml");
/// The name of its cluster.
pub(super) const NAME: &str = "edge";
/// The name of the objects of its gateway.
pub(super) const GATEWAY: &str = "edge-gateway";
/// Its domain.
pub(super) const DOMAIN: &str = "valkey.example.com";

/// Returns the manifest of the cluster, and those of the gateway.
fn manifests() -> Result<(&'static str, &'static str)> {
    SAMPLE.split_once("\n---\n").context("the sample has only one object")
}

/// Returns the spec of its cluster.
pub(super) fn sample_spec() -> Result<Value> {
    let cluster: Value = serde_saphyr::from_str(manifests()?.0)?;
    cluster.get("spec").cloned().context("the sample does not begin with its cluster")
}

/// Applies its gateway, and returns the stand-in that gives it an address and a name.
pub(super) async fn apply_gateway(context: &TestContext, namespace: &str, zone: &Zone) -> Result<Balancers> {
    let sandbox = context.sandbox("builds an image of HAProxy")?;
    tokio::task::block_in_place(|| sandbox.load_haproxy(&context.progress))?;
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, manifests()?.1)?;
    context.kubectl(&["apply", "-n", namespace, "-f", &file.path().to_string_lossy()]).await?;
    Ok(Balancers::start(&context.client, namespace, zone, Duration::ZERO))
}

/// Waits until all Pods of the gateway are ready.
pub(super) async fn wait_for_gateway(context: &TestContext, namespace: &str) -> Result<()> {
    context.kubectl(&["rollout", "status", "-n", namespace, "deployment", GATEWAY, "--timeout=2m"]).await?;
    Ok(())
}
