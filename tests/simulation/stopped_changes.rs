//! A property test: a change that is stopped halfway blocks neither a repair nor its own revert.
//!
//! `STOPS=<n>` sets the number of cases (default 99). `STOP=<seed>` runs a single case and prints its log.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use simulation::sim::run::stopped_changes::stop_and_revert;
use simulation::sim::run::tally::Tally;
use simulation::sim::state::trace::Trace;
use valkey_cluster_operator::api;
use valkey_cluster_operator::api::unsupported_fields::FIELDS;

use crate::env_number;

/// Returns changes that together cover the spec, as merge patches.
fn changes() -> Vec<Value> {
    let memory = |limit: &str| json!({ "limits": { "memory": limit } });
    let user = json!({ "name": "reader", "nopass": true, "commands": { "allow": ["@read"] } });
    let bucket = json!({ "s3": { "bucket": "backups", "secretName": "bucket" } });
    vec![
        json!({ "resources": memory("256Mi") }),
        json!({ "resources": memory("192Mi"), "config": { "maxmemory": "130mb" } }),
        json!({ "resources": { "limits": { "memory": "256Mi" }, "requests": { "cpu": "200m" } } }),
        json!({ "resources": memory("256Mi"), "image": "valkey:9.1.3" }),
        json!({ "resources": memory("256Mi"), "shards": 4 }),
        json!({ "resources": memory("256Mi"), "podMetadata": { "labels": { "team": "a" } } }),
        json!({ "resources": memory("96Mi") }),
        json!({ "shards": 4 }),
        json!({ "shards": 1 }),
        json!({ "replicas": 2 }),
        json!({ "replicas": 0 }),
        json!({ "replicas": null, "replicasPerShard": 2, "restartedAt": "now" }),
        json!({ "image": "valkey:9.1.3", "maxDisruptedShards": 3 }),
        json!({ "image": "valkey:9.1.3", "canaryShards": 1 }),
        json!({ "imagePullSecrets": [{ "name": "registry" }] }),
        json!({ "modules": [{ "path": "/usr/lib/module.so" }] }),
        json!({ "config": { "tcp-backlog": "1024", "timeout": "60" } }),
        json!({ "users": [user], "maxBorrowedMemory": "100%" }),
        json!({ "acl": { "users": [{ "name": "reader", "password": { "type": "Any" } }] }, "deletionProtection": true }),
        json!({ "podSecurityContext": { "runAsUser": 1000 } }),
        json!({ "serviceAccountName": "valkey" }),
        json!({ "podDisruptionBudget": { "mode": "Disabled" }, "failoverPolicy": { "mode": "Safe" } }),
        json!({ "scheduling": { "priorityClassName": "high" } }),
        json!({ "scheduling": { "node": { "spread": { "shard": { "mode": "Required" } } } } }),
        json!({ "networking": { "tls": { "certificates": { "server": { "secretName": "certs" } } } } }),
        json!({ "networking": { "addresses": "Pod" }, "serviceMetadata": { "labels": { "team": "a" } } }),
        json!({ "podMetadata": { "annotations": { "example.com/profile": "strict" } } }),
        json!({ "exporter": { "enabled": true } }),
        json!({ "containers": [{ "name": "agent", "image": "agent:1" }] }),
        json!({ "terminationGracePeriodSeconds": 600 }),
        json!({ "purgeKeysOnRebalance": true, "resources": memory("256Mi") }),
        json!({ "balance": { "by": "Memory" }, "backup": { "storage": bucket } }),
        json!({ "paused": true, "restartedAt": "now" }),
    ]
}

#[test]
fn changes_cover_every_mutable_field() {
    let crd = serde_json::to_value(api::crd()).unwrap();
    let spec = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"];
    let changed: BTreeSet<String> =
        changes().iter().flat_map(|change| change.as_object().unwrap().keys().cloned()).collect();
    let is_rejected = |name: &str| FIELDS.iter().any(|field| field.within == ["spec"] && field.field == name);
    let fields = spec.as_object().unwrap().keys();
    let untried: Vec<&String> =
        fields.filter(|name| !changed.contains(*name) && !is_rejected(name)).collect();
    assert_eq!(untried, ["restore"], "only a new cluster reads `restore`");
}

#[test]
fn stopped_change_blocks_neither_repair_nor_revert() {
    let changes = changes();
    let change_for = |seed: u64| &changes[usize::try_from(seed).unwrap() % changes.len()];
    if let Some(seed) = env_number("STOP") {
        let (world, result) = stop_and_revert(seed, change_for(seed), Trace::on());
        println!("{}", world.trace.text);
        return result.unwrap();
    }
    let (mut tally, mut failures) = (Tally::default(), Vec::new());
    for seed in 0..env_number("STOPS").unwrap_or(99) {
        let (world, result) = stop_and_revert(seed, change_for(seed), Trace::default());
        tally.add(&world.tally);
        failures.extend(result.err().map(|why| format!("STOP={seed} {}: {why}", change_for(seed))));
    }
    println!("{tally}");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    for event in [
        "crash repaired during a stopped change",
        "reverted despite the obstacle",
        "borrowed memory returned",
    ] {
        assert!(tally.count(event) > 0, "no case had this: {event}");
    }
}
