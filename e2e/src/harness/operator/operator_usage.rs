//! What the Pods of the operator use, as the kernel of the sandbox counts it.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use kube::ResourceExt as _;
use sandbox::Container;

use crate::harness::context::TestContext;
use crate::harness::fault_guard::parse_worker;
use crate::harness::operator::operator_install::{CONTAINER, NAMESPACE, operator_pods};

/// Why these figures need the sandbox.
const WHY: &str = "reads the kernel's account of the operator";

/// Returns the CPU time in seconds of each Pod of the operator, by its name.
pub(crate) async fn cpu_seconds(context: &TestContext) -> Result<BTreeMap<String, f64>> {
    let sandbox = context.sandbox(WHY)?;
    let mut used = BTreeMap::new();
    for pod in operator_pods(&context.client).await? {
        let (name, uid) = (pod.name_any(), pod.uid().unwrap_or_default());
        let worker = pod.spec.and_then(|s| s.node_name).with_context(|| format!("{name} is on no worker"))?;
        used.insert(name, sandbox.pod_cpu_seconds(parse_worker(&worker)?, &uid)?);
    }
    Ok(used)
}

/// Returns the resident memory in MiB of the operator in this Pod, with the pages of its program.
pub(crate) async fn resident_mebibytes(context: &TestContext, pod: &str) -> Result<f64> {
    let sandbox = context.sandbox(WHY)?;
    let operator = sandbox.find(&Container { namespace: NAMESPACE, pod, name: CONTAINER }).await?;
    Ok(f64::from(operator.resident_kibibytes()?) / 1024.0)
}
