//! Tests the order and wording of problems, and the warnings before a rewind or restore.

use kubectl_valkey::check_result::CheckResult;
use kubectl_valkey::checks::Level;
use kubectl_valkey::checks::cluster::check_cluster;
use kubectl_valkey::checks::facts::ClusterFacts;
use kubectl_valkey::forecast::forecast_creation;
use kubectl_valkey::forecast::rewind::describe_discarded;
use kubectl_valkey::render::Style;
use kubectl_valkey::render::checks::render_findings;
use kubectl_valkey::render::status::render_summary;
use serde_json::{from_value, json};
use testkit::plan_world::parse_world;
use testkit::report::report;
use valkey_cluster_core::api::State;
use valkey_cluster_core::model::FailureBackoff;
use valkey_cluster_core::model::advice::Advice;
use valkey_cluster_core::plan::plan;

use super::checks::{facts, now, problem_text};

fn check_output(cluster_facts: &ClusterFacts) -> Vec<String> {
    render_findings(&check_cluster(cluster_facts, &Ok(Vec::new()), now()), false, &Style::plain(now()))
}

#[test]
fn each_problem_has_its_own_reason_severity_and_action() {
    let cluster_facts = facts(&json!([
        { "reason": "RestoreFailed", "problem": "no storage; check it", "next": "fix a" },
        { "reason": "NodeSilent", "problem": "b is silent", "next": "fix b" },
        { "reason": "KnownFault", "problem": "c has a bug", "next": "fix c" },
    ]));
    assert_eq!(
        render_summary(&cluster_facts.cluster, None, &Style::plain(now())),
        [
            "Problem    the data cannot be loaded: no storage; check it",
            "Action     fix a",
            "Problem    b is silent",
            "Action     fix b",
            "Warning    c has a bug",
            "Action     fix c",
        ]
    );
    let findings = check_cluster(&cluster_facts, &Ok(Vec::new()), now());
    let findings: Vec<_> = findings.iter().map(|f| (f.level, f.text.as_str(), f.next.as_str())).collect();
    assert_eq!(
        findings[..3],
        [
            (Level::Failure, "the data cannot be loaded: no storage; check it (RestoreFailed)", "fix a"),
            (Level::Failure, "network: b is silent (NodeSilent)", "fix b"),
            (Level::Warning, "c has a bug (KnownFault)", "fix c"),
        ]
    );
}

#[test]
fn shows_each_problem_that_the_operator_reports() {
    let world = ["cluster 3x1 healthy", "dead 0-0 Refused", "node 1-0 data=1000 used=1000 limit=1000"];
    let mut snapshot = parse_world(&world).unwrap();
    snapshot.desired.template.image = "valkey/valkey-bundle:9.1.5".to_owned();
    let status = report(&snapshot, &plan(&snapshot, &FailureBackoff::default()), &[], None).status;
    let mut cluster_facts = facts(&json!([]));
    cluster_facts.cluster.status = Some(status);
    let findings = check_cluster(&cluster_facts, &Ok(Vec::new()), now());
    let summary = render_summary(&cluster_facts.cluster, None, &Style::plain(now())).join("\n");
    let expected = [
        (Level::Failure, "(PrimaryLost)", "wait a few seconds"),
        (Level::Failure, "(MemoryFull)", "raise maxmemory"),
        (Level::Warning, "(KnownFault)", "set spec.image"),
        (Level::Warning, "(ModulesNotLoaded)", "list the ones you need"),
    ];
    for (position, (level, reason, next)) in expected.into_iter().enumerate() {
        let finding = &findings[position];
        assert!(finding.level == level && finding.text.ends_with(reason), "{findings:#?}");
        assert!(finding.next.starts_with(next), "{findings:#?}");
        let label = if level == Level::Failure { "Problem" } else { "Warning" };
        let problem = finding.text.trim_end_matches(reason).trim_end();
        assert!(summary.contains(&format!("{label}    {problem}\nAction     {next}")), "{summary}");
    }
}

#[test]
fn status_without_list_shows_its_own_reason() {
    for (state, reason, expected) in [
        (State::Degraded, "PrimaryLost", "Failure: a; also: b (PrimaryLost)"),
        (State::Degraded, "FailedMount", "Failure: a; also: b (FailedMount)"),
        (State::Ready, "SettingRefused", "Failure: a; also: b (SettingRefused)"),
        (State::Ready, "BackupFailed", "Failure: backups are failing: a; also: b (BackupFailed)"),
        (State::Ready, "ClusterHealthy", ""),
    ] {
        let mut cluster_facts = facts(&json!([]));
        let status = cluster_facts.cluster.status.as_mut().unwrap();
        (status.state, status.reason, status.message) = (Some(state), reason.into(), "a; also: b".into());
        assert_eq!(problem_text(&cluster_facts), expected);
        let summary = render_summary(&cluster_facts.cluster, None, &Style::plain(now()));
        assert_eq!(summary == ["Action     none"], expected.is_empty(), "{summary:?}");
    }
}

#[test]
fn check_does_not_repeat_a_backup_failure() {
    let mut cluster_facts = facts(&json!([
        { "reason": "BackupFailed", "problem": "no backup Pod", "next": "set its CPU" },
        { "reason": "KnownFault", "problem": "a bug", "next": "upgrade" },
    ]));
    cluster_facts.backup_needs = vec![CheckResult::Refused(Advice::new("no Pod", "set its CPU")); 2];
    let lines = check_output(&cluster_facts);
    assert!(lines[1].starts_with("  failure    backups are failing: no backup Pod"), "{lines:#?}");
    assert!(lines.last().unwrap().starts_with("1 failure, 1 warning") && lines.len() == 6, "{lines:#?}");
}

#[test]
fn failed_verification_fails_check() {
    let cluster_facts = facts(&json!([{ "reason": "VerificationFailed", "problem": "unknown key" }]));
    assert_eq!(problem_text(&cluster_facts), "Failure: unknown key (VerificationFailed)");
}

#[test]
fn warns_about_risky_restores_and_requests() {
    let mut cluster_facts = facts(&json!([]));
    let storage = json!({ "persistentVolumeClaim": { "claimName": "backups" } });
    cluster_facts.cluster.spec = from_value(json!({
        "shards": 1,
        "resources": { "requests": { "memory": "128Mi" }, "limits": { "memory": "1Gi" } },
        "restore": { "backup": { "pointInTime": "2026-01-01T00:00:00Z", "storage": storage } },
    }))
    .unwrap();
    let notes = forecast_creation(&cluster_facts.cluster).notes.join("\n");
    assert!(
        notes.contains("stay closed if the backup's data is protected") && notes.contains("below the limit"),
        "{notes}"
    );
    cluster_facts.cluster.status.as_mut().unwrap().last_restore =
        from_value(json!({ "finishedAt": now(), "keys": 1 })).unwrap();
    let text = problem_text(&cluster_facts);
    assert!(text.contains("without the writes after 2026") && text.contains("below the limit"), "{text}");
}

#[test]
fn rewind_describes_discarded_writes() {
    let mut cluster = facts(&json!([])).cluster;
    let at = |time: &str| format!("2026-01-01T{time}Z");
    assert!(describe_discarded(&cluster, now(), now()).unwrap_err().contains("no continuous backup"));
    cluster.status.as_mut().unwrap().backup = from_value(json!({ "continuous": {
        "firstRestorableTime": at("01:00:00"),
        "lastRestorableTime": at("09:00:00"),
        "gaps": [{ "from": at("02:00:00"), "until": at("03:00:00") }],
        "flushes": [{ "command": "FLUSHALL", "before": at("04:00:00.5") }],
        "rewindDowntimes": [
            { "from": at("01:00:00"), "minSeconds": 10, "maxSeconds": 12 },
            { "from": at("05:00:00"), "minSeconds": 20, "maxSeconds": 420 },
        ],
    } }))
    .unwrap();
    let describe =
        |time| describe_discarded(&cluster, at(time).parse().unwrap(), at("10:00:00").parse().unwrap());
    assert!(describe("04:00:00.5").unwrap()[1].contains("includes the FLUSHALL"));
    for (time, estimate) in
        [("04:30:00", "about 11 s."), ("05:36:00", "about 80 s (up to 7 min"), ("09:30:00", "about 7 min.")]
    {
        assert!(describe(time).unwrap()[1].contains(estimate), "{:?}", describe(time));
    }
    assert!(describe("02:00:00.9").is_ok(), "the last partial second of a window should be accepted");
    for (time, why) in [("00:59:00", "outside"), ("02:30:00", "outside"), ("11:00:00", "in the future")] {
        assert!(describe(time).unwrap_err().contains(why), "{time}");
    }
}
