//! Tests that `check` finds faults that the status does not show, and omits any "ok" line that a
//! fault contradicts.

use kubectl_valkey::check_result::CheckResult;
use kubectl_valkey::checks::cluster::check_cluster;
use kubectl_valkey::checks::facts::{Certificate, ClusterFacts};
use kubectl_valkey::render::Style;
use kubectl_valkey::render::checks::render_findings;
use kubectl_valkey::render::status::render_summary;
use serde_json::{Value, from_value, json};

use super::checks::{FactsChange, assert_each_is_reported, facts, now, problem_text, restoring_facts};

fn check_output(cluster_facts: &ClusterFacts) -> String {
    render_findings(&check_cluster(cluster_facts, &Ok(Vec::new()), now()), true, &Style::plain(now()))
        .join("\n")
}

/// Returns a list with a single problem.
fn problem(reason: &str) -> Value {
    json!([{ "reason": reason, "problem": "why", "next": "fix it" }])
}

fn paused(mut cluster_facts: ClusterFacts) -> ClusterFacts {
    let condition = json!({ "type": "Paused", "status": "True", "reason": "Paused", "message": "why",
        "lastTransitionTime": now() });
    cluster_facts.cluster.status.as_mut().unwrap().conditions.push(from_value(condition).unwrap());
    cluster_facts
}

fn add_service(cluster_facts: &mut ClusterFacts, service: Value) {
    cluster_facts.services = Ok(vec![from_value(service).unwrap()]);
}

#[test]
fn reports_external_changes() {
    let cases: [(FactsChange, &str); 5] = [
        (
            |f| add_service(f, json!({ "spec": { "internalTrafficPolicy": "Local" } })),
            "internalTrafficPolicy is Local",
        ),
        (
            |f| add_service(f, json!({ "spec": { "externalTrafficPolicy": "Local" } })),
            "externalTrafficPolicy is Local",
        ),
        (
            |f| {
                let held = json!({ "name": "a", "finalizers": ["a.io/b"], "deletionTimestamp": now() });
                add_service(f, json!({ "metadata": held }));
            },
            "the deleted Service a is held by the finalizer a.io/b",
        ),
        (|f| f.cluster.metadata.generation = Some(2), "does not reflect the latest spec"),
        (
            |f| {
                let names = ["valkey-demo.default.svc", "*.svc"].map(str::to_owned).into();
                f.certificate =
                    Some(Ok(Certificate { expires: "2100-01-01T00:00:00Z".parse().unwrap(), names }));
            },
            "not valid for valkey-demo.shop.svc",
        ),
    ];
    assert_each_is_reported(&cases);
}

#[test]
fn old_backup_leaves_storage_and_secret_unverified() {
    let mut cluster_facts = facts(&json!([]));
    let backup = json!({ "name": "a", "finishedAt": "2026-01-01T02:00:00Z", "keys": 1, "bytes": 1 });
    cluster_facts.cluster.status.as_mut().unwrap().backup =
        from_value(json!({ "recent": [backup] })).unwrap();
    cluster_facts.backup_secrets.insert("bucket".to_owned(), "2026-01-01T01:00:00Z".parse().unwrap());
    assert_eq!(
        problem_text(&cluster_facts),
        "Unchecked: whether the storage is reachable and still has that backup"
    );
    assert!(check_output(&cluster_facts).contains("kubectl valkey backup verify demo -n shop a"));

    cluster_facts.backup_secrets.insert("bucket".to_owned(), "2026-01-01T09:30:00Z".parse().unwrap());
    assert!(problem_text(&cluster_facts).contains("Warning: the Secret bucket was updated at 09:30"));
}

#[test]
fn harmless_changes_give_no_warning() {
    let mut cluster_facts = facts(&json!([]));
    add_service(
        &mut cluster_facts,
        json!({ "spec": { "internalTrafficPolicy": "Local", "clusterIP": "None" } }),
    );
    for (name, permissions) in [("monitor", "+info +ping"), ("selected", "(+GET ~a:*)"), ("news", "+@all &*")]
    {
        cluster_facts
            .cluster
            .spec
            .users
            .push(from_value(json!({ "name": name, "permissions": permissions })).unwrap());
    }
    assert_eq!(problem_text(&cluster_facts), "");
}

#[test]
fn faults_suppress_contradicting_ok_findings() {
    let cases: [(FactsChange, &str); 3] = [
        (|f| f.primaries[0].memory.as_mut().unwrap().used = 100, "accept writes"),
        (|f| f.cluster.status.as_mut().unwrap().topology[0].replicas.clear(), "on different workers"),
        (|f| *f = facts(&problem("AddressUnusable")), "given stable addresses"),
    ];
    for (change, claim) in cases {
        let mut cluster_facts = facts(&json!([]));
        assert!(check_output(&cluster_facts).contains(claim), "{claim}");
        change(&mut cluster_facts);
        assert!(!check_output(&cluster_facts).contains(claim), "{claim}");
    }
}

#[test]
fn reports_missing_service_once_even_when_paused() {
    let problems_with = |base: ClusterFacts, outcome| {
        problem_text(&ClusterFacts { missing_service: Some(("a".to_owned(), outcome)), ..base })
    };
    let refused = CheckResult::Refused("why".to_owned());
    assert_eq!(problems_with(facts(&problem("AddressUnusable")), refused), "Failure: why (AddressUnusable)");
    assert!(
        problems_with(paused(facts(&json!([]))), CheckResult::Allowed)
            .contains("Failure: the Service a is missing")
    );
    assert_eq!(problems_with(facts(&json!([])), CheckResult::Allowed), "");
}

#[test]
fn refill_suppresses_backup_advice() {
    let mut cluster_facts = restoring_facts("ShardLost", &Value::Null);
    let status = cluster_facts.cluster.status.as_mut().unwrap();
    status.problems = from_value(json!([{ "reason": "BackupFailed", "problem": "why" }])).unwrap();
    let loss = json!({ "time": now(), "reason": "ShardLost", "slots": "0-99", "message": "" });
    status.last_loss = from_value(loss).unwrap();
    let text = check_output(&cluster_facts);
    assert!(
        text.contains("wait for the operator to reload these slots") && !text.contains("backup now"),
        "{text}"
    );
}

#[test]
fn notice_remedy_comes_last() {
    let cluster_facts = paused(facts(&problem("KnownFault")));
    let lines = render_summary(&cluster_facts.cluster, None, &Style::plain(now()));
    let first = lines.iter().find(|line| line.starts_with("Action")).unwrap();
    assert!(first.contains("resume") && lines.last().unwrap().contains("fix it"), "{lines:#?}");
}

#[test]
fn connectivity_is_unchecked_without_pod_access() {
    let cluster_facts =
        ClusterFacts { pods: Err("requires permission to list pods".to_owned()), ..facts(&json!([])) };
    assert_eq!(
        problem_text(&cluster_facts),
        "Unchecked: Pods and client connectivity: requires permission to list pods"
    );
}
