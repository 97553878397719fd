//! The record and report phases of a pass in one call.

use valkey_cluster_core::api::ValkeyClusterStatus;
use valkey_cluster_core::model::{Plan, Snapshot, StepResult};
use valkey_cluster_core::plan::record::{FinishedPass, has_same_recorded_state, next_record};
use valkey_cluster_core::report::types::Report;

/// Returns the report for a pass that started from the `previous` status.
pub fn report(
    snapshot: &Snapshot,
    plan: &Plan,
    results: &[StepResult],
    previous: Option<&ValkeyClusterStatus>,
) -> Report {
    let empty = ValkeyClusterStatus::default();
    let pass = FinishedPass::new(snapshot, plan, results, previous.unwrap_or(&empty));
    let record = next_record(&pass, None, None);
    let recorded = record.status.clone();
    let report = valkey_cluster_core::report::report(&pass, record);
    assert!(has_same_recorded_state(&recorded, &report.status), "the report must not change recorded state");
    report
}
