//! Rebalances slots to match the recorded layout. Without one, it moves as few slots as possible until the
//! desired shards' slot counts differ by at most one.
//!
//! This also covers scaling out, since a new shard owns no slots yet. If the new layout does not fit, the
//! current one is kept.

use super::migrate;
use crate::model::{Plan, Stage};
use crate::plan::analysis::layout_check::{layout_refusal, scale_in_shortage};
use crate::plan::analysis::slot_ownership::{checked_moves, next_moves};
use crate::plan::analysis::slot_sizes::awaits_sizes;
use crate::view::ClusterView;

pub(crate) fn rebalance_slots(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    if !v.snapshot.recorded.formation_complete {
        return plan;
    }
    migrate::report_slots_left(v, &mut plan);
    match checked_moves(v) {
        Err(shortage) => plan.blocked.push(layout_refusal(v, shortage)),
        Ok(moves) if awaits_sizes(v) && (!moves.is_empty() || scale_in_shortage(v).is_some()) => {
            plan.wait(None, Stage::MovingSlots, "Measuring slot sizes before migrating".to_owned());
        }
        Ok(_) => {}
    }
    let (rebalancing_moves, _): (Vec<_>, Vec<_>) =
        next_moves(v).into_iter().partition(|m| v.snapshot.desired.wants(m.from));
    migrate::propose_moves(v, &rebalancing_moves, "balance slots across the shards", &mut plan);
    plan
}
