//! Runs the Pod that checks whether a rewind (see `model/transfer/rewind.rs`) is possible, and reports what the rewind
//! is waiting for. The status report advances its phases, and the restore rule loads the data.

use crate::model::transfer::{RewindPhase, TransferKind, TransferPod, TransferResult};
use crate::model::{Plan, Slots, Snapshot, Stage};
use crate::plan::analysis::rewind::{blocks_backups, feasibility_check, obstacle};
use crate::plan::analysis::transfers::has_different_settings;
use crate::plan::steps::transfers::{start_step, stop_step};
use crate::view::ClusterView;

/// The minimum interval between check attempts, in milliseconds.
const RETRY_INTERVAL_MS: i64 = 10_000;

pub(crate) fn prepare_rewind(v: &ClusterView<'_>) -> Plan {
    let (s, mut plan) = (v.snapshot, Plan::default());
    let pod = s.kubernetes.transfers.backup.as_ref();
    if let Some(pod) = pod.filter(|pod| pod.is_rewind_check()) {
        plan.steps.extend(stop_step(v, TransferKind::Backup, None, why_obsolete(s, pod)));
    }
    let Some(record) = s.rewind() else { return plan };
    let activity = match record.phase {
        RewindPhase::Checking => "checking the backups",
        RewindPhase::Closing(_) => "closing the shards and storing their last writes",
        RewindPhase::Loading | RewindPhase::Done | RewindPhase::Refused(_) => return plan,
    };
    let time = record.request.to.rfc_3339();
    if let Some(why) = obstacle(v, record.request.to) {
        plan.wait(None, Stage::Restoring, format!("The rewind to {time} is waiting because {why}"));
        return plan;
    }
    plan.wait(None, Stage::Restoring, format!("Rewinding to {time}: {activity}"));
    if let (None, Some((work, inputs))) = (pod, feasibility_check(s)) {
        plan.steps.extend(start_step(v, work, Slots::all(), inputs, "a rewind was requested"));
    }
    plan
}

/// Returns why the Pod that checks the rewind should be deleted, if it should.
fn why_obsolete(s: &Snapshot, pod: &TransferPod) -> Option<&'static str> {
    let Some((_, inputs)) = feasibility_check(s) else { return Some("the rewind no longer needs it") };
    if has_different_settings(pod, &inputs) || !blocks_backups(s) {
        return Some("the cluster or its backups have changed");
    }
    let has_failed = matches!(pod.result(), Some(TransferResult::Failed(_)));
    (has_failed && s.now.since(pod.task.as_ref()?.order.at) >= RETRY_INTERVAL_MS).then_some("it has failed")
}
