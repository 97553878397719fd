//! Tests that admission rejects values that can never work, while accepting similar valid values.

use serde_json::{Value, json};
use valkey_cluster_core::model::Moment;
use valkey_cluster_core::model::transfer::next_scheduled;

use super::crd::admission_errors;

fn is_admitted(spec: &Value) -> bool {
    let object = json!({ "apiVersion": "valkey.io/v1alpha1", "kind": "ValkeyCluster", "metadata": { "name": "c" }, "spec": spec });
    admission_errors(&object).is_empty()
}

/// Asserts that admission accepts the `spec` built from each `working` value, and rejects each `impossible` one.
fn assert_admission(spec: impl Fn(&str) -> Value, working: &[&str], impossible: &[&str]) {
    for value in working {
        assert!(is_admitted(&spec(value)), "{value} should be accepted");
    }
    for value in impossible {
        assert!(!is_admitted(&spec(value)), "{value} should be rejected");
    }
}

#[test]
fn rejects_schedules_that_never_run() {
    let working = [
        "0 2 * * * ",
        "59 23 31 12 7",
        "*/90 05 1-31/40 * FRIL",
        "0 0 29 2 *",
        "0 0 30 2 Mon",
        "0 0 L jan,Jul 5#2",
        "0,30 0 10,20,30 10 0",
        "@midnight",
        "@every 1h30m",
    ];
    let impossible = [
        "60 * * * *",
        "0 24 * * *",
        "0 1,22-24 * * *",
        "0 0 0 * *",
        "0 0 32 * *",
        "0 0 1 13 *",
        "0 0 * * 8",
        "0 0 30 2 *",
        "0 0 31 Apr *",
        "30 2 * * Sunday",
        "*/0 * * * *",
        "0 2am * * *",
        "@every 1d",
        "@every 60",
    ];
    let spec = |schedule: &str| {
        let storage = json!({ "persistentVolumeClaim": { "claimName": "a" } });
        json!({ "shards": 1, "backup": { "storage": storage, "schedule": schedule } })
    };
    assert_admission(spec, &working, &impossible);
    for schedule in working.iter().chain(&impossible) {
        let has_time = next_scheduled(schedule, Moment(1_800_000_000_000)).is_ok();
        assert_eq!(has_time, working.contains(schedule), "{schedule}");
    }
}

#[test]
fn validates_addresses_and_endpoints() {
    assert_admission(
        |address| json!({ "shards": 1, "restore": { "server": { "address": address } } }),
        &["old_1.shop:65535", "[fd00::1]:6379", "fd00::1:6379", "192.0.2.1:1"],
        &["a:6379,b:6379", "old:99999", "old:65536", "old:0", "old"],
    );
    let s3 = |endpoint: &str| json!({ "s3": { "bucket": "a", "secretName": "a", "endpoint": endpoint } });
    assert_admission(
        |endpoint| json!({ "shards": 1, "backup": { "storage": s3(endpoint) } }),
        &["https://s3.example", "http://[fd00::1]:9000/", "http://minio.storage:9000/s3"],
        &["https://s3.example:99999", "https://a,https://b", "https://"],
    );
}

fn with_external(domain: &str, range: &str) -> Value {
    let external = json!({ "mode": "LoadBalancer", "domain": domain, "loadBalancerSourceRanges": [range] });
    json!({ "shards": 1, "users": [{ "name": "default" }],
        "networking": { "discovery": { "preferredEndpointType": "Hostname" }, "external": external } })
}

#[test]
fn validates_domains_and_source_ranges() {
    assert_admission(
        |domain| with_external(domain, "192.0.2.0/24"),
        &["192.0.2.10.nip.io", "valkey.zone1"],
        &["192.0.2.10", "10"],
    );
    assert_admission(
        |range| with_external("valkey.example.com", range),
        &["0.0.0.0/0", "192.0.2.255/32", "::/0", "2001:db8::1/128"],
        &["192.0.2.0/33", "192.0.256.0/24", "192.0.2/24", "2001:db8::/129"],
    );
}
