//! Tests that a repeatedly failing migration does not block other work.

use testkit::plan_world::parse_world;
use valkey_cluster_core::model::{FailureBackoff, Plan, StepKind};
use valkey_cluster_core::plan::plan;

#[test]
fn backup_starts_during_migration_backoff() {
    let lines = ["cluster 3x1 healthy", "backup", "done users", "spec shards=2"];
    let snapshot = parse_world(&lines).unwrap();
    let starts_backup = |plan: &Plan| plan.steps.iter().any(|p| p.step.kind() == StepKind::StartTransfer);
    let mut attempts = FailureBackoff::default();
    let first = plan(&snapshot, &attempts);
    assert!(!starts_backup(&first), "{first}");
    for migration in first.steps.iter().filter(|p| p.step.kind() == StepKind::MigrateSlots) {
        attempts.record_failure(&migration.step, snapshot.now, "refused".into());
    }
    let second = plan(&snapshot, &attempts);
    assert!(starts_backup(&second), "{second}");
}
