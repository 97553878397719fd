//! The planner: a pure function from a snapshot to a plan.
//!
//! The rules propose steps (`rules.rs` lists them), `limits/` rejects the steps that may not be taken
//! now, and `placement/` chooses a worker for each new Pod. Shared code is in `analysis/` (queries
//! about the cluster), `steps/` (step builders) and `algorithms/` (arithmetic). After the steps have run,
//! `record/` computes what later passes must remember.
//!
//! A new decision based on existing facts and steps needs a rule file, a line in `rules.rs` and cases
//! in `core/tests/planner/cases/`.

mod addresses;
pub mod algorithms;
pub mod analysis;
pub mod configuration;
pub mod failover;
mod limits;
pub mod members;
pub mod placement;
pub mod record;
pub mod replication;
mod rules;
pub mod slots;
mod steps;
pub mod topology;
pub mod transfer;

use crate::model::FailureBackoff;
use crate::model::{Plan, Snapshot};

pub use placement::relocate::cluster_view;

/// Returns the names of the rules, in order.
pub fn rule_names() -> impl Iterator<Item = &'static str> {
    rules::all_rules().map(|(name, _)| *name)
}

/// Plans the whole cluster from the current snapshot. The same snapshot always gives the same plan.
pub fn plan(snapshot: &Snapshot, backoff: &FailureBackoff) -> Plan {
    plan_with(snapshot, backoff, |_| true)
}

/// Plans with a subset of the rules, selected by name. Tests disable one rule at a time to check that
/// each is needed.
pub fn plan_with(snapshot: &Snapshot, backoff: &FailureBackoff, is_enabled: impl Fn(&str) -> bool) -> Plan {
    let view = cluster_view(snapshot);
    let mut combined = Plan::default();
    for (_, rule) in rules::all_rules().filter(|(name, _)| is_enabled(name)) {
        let proposed = rule(&view);
        combined.steps.extend(proposed.steps);
        combined.blocked.extend(proposed.blocked);
        combined.waiting.extend(proposed.waiting);
        combined.fences.extend(proposed.fences);
        combined.lost_slots.extend(proposed.lost_slots);
        combined.balance_record = combined.balance_record.or(proposed.balance_record);
    }
    let mut plan = limits::apply_limits(&view, combined, backoff);
    placement::assign::assign_workers(&view, &mut plan);
    plan
}
