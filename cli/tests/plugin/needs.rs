//! What `plan` says about the objects and the quota that a cluster needs.

use kubectl_valkey::needs::effective_spec;
use kubectl_valkey::needs::quota::{Footprint, QuotaVerdict, judge_quotas};
use serde_json::{Value, json};
use valkey_cluster_core::resources::PodIds;
use valkey_cluster_core::resources::needs::Needs;

use super::program::{Server, demo, refusal};

fn footprint(spec: &Value) -> Footprint {
    let object = json!({ "metadata": { "name": "demo", "namespace": "shop", "uid": "u" }, "spec": spec });
    let desired = effective_spec(&serde_json::from_value(object).unwrap()).unwrap();
    Footprint::of(&desired, &Needs::of(&desired, "operator", PodIds::default()))
}

fn judge(
    resource: &str,
    [hard, used]: [&str; 2],
    before: &Footprint,
    after: &Value,
    replaces: bool,
) -> QuotaVerdict {
    let quota = json!({ "metadata": { "name": "team" }, "spec": { "hard": { resource: hard } }, "status": { "used": { resource: used } } });
    judge_quotas(&[serde_json::from_value(quota).unwrap()], before, &footprint(after), replaces)
}

#[test]
fn a_new_cluster_has_to_fit_with_all_its_pods_and_services() {
    let external = json!({ "mode": "NodePort", "domain": "example.com" });
    let spec = json!({ "shards": 3, "replicas": 1,
        "networking": { "discovery": { "preferredEndpointType": "Hostname" }, "external": external } });
    let new = |resource, amounts| judge(resource, amounts, &Footprint::default(), &spec, false);
    assert_eq!(
        new("services.nodeports", ["10", "1"]).refused,
        ["the ResourceQuota team has room for 9 more of services.nodeports, and this needs 10; raise it"]
    );
    assert_eq!(new("services.nodeports", ["10", "0"]), QuotaVerdict::default());
    let full = new("pods", ["6", "0"]);
    assert!(full.refused.is_empty() && full.notes[0].contains("one more Pod"), "{full:?}");
}

#[test]
fn a_replacement_needs_room_beside_the_pod_that_it_replaces() {
    let spec = |memory: &str| json!({ "shards": 2, "resources": { "limits": { "memory": memory } } });
    let refused = |hard| {
        judge("limits.memory", [hard, "2Gi"], &footprint(&spec("1Gi")), &spec("2Gi"), true).refused.concat()
    };
    assert!(refused("4Gi").contains("has room for 2Gi more of limits.memory, and this needs 3Gi"));
    assert_eq!(refused("5Gi"), "");
}

#[test]
fn the_plan_names_each_missing_object_of_the_members() {
    let server = Server::with_bodies(|method, path, body| {
        let mut object = demo();
        object["metadata"]["uid"] = json!("u");
        match (method, path.rsplit('/').next().unwrap()) {
            ("GET", "demo") => (200, object.to_string()),
            ("PATCH", _) => {
                json_patch::merge(&mut object, &serde_json::from_str(body).unwrap());
                (200, object.to_string())
            }
            ("GET", "missing") => {
                (404, json!({ "status": "Failure", "reason": "NotFound", "code": 404 }).to_string())
            }
            _ => refusal(403, r#"forbidden: User "u" cannot list resource "others""#),
        }
    });
    for (setting, code, expected) in [
        (
            r#"users=[{"name":"app","passwordSecret":{"name":"missing"}}]"#,
            1,
            "the Secret missing does not exist",
        ),
        (
            r#"containers=[{"name":"server","envFrom":[{"configMapRef":{"name":"missing"}}]}]"#,
            1,
            "the ConfigMap missing does not",
        ),
        ("serviceAccountName=missing", 1, "the ServiceAccount missing does not exist"),
        (r#"imagePullSecrets=[{"name":"missing"}]"#, 0, "the Secret missing does not exist"),
        ("serviceAccountName=hidden", 0, "the ServiceAccount hidden: needs get serviceaccounts"),
    ] {
        let (found, text) = server.run(&["plan", "demo", "--set", setting]);
        assert!(found == Some(code) && text.contains(expected), "{setting}: {found:?} {text}");
    }
}
