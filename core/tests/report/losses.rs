//! Tests that the status retains the most recent data loss.

use std::collections::BTreeMap;
use std::time::Duration;

use testkit::report::report;
use valkey_cluster_core::api::ValkeyClusterStatus;
use valkey_cluster_core::model::in_sync::{InSyncSet, MissingWrites, Recovery};
use valkey_cluster_core::model::{NodeStep, Plan, Proposal, Reason, Shard};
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

#[test]
fn earlier_loss_does_not_hide_missing_writes() {
    let earlier = after_loss("0-99", 0, &healthy_status());
    let mut s = formed(1);
    s.now = s.now + Duration::from_hours(1);
    s.recorded.slots.insert(Shard(0), "0-99".parse().unwrap());
    let set = InSyncSet {
        primary: id(0, 0),
        epoch: 1,
        since: s.now,
        members: BTreeMap::new(),
        excluded: BTreeMap::new(),
        successor: None,
        loss: Some(MissingWrites { since: s.now, branch: None, recovery: Recovery::Accepted }),
    };
    s.recorded.in_sync.insert(Shard(0), set);
    let first = report(&s, &Plan::default(), &[], Some(&earlier));
    assert_eq!(
        (first.unwanted_losses, first.status.last_loss.as_ref().unwrap().reason.as_str()),
        (1, "WritesLost")
    );
    let mut backed_up = earlier.clone();
    let later =
        serde_json::json!({ "name": "b", "finishedAt": "2100-01-01T00:00:00Z", "keys": 1, "bytes": 1 });
    backed_up.backup.get_or_insert_default().recent.push(serde_json::from_value(later).unwrap());
    assert_eq!(report(&s, &Plan::default(), &[], Some(&backed_up)).unwanted_losses, 0);
    s.now = s.now + Duration::from_secs(1);
    assert_eq!(report(&s, &Plan::default(), &[], Some(&first.status)).unwanted_losses, 0);
}
