//! Purge: if `spec.purgeKeysOnRebalance` is set, drops all keys once before a shard count change or a rolling
//! update starts. The change then proceeds as usual, with no data to migrate or sync.
//!
//! The status records the layout that the data was last distributed for (see
//! [`purge`](crate::plan::analysis::purge)). Keys are dropped only if the spec requests a different layout;
//! failures, migrations and lost members do not change the spec.
//!
//! The executor rereads the spec before acting, and records the purge. Each change therefore drops the keys
//! only once, even if a process crashes partway through.

use crate::model::{ApiStep, Plan, Proposal, Reason, Stage, Waiting};
use crate::plan::analysis::purge::{desired_layout, is_purge_pending};
use crate::view::ClusterView;

pub(crate) fn purge_keys(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    if !is_purge_pending(v) {
        return plan;
    }
    let message = "Deleting all keys first (spec.purgeKeysOnRebalance is true): the spec has changed";
    let wait = |message: String| Waiting { shard: None, stage: Stage::DroppingKeys, message };
    if !v.owned_slots().is_all() {
        plan.waiting.push(wait(format!("{message}; waiting until every shard has an available primary")));
        return plan;
    }
    // Include primaries without slots, which may hold keys from an unfinished migration.
    let primaries =
        v.responding().filter(|(m, n)| m.link().is_none() && (m.is_staying() || !n.slots().is_empty()));
    let on = primaries.filter_map(|(m, _)| m.target()).collect();
    let note = match &v.snapshot.recorded.shape {
        Some(recorded) if recorded.shards != v.snapshot.desired.shards => {
            format!("the spec requests {} shards instead of {}", v.snapshot.desired.shards, recorded.shards)
        }
        _ => "the spec requires new Pods".to_owned(),
    };
    plan.waiting.push(wait(message.to_owned()));
    plan.steps.push(Proposal::new(ApiStep::PurgeKeys { on, shape: desired_layout(v) }, Reason::Purge, note));
    plan
}
