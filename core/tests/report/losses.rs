//! Tests that the status retains the most recent data loss.

use testkit::report::report;
use valkey_cluster_core::api::ValkeyClusterStatus;
use valkey_cluster_core::model::{NodeStep, Plan, Proposal, Reason};
use valkey_cluster_core::view::ClusterView;

use super::clusters::{formed, healthy_status, id, report_for, successful_results};

/// Returns the status after `slots` are lost, `seconds` into the test.
fn after_loss(slots: &str, seconds: i64, previous: &ValkeyClusterStatus) -> ValkeyClusterStatus {
    let mut s = formed(1);
    s.now = s.now.plus_ms(seconds * 1000);
    let on = ClusterView::new(&s).by_id(&id(0, 0)).unwrap().target().unwrap();
    let step = NodeStep::ReassignLostSlots { on, slots: slots.parse().unwrap() };
    let plan = Plan { steps: vec![Proposal::new(step, Reason::Repair, "")], ..Plan::default() };
    report(&s, &plan, &successful_results(&plan), Some(previous)).status
}

#[test]
fn healthy_status_retains_last_loss() {
    let slots = |status: &ValkeyClusterStatus| status.last_loss.clone().unwrap().slots;
    let first = after_loss("0-99", 0, &healthy_status());
    let later = report_for(&formed(1), Some(&first)).status;
    assert_eq!((later.reason.as_str(), &later.last_loss), ("ClusterHealthy", &first.last_loss));
    assert_eq!(later.last_loss.as_ref().unwrap().reason, "ShardLost");
    assert_eq!(slots(&after_loss("100-199", 5, &later)), "0-199", "simultaneous losses should be merged");
    assert_eq!(slots(&after_loss("100-199", 3600, &later)), "100-199");
}
