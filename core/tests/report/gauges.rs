//! Tests the gauges that alerts depend on.

use valkey_cluster_core::model::Snapshot;

use super::clusters::{formed, lose, said};

#[test]
fn a_deleted_cluster_has_no_lost_or_short_shards() {
    let counts = |s: &Snapshot| ["lost", "short"].map(|state| said(s, None).gauges.shards[state]);
    let mut s = formed(1);
    lose(&mut s, 1, 0);
    lose(&mut s, 2, 1);
    assert_eq!(counts(&s), [1, 1]);
    s.desired.deleting = true;
    assert_eq!(counts(&s), [0, 0]);
}
