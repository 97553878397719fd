//! Tests that `plan` knows about lagging replicas.

use kubectl_valkey::forecast::forecast_change;
use kubectl_valkey::forecast::slots::Measurements;
use serde_json::{from_value, json};

use crate::checks::facts;

#[test]
fn lagging_replica_delays_a_scale_out() {
    let mut old = facts(&json!([])).cluster;
    let mut new = old.clone();
    new.spec.shards += 1;
    let warns = |old: &_| {
        let notes = forecast_change(old, &new, &Measurements::default(), None).notes;
        notes.iter().any(|note| note.contains("lagging"))
    };
    assert!(!warns(&old));
    let refused = json!([{ "reason": "ReplicaLagging", "message": "it cannot keep up" }]);
    old.status.as_mut().unwrap().refused = from_value(refused).unwrap();
    assert!(warns(&old));
}
