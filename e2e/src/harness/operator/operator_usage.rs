//! Reads the operator Pods' CPU and memory usage from the kernel.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use kube::ResourceExt as _;
use sandbox::Container;

use crate::harness::context::TestContext;
use crate::harness::fault_guard::parse_worker;
use crate::harness::operator::operator_install::{CONTAINER, NAMESPACE, operator_pods};

/// The skip reason reported outside the sandbox.
const SKIP_REASON: &str = "reads the operator's resource usage from the kernel";

/// Returns each operator Pod's CPU time in seconds, keyed by Pod name.
pub(crate) async fn cpu_seconds(context: &TestContext) -> Result<BTreeMap<String, f64>> {
    let sandbox = context.require_sandbox(SKIP_REASON)?;
    let mut used = BTreeMap::new();
    for pod in operator_pods(&context.client).await? {
        let (name, uid) = (pod.name_any(), pod.uid().unwrap_or_default());
        let worker =
            pod.spec.and_then(|s| s.node_name).with_context(|| format!("{name} is not scheduled"))?;
        used.insert(name, sandbox.pod_cpu_seconds(parse_worker(&worker)?, &uid)?);
    }
    Ok(used)
}

/// Returns an operator Pod's resident memory in MiB, including the binary's mapped pages.
pub(crate) async fn resident_mebibytes(context: &TestContext, pod: &str) -> Result<f64> {
    let sandbox = context.require_sandbox(SKIP_REASON)?;
    let operator = sandbox.find(&Container { namespace: NAMESPACE, pod, name: CONTAINER }).await?;
    Ok(f64::from(operator.resident_kibibytes()?) / 1024.0)
}
