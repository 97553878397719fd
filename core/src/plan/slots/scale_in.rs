//! Scale-in: shards beyond the desired count migrate all their slots, each directly to its final owner.
//!
//! Scale-in is blocked while the data would not fit in the remaining shards. The cluster keeps running
//! unchanged.

use super::migrate;
use crate::model::Plan;
use crate::plan::analysis::layout_check::{scale_in_refusal, scale_in_shortage};
use crate::plan::analysis::slot_ownership;
use crate::plan::analysis::slot_sizes::awaits_sizes;
use crate::view::ClusterView;

pub(crate) fn drain_removed_shards(v: &ClusterView<'_>) -> Plan {
    let mut plan = Plan::default();
    if !v.snapshot.recorded.formation_complete {
        return plan;
    }
    plan.blocked.extend(
        scale_in_shortage(v).filter(|_| !awaits_sizes(v)).map(|shortage| scale_in_refusal(v, shortage)),
    );
    let desired_moves = slot_ownership::next_moves(v);
    let (leaving, _): (Vec<_>, Vec<_>) =
        desired_moves.into_iter().partition(|m| !v.snapshot.desired.wants(m.from));
    migrate::propose_moves(v, &leaving, "its shard is being removed", &mut plan);
    plan
}
