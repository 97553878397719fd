//! Maintains `status.balance`, the target slot layout.

use super::pass::FinishedPass;
use crate::api::balance::BalanceStatus;
use crate::api::convert::{api_time, moment_of};
use crate::model::balance::{BalanceRecord, Layout, covers_all_slots_once};
use crate::model::{Plan, Shard};
use crate::plan::analysis::shards::balance_record;
use crate::plan::analysis::slot_ownership::has_even_slot_counts;
use crate::view::ClusterView;

/// Returns `status.balance` after this pass. If `spec.balance` is removed, the record is kept until
/// slots are evenly spread again, so that a restarted operator knows why they need to move.
pub(super) fn balance_status(pass: &FinishedPass<'_>) -> Option<BalanceStatus> {
    let former_record =
        || pass.snapshot.recorded.balance.as_ref().filter(|_| !has_even_slot_counts(&pass.view));
    let record = newest_balance_record(&pass.view, pass.plan).or_else(former_record)?;
    Some(BalanceStatus {
        layout: record.layout.values().map(ToString::to_string).collect(),
        planned_for: record.purpose,
        planned_at: api_time(record.planned_at),
        reached_at: record.reached_at.map(api_time),
    })
}

/// Returns the slot layout record that this pass has planned, or else the one in the status.
pub(crate) fn newest_balance_record<'a>(v: &'a ClusterView<'_>, plan: &'a Plan) -> Option<&'a BalanceRecord> {
    plan.balance_record.as_ref().or(balance_record(v))
}

/// Parses `status.balance`; `None` unless its layout gives each slot exactly one owner.
pub(super) fn recorded_balance(status: &BalanceStatus) -> Option<BalanceRecord> {
    let shards = (0..=u16::MAX).map(Shard).zip(&status.layout);
    let layout: Option<Layout> = shards.map(|(shard, text)| Some((shard, text.parse().ok()?))).collect();
    Some(BalanceRecord {
        layout: layout.filter(covers_all_slots_once)?,
        purpose: status.planned_for,
        planned_at: moment_of(&status.planned_at),
        reached_at: status.reached_at.as_ref().map(moment_of),
    })
}
