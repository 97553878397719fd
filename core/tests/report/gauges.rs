//! Tests the gauges that alerts depend on. A shard is counted as `lost` if it has no primary, and as `short` if
//! it has too few replicas.

use valkey_cluster_core::model::fence::LastContact;
use valkey_cluster_core::model::{Observed, ProbeFailure, Snapshot};

use super::clusters::{formed, lose_member, pod_uid, report_for};

#[test]
fn deleted_cluster_reports_no_unhealthy_shards() {
    let counts = |s: &Snapshot| ["lost", "short"].map(|state| report_for(s, None).gauges.shards[state]);
    let mut s = formed(1);
    lose_member(&mut s, 1, 0);
    lose_member(&mut s, 2, 1);
    assert_eq!(counts(&s), [1, 1]);
    s.desired.deleting = true;
    assert_eq!(counts(&s), [0, 0]);
}

#[test]
fn unresponsive_primary_is_lost_after_five_seconds() {
    let lost = |s: &Snapshot| report_for(s, None).gauges.shards["lost"];
    let mut s = formed(1);
    s.valkey.nodes.insert(pod_uid(1, 0), Observed::Unreachable(ProbeFailure::Timeout));
    s.history.unreachable_since.insert(pod_uid(1, 0), s.now);
    // The node's monitor was connected, and its host still acknowledges packets.
    s.monitors.last_contacts.insert(pod_uid(1, 0), LastContact { was_armed: false, changes: 0 });
    s.now = s.now.plus_ms(4_999);
    assert_eq!(lost(&s), 0);
    s.now = s.now.plus_ms(1);
    assert_eq!(lost(&s), 1);
}
