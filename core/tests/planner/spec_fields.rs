//! Checks that every field of the spec has an effect on the objects, the Pods or the plan. A field
//! without effect does not belong in the CRD.
//!
//! The test reads the schema, so it covers new fields automatically. Values are derived from the field
//! types. [`FIELD_SAMPLES`] provides values where the type is not specific enough, and [`PREREQUISITES`] lists the
//! other fields that a field depends on.

use std::fmt::Write as _;
use std::sync::LazyLock;

use k8s_openapi::api::core::v1::Pod;
use serde_json::{Map, Value, json};
use testkit::{large_cluster, plan_world};
use valkey_cluster_core::api::{self, ValkeyCluster};
use valkey_cluster_core::model::{
    DataLayout, Desired, EffectiveSpec, FailureBackoff, PlacementConstraints, PodName, Shard, Snapshot,
};
use valkey_cluster_core::plan::plan;
use valkey_cluster_core::resources::pod::transfer::build_transfer_pod;
use valkey_cluster_core::resources::{self, Credentials, PodIds, PodPlan};

/// Two different valid values for fields whose type is not specific enough.
const FIELD_SAMPLES: &[(&str, &str, &str)] = &[
    ("image", r#""registry.example/valkey:9.0""#, r#""registry.example/valkey:9.1""#),
    ("config", r#"{"maxmemory-policy": "allkeys-lru"}"#, r#"{"maxmemory-policy": "noeviction"}"#),
    ("modules", r#"[{"path": "/a.so"}]"#, r#"[{"path": "/a.so", "args": ["b"]}]"#),
    ("resources.limits", r#"{"memory": "64Mi"}"#, r#"{"memory": "128Mi"}"#),
    ("resources.requests", r#"{"memory": "64Mi"}"#, r#"{"memory": "48Mi"}"#),
    ("maxDisruptedShards", "2", r#""70%""#),
    (
        "scheduling.affinity",
        r#"{"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 1, "preference": {"matchExpressions": [{"key": "a", "operator": "Exists"}]}}]}}"#,
        "{}",
    ),
    (
        "scheduling.topologySpreadConstraints",
        r#"[{"maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "ScheduleAnyway"}]"#,
        r#"[{"maxSkew": 2, "topologyKey": "zone", "whenUnsatisfiable": "ScheduleAnyway"}]"#,
    ),
    (
        "containers",
        r#"[{"name": "server", "env": [{"name": "A", "value": "1"}]}]"#,
        r#"[{"name": "server", "imagePullPolicy": "Always"}]"#,
    ),
    (
        "networking.tls",
        r#"{"certificates": {"server": {"secretName": "a"}}}"#,
        r#"{"certificates": {"server": {"secretName": "a"}}, "clientAuth": "Required"}"#,
    ),
    ("networking.allowedClients", r#"[{"podSelector": {}}]"#, r#"[{"ipBlock": {"cidr": "10.0.0.0/8"}}]"#),
    ("networking.egress.members", EGRESS_RULES, "[]"),
    ("networking.egress.transfers", EGRESS_RULES, "[]"),
    ("users", r#"[{"name": "a", "nopass": true}]"#, r#"[{"name": "b", "nopass": true}]"#),
    (
        "acl.users",
        r#"[{"name": "a", "password": {"type": "Any"}}]"#,
        r#"[{"name": "b", "state": "Disabled"}]"#,
    ),
    ("restore.backup.pointInTime", r#""2026-01-01T00:00:00Z""#, r#""2026-01-02T00:00:00Z""#),
    ("backup.resources", r#"{"limits": {"memory": "2Gi"}}"#, r#"{"requests": {"cpu": "1"}}"#),
    ("restore.resources", r#"{"limits": {"memory": "2Gi"}}"#, r#"{"requests": {"cpu": "1"}}"#),
    (
        "backup.storage.gcs",
        r#"{"bucket": "a", "secretName": "s"}"#,
        r#"{"bucket": "a", "workloadIdentity": true}"#,
    ),
    (
        "restore.backup.storage.gcs",
        r#"{"bucket": "a", "secretName": "s"}"#,
        r#"{"bucket": "a", "workloadIdentity": true}"#,
    ),
    (
        "restore.rdb.storage.gcs",
        r#"{"bucket": "a", "secretName": "s"}"#,
        r#"{"bucket": "a", "workloadIdentity": true}"#,
    ),
    ("exporter.securityContext", r#"{"runAsUser": 1}"#, r#"{"runAsUser": 2}"#),
];

const EGRESS_RULES: &str = r#"[{"to": [{"podSelector": {}}], "ports": [{"port": 443}]}]"#;

/// Fields that do not affect this test's plans, and the tests that cover them instead.
const TESTED_ELSEWHERE: &[(&str, &str)] = &[
    ("scheduling.node.spread.primaries.mode", "the plan cases `spread_primaries` and `placement`"),
    ("scheduling.zone.spread.primaries.mode", "the plan cases `spread_primaries` and `placement`"),
    ("maxBorrowedMemory", "the plan cases `memory_loans`"),
    ("backup.verify", "the report tests in `verification`"),
    ("canaryShards", "the tests in `canary`"),
    ("failoverPolicy.fencing", "the plan cases `fences`"),
    ("failoverPolicy.mode", "the plan cases `takeover`"),
    ("failoverPolicy.giveUpShardAfterSeconds", "the plan cases `takeover`"),
    ("networking.clusterDomain", "the plan cases `host_names`"),
    ("networking.discovery.preferredEndpointType", "the plan cases `host_names`"),
    ("networking.perNodeServices", "the plan cases `external`"),
    ("networking.clientMode", "the scenario `job_queues`"),
    ("networking.minReachableSeconds", "the plan cases `addresses`"),
    ("networking.external.loadBalancerClass", "the tests of `resources::addresses::services`"),
    ("networking.external.mode", "the plan cases `external`"),
    ("networking.external.domain", "the plan cases `external`"),
    ("networking.external.port", "the plan cases `external`"),
    ("networking.external.serviceAnnotations", "the tests of `resources::addresses::services`"),
    ("networking.external.loadBalancerSourceRanges", "the tests of `resources::addresses::services`"),
    ("balance.by", "the plan cases `balance`"),
    ("balance.mode", "the plan cases `balance`"),
    ("balance.tolerancePercent", "the plan cases `balance`"),
    ("balance.windowSeconds", "the plan cases `balance`"),
    ("backup.schedule", "the report tests `backups`"),
    ("backup.onShardLoss", "the plan cases `restore`"),
    ("restore.server.forceCutOver", "the tests of `import cut` and of `plan`"),
    ("deletionProtection", "the admission policy of the installation"),
];

/// Spec patches without which a field has no effect, as (field path prefix, JSON merge patch). Every patch whose prefix
/// matches is applied, in this order.
const PREREQUISITES: &[(&str, &str)] = &[
    ("exporter.", r#"{"exporter": {"enabled": true}}"#),
    ("networking.egress.", r#"{"networking": {"egress": {"enabled": true}}}"#),
    ("replicasPerShard", r#"{"replicas": 0}"#),
    ("backup.", r#"{"backup": {"storage": {"s3": {"bucket": "b"}}}}"#),
    ("backup.continuousIntervalSeconds", r#"{"backup": {"continuous": true}}"#),
    ("backup.storage.persistentVolumeClaim.", r#"{"backup": {"storage": {"s3": null}}}"#),
    ("restore.", r#"{"restore": {"backup": {"storage": {"s3": {"bucket": "b"}}}}}"#),
    (
        "restore.backup.storage.persistentVolumeClaim.",
        r#"{"restore": {"backup": {"storage": {"s3": null}}}}"#,
    ),
    ("restore.backup.replayJournal", r#"{"restore": {"backup": {"name": "nightly"}}}"#),
    ("backup.storage.gcs", r#"{"backup": {"storage": {"s3": null}}}"#),
    (
        "backup.storage.azure.",
        r#"{"backup": {"storage": {"s3": null, "azure": {"account": "a", "container": "c"}}}}"#,
    ),
    ("backup.storage.proxy.", r#"{"backup": {"storage": {"proxy": {"url": "http://proxy"}}}}"#),
    ("restore.backup.storage.gcs", r#"{"restore": {"backup": {"storage": {"s3": null}}}}"#),
    (
        "restore.backup.storage.azure.",
        r#"{"restore": {"backup": {"storage": {"s3": null, "azure": {"account": "a", "container": "c"}}}}}"#,
    ),
    (
        "restore.backup.storage.proxy.",
        r#"{"restore": {"backup": {"storage": {"proxy": {"url": "http://proxy"}}}}}"#,
    ),
    ("restore.server.", r#"{"restore": {"backup": null, "server": {"address": "old:6379"}}}"#),
    ("restore.excludeKeys", r#"{"restore": {"backup": null, "server": {"address": "old:6379"}}}"#),
    ("restore.sourceDatabases", r#"{"restore": {"backup": null, "server": {"address": "old:6379"}}}"#),
    (
        "restore.rdb.",
        r#"{"restore": {"backup": null, "rdb": {"files": ["f"], "storage": {"s3": {"bucket": "b"}}}}}"#,
    ),
    ("restore.rdb.storage.persistentVolumeClaim.", r#"{"restore": {"rdb": {"storage": {"s3": null}}}}"#),
    ("restore.rdb.storage.gcs", r#"{"restore": {"rdb": {"storage": {"s3": null}}}}"#),
    (
        "restore.rdb.storage.azure.",
        r#"{"restore": {"rdb": {"storage": {"s3": null, "azure": {"account": "a", "container": "c"}}}}}"#,
    ),
    (
        "restore.rdb.storage.proxy.",
        r#"{"restore": {"rdb": {"storage": {"proxy": {"url": "http://proxy"}}}}}"#,
    ),
];

/// A field of the schema.
struct Field {
    path: String,
    /// The segments of `path`. The segment `[]` selects a list's single item.
    steps: Vec<String>,
    schema: Value,
    required: bool,
}

fn spec_schema() -> Value {
    static CRD: LazyLock<Value> = LazyLock::new(|| serde_json::to_value(api::crd()).unwrap());
    CRD["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"].clone()
}

/// Collects the leaf fields in schema order. A field in `FIELD_SAMPLES` counts as a leaf.
fn collect_leaves(schema: &Value, steps: &[String], required: bool, out: &mut Vec<Field>) {
    let path = steps.join(".").replace(".[]", "[]");
    let has_sample = FIELD_SAMPLES.iter().any(|(sample, ..)| *sample == path);
    if let Some(properties) = schema["properties"].as_object().filter(|_| !has_sample) {
        for (name, property) in properties {
            let is_required = schema["required"].as_array().is_some_and(|names| names.contains(&json!(name)));
            let steps: Vec<String> = steps.iter().cloned().chain([name.clone()]).collect();
            collect_leaves(property, &steps, is_required, out);
        }
    } else if schema["items"]["properties"].is_object() && !has_sample {
        let steps: Vec<String> = steps.iter().cloned().chain(["[]".to_owned()]).collect();
        collect_leaves(&schema["items"], &steps, true, out);
    } else {
        out.push(Field { path, steps: steps.to_vec(), schema: schema.clone(), required });
    }
}

/// Returns different values for the field.
fn values(field: &Field) -> Vec<Value> {
    if let Some((_, a, b)) = FIELD_SAMPLES.iter().find(|(path, ..)| *path == field.path) {
        return [a, b].iter().map(|text| serde_json::from_str(text).unwrap()).collect();
    }
    sample_values(&field.schema)
}

fn sample_values(schema: &Value) -> Vec<Value> {
    if let Some(variants) = schema["enum"].as_array() {
        return variants.clone();
    }
    if schema["x-kubernetes-int-or-string"] == true {
        return vec![json!(1), json!(2)];
    }
    match schema["type"].as_str() {
        Some("boolean") => vec![json!(true), json!(false)],
        Some("integer") => vec![json!(2), json!(3)],
        Some("string") => vec![json!("abc"), json!("abd")],
        Some("array") => sample_values(&schema["items"]).into_iter().map(|item| json!([item])).collect(),
        Some("object") => {
            sample_values(&schema["additionalProperties"]).into_iter().map(|v| json!({"a": v})).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns the smallest valid value: only required fields.
fn minimal_value(schema: &Value) -> Value {
    if !schema["properties"].is_object() {
        return sample_values(schema).into_iter().next().unwrap_or(Value::Null);
    }
    let names = schema["required"].as_array().cloned().unwrap_or_default();
    let value = |name: &Value| {
        let name = name.as_str().unwrap();
        (name.to_owned(), minimal_value(&schema["properties"][name]))
    };
    Value::Object(names.iter().map(value).collect::<Map<_, _>>())
}

/// Returns a spec in which the field has this value, or is absent for `None`, and all parent fields exist.
fn spec_with(field: &Field, value: Option<&Value>) -> Value {
    let mut spec = json!({"shards": 3, "replicas": 1});
    for (_, patch) in PREREQUISITES.iter().filter(|(prefix, _)| field.path.starts_with(prefix)) {
        json_patch::merge(&mut spec, &serde_json::from_str(patch).unwrap());
    }
    let (mut cursor, mut schema) = (&mut spec, spec_schema());
    for (i, step) in field.steps.iter().enumerate() {
        let is_last = i + 1 == field.steps.len();
        if step == "[]" {
            schema = schema["items"].clone();
            if !cursor.is_array() {
                *cursor = json!([minimal_value(&schema)]);
            }
            cursor = &mut cursor[0];
            continue;
        }
        schema = schema["properties"][step].clone();
        if is_last {
            match value {
                Some(value) => cursor[step] = value.clone(),
                None => drop(cursor.as_object_mut().unwrap().remove(step)),
            }
            break;
        }
        if cursor[step].is_null() {
            cursor[step] = if schema["type"] == "array" { Value::Null } else { json!({}) };
        }
        cursor = &mut cursor[step];
    }
    spec
}

/// Returns everything that a spec has an effect on, as text.
fn effects(spec: &Value) -> Result<String, String> {
    let metadata = json!({"name": "c", "namespace": "ns", "uid": "u"});
    let object = json!({"apiVersion": "valkey.io/v1alpha1", "kind": "ValkeyCluster", "metadata": metadata, "spec": spec});
    let cr: ValkeyCluster = serde_json::from_value(object).map_err(|e| e.to_string())?;
    let desired = api::desired(&cr)?;
    let revision = resources::pod_revision(&desired);
    let pod = PodPlan {
        name: PodName::new("valkey-c-0-0"),
        shard: Shard(0),
        index: 0,
        worker: Some("w1".into()),
        worker_hostname: Some("w1".to_owned()),
        constraints: PlacementConstraints::default(),
        ids: PodIds::default(),
        failures: 0,
    };
    let mut out = format!("{revision}\n");
    let objects = [
        serde_json::to_value(resources::build_client_service(&desired)),
        serde_json::to_value(resources::build_config_map(&EffectiveSpec::unadjusted(desired.clone()))),
        serde_json::to_value(resources::build_password_secret(
            &EffectiveSpec::unadjusted(desired.clone()),
            &Credentials::new("a", "b", "c"),
        )),
        serde_json::to_value(
            desired.budget.then(|| resources::disruption_budgets::build(&desired, Shard(0))),
        ),
        serde_json::to_value(resources::build_network_policy(&desired)),
        serde_json::to_value(resources::build_transfer_policy(&desired)),
        serde_json::to_value(resources::build_pod(&desired, &revision, &pod)),
    ];
    for object in objects {
        let _ = writeln!(out, "{}", object.unwrap());
    }
    for world in sample_clusters(&desired) {
        let _ = writeln!(out, "{}", plan(&world, &FailureBackoff::default()));
    }
    let _ = writeln!(out, "{:?}", transfer_pods(&desired));
    Ok(out)
}

/// Returns the backup and restore Pods for this spec.
fn transfer_pods(desired: &Desired) -> Vec<Pod> {
    let backup =
        desired.backup.as_ref().map(|backup| (&backup.pod, ["done users", "done transfers"].as_slice()));
    // A new cluster that is closed to clients, so that the plan starts a restore Pod.
    let closed = ["all nodes keys=0", "all pods gate=none", "closed new", "done users", "done transfers"];
    let restore = desired.restore.as_ref().map(|restore| (&restore.pod, closed.as_slice()));
    let pod = |(settings, lines)| {
        let mut s = plan_world::parse_world(&["cluster 3x1 healthy"]).unwrap();
        // Those nodes lack the default `maxmemory`, and a refused import would get no Pod.
        s.desired.spec = Desired { defaults: None, ..desired.clone() };
        if let Some(restore) = &mut s.desired.spec.restore {
            restore.guards.refuses_protected = false;
        }
        plan_world::change_world(&mut s, lines).unwrap();
        let task = s.kubernetes.transfers.all().next().unwrap().task.clone().unwrap();
        build_transfer_pod(desired, &task, settings, "operator".to_owned(), PodIds::default())
    };
    backup.into_iter().chain(restore).map(pod).collect()
}

/// Returns three clusters to plan this spec for: one with three up-to-date shards, one with outdated members, and one
/// with only two shards.
fn sample_clusters(desired: &Desired) -> Vec<Snapshot> {
    let baseline = || Snapshot {
        desired: EffectiveSpec::unadjusted(desired.clone()),
        revision: "now".into(),
        ..large_cluster::settled(3, 1)
    };
    let recorded_layout = DataLayout { shards: 3, revision: "now".into() };
    let mut outdated = Snapshot { revision: "other".into(), ..baseline() };
    outdated.recorded.shape = Some(recorded_layout);
    let fewer_shards = Snapshot {
        desired: EffectiveSpec::unadjusted(desired.clone()),
        revision: "now".into(),
        ..large_cluster::settled(2, 1)
    };
    vec![baseline(), outdated, fewer_shards]
}

#[test]
fn every_spec_field_has_effect() {
    let refused: Vec<String> =
        api::unsupported_fields::FIELDS.iter().map(api::unsupported_fields::Refused::path).collect();
    let mut fields = Vec::new();
    collect_leaves(&spec_schema(), &[], false, &mut fields);
    let is_tested_elsewhere = |f: &Field| TESTED_ELSEWHERE.iter().any(|(path, _)| *path == f.path);
    assert_eq!(
        fields.iter().filter(|f| is_tested_elsewhere(f)).count(),
        TESTED_ELSEWHERE.len(),
        "every TESTED_ELSEWHERE entry should name an existing field"
    );
    fields.retain(|f| !refused.contains(&format!("spec.{}", f.path)) && !is_tested_elsewhere(f));
    assert!(fields.len() > 30, "found only {} fields in the schema", fields.len());
    let mut ineffective = Vec::new();
    for field in &fields {
        let values = values(field);
        let absent = (!field.required).then(|| spec_with(field, None));
        let specs = absent.into_iter().chain(values.iter().map(|v| spec_with(field, Some(v))));
        let results: Vec<Result<String, String>> = specs.map(|spec| effects(&spec)).collect();
        let valid: Vec<&String> = results.iter().filter_map(|t| t.as_ref().ok()).collect();
        if valid.len() < 2 {
            ineffective.push(format!(
                "{}: no two valid values are known; add some to FIELD_SAMPLES: {:?}",
                field.path,
                results.iter().filter_map(|t| t.as_ref().err()).collect::<Vec<_>>()
            ));
        } else if valid.iter().all(|t| *t == valid[0]) {
            ineffective.push(format!("{} has no effect: {values:?}", field.path));
        }
    }
    println!("tested {} spec fields", fields.len());
    assert!(
        ineffective.is_empty(),
        "{} of {} fields:\n{}",
        ineffective.len(),
        fields.len(),
        ineffective.join("\n")
    );
}
