//! Executes plans. Each step first checks that its preconditions still hold, and then applies one change. Steps
//! are grouped into lanes: different lanes run concurrently, and the steps within a lane run in order.
//!
//! Steps do not wait for their changes to take effect. The next pass observes the result.

mod fences;
pub mod in_sync;
mod kubernetes;
pub mod lanes;
mod standalone_clients;
pub mod valkey;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::OnceCell;

use crate::model::{ApiStep, LeadershipState, NodeStep, Outcome, Plan, Snapshot, Step, StepKind, StepResult};
use crate::plan::analysis::copy_comparison::comparison_before;
use crate::plan::analysis::in_sync::required_successor_claim;
use crate::state::ClusterMemory;
use crate::state::api_wait::ApiWait;
use crate::state::context::Ctx;
use valkey::{ExecutorOptions, ValkeyExecutor};

pub(crate) use kubernetes::pods::short_grace_period;

/// Executes a plan. Returns the outcome of each attempted step, and records it for the next pass.
pub async fn execute(
    ctx: &Ctx,
    snapshot: &Snapshot,
    plan: &Plan,
    memory: &mut ClusterMemory,
) -> Vec<StepResult> {
    // Tell the background tasks which fences to keep renewing.
    fences::update_fences(ctx, snapshot, plan, memory);
    // Close the pooled migration connections once no key-by-key migration needs them.
    if !plan.steps.iter().any(|p| p.step.kind() == StepKind::MigrateSlotsByKey) {
        memory.connections.migration.retain(&BTreeSet::new());
    }
    let nodes = valkey_executor(ctx, snapshot, memory);
    let api_wait = ApiWait::new(ctx, &snapshot.desired, &snapshot.recorded, memory);
    let executor =
        Executor { ctx, snapshot, api_wait, memory: Mutex::new(memory), nodes, owner: OnceCell::new() };
    let results = lanes::run_in_lanes(&plan.steps, |step| executor.run_step(step)).await;

    memory.history.record_plan(snapshot, plan, &results);
    for result in &results {
        memory.history.record_result(result, snapshot.now);
        if result.outcome == Outcome::Done {
            memory.traffic.record_step(&result.proposal.step, snapshot.now);
        }
    }
    results
}

/// Returns the executor for Valkey steps, or `None` until the passwords and certificates are known.
fn valkey_executor(ctx: &Ctx, snapshot: &Snapshot, memory: &ClusterMemory) -> Option<ValkeyExecutor> {
    let options = ExecutorOptions {
        connector: Arc::clone(&ctx.connector),
        access: memory.access()?,
        ports: ctx.ports,
        applied: Arc::clone(&memory.applied),
        replication_password: Some(memory.credentials.system_users.as_ref()?.replication.clone()),
        migration_pool: memory.connections.migration.clone(),
        interrupt: ctx.monitors.interrupt_on_loss(&snapshot.desired.key),
        large_key_limit: Duration::from_millis(snapshot.desired.large_key_ms().into()),
    };
    let executor = ValkeyExecutor::new(options)
        .with_fork_guards(memory.connections.guards.clone())
        .with_shared_connector(Arc::new(ctx.member_connector(&snapshot.desired.key)));
    Some(executor.with_pod_addresses(snapshot.pod_addresses()))
}

/// The state that the steps of one plan share.
struct Executor<'a> {
    ctx: &'a Ctx,
    snapshot: &'a Snapshot,
    /// Stops waiting for the API server when that could delay a failover.
    api_wait: ApiWait<'a>,
    /// Behind a mutex, because concurrent lanes share it.
    memory: Mutex<&'a mut ClusterMemory>,
    /// The executor for the steps that act on Valkey nodes. `None` until the passwords and certificates are known.
    nodes: Option<ValkeyExecutor>,
    /// Caches whether the `ValkeyCluster`, the owner of the objects that steps create, still exists. The first
    /// step that creates an object asks the API server, and later steps of the plan reuse the answer.
    owner: OnceCell<bool>,
}

impl Executor<'_> {
    async fn run_step(&self, step: &Step) -> Outcome {
        // Only a plan made as the leader needs this check, because other plans contain no steps that require
        // the Lease.
        let has_lost_lease =
            self.snapshot.leadership == LeadershipState::Leader && !self.ctx.leadership.holds_lease();
        if has_lost_lease && !step.policy().purpose.needs_no_lease() {
            return Outcome::Stale("this operator does not hold the lease".to_owned());
        }
        // Some forced failovers may only start once `status.inSync` names the replica as the successor.
        if let Some(claim) = required_successor_claim(self.snapshot, step) {
            let outcome = self.try_api_step(&ApiStep::RecordInSync(claim)).await;
            if outcome != Outcome::Done {
                return outcome;
            }
        }
        match (step, &self.nodes) {
            (Step::Api(step), _) => self.try_api_step(step).await,
            (Step::Node(node_step), Some(nodes)) => {
                if let Some(comparison) = comparison_before(self.snapshot, step) {
                    let outcome = Box::pin(nodes.run(&comparison)).await;
                    if outcome != Outcome::Done {
                        return outcome;
                    }
                }
                if let NodeStep::HandOver { on, from, .. } = node_step
                    && self.snapshot.desired.access.has_standalone_clients
                    && let Err(error) = Box::pin(self.lock_out_clients(nodes, on, from)).await
                {
                    return error.into();
                }
                nodes.run(node_step).await
            }
            (Step::Node(_), None) => {
                Outcome::Stale("the system user passwords or the certificates are not known yet".to_owned())
            }
        }
    }

    /// Runs the step, but stops waiting for an unresponsive API server if that could delay a failover.
    async fn try_api_step(&self, step: &ApiStep) -> Outcome {
        let outcome = self.api_wait.run(Box::pin(self.run_api_step(step))).await;
        outcome.unwrap_or_else(|| Outcome::Stale("the API server is not responding".to_owned()))
    }
}
