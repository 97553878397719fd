//! The operator's Pods share a worker while only one is schedulable, and spread out once another is.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use futures::FutureExt;

use crate::harness::context::TestContext;
use crate::harness::fault_guard::cordon_worker;
use crate::harness::operator::operator_install::{operator_pods, restart_operator};
use crate::harness::wait::eventually;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "the operator rolls out on a single worker, and its Pods spread out once more workers are \
            uncordoned",
    run: |context| run(context).boxed_local(),
};

/// Timeout for each wait.
const LIMIT: Duration = Duration::from_mins(2);

async fn run(context: &TestContext) -> Result<()> {
    let sandbox = context.require_sandbox("restarts the operator")?;
    let mut cordons = Vec::new();
    for worker in context.workers().await?.iter().skip(1) {
        cordons.push(cordon_worker(context, worker).await?);
    }
    restart_operator(sandbox, &context.client).await?;
    wait_for_operator_spread(context, 1).await?;
    for cordon in cordons {
        cordon.repair()?;
    }
    wait_for_operator_spread(context, 2).await
}

async fn wait_for_operator_spread(context: &TestContext, expected: usize) -> Result<()> {
    eventually(&format!("two running operator Pods on {expected} workers"), LIMIT, async || {
        let mut pods = operator_pods(&context.client).await?;
        pods.retain(|pod| {
            pod.status.as_ref().is_some_and(|status| status.phase.as_deref() == Some("Running"))
        });
        let workers: BTreeSet<_> =
            pods.iter().filter_map(|pod| pod.spec.as_ref()?.node_name.as_ref()).collect();
        ensure!(
            pods.len() == 2 && workers.len() == expected,
            "{} Pods are running on {workers:?}",
            pods.len()
        );
        Ok(())
    })
    .await
}
