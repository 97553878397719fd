//! Executes plans: for each step the guard, then one effect. Lanes run in parallel, the steps of a
//! lane one after another.
//!
//! No step waits until its effect is complete: the next pass observes it.

mod kubernetes;
pub mod lanes;
pub mod valkey;

use std::collections::BTreeSet;
use std::sync::Arc;

use tokio::sync::OnceCell;

use crate::model::{Outcome, Plan, Snapshot, Step, StepResult, step};
use crate::state::ClusterMemory;
use crate::state::context::Ctx;
use crate::state::sampling::ShardMembership;
use crate::util::mutex::lock;
use valkey::{ExecutorOptions, ValkeyExecutor};

pub(crate) use kubernetes::short_grace;
/// Executes a plan and returns the outcome of each step that was reached.
pub async fn execute(
    ctx: &Ctx,
    s: &Snapshot,
    plan: &Plan,
    memory: &Arc<std::sync::Mutex<ClusterMemory>>,
) -> Vec<StepResult> {
    let guards = lock(memory).connections.guards.clone();
    let (access, replication, applied, lanes) = {
        let h = lock(memory);
        let replication = h.credentials.system_users.as_ref().map(|c| c.replication.clone());
        (h.access(), replication, Arc::clone(&h.applied), h.connections.migration.clone())
    };
    if !plan.steps.iter().any(|p| matches!(p.step, Step::MigrateSlotsByKey { .. })) {
        lanes.only(&BTreeSet::new());
    }
    let nodes = access.zip(replication).map(|(access, replication)| {
        ValkeyExecutor::new(ExecutorOptions {
            connector: Arc::clone(&ctx.connector),
            access,
            ports: ctx.ports,
            applied,
            replication_password: Some(replication),
            migration_pool: lanes,
            interrupt: ctx.links.lost_since(&s.desired.key),
        })
        .with_guards(guards)
    });
    let executor = Executor { ctx, s, memory, nodes, owner: OnceCell::new() };
    let done = lanes::run(&plan.steps, |step| executor.effect(step)).await;
    remember(memory, s, plan, &done);
    done
}

struct Executor<'a> {
    ctx: &'a Ctx,
    s: &'a Snapshot,
    memory: &'a Arc<std::sync::Mutex<ClusterMemory>>,
    nodes: Option<ValkeyExecutor>,
    /// Whether the `ValkeyCluster` exists. Read once per pass, and only if the pass creates an
    /// object.
    owner: OnceCell<bool>,
}

impl Executor<'_> {
    async fn effect(&self, step: &Step) -> Outcome {
        if !self.ctx.leadership.valid_now() && !step::votes_decide(step) {
            return Outcome::Stale("this operator does not hold the lease".to_owned());
        }
        if step.is_of_kubernetes() {
            return self.kubernetes(step).await;
        }
        match &self.nodes {
            Some(nodes) => nodes.run(step).await,
            None => Outcome::Stale(
                "the passwords of the system users, or the certificates, are not known yet".to_owned(),
            ),
        }
    }
}

/// Records the outcomes in the cluster memory. Failures delay the next attempt.
fn remember(memory: &std::sync::Mutex<ClusterMemory>, s: &Snapshot, plan: &Plan, done: &[StepResult]) {
    let mut h = lock(memory);
    let shards = ShardMembership::new(s.pods.values(), s.desired.copies());
    h.history.sampler.request_full_reports(done.iter().map(|d| &d.proposal.step), &plan.waiting, &shards);
    h.history.observations.progress.record(plan, s.desired.generation, s.now);
    for d in done {
        h.history.observations.tried(&d.proposal.step, &d.outcome, s.now);
        match &d.outcome {
            Outcome::Done => {
                h.history.failures.done(&d.proposal.step);
                h.history.traffic.done(&d.proposal.step, s.now);
            }
            Outcome::Stale(_) => {}
            Outcome::Failed(error) => h.history.failures.failed(&d.proposal.step, s.now, error),
        }
    }
}
