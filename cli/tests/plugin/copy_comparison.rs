//! Tests what `check` and `plan` say about copies that differ.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kubectl_valkey::forecast::slots::Measurements;
use serde_json::{from_value, json};

use super::checks::{facts, now, problem_text};
use super::{healthy_cluster, plan_output};

#[test]
fn plan_names_the_shards_that_wait_for_a_choice() {
    let warns = |keep: Option<&str>| {
        let mut cluster = healthy_cluster();
        let replica =
            json!({ "shard": 0, "node": "n", "pod": "valkey-c-0-1", "difference": "", "keep": keep });
        cluster.status.as_mut().unwrap().copies.differing = vec![from_value(replica).unwrap()];
        plan_output(&cluster, &["replicas=2"], &Measurements::default())
            .concat()
            .contains("differ (valkey-c-0-1)")
    };
    assert_eq!([warns(None), warns(Some("Primary"))], [true, false]);
}

#[test]
fn check_warns_about_backups_from_before_a_repair() {
    let mut cluster_facts = facts(&json!([]));
    let copies = &mut cluster_facts.cluster.status.as_mut().unwrap().copies;
    (copies.repaired_at, copies.backup) = (Some(Time(now())), Some("b1".to_owned()));
    assert!(problem_text(&cluster_facts).contains("backups up to b1 may have been read from a replica"));
}
