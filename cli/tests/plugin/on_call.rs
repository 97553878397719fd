//! Tests the history, `top` and `audit`.

use std::net::IpAddr;

use kubectl_valkey::activity::Activity;
use kubectl_valkey::audit::{Category, audit_cluster};
use kubectl_valkey::commands::bundle::redacted_yaml;
use kubectl_valkey::render::activity::render_activity;
use kubectl_valkey::render::audit::render_audit;
use kubectl_valkey::render::history::stack_traces;
use kubectl_valkey::render::status::render_status;
use kubectl_valkey::slot_sample::SlotLoad;
use serde_json::{Value, from_value, json};
use valkey_cluster_core::api::ValkeyCluster;
use valkey_cluster_core::model::Shard;
use valkey_cluster_core::protocol::Info;

use super::{assert_golden, healthy_cluster, style};

fn crashing_cluster() -> ValkeyCluster {
    let entry = |minute: u8, kind: &str, (reason, message): (&str, &str), trace: Value| {
        json!({ "time": format!("2026-01-02T02:{minute}:00Z"), "kind": kind, "reason": reason, "message": message,
            "shard": 1, "pod": "valkey-c-1-0", "worker": "w2", "successor": "valkey-c-1-1", "downtimeMs": 130,
            "stackTrace": trace })
    };
    let history = json!([
        entry(50, "Exit", ("Crashed", "signal 11 (SIGSEGV)"), json!(["valkey-server(call+0x1b9)"])),
        entry(40, "PlannedFailover", ("Upgrade", "the spec has changed"), json!([])),
        entry(30, "Exit", ("OOMKilled", "the kernel killed it because memory ran out"), json!([])),
        entry(20, "Failover", ("WorkerUnreachable", "its worker was down or cut off"), json!([])),
    ]);
    let mut cluster = healthy_cluster();
    cluster.status.as_mut().unwrap().history = from_value(history).unwrap();
    cluster
}

#[test]
fn status_and_logs_show_the_history() {
    let cluster = crashing_cluster();
    assert_golden(
        "history",
        &[render_status(&cluster, None, &style()), stack_traces(&cluster, None)].concat(),
    );
    assert_eq!(stack_traces(&cluster, Some(0)), [""; 0]);
}

#[test]
fn bundle_omits_termination_messages() {
    let pod = json!({ "status": { "containerStatuses": [{ "state": { "terminated": { "message": "argv[1]: hunter2" } } }] } });
    assert!(!redacted_yaml(pod).unwrap().contains("hunter2"));
}

/// Returns a two-second sample of a primary, with terminal escape sequences in everything that a client controls.
fn busy_primary() -> Activity {
    let info = |s: u64| {
        let (time, gets, scans, scan_us) = ((1000 + s) * 1_000_000, 5000 * s, 2 * s, 400_000 * s);
        Info::parse(&format!(
            "role:master\nserver_time_usec:{time}\ntotal_commands_processed:{gets}\nused_memory:1048576\n\
             connected_clients:3\ncmdstat_get:calls={gets},usec={gets}\ncmdstat_keys:calls={scans},usec={scan_us}\n\
             cmdstat_set:calls=9,usec=90000000\n"
        ))
    };
    let clients = |s: u64| {
        let line = |(id, ip, user, commands): (u8, u8, &str, u64)| {
            format!(
                "id={id} addr=10.0.0.{ip}:{id} name= flags=N cmd=get user={user} tot-net-in={commands} tot-cmds={commands}"
            )
        };
        let all = [
            (1, 7, "app", 4000 * s),
            (2, 7, "app", 1000 * s),
            (3, 8, "a\u{1b}[2J", 2 * s),
            (4, 9, "_operator", 9 * s),
        ];
        all.map(line).join("\n")
    };
    let slow_log = json!([[1, 999, 200_000, ["KEYS", "\u{1b}]0;x\u{7}\n\u{202e}*"], "10.0.0.8:3", ""]]);
    let acl_log = json!([[
        "count",
        40,
        "reason",
        "auth",
        "username",
        "\u{9b}old",
        "age-seconds",
        "1.5",
        "client-info",
        "addr=10.0.0.6:1"
    ]]);
    Activity {
        pod: "valkey-c-0-0".to_owned(),
        shard: Shard(0),
        ip: None,
        info: [0, 2].map(|s| info(s).unwrap()),
        clients: [0, 2].map(clients),
        slow_log: slow_log.to_string(),
        acl_log: acl_log.to_string(),
        slots: vec![SlotLoad { slot: 42, shard: Shard(0), cpu: 5_000_000, traffic: 5000, keys: 1 }],
        gaps: Vec::new(),
    }
}

#[test]
fn top_ranks_the_load_and_escapes_client_text() {
    let pods = [(IpAddr::from([10, 0, 0, 7]), "shop-5d9f".to_owned())].into();
    let lines = render_activity(&healthy_cluster(), &[busy_primary()], &pods, &style());
    assert!(!lines.concat().contains(|c: char| c.is_control() || c == '\u{202e}'), "{lines:?}");
    assert_golden("top", &lines);
}

#[test]
fn audit_lists_each_finding_once() {
    let mut unreported = healthy_cluster();
    (unreported.metadata.name, unreported.status) = (Some("new".to_owned()), None);
    let audits = [crashing_cluster(), unreported].map(|cluster| audit_cluster(&cluster, style().now));
    assert_golden("audit", &render_audit(&audits, &style()));
}

#[test]
fn audit_finds_stale_and_unverified_backups() {
    let findings = |verified: &str, next: &str| {
        let mut cluster = healthy_cluster();
        cluster.spec.backup =
            from_value(json!({ "storage": { "persistentVolumeClaim": { "claimName": "b" } } })).unwrap();
        let backups = json!({ "recent": [{ "name": "b", "finishedAt": "2025-12-01T00:00:00Z", "keys": 1, "bytes": 1 }],
            "nextAt": format!("{next}T00:00:00Z"), "verification": { "passedAt": format!("{verified}T00:00:00Z") } });
        cluster.status.as_mut().unwrap().backup = from_value(backups).unwrap();
        let all = audit_cluster(&cluster, style().now).findings.into_iter();
        all.filter(|finding| finding.category == Category::Backups)
            .map(|finding| finding.problem)
            .collect::<Vec<_>>()
    };
    assert_eq!(findings("2025-12-26", "2026-01-03"), [""; 0]);
    assert_eq!(findings("2025-12-20", "2026-01-03"), ["no backup has been verified in the last 9 days"]);
    assert_eq!(findings("2025-12-26", "2026-01-02"), ["a backup has been due for 3 h"]);
}
