//! Tests `backup` and `import` against a mock API server whose fake operator reacts immediately to each
//! patch.

use std::collections::BTreeMap;
use std::sync::Mutex;

use kubectl_valkey::commands::backup::status_for_request;
use kubectl_valkey::connection::parse_cluster;
use kubectl_valkey::forecast::slots::Measurements;
use kubectl_valkey::forecast::{Forecast, forecast_change, forecast_creation};
use kubectl_valkey::render::backups::render_backups;
use kubectl_valkey::render::overview::render_overview;
use kubectl_valkey::render::status::render_summary;
use serde_json::{Value, json};
use valkey_cluster_core::api::{StatusReason, ValkeyCluster};
use valkey_cluster_core::model::{Memory, Shard};

use crate::program::{MockApiServer, demo_cluster, refusal};
use crate::style;

const TIME: &str = "2026-01-02T03:00:00Z";

fn merged(mut object: Value, patch: &Value) -> Value {
    json_patch::merge(&mut object, patch);
    object
}

fn parse_object(object: Value) -> ValkeyCluster {
    let stored = merged(object, &json!({ "metadata": { "uid": "u" } }));
    parse_cluster(serde_json::from_value(stored).unwrap()).unwrap()
}

/// Starts a mock API server for `object`. After each patch, `operator` returns the status patch to
/// apply.
fn mock_server(object: Value, operator: impl Fn(&Value) -> Value + Send + Sync + 'static) -> MockApiServer {
    let object = Mutex::new(object);
    MockApiServer::with_bodies(move |method, path, body| {
        if !path.ends_with("/demo") {
            return refusal(403, r#"forbidden: User "u" cannot list resource "others""#);
        }
        let mut object = object.lock().unwrap();
        if method == "PATCH" {
            json_patch::merge(&mut object, &serde_json::from_str(body).unwrap());
            let status = json!({ "status": operator(&object) });
            json_patch::merge(&mut object, &status);
        }
        (200, object.to_string())
    })
}

/// Runs the plugin with the arguments in `line`. Asserts that it exits with `code` and prints `expected`.
#[track_caller]
fn assert_command(server: &MockApiServer, line: &str, code: i32, expected: &str) {
    let (exit_code, text) = server.run(&line.split(' ').collect::<Vec<_>>());
    assert!(exit_code == Some(code) && text.contains(expected), "{line}: {exit_code:?} {text}");
}

fn condition(type_: &str, status: &str, reason: &str, message: &str) -> Value {
    json!({ "type": type_, "status": status, "reason": reason, "message": message, "lastTransitionTime": TIME })
}

/// Returns an entry of `status.problems` with the reason's general remedy.
fn problem(reason: &str, text: &str) -> Value {
    json!({ "reason": reason, "problem": text, "next": StatusReason::from(reason).remedy_for("demo", "shop") })
}

fn ready_status() -> Value {
    json!({ "state": "Ready", "conditions": [condition("Ready", "True", "ClusterHealthy", "")] })
}

/// Returns a `status.backup.recent` list with one backup.
fn recent_backups(name: &str) -> Value {
    json!([{ "name": name, "finishedAt": TIME, "keys": 1200, "bytes": 1536 }])
}

/// Returns the status record of a backup or verification Pod that ended without failures.
fn run() -> Value {
    json!({ "endedAt": TIME, "failures": 0, "generation": 1 })
}

/// Returns a ready cluster with one backup, named `old`, for a request whose annotation value was `earlier`.
fn cluster_with_backup() -> Value {
    let backup = json!({ "storage": { "persistentVolumeClaim": { "claimName": "c" } } });
    let status = merged(
        ready_status(),
        &json!({ "backup": { "recent": recent_backups("old"), "request": "earlier", "lastRun": run() } }),
    );
    merged(demo_cluster(), &json!({ "spec": { "backup": backup }, "status": status }))
}

const HELD_BACKUP: &str = "20260101T030000Z-u";

fn after_data_loss() -> Value {
    let message = format!("Backup {HELD_BACKUP} with 1200 keys is the last one before the loss of a shard");
    let held =
        merged(recent_backups(HELD_BACKUP)[0].clone(), &json!({ "reason": "ShardLost", "message": message }));
    let foreign =
        merged(recent_backups("20260102T020000Z-v")[0].clone(), &json!({ "cluster": "shop/staging" }));
    let backup = json!({ "recent": [recent_backups("20260102T030000Z-u")[0], foreign], "held": [held], "nextAt": "2026-01-02T06:00:00Z" });
    let loss = json!({ "time": TIME, "reason": "ShardLost", "slots": "0-99", "message": "Data was lost", "backup": HELD_BACKUP });
    let (conditions, problems) =
        ([condition("BackupHeld", "True", "BackupHeld", &message)], [problem("BackupHeld", &message)]);
    let spec = json!({ "backup": { "keep": { "pinned": ["20250101T000000Z-u"] } } });
    merged(
        cluster_with_backup(),
        &json!({ "spec": spec, "status": { "backup": backup, "lastLoss": loss, "conditions": conditions,
            "problems": problems } }),
    )
}

/// Returns a cluster whose restore found no backup and loaded no keys.
fn cluster_restored_empty() -> Value {
    let restore = json!({ "finishedAt": TIME, "keys": 0, "warning": "s3://backups/taem has no backup for this cluster" });
    merged(demo_cluster(), &json!({ "status": merged(ready_status(), &json!({ "lastRestore": restore })) }))
}

/// Returns an import's report of the source's commands that would fail in cluster mode.
fn readiness_report() -> Value {
    let examples = [r#"LMOVE "queue:default" "queue:working" (CROSSSLOT)"#];
    json!({ "crossSlotCommands": 3, "crossSlotTransactions": 1, "unsupportedCommands": 0, "examples": examples })
}

fn with_unresponsive_source() -> Value {
    let import =
        json!({ "sourceProblem": "the source is not responding (old:6379: timed out waiting for a reply)" });
    merged(
        importing_cluster(true),
        &json!({ "status": { "restore": { "lagBytes": null, "import": import } } }),
    )
}

/// Returns a cluster with a running import. `follow` is the value of `spec.restore.server.follow`.
fn importing_cluster(follow: bool) -> Value {
    let import = json!({ "readiness": readiness_report(), "lastRestart": "the source ran SWAPDB, which cannot be replayed" });
    let restore =
        json!({ "reason": "Create", "shards": [0], "since": TIME, "lagBytes": 2048, "import": import });
    let spec = json!({ "restore": { "server": { "address": "old:6379", "follow": follow } } });
    merged(
        demo_cluster(),
        &json!({ "spec": spec, "status": { "state": "Initializing", "restore": restore } }),
    )
}

#[test]
fn backup_prints_name_or_error() {
    let server_with_result = |result: Value| {
        mock_server(cluster_with_backup(), move |object| {
            let request = json!({ "request": object["metadata"]["annotations"]["valkey.io/backup"] });
            json!({ "backup": merged(request, &result) })
        })
    };
    let server = server_with_result(json!({ "recent": recent_backups("new") }));
    assert_command(&server, "backup now demo", 0, "backup new has 1200 keys (1.5 KiB)\n");
    assert_command(&server, "backup list demo", 0, "\nnew ");
    assert_command(&server, "backup list demo -o json", 0, r#""name": "new""#);
    let server = server_with_result(json!({ "lastError": "no such bucket" }));
    assert_command(&server, "backup now demo", 1, "error: the backup failed: no such bucket");
    assert_command(&server, "backup list demo", 0, "the last backup failed: no such bucket");
    assert_command(
        &mock_server(cluster_with_backup(), |_| json!({})),
        "backup now demo --timeout 1",
        1,
        "timed out waiting",
    );
}

#[test]
fn verify_succeeds_only_for_intact_backup() {
    for (result, code) in [("Intact", 0), ("Damaged", 1), ("Failed", 1)] {
        let server = mock_server(cluster_with_backup(), move |object| {
            let request = object["metadata"]["annotations"]["valkey.io/verify-backup"].as_str().unwrap();
            let message = format!("it says why about {}", request.split(' ').next().unwrap());
            json!({ "lastVerification": { "request": request, "backup": "", "result": result, "message": message, "run": run() } })
        });
        assert_command(&server, "backup verify demo", code, "it says why about latest\n");
        assert_command(&server, "backup verify demo old", code, "it says why about old\n");
    }
}

#[test]
fn pins_unpins_and_releases_backups() {
    let server = mock_server(after_data_loss(), |object| {
        let is_released = object["spec"]["backup"]["keep"]["released"] == json!([HELD_BACKUP]);
        if is_released { json!({ "backup": { "held": null } }) } else { json!({}) }
    });
    assert_command(&server, &format!("backup pin demo {HELD_BACKUP}"), 0, "is pinned");
    assert_command(&server, "backup list demo", 0, "pinned, held (ShardLost)");
    assert_command(&server, &format!("backup unpin demo {HELD_BACKUP}"), 0, "is no longer pinned");
    assert_command(&server, &format!("backup unpin demo {HELD_BACKUP}"), 1, "is not pinned");
    assert_command(&server, "backup release demo 20260102T030000Z-u", 1, "is not held");
    assert_command(&server, &format!("backup release demo {HELD_BACKUP}"), 0, "is released");
    assert_command(&server, "backup list demo", 0, "20250101T000000Z-u");
}

#[test]
fn plan_rejects_broken_backup_config() {
    let server =
        MockApiServer::with_bodies(|method, path, body| match (method, path.rsplit('/').next().unwrap()) {
            ("GET", "demo") => {
                (200, merged(demo_cluster(), &json!({ "metadata": { "uid": "u" } })).to_string())
            }
            ("PATCH", _) => (200, merged(demo_cluster(), &serde_json::from_str(body).unwrap()).to_string()),
            ("GET", "half") => {
                (200, json!({ "metadata": {}, "data": { "AWS_ACCESS_KEY_ID": "aWQ=" } }).to_string())
            }
            ("GET", "missing" | "valkey-demo-backup") => {
                (404, json!({ "status": "Failure", "reason": "NotFound", "code": 404 }).to_string())
            }
            ("POST", _) => refusal(403, "serviceaccount \"absent\" not found"),
            _ => refusal(403, r#"forbidden: User "u" cannot list resource "others""#),
        });
    let fields = [
        "storage.s3.bucket=b",
        "storage.s3.secretName=half",
        "storage.encryption.secretName=missing",
        "schedule=0 24 * * *",
    ];
    let settings = fields.map(|field| format!("--set=backup.{field}"));
    let args: Vec<&str> = ["plan", "demo"].into_iter().chain(settings.iter().map(String::as_str)).collect();
    let (code, text) = server.run(&args);
    for refusal in [
        "the Secret half has no key AWS_SECRET_ACCESS_KEY",
        "the Secret missing does not exist, and no encrypted backup",
        "the backup Pod cannot be created: serviceaccount",
        "spec.backup.schedule \"0 24 * * *\" cannot be used",
        "whether s3://b/shop/demo accepts a backup",
    ] {
        assert!(code == Some(1) && text.contains(refusal), "{refusal}: {code:?} {text}");
    }
}

#[test]
fn backup_requires_storage_and_unpaused_cluster() {
    let server = mock_server(demo_cluster(), |_| panic!("no patch expected"));
    assert_command(&server, "backup now demo", 1, "set spec.backup.storage");
    assert_command(&server, "backup list demo", 1, "set spec.backup.storage");
    let paused = merged(cluster_with_backup(), &json!({ "spec": { "paused": true } }));
    assert_command(
        &mock_server(paused, |_| panic!("no patch expected")),
        "backup now demo",
        1,
        "resume demo -n shop",
    );
}

#[test]
fn backup_request_accepts_only_newer_results() {
    // Whether the request `mine` counts as finished, given the current annotation and the last completed request.
    let is_answered = |annotation: &str, request: &str| {
        let metadata = json!({ "annotations": { "valkey.io/backup": annotation } });
        let change = json!({ "metadata": metadata, "status": { "backup": { "request": request } } });
        status_for_request(
            "mine",
            &parse_object(cluster_with_backup()),
            &parse_object(merged(cluster_with_backup(), &change)),
        )
        .is_some()
    };
    assert!(is_answered("later", "mine") && is_answered("later", "later"));
    assert!(!is_answered("mine", "other") && !is_answered("earlier", "earlier"));
}

#[test]
fn restart_does_not_wait_for_backup() {
    let during = |kind: &'static str| {
        let operation =
            json!({ "kind": kind, "stage": "x", "done": 0, "total": 1, "unit": "x", "progress": "" });
        mock_server(cluster_with_backup(), move |_| json!({ "operation": operation }))
    };
    assert_command(&during("BackingUp"), "restart demo --timeout 1", 0, "BackingUp");
    assert_command(&during("Upgrading"), "restart demo --timeout 1", 1, "timed out waiting");
}

#[test]
fn cutover_prints_duration_and_requires_active_import() {
    let cutover_server = |warning: Option<&'static str>| {
        mock_server(importing_cluster(true), move |object| {
            assert_eq!(object["spec"], importing_cluster(false)["spec"]);
            let last = json!({ "finishedAt": TIME, "source": "old:6379", "keys": 5, "warning": warning });
            let mut status = merged(ready_status(), &json!({ "lastRestore": last }));
            status["restore"] = Value::Null;
            status
        })
    };
    let server = cutover_server(None);
    assert_command(&server, "import cut demo", 0, "the cutover from old:6379 took ");
    assert_command(
        &server,
        "import cut demo",
        1,
        "demo has no import to cut over: it is already open to clients",
    );
    assert_command(
        &cutover_server(Some("3 were evicted")),
        "import cut demo",
        1,
        "keys may be missing: 3 were evicted",
    );
    assert_command(
        &mock_server(demo_cluster(), |_| panic!("no patch expected")),
        "import cut demo",
        1,
        "no spec.restore.server",
    );
    assert_command(
        &mock_server(importing_cluster(false), |_| panic!("no patch expected")),
        "import cut demo",
        1,
        "is already false",
    );
}

#[test]
fn blocked_cutover_is_cancelled_unless_forced() {
    let operator = |object: &Value| {
        let server = &object["spec"]["restore"]["server"];
        if server["forceCutOver"] == true {
            let last = json!({ "finishedAt": TIME, "source": "old:6379", "keys": 5, "warning": "it was forced",
                "comparison": "5 keys at the source, 5 in the cluster", "readiness": readiness_report() });
            let mut status = merged(ready_status(), &json!({ "lastRestore": last }));
            status["restore"] = Value::Null;
            return status;
        }
        let refusal = (server["follow"] == false).then_some("the source is still being written to");
        json!({ "restore": { "import": { "cutOverRefused": refusal } } })
    };
    let server = mock_server(importing_cluster(true), operator);
    // The first command turns `follow` back on, so the second can attempt the cutover again.
    assert_command(
        &server,
        "import cut demo",
        1,
        "the import keeps following the source: the source is still being written to",
    );
    assert_command(
        &server,
        "import cut demo",
        1,
        "3 cross-slot commands, 1 cross-slot transaction; use the same hash tag",
    );
    assert_command(&server, "import cut demo --force", 0, "compared with the source: 5 keys at the source");
    assert_command(
        &mock_server(importing_cluster(false), operator),
        "import cut demo --force",
        0,
        "  LMOVE \"queue:default\"",
    );
    let unresponsive = mock_server(with_unresponsive_source(), |_| panic!("no patch expected"));
    assert_command(
        &unresponsive,
        "import cut demo",
        1,
        "the import keeps following the source: the source is not responding",
    );
    let early = merged(
        importing_cluster(true),
        &json!({ "status": { "restore": { "lagBytes": null, "import": null } } }),
    );
    assert_command(
        &mock_server(early, |_| panic!("no patch expected")),
        "import cut demo",
        1,
        "has not started copying",
    );
}

#[test]
fn plan_describes_changes_to_running_import() {
    let remarks_for = |restore: Value| {
        notes_and_unchecked(&forecast(importing_cluster(true), &json!({ "restore": restore })))
    };
    assert!(remarks_for(json!({ "server": { "follow": false } })).contains("once the source is idle"));
    assert!(
        remarks_for(json!({ "server": { "follow": false, "forceCutOver": true } }))
            .contains("may be left behind")
    );
    assert!(remarks_for(json!({ "excludeKeys": ["tmp:*"] })).contains("the data is loaded again"));
    assert!(remarks_for(Value::Null).contains("only the keys loaded so far"));
}

#[test]
fn status_shows_backups_and_imports() {
    let failed = [condition("BackupReady", "False", "BackupFailed", "no such bucket")];
    let problems = [problem("BackupFailed", "no such bucket")];
    let failing =
        merged(cluster_with_backup(), &json!({ "status": { "conditions": failed, "problems": problems } }));
    let mut lines = Vec::new();
    let clusters = [
        cluster_with_backup(),
        failing,
        importing_cluster(true),
        with_unresponsive_source(),
        after_data_loss(),
        cluster_restored_empty(),
    ];
    let clusters: Vec<ValkeyCluster> = clusters.into_iter().map(parse_object).collect();
    for cluster in &clusters {
        lines.extend(render_summary(cluster, None, &style()));
        lines.push(String::new());
    }
    lines.extend(render_overview(&clusters, false, &BTreeMap::new(), &style()));
    let cluster = parse_object(after_data_loss());
    lines.push(String::new());
    lines.extend(render_backups(
        &cluster,
        cluster.status.as_ref().unwrap().backup.as_ref().unwrap(),
        &style(),
    ));
    crate::assert_golden("transfers", &lines);
}

/// Joins a forecast's notes and the items that it could not check.
fn notes_and_unchecked(impact: &Forecast) -> String {
    [impact.notes.as_slice(), &impact.unchecked].concat().join("\n")
}

/// Forecasts a spec change for a cluster with one nearly empty shard.
fn forecast(object: Value, spec: &Value) -> Forecast {
    let topology = json!([{ "shard": 0, "slots": "0-16383" }]);
    let old = merged(object, &json!({ "spec": { "shards": 1 }, "status": { "topology": topology } }));
    let new = merged(old.clone(), &json!({ "spec": spec }));
    let memory = Memory { used: 1 << 20, data: 1 << 20, limit: 1 << 30, ..Memory::default() };
    let measured = Measurements { sizes: [(Shard(0), memory)].into(), ..Measurements::default() };
    forecast_change(&parse_object(old), &parse_object(new), &measured, None)
}

#[test]
fn plan_leaves_restore_size_unchecked() {
    let with_restore = notes_and_unchecked(&forecast_creation(&parse_object(importing_cluster(false))));
    assert!(
        with_restore.contains("clients are rejected until")
            && with_restore.contains("fits in any slot layout"),
        "{with_restore}"
    );
    assert!(!notes_and_unchecked(&forecast_creation(&parse_object(demo_cluster()))).contains("restore"));
}

#[test]
fn plan_ignores_sizes_of_closed_shards() {
    let more_shards = json!({ "shards": 2 });
    let closed = forecast(importing_cluster(false), &more_shards);
    assert_eq!(closed.bytes, None);
    assert!(notes_and_unchecked(&closed).contains("slot layout depends on its size"), "{closed:?}");
    assert!(notes_and_unchecked(&closed).contains("still to be loaded fits"), "{closed:?}");
    let open = forecast(cluster_with_backup(), &more_shards);
    assert_eq!(open.bytes, Some((1 << 19, 1 << 20)));
    assert!(!notes_and_unchecked(&open).contains("slot layout"), "{open:?}");
}

#[test]
fn plan_warns_about_ignored_restore() {
    let formed = merged(cluster_with_backup(), &json!({ "status": { "formed": true } }));
    let impact = forecast(formed.clone(), &json!({ "restore": { "backup": { "name": "earlier" } } }));
    assert!(notes_and_unchecked(&impact).contains("spec.restore has no effect"), "{impact:?}");
    let for_recovery = forecast(formed, &json!({ "restore": { "backup": {} } }));
    assert_eq!(notes_and_unchecked(&for_recovery), "");
}
