//! Tests that `check` reports each kind of fault.

use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::coordination::v1::LeaseSpec;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kubectl_valkey::check_result::{CheckResult, EvictionResult, WriteResult};
use kubectl_valkey::checks::cluster::check_cluster;
use kubectl_valkey::checks::facts::{Certificate, ClusterFacts, Installation, Primary};
use kubectl_valkey::checks::installation::check_installation;
use kubectl_valkey::checks::{Finding, Level};
use kubectl_valkey::network_policies::PolicyFacts;
use kubectl_valkey::operator::OperatorState;
use serde_json::{Value, json};
use valkey_cluster_core::api::{State, ValkeyClusterSpec, crd};
use valkey_cluster_core::model::Memory;
use valkey_cluster_core::model::advice::Advice;

const NOW: i64 = 1_000_000;

pub(crate) fn now() -> Timestamp {
    Timestamp::from_second(NOW).unwrap()
}

fn deployment(namespace: &str, available: i32, watched_namespaces: &str) -> Deployment {
    let variables = json!([{ "name": "VALKEY_OPERATOR_NAMESPACES", "value": watched_namespaces }]);
    let pod = json!({ "containers": [{ "name": "operator", "env": variables }] });
    let spec = json!({ "selector": {}, "template": { "spec": pod } });
    let metadata = json!({ "name": "valkey-cluster-operator", "namespace": namespace });
    serde_json::from_value(
        json!({ "metadata": metadata, "spec": spec, "status": { "availableReplicas": available } }),
    )
    .unwrap()
}

fn pod(name: &str, status: &Value) -> Pod {
    serde_json::from_value(json!({ "metadata": { "name": name }, "status": status })).unwrap()
}

/// Returns a Lease that `pod-1` renewed `age_seconds` ago.
fn lease(age_seconds: i64) -> LeaseSpec {
    let renewed = MicroTime(Timestamp::from_second(NOW - age_seconds).unwrap());
    LeaseSpec { holder_identity: Some("pod-1".to_owned()), renew_time: Some(renewed), ..LeaseSpec::default() }
}

/// Returns a healthy installation.
fn healthy_installation() -> Installation {
    Installation {
        operator: OperatorState {
            namespace: "shop".to_owned(),
            deployments: Ok(vec![deployment("valkey-operator-system", 2, "")]),
            lease: Ok(Some(lease(0))),
        },
        definition: Ok(Some(crd())),
        pods: Ok(vec![pod("pod-1", &json!({}))]),
        missing_permissions: Ok(Vec::new()),
        workers: Ok(Vec::new()),
    }
}

/// Formats all findings that are not `Ok`, one per line.
fn format_problems(findings: Vec<Finding>) -> String {
    let texts =
        findings.into_iter().filter(|f| f.level != Level::Ok).map(|f| format!("{:?}: {}", f.level, f.text));
    texts.collect::<Vec<_>>().join("\n")
}

/// Applies `change` to a healthy installation and returns the problems that `check` reports.
fn problems_after(change: impl FnOnce(&mut Installation)) -> String {
    let mut installation = healthy_installation();
    change(&mut installation);
    format_problems(check_installation(&installation, now()))
}

#[test]
fn reports_installation_faults() {
    assert_eq!(problems_after(|_| ()), "");
    assert_eq!(
        problems_after(|f| f.operator.deployments = Ok(Vec::new())),
        "Failure: no operator is installed"
    );
    let two = || Ok(vec![deployment("a", 1, ""), deployment("b", 1, "")]);
    assert_eq!(
        problems_after(|f| f.operator.deployments = two()),
        "Failure: 2 operators manage the same clusters: a/valkey-cluster-operator, b/valkey-cluster-operator"
    );
    let other = || deployment("b", 0, "y");
    assert_eq!(
        problems_after(|f| f.operator.deployments = Ok(vec![other(), deployment("a", 1, "x,shop")])),
        ""
    );
    let none = problems_after(|f| f.operator.deployments = Ok(vec![other()]));
    assert_eq!(none, "Failure: no operator manages namespace shop");
    assert!(
        problems_after(|f| f.operator.deployments = Ok(vec![deployment("a", 0, "")]))
            .starts_with("Failure: no Pod of a/")
    );
    assert!(problems_after(|f| f.operator.lease = Ok(Some(lease(60)))).starts_with("Failure: no leader"));
    assert!(problems_after(|f| f.operator.lease = Ok(None)).starts_with("Failure: no leader"));
    assert!(problems_after(|f| f.pods = Ok(Vec::new())).ends_with("is not an operator Pod"));
    let denied = problems_after(|f| f.missing_permissions = Ok(vec!["create pods".to_owned()]));
    assert_eq!(denied, "Failure: the operator is missing permissions: create pods");
    let missing = problems_after(|f| {
        f.definition = Err("requires permission to get customresourcedefinitions".to_owned());
    });
    assert_eq!(
        missing,
        "Unchecked: CustomResourceDefinition: requires permission to get customresourcedefinitions"
    );
}

#[test]
fn explains_why_operator_is_down() {
    let problems_after_exit = |state: Value| {
        let container = json!({ "name": "operator", "image": "", "imageID": "", "ready": false, "restartCount": 3,
            "lastState": { "terminated": state } });
        problems_after(|f| {
            f.operator.deployments = Ok(vec![deployment("a", 0, "")]);
            f.pods = Ok(vec![pod("pod-1", &json!({ "containerStatuses": [container] }))]);
        })
    };
    assert!(problems_after_exit(json!({ "exitCode": 137, "reason": "OOMKilled" })).ends_with("(OOMKilled)"));
    assert!(problems_after_exit(json!({ "exitCode": 4 })).ends_with("rejects its token"));
    let mut refused = deployment("a", 0, "");
    let condition = json!({ "type": "ReplicaFailure", "status": "True", "message": "no PriorityClass" });
    refused.status = serde_json::from_value(json!({ "conditions": [condition] })).unwrap();
    assert!(problems_after(|f| f.operator.deployments = Ok(vec![refused])).ends_with(": no PriorityClass"));
}

#[test]
fn operator_inactivity_requires_evidence() {
    let inactivity_reason = |deployments, lease| {
        OperatorState { namespace: "shop".to_owned(), deployments, lease }.inactivity_reason(now())
    };
    let (running, denied) = (|| Ok(vec![deployment("a", 1, "")]), || "requires a permission".to_owned());
    assert_eq!(inactivity_reason(running(), Ok(Some(lease(2)))), None);
    assert_eq!(inactivity_reason(Err(denied()), Err(denied())), None);
    assert!(inactivity_reason(Err(denied()), Ok(Some(lease(60)))).is_some());
    assert!(inactivity_reason(Ok(Vec::new()), Ok(Some(lease(2)))).is_some());
}

#[test]
fn update_advice_matches_install_method() {
    let next_steps = |deployments: Vec<Deployment>| {
        let mut installation =
            Installation { missing_permissions: Ok(vec!["x".into()]), ..healthy_installation() };
        installation.operator.deployments = Ok(deployments);
        let findings = check_installation(&installation, now()).into_iter();
        findings.filter(|f| f.level == Level::Failure).map(|f| f.next).collect::<String>()
    };
    let mut helm = deployment("team", 1, "shop");
    helm.metadata.labels = Some([("app.kubernetes.io/managed-by".to_owned(), "Helm".to_owned())].into());
    helm.metadata.annotations = Some([("meta.helm.sh/release-name".to_owned(), "mine".to_owned())].into());
    let other = deployment("a", 1, "x");
    assert!(next_steps(vec![other.clone(), helm]).contains("helm upgrade mine "));
    for restricted in [vec![other.clone(), deployment("b", 1, "shop")], vec![other]] {
        assert!(next_steps(restricted).contains("manifests/namespaced.yaml"));
    }
    assert!(next_steps(vec![deployment("a", 1, "")]).ends_with("kubectl apply --server-side -k manifests"));
}

#[test]
fn reports_outdated_or_foreign_crd() {
    let changed = |change: fn(&mut Value)| {
        let mut definition = serde_json::to_value(crd()).unwrap();
        change(&mut definition);
        let definition = serde_json::from_value(definition).unwrap();
        problems_after(|f| f.definition = Ok(Some(definition)))
    };
    let old = changed(|definition| {
        let status = "/spec/versions/0/schema/openAPIV3Schema/properties/status/properties";
        definition.pointer_mut(status).unwrap().as_object_mut().unwrap().remove("waiting");
    });
    assert_eq!(
        old,
        "Failure: the CustomResourceDefinition is too old: it is missing status.waiting, so this release's \
         operator Pods stay unready"
    );
    let foreign = changed(|definition| definition["metadata"]["labels"] = json!({}));
    assert_eq!(foreign, "Failure: the ValkeyCluster CRD belongs to another operator");
}

/// Returns the facts about a healthy one-shard cluster, except that its status lists these problems.
pub(crate) fn facts(problems: &Value) -> ClusterFacts {
    let primary = json!({ "pod": "valkey-demo-0-0", "worker": "w1" });
    let replicas = json!([{ "pod": "valkey-demo-0-1", "worker": "w2", "inSync": true }]);
    let topology = json!([{ "shard": 0, "slots": "0-16383", "primary": primary, "replicas": replicas }]);
    let spec = json!({ "shards": 1, "replicas": 1, "resources": { "limits": { "memory": "1Gi" } },
        "users": [{ "name": "default", "permissions": "+@all ~*" }], "config": { "maxmemory-policy": "allkeys-lru" } });
    let object = json!({
        "apiVersion": "valkey.io/v1alpha1", "kind": "ValkeyCluster",
        "metadata": { "name": "demo", "namespace": "shop", "uid": "u" }, "spec": spec,
        "status": { "state": "Ready", "formed": true, "defaults": { "replicas": 1, "borrowMemory": true },
            "addresses": "Service", "problems": problems, "topology": topology },
    });
    let memory = Some(Memory { used: 10, limit: 100, ..Memory::default() });
    ClusterFacts {
        cluster: serde_json::from_value(object).unwrap(),
        inactive_reason: None,
        backup_needs: Vec::new(),
        backup_secrets: [].into(),
        member_needs: Vec::new(),
        restore_needs: Vec::new(),
        services: Ok(Vec::new()),
        missing_service: None,
        loan: None,
        policies: PolicyFacts::default(),
        foreign_selectors: Vec::new(),
        client_path: None,
        pods: Ok(["valkey-demo-0-0", "valkey-demo-0-1"].map(|name| pod(name, &json!({}))).into()),
        endpoints: Ok(2),
        primaries: vec![Primary {
            shard: 0,
            pod: "valkey-demo-0-0".to_owned(),
            memory,
            write: WriteResult::Accepted,
        }],
        new_pod: CheckResult::Allowed,
        eviction: Some(EvictionResult::Allowed),
        certificate: None,
        is_protected: None,
    }
}

/// Returns the result of an eviction that the named disruption budget blocks.
fn eviction_held_by(budget: &str) -> EvictionResult {
    let message = format!("The disruption budget {budget} needs 2 healthy pods and has 1 currently");
    let status = json!({ "status": "Failure", "code": 429, "message": "Cannot evict.",
        "details": { "causes": [{ "reason": "DisruptionBudget", "message": message }] } });
    EvictionResult::of(Err(kube::Error::Api(serde_json::from_value(status).unwrap())), "demo")
}

pub(crate) fn problem_text(cluster_facts: &ClusterFacts) -> String {
    format_problems(check_cluster(cluster_facts, &Ok(Vec::new()), now()))
}

#[test]
fn reports_cluster_faults() {
    let no_problems = json!([]);
    assert_eq!(problem_text(&facts(&no_problems)), "");
    for (reason, expected) in [
        ("ImagePullBackOff", "Failure: it says why (ImagePullBackOff)"),
        ("NodeSilent", "Failure: network: it says why (NodeSilent)"),
        ("MemoryFull", "Failure: it says why (MemoryFull)"),
    ] {
        assert_eq!(problem_text(&facts(&json!([{ "reason": reason, "problem": "it says why" }]))), expected);
    }
    for (seconds, expected) in [(-1, "Failure: the certificate has expired"), (7 * 86_400, "Warning: ")] {
        let expiry = Timestamp::from_second(NOW + seconds).unwrap();
        let text = problem_text(&ClusterFacts {
            certificate: Some(Ok(Certificate { expires: expiry, names: vec!["*.shop.svc".to_owned()] })),
            ..facts(&no_problems)
        });
        assert!(text.starts_with(expected), "{text}");
    }
    let cordoned = json!({ "metadata": { "name": "w2" }, "spec": { "unschedulable": true } });
    let workers = Ok(vec![serde_json::from_value(cordoned).unwrap()]);
    let text = format_problems(check_cluster(&facts(&no_problems), &workers, now()));
    assert_eq!(text, "Warning: Pods are on cordoned workers: w2");
}

#[test]
fn reports_failed_backup_once() {
    let failed = json!([{ "reason": "BackupFailed", "problem": "no Secret" }]);
    let cluster_facts = ClusterFacts {
        backup_needs: vec![CheckResult::Refused(Advice::new("no Secret", ""))],
        ..facts(&failed)
    };
    assert_eq!(problem_text(&cluster_facts), "Failure: backups are failing: no Secret (BackupFailed)");
}

/// Returns the facts about a cluster whose only shard rejects clients while its data is restored. The arguments become
/// `status.restore.reason` and `status.restore.import`.
pub(crate) fn restoring_facts(reason: &str, import: &Value) -> ClusterFacts {
    let mut cluster_facts = ClusterFacts { endpoints: Ok(0), ..facts(&json!([])) };
    cluster_facts.primaries[0].write =
        WriteResult::Refused("NOPERM No permissions to access a key".to_owned());
    let server = json!({ "server": { "address": "old:6379", "follow": true } });
    cluster_facts.cluster.spec.restore = serde_json::from_value(server).unwrap();
    let status = cluster_facts.cluster.status.as_mut().unwrap();
    let restore =
        json!({ "reason": reason, "shards": [0], "since": now(), "progress": "Following", "import": import });
    status.restore = serde_json::from_value(restore).unwrap();
    status.state = Some(State::Initializing);
    cluster_facts
}

#[test]
fn loading_shards_are_not_failures() {
    for (reason, line) in
        [("Create", "to cut over: kubectl valkey import cut demo"), ("ShardLost", "until it is refilled")]
    {
        let cluster_facts = restoring_facts(reason, &Value::Null);
        assert_eq!(problem_text(&cluster_facts), "");
        let findings = check_cluster(&cluster_facts, &Ok(Vec::new()), now());
        assert_eq!(findings.iter().filter(|finding| finding.text.contains(line)).count(), 1);
    }
    let readiness = json!({ "crossSlotCommands": 2, "crossSlotTransactions": 0, "unsupportedCommands": 0, "examples": ["MSET"] });
    let text = problem_text(&restoring_facts(
        "Create",
        &json!({ "readiness": readiness, "sourceProblem": "the source is not responding" }),
    ));
    assert!(text.starts_with("Failure: import: the source is not responding\nWarning: "), "{text}");
    assert!(text.ends_with("2 cross-slot commands, such as MSET"), "{text}");
}

#[test]
fn budget_protecting_only_copy_is_ok() {
    let mut cluster_facts =
        ClusterFacts { eviction: Some(eviction_held_by("valkey-demo")), ..facts(&json!([])) };
    assert!(problem_text(&cluster_facts).contains("a drain would wait"));
    cluster_facts.cluster.spec.replicas = Some(0);
    assert!(!problem_text(&cluster_facts).contains("a drain would wait"));
}

/// A modification of a healthy cluster's facts, usually to inject a fault.
pub(crate) type FactsChange = fn(&mut ClusterFacts);

#[test]
fn finds_missing_prerequisites_despite_healthy_status() {
    let cases: [(FactsChange, &str); 5] = [
        (
            |f| {
                f.member_needs =
                    vec![CheckResult::Refused(Advice::new("the Secret env does not exist", "create it"))];
            },
            "needed for the Valkey Pods: the Secret env does not exist",
        ),
        (
            |f| {
                f.missing_service =
                    Some(("valkey-demo-0-2".to_owned(), CheckResult::Refused("exceeded quota".to_owned())));
            },
            "the Service valkey-demo-0-2 is missing and cannot be created: exceeded quota",
        ),
        (
            |f| {
                let service = json!({ "metadata": { "name": "a" }, "spec": { "type": "LoadBalancer" } });
                f.services = Ok(vec![serde_json::from_value(service).unwrap()]);
            },
            "no address has been assigned to 1 load balancer",
        ),
        (
            |f| {
                f.cluster.spec.paused = true;
                f.cluster.status.as_mut().unwrap().topology[0].replicas[0].in_sync = false;
            },
            "a replica of shard 0 is missing or not in sync",
        ),
        (
            |f| {
                f.backup_needs = vec![
                    CheckResult::Allowed,
                    CheckResult::Refused(Advice::new("the Secret key does not exist", "create it")),
                ];
            },
            "the next backup will fail: the Secret key does not exist",
        ),
    ];
    assert_each_is_reported(&cases);
}

#[test]
fn finds_faults_despite_healthy_status() {
    let cases: [(FactsChange, &str); 21] = [
        (
            |f| {
                let restore =
                    json!({ "finishedAt": now(), "keys": 0, "warning": "s3://b/taem has no backup" });
                f.cluster.status.as_mut().unwrap().last_restore = serde_json::from_value(restore).unwrap();
            },
            "last restore: 0 s ago: s3://b/taem has no backup",
        ),
        (|f| f.cluster.status.as_mut().unwrap().addresses = None, "clients are given Pod addresses"),
        (|f| f.is_protected = Some(Ok(false)), "spec.deletionProtection has no effect"),
        (|f| f.inactive_reason = Some("no operator is installed".to_owned()), "the status (Ready) is stale"),
        (|f| f.endpoints = Ok(0), "has no endpoint"),
        (|f| f.primaries[0].write = WriteResult::Paused, "writes hang on valkey-demo-0-0 of shard 0"),
        (
            |f| f.primaries[0].write = WriteResult::Refused("NOREPLICAS".to_owned()),
            "rejects writes: NOREPLICAS",
        ),
        (|f| f.primaries[0].memory.as_mut().unwrap().used = 95, "in use on valkey-demo-0-0"),
        (
            |f| f.new_pod = CheckResult::Refused("exceeded quota".to_owned()),
            "cannot create its Pod: exceeded quota",
        ),
        (
            |f| f.eviction = Some(eviction_held_by("valkey-demo-all")),
            "cannot evict a Pod: Cannot evict. The disruption budget valkey-demo-all",
        ),
        (
            |f| {
                let slots = json!([{ "type": "SlotsAssigned", "status": "False", "reason": "SlotsUnassigned",
                    "message": "9 of 16384 slots are assigned", "lastTransitionTime": now() }]);
                let status = f.cluster.status.as_mut().unwrap();
                (status.reason, status.conditions) =
                    ("Paused".to_owned(), serde_json::from_value(slots).unwrap());
            },
            "only 9 of 16384 slots are assigned",
        ),
        (|f| f.eviction = Some(eviction_held_by("valkey-demo")), "a drain would wait"),
        (|f| f.cluster.spec.replicas = Some(0), "each shard has one copy"),
        (|f| f.cluster.spec.resources = None, "there is no memory limit"),
        (|f| f.cluster.spec.config.clear(), "there are no backups"),
        (
            |f| {
                let backup = json!({ "continuous": true, "storage": { "s3": { "bucket": "backups" } } });
                f.cluster.spec.backup = serde_json::from_value(backup).unwrap();
                let import = json!({ "server": { "address": "old:6379" } });
                f.cluster.spec.restore = serde_json::from_value(import).unwrap();
                f.cluster.spec.failover_policy = serde_json::from_value(json!({ "mode": "Fast" })).unwrap();
            },
            "instead of its own latest data",
        ),
        (|f| spec_with_allowed_clients(f).users.clear(), "no password is needed for the user default"),
        (
            |f| spec_with_allowed_clients(f).users[0].permissions.push_str(" nopass"),
            "no password is needed for the user default",
        ),
        (|f| drop(f.pods.as_mut().unwrap().pop()), "Pods that no longer exist: valkey-demo-0-1"),
        (
            |f| {
                let held = json!({ "name": "old", "finalizers": ["a.io/b"], "deletionTimestamp": now() });
                f.pods.as_mut().unwrap().push(serde_json::from_value(json!({ "metadata": held })).unwrap());
            },
            "the deleted Pod old is held by the finalizer a.io/b",
        ),
        (
            |f| {
                let loss = json!({ "time": now(), "reason": "ShardLost", "slots": "0-99", "message": "" });
                f.cluster.status.as_mut().unwrap().last_loss = serde_json::from_value(loss).unwrap();
            },
            "last data loss",
        ),
    ];
    assert_each_is_reported(&cases);
}

/// Admits only the cluster's own namespace, and returns its spec.
fn spec_with_allowed_clients(facts: &mut ClusterFacts) -> &mut ValkeyClusterSpec {
    let networking = json!({ "allowedClients": [{ "podSelector": {} }] });
    facts.cluster.spec.networking = serde_json::from_value(networking).unwrap();
    &mut facts.cluster.spec
}

/// Asserts that each change to a healthy cluster yields exactly one finding, with the expected text and
/// a next step.
pub(crate) fn assert_each_is_reported(cases: &[(FactsChange, &str)]) {
    for (change, expected) in cases {
        let mut cluster_facts = facts(&json!([]));
        change(&mut cluster_facts);
        let mut findings = check_cluster(&cluster_facts, &Ok(Vec::new()), now());
        findings.retain(|finding| finding.level != Level::Ok);
        let is_reported =
            matches!(&findings[..], [only] if only.text.contains(expected) && !only.next.is_empty());
        assert!(is_reported, "{expected}: {findings:?}");
    }
}
