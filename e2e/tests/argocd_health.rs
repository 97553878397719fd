//! Tests the Argo CD health check, using a real Valkey server as the Lua interpreter.

#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

mod common;

use std::path::Path;

use serde_json::{Value, json};

use common::processes::{Processes, node_config};
use common::{call_node, newest_version};

/// Returns an object with the given observed generation, and the given conditions set to true.
fn object(observed_generation: i64, conditions: &[&str]) -> Value {
    let condition = |type_: &&str| json!({ "type": type_, "status": "True", "message": type_ });
    let entries: Vec<Value> = conditions.iter().map(condition).collect();
    json!({ "metadata": { "generation": 2 }, "status": { "observedGeneration": observed_generation, "conditions": entries } })
}

#[tokio::test]
async fn maps_conditions_to_health() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../manifests/argocd/health.lua");
    let check = std::fs::read_to_string(file).unwrap();
    let script = format!(
        "local obj = cjson.decode(ARGV[1])\nlocal function check()\n{check}\nend\nlocal health = check()\nreturn {{health.status, health.message}}"
    );
    let servers = Processes::start(newest_version(), 1, node_config());
    for (object, status) in [
        (json!({ "metadata": { "generation": 1 } }), "Progressing"),
        (object(-1, &[]), "Progressing"),
        (object(1, &["Ready"]), "Progressing"),
        (object(2, &["Ready"]), "Healthy"),
        (object(2, &["Progressing", "Reconciling"]), "Progressing"),
        (object(2, &["Ready", "Paused"]), "Suspended"),
        (object(2, &["Paused", "Degraded"]), "Degraded"),
        (object(2, &["Stalled"]), "Degraded"),
    ] {
        let reply = call_node(servers.addr(0), &["EVAL", &script, "0", &object.to_string()]).await;
        assert_eq!(reply.items().unwrap().first().and_then(|item| item.text()), Some(status), "{object}");
    }
}
