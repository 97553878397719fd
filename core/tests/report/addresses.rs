//! Tests what the status says about stable addresses.

use testkit::plan_world::parse_world;
use testkit::report::report;
use valkey_cluster_core::model::{Failure, Outcome, StepKind, StepResult};

use super::clusters::plan_for;

#[test]
fn reports_rejected_service_once_and_first() {
    let s = parse_world(&[
        "cluster 1x1 healthy",
        "addresses Service served",
        "address 0-0 of=0-0",
        "service 0-1 absent",
        "service 0-2 absent",
        "clients 0-1 unsettled=30000",
    ])
    .unwrap();
    let plan = plan_for(&s);
    let mut failed = Vec::new();
    for proposal in plan.steps.iter().filter(|p| p.step.kind() == StepKind::ApplyService) {
        let outcome = Outcome::Failed(Failure::from_api(&format!("Service {} exceeded quota", failed.len())));
        failed.push(StepResult { proposal: proposal.clone(), outcome });
    }
    assert_eq!(failed.len(), 2);

    let conditions = report(&s, &plan, &failed, None).status.conditions;
    let message = &conditions.iter().find(|c| c.type_ == "Degraded").unwrap().message;
    let expected = "Writing the Services failed: Service 0 exceeded quota; raise the quota to allow 5 Services for this \
         cluster, or set spec.networking.addresses to Pod; also: valkey-c-0-1 has no stable address";
    assert!(message.starts_with(expected) && !message.contains("Service 1"), "{message}");
}
