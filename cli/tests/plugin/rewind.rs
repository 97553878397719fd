//! Tests how `rewind` reports each outcome, against a mock API server.

use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::{Value, json};

use super::program::{MockApiServer, demo_cluster, refusal};

const TIME: &str = "2026-01-01T02:00:00Z";

/// Rewinds a cluster whose rewind ends in `phase` as soon as it is requested. Returns the exit code and the output.
fn rewind(phase: &str, last_restore: &Value) -> (Option<i32>, String) {
    let mut before = demo_cluster();
    before["metadata"]["uid"] = json!("u");
    before["status"] = json!({ "backup": { "continuous": {
        "firstRestorableTime": "2026-01-01T01:00:00Z",
        "lastRestorableTime": "2026-01-01T03:00:00Z",
    } } });
    let mut after = before.clone();
    after["status"]["rewind"] = json!({ "uid": "u", "number": 1, "to": TIME, "phase": phase,
        "message": "the data does not fit", "since": TIME, "revision": 1 });
    after["status"]["lastRestore"] = last_restore.clone();
    let is_requested = AtomicBool::new(false);
    let server = MockApiServer::with_bodies(move |method, path, _| {
        if !path.ends_with("/demo") {
            return refusal(403, r#"forbidden: User "u" cannot list resource "deployments""#);
        }
        if method == "PATCH" {
            is_requested.store(true, Ordering::SeqCst);
        }
        (200, if is_requested.load(Ordering::SeqCst) { &after } else { &before }.to_string())
    });
    server.run(&["rewind", "demo", "--to", TIME, "--yes"])
}

#[test]
fn only_complete_rewind_exits_0() {
    let complete = json!({ "finishedAt": TIME, "keys": 3, "complete": true });
    let (code, text) = rewind("Done", &complete);
    assert_eq!(code, Some(0), "{text}");

    let (code, text) =
        rewind("Done", &json!({ "finishedAt": TIME, "keys": 2, "warning": "shard 1 ends early" }));
    assert!(
        code == Some(1) && text.contains("The rewind is incomplete: shard 1 ends early"),
        "{code:?} {text}"
    );

    let (code, text) = rewind("Refused", &complete);
    assert!(
        code == Some(1) && text.contains("no data was changed: the data does not fit"),
        "{code:?} {text}"
    );
}
