//! Compares the built objects with the golden files in `core/tests/golden`, and checks their
//! invariants.

use std::collections::BTreeMap;
use std::fmt::Write;

use k8s_openapi::api::core::v1::{Container, LocalObjectReference, PodSecurityContext, ResourceRequirements};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use serde::Serialize;
use serde_json::Value;
use testkit::golden;
use valkey_cluster_core::model::addresses::external::{External, ExternalMode, ServiceKind, ServiceTarget};
use valkey_cluster_core::model::{
    ClientAuth, ClusterKey, Desired, EffectiveSpec, Exporter, Metadata, PlacementConstraints, PodRef,
    Scheduling, Shard, Spread, SpreadMode, Template, TlsSettings,
};
use valkey_cluster_core::resources::addresses::services::build_node_service;
use valkey_cluster_core::resources::{self, Credentials, PodIds, PodPlan, labels};

fn yaml(object: &impl Serialize) -> String {
    serde_saphyr::to_string(&serde_json::to_value(object).unwrap()).unwrap()
}

/// Returns a spec that leaves the optional settings at their defaults.
fn minimal() -> Desired {
    Desired {
        key: ClusterKey { namespace: "ns".into(), name: "c".into(), uid: "uid-1".into() },
        generation: 1,
        shards: 3,
        replicas: 1,
        max_disrupted_shards: 1,
        budget: true,
        template: Template {
            image: "docker.io/valkey/valkey:9.1.2".into(),
            termination_grace_period_seconds: 30,
            ..Template::default()
        },
        config: BTreeMap::new(),
        purge: false,
        users: BTreeMap::new(),
        rotation: None,
        allowed_clients: Vec::new(),
        ..Desired::default()
    }
}

fn quantities(list: &[(&str, &str)]) -> BTreeMap<String, Quantity> {
    list.iter().map(|(k, v)| ((*k).to_owned(), Quantity((*v).to_owned()))).collect()
}

/// Returns a spec with a custom image, resources, security context, grace period and config.
fn full() -> Desired {
    let mut desired = minimal();
    desired.template = Template {
        image:
            "registry.example/valkey@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
                .into(),
        image_pull_secrets: vec![LocalObjectReference { name: "pull".into() }],
        resources: ResourceRequirements {
            limits: Some(quantities(&[("memory", "1Gi")])),
            requests: Some(quantities(&[("cpu", "250m"), ("memory", "1Gi")])),
            claims: None,
        },
        pod_security_context: PodSecurityContext { run_as_user: Some(1001), ..PodSecurityContext::default() },
        termination_grace_period_seconds: 120,
        restarted_at: None,
        ..Template::default()
    };
    desired.config = [
        ("cluster-node-timeout", "5000"),
        ("databases", "1"),
        ("io-threads", "2"),
        ("maxmemory", "500mb"),
        ("maxmemory-policy", "allkeys-lru"),
    ]
    .map(|(k, v)| (k.to_owned(), v.to_owned()))
    .into();
    desired
}

fn spec_with_tls() -> Desired {
    let mut desired = minimal();
    desired.template.tls =
        Some(TlsSettings { secret: Some("certs".into()), client_auth: ClientAuth::Required });
    desired
}

/// Returns the name and placement of the Pod that most tests build.
fn plan() -> PodPlan {
    PodPlan {
        name: labels::pod_name("c", Shard(2), 1),
        shard: Shard(2),
        index: 1,
        worker: Some("node-3".into()),
        worker_hostname: Some("worker-3".into()),
        constraints: PlacementConstraints::default(),
        ids: PodIds::default(),
        failures: 0,
    }
}

fn credentials() -> Credentials {
    Credentials::new("operator0operator0operator0", "replication0replication0", "exporter0exporter0")
}

#[test]
fn service() {
    let [clients, nodes] = resources::build_services(&minimal(), false);
    golden::check("core/tests/golden/service.yaml", &yaml(&clients));
    golden::check("core/tests/golden/service-nodes.yaml", &yaml(&nodes));
    // With `true`, the client Service lists all Pods, ready or not, as the operator needs while no member is ready.
    // Earlier releases also created that variant. Each variant must count as drift from the other, so it gets updated.
    let [all_pods, _] = resources::build_services(&minimal(), true);
    assert!(resources::has_drifted(&clients, &all_pods) && resources::has_drifted(&all_pods, &clients));
}

#[test]
fn services_for_external_clients() {
    let mut desired = minimal();
    desired.access.external = Some(External {
        load_balancer_class: None,
        mode: ExternalMode::LoadBalancer,
        domain: "valkey.example.com".to_owned(),
        service_annotations: [("example.com/scheme".to_owned(), "internal".to_owned())].into(),
        source_ranges: vec!["192.0.2.0/24".to_owned()],
    });
    let services = [ServiceTarget::Member(Shard(1), 2), ServiceTarget::AnyMember]
        .map(|target| yaml(&build_node_service(&desired, target, (ServiceKind::LoadBalancer, None), false)));
    golden::check("core/tests/golden/services-external.yaml", &services.join("---\n"));
    assert_eq!(resources::pod_revision(&desired), resources::pod_revision(&minimal()));
}

/// Each shard's budget selects only its own Pods, and shard 0's budget keeps the name from earlier
/// releases.
#[test]
fn disruption_budget() {
    golden::check(
        "core/tests/golden/disruption-budget.yaml",
        &[0, 1]
            .map(|shard| yaml(&resources::disruption_budgets::build(&minimal(), Shard(shard))))
            .join("---\n"),
    );
}

#[test]
fn config_map() {
    golden::check(
        "core/tests/golden/config-map-minimal.yaml",
        &yaml(&resources::build_config_map(&EffectiveSpec::unadjusted(minimal()))),
    );
    golden::check(
        "core/tests/golden/config-map-full.yaml",
        &yaml(&resources::build_config_map(&EffectiveSpec::unadjusted(full()))),
    );
    golden::check(
        "core/tests/golden/config-map-tls.yaml",
        &yaml(&resources::build_config_map(&EffectiveSpec::unadjusted(spec_with_tls()))),
    );
}

#[test]
fn secret() {
    let secret = resources::build_password_secret(&EffectiveSpec::unadjusted(minimal()), &credentials());
    let mut text = yaml(&secret.metadata);
    for (key, value) in secret.data.as_ref().unwrap() {
        writeln!(text, "--- {key}\n{}", String::from_utf8(value.0.clone()).unwrap()).unwrap();
    }
    golden::check("core/tests/golden/secret.txt", &text);
    assert!(secret.metadata.owner_references.is_none(), "the Secret should outlive the cluster object");
    assert_eq!(Credentials::from_secret(&secret).unwrap(), credentials());
}

#[test]
fn reports_damaged_secret() {
    let mut secret = resources::build_password_secret(&EffectiveSpec::unadjusted(minimal()), &credentials());
    let data = secret.data.as_mut().unwrap();
    data.get_mut("_operator").unwrap().0 = b"two\nlines".to_vec();
    let altered = Credentials::from_secret(&secret).unwrap();
    assert_eq!(
        altered.operator,
        credentials().operator,
        "the password should be recovered from _operator.previous"
    );
    assert!(altered.missing.contains("_operator"), "the damaged password should be marked as missing");
    secret.data.as_mut().unwrap().remove("_operator.previous");
    let missing = Credentials::from_secret(&secret).unwrap_err();
    assert!(missing.contains("internal-c-system-passwords has no _operator password"), "{missing}");
    assert_eq!(format!("{:?}", credentials()), "Credentials(hidden)");
}

#[test]
fn pod() {
    let minimal = minimal();
    golden::check(
        "core/tests/golden/pod-minimal.yaml",
        &yaml(&resources::build_pod(&minimal, &resources::pod_revision(&minimal), &plan())),
    );
    let full = full();
    let anywhere = PodPlan { worker: None, worker_hostname: None, failures: 3, ..plan() };
    golden::check(
        "core/tests/golden/pod-full.yaml",
        &yaml(&resources::build_pod(&full, &resources::pod_revision(&full), &anywhere)),
    );
    let tls = spec_with_tls();
    golden::check(
        "core/tests/golden/pod-tls.yaml",
        &yaml(&resources::build_pod(&tls, &resources::pod_revision(&tls), &plan())),
    );
}

/// If this golden file changes, upgrading the operator will replace every running Pod.
#[test]
fn revisions_are_pinned() {
    let mut text =
        String::from("# The revision of some specs. A change here replaces every pod of every user.\n");
    let mut line = |name: &str, desired: &Desired| {
        writeln!(text, "{name:30} {}", resources::pod_revision(desired)).unwrap();
    };
    line("minimal", &minimal());
    line("full", &full());
    let mut with_startup_setting = minimal();
    with_startup_setting.config.insert("io-threads".into(), "4".into());
    line("minimal, io-threads 4", &with_startup_setting);
    line("minimal, tls", &spec_with_tls());
    golden::check("core/tests/golden/revisions.txt", &text);
}

/// A named spec mutation.
type SpecChange = (&'static str, &'static dyn Fn(&mut Desired));

#[test]
fn revision_tracks_only_immutable_fields() {
    let base = resources::pod_revision(&full());
    let revision_after = |change: &dyn Fn(&mut Desired)| {
        let mut desired = full();
        change(&mut desired);
        resources::pod_revision(&desired)
    };
    let immutable_changes: &[SpecChange] = &[
        ("image", &|d| d.template.image = "other".into()),
        ("pull secrets", &|d| d.template.image_pull_secrets.clear()),
        ("limits", &|d| d.template.resources.limits = Some(quantities(&[("memory", "2Gi")]))),
        ("requests", &|d| d.template.resources.requests = None),
        ("security", &|d| d.template.pod_security_context.fs_group = Some(1)),
        ("grace", &|d| d.template.termination_grace_period_seconds = 31),
        ("tls", &|d| d.template.tls = spec_with_tls().template.tls),
        ("exporter", &|d| d.template.exporter = Some(Exporter::default())),
        ("containers", &|d| {
            d.template.containers = vec![Container { name: "server".into(), ..Container::default() }];
        }),
        ("a setting read at start", &|d| drop(d.config.insert("databases".into(), "2".into()))),
    ];
    for (name, change) in immutable_changes {
        assert_ne!(revision_after(*change), base, "{name}");
    }
    let live_changes: &[SpecChange] = &[
        ("shards", &|d| d.shards = 9),
        ("replicas", &|d| d.replicas = 0),
        ("paused", &|d| d.paused = true),
        ("labels", &|d| drop(d.template.metadata.labels.insert("team".into(), "a".into()))),
        ("labels of the service", &|d| drop(d.template.service.labels.insert("team".into(), "a".into()))),
        ("spread", &|d| d.template.scheduling.node.shard = SpreadMode::Required),
        ("pinned zones", &|d| d.template.scheduling.pinned = vec!["a".into()]),
        ("generation", &|d| d.generation = 99),
        ("a live setting", &|d| drop(d.config.insert("maxmemory".into(), "1gb".into()))),
        ("node timeout", &|d| drop(d.config.remove("cluster-node-timeout"))),
        ("another spelling", &|d| d.template.resources.limits = Some(quantities(&[("memory", "1024Mi")]))),
        ("another name", &|d| d.key.name = "other".into()),
    ];
    for (name, change) in live_changes {
        assert_eq!(revision_after(*change), base, "{name}");
    }
}

#[test]
fn tls_settings_do_not_affect_revision() {
    let (base, mut other) = (spec_with_tls(), spec_with_tls());
    other.template.tls = Some(TlsSettings { secret: None, client_auth: ClientAuth::Disabled });
    assert_eq!(resources::pod_revision(&base), resources::pod_revision(&other));
    // The preStop hook does not depend on TLS settings either.
    let hook = |d: &Desired| {
        let pod = resources::build_pod(d, &resources::pod_revision(d), &plan());
        pod.spec.unwrap().containers[0].lifecycle.clone()
    };
    assert_eq!(hook(&base), hook(&minimal()));
}

#[test]
fn objects_have_recommended_labels() {
    let desired = full();
    let cluster_objects = [
        serde_json::to_value(resources::build_client_service(&desired)).unwrap(),
        serde_json::to_value(resources::build_config_map(&EffectiveSpec::unadjusted(desired.clone())))
            .unwrap(),
        serde_json::to_value(resources::build_password_secret(
            &EffectiveSpec::unadjusted(desired.clone()),
            &credentials(),
        ))
        .unwrap(),
        serde_json::to_value(resources::build_pod(&desired, &resources::pod_revision(&desired), &plan()))
            .unwrap(),
    ];
    for object in cluster_objects.iter().chain(&crate::installed_objects()) {
        let labels = &object["metadata"]["labels"];
        for key in ["name", "instance", "version", "component", "part-of", "managed-by"] {
            let value = labels[format!("app.kubernetes.io/{key}")].as_str().unwrap_or("missing!");
            // The Secret's `instance` label must be empty. The Secret has no owner reference, so Argo CD would prune it
            // if the label matched an Application's name.
            let must_be_empty = key == "instance" && object["kind"] == "Secret";
            assert!(
                is_label_value(value) != must_be_empty,
                "{} {}: {key}={value:?}",
                object["kind"],
                object["metadata"]["name"]
            );
        }
    }
    for object in &cluster_objects {
        assert_eq!(object["metadata"]["labels"][labels::CLUSTER_UID], "uid-1");
        assert_eq!(object["metadata"]["labels"][labels::MANAGED_BY], labels::OPERATOR);
    }
}

fn is_label_value(value: &str) -> bool {
    let is_valid_end = |c: Option<char>| c.is_some_and(|c| c.is_ascii_alphanumeric());
    (1..=63).contains(&value.len())
        && is_valid_end(value.chars().next())
        && is_valid_end(value.chars().last())
        && value.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
}

#[test]
fn mounted_files_omit_operator_password() {
    let secret = resources::build_password_secret(&EffectiveSpec::unadjusted(minimal()), &credentials());
    let pod = resources::build_pod(&minimal(), &resources::pod_revision(&minimal()), &plan());
    let volumes = pod.spec.unwrap().volumes.unwrap();
    let items = volumes[1].secret.clone().unwrap().items.unwrap();
    for item in items {
        let text = String::from_utf8(secret.data.as_ref().unwrap()[&item.key].0.clone()).unwrap();
        assert!(
            !text.contains(&credentials().operator),
            "{} exposes the operator's password to the Pod",
            item.key
        );
    }
}

#[test]
fn server_defaults_are_not_drift() {
    let expected = resources::build_client_service(&minimal());
    let mut live = serde_json::to_value(&expected).unwrap();
    live["metadata"]["resourceVersion"] = Value::from("7");
    live["spec"]["sessionAffinity"] = Value::from("None");
    live["metadata"]["labels"]["other"] = Value::from("x");
    let expected = serde_json::to_value(expected).unwrap();
    assert!(!resources::has_drifted(&expected, &live));
    live["spec"]["selector"][labels::CLUSTER_UID] = Value::from("another");
    assert!(resources::has_drifted(&expected, &live));
}

#[test]
fn merges_user_and_operator_scheduling() {
    let mut desired = minimal();
    let before = resources::pod_revision(&desired);
    desired.template.scheduling = Scheduling {
        node_selector: [("pool".to_owned(), "cache".to_owned())].into(),
        tolerations: serde_json::from_value(
            serde_json::json!([{ "key": "dedicated", "operator": "Exists" }]),
        )
        .unwrap(),
        affinity: serde_json::from_value(serde_json::json!({ "podAntiAffinity": {
            "preferredDuringSchedulingIgnoredDuringExecution": [{ "weight": 1, "podAffinityTerm": {
                "topologyKey": "rack", "labelSelector": {} } }] } }))
        .unwrap(),
        priority_class_name: Some("important".into()),
        ..Scheduling::default()
    };
    assert_ne!(resources::pod_revision(&desired), before, "new constraints should change the revision");
    let plan = PodPlan {
        name: "valkey-c-0-0".into(),
        shard: Shard(0),
        index: 0,
        worker_hostname: Some("w1".into()),
        ..plan()
    };
    let spec = resources::build_pod(&desired, &resources::pod_revision(&desired), &plan).spec.unwrap();
    assert_eq!(spec.node_selector.unwrap()["pool"], "cache");
    assert_eq!(spec.tolerations.unwrap().len(), 1);
    assert_eq!(spec.priority_class_name.as_deref(), Some("important"));
    let affinity = spec.affinity.unwrap();
    let anti_affinity =
        affinity.pod_anti_affinity.unwrap().preferred_during_scheduling_ignored_during_execution;
    assert_eq!(anti_affinity.unwrap().len(), 3, "expected the spec's term plus the worker and zone terms");
    let chosen = affinity.node_affinity.unwrap().preferred_during_scheduling_ignored_during_execution;
    assert_eq!(chosen.unwrap().len(), 1);
}

#[test]
fn required_spread_uses_hard_constraints() {
    let mut desired = minimal();
    let before = resources::pod_revision(&desired);
    let required = SpreadMode::Required;
    desired.template.scheduling.node = Spread { shard: required, pods: required, ..Spread::default() };
    desired.template.scheduling.zone = Spread { shard: required, ..Spread::default() };
    desired.template.scheduling.affinity = serde_json::from_value(serde_json::json!({ "nodeAffinity": {
        "requiredDuringSchedulingIgnoredDuringExecution": { "nodeSelectorTerms": [
            { "matchExpressions": [{ "key": "pool", "operator": "Exists" }] },
            { "matchExpressions": [{ "key": "old", "operator": "Exists" }] }] } } }))
    .unwrap();
    let affinity = desired.template.scheduling.affinity.take();
    assert_eq!(resources::pod_revision(&desired), before, "spread modes should not change the revision");
    desired.template.scheduling.affinity = affinity;
    let replacement = PodPlan {
        constraints: PlacementConstraints {
            skips_anti_affinity: true,
            excluded_zones: ["b".into()].into(),
            ..PlacementConstraints::default()
        },
        ..plan()
    };
    let render = |plan: &PodPlan| resources::build_pod(&desired, &resources::pod_revision(&desired), plan);
    golden::check("core/tests/golden/pod-apart.yaml", &yaml(&render(&replacement).spec.unwrap().affinity));
    golden::check(
        "core/tests/golden/pod-spread.yaml",
        &yaml(&render(&replacement).spec.unwrap().topology_spread_constraints),
    );
    let has_label =
        |plan: &PodPlan| render(plan).metadata.labels.unwrap().contains_key(labels::ANTI_AFFINITY);
    assert!(
        has_label(&plan()) && !has_label(&replacement),
        "only a replacement should start without the anti-affinity label"
    );
}

#[test]
fn departed_pods_do_not_repel_replacement() {
    let desired = minimal();
    let affinity = |plan: &PodPlan| {
        resources::build_pod(&desired, &resources::pod_revision(&desired), plan)
            .spec
            .unwrap()
            .affinity
            .unwrap()
    };
    let departed =
        vec![PodRef { name: labels::pod_name("c", Shard(2), 0), uid: "u0".into(), shard: Shard(2) }];
    let replacement = PodPlan {
        constraints: PlacementConstraints { departed, ..PlacementConstraints::default() },
        ..plan()
    };
    let rendered = affinity(&replacement);
    let mut expected =
        rendered.pod_anti_affinity.unwrap().preferred_during_scheduling_ignored_during_execution;
    for term in expected.iter_mut().flatten() {
        // The departed Pod's own terms repel the replacement, too.
        term.weight *= 2;
        let selector = term.pod_affinity_term.label_selector.as_mut().unwrap();
        selector.match_labels.as_mut().unwrap().insert(labels::DEPARTED.to_owned(), "true".to_owned());
    }
    assert_eq!(rendered.pod_affinity.unwrap().preferred_during_scheduling_ignored_during_execution, expected);
    assert_eq!(affinity(&plan()).pod_affinity, None);
    let for_karpenter = PodPlan { worker_hostname: None, ..replacement };
    assert_eq!(affinity(&for_karpenter).pod_affinity, None, "Karpenter would try to enforce the preference");
}

#[test]
fn pinned_pod_selects_zone() {
    let desired = minimal();
    let constraints = PlacementConstraints { zone: Some("b".into()), ..PlacementConstraints::default() };
    let pod = resources::build_pod(
        &desired,
        &resources::pod_revision(&desired),
        &PodPlan { constraints, ..plan() },
    );
    assert_eq!(pod.spec.unwrap().node_selector.unwrap()["topology.kubernetes.io/zone"], "b");
}

#[test]
fn defaults_to_namespace_ids() {
    let ids = PodIds { user: 5000, group: None, fs_group: 7000 };
    let render = |desired: &Desired| {
        let pod =
            resources::build_pod(desired, &resources::pod_revision(desired), &PodPlan { ids, ..plan() });
        let context = pod.spec.unwrap().security_context.unwrap();
        (context.run_as_user, context.run_as_group, context.fs_group)
    };
    assert_eq!(render(&minimal()), (Some(5000), None, Some(7000)));
    assert_eq!(render(&full()), (Some(1001), None, Some(7000)), "the spec should override the user ID");
}

#[test]
fn applies_sidecars_and_overrides() {
    let mut desired = minimal();
    desired.template.exporter = Some(Exporter {
        image: "docker.io/oliver006/redis_exporter:v1.80.0".into(),
        args: vec!["--is-cluster".into()],
        ..Exporter::default()
    });
    desired.template.containers = serde_json::from_value(serde_json::json!([
        { "name": "proxy", "image": "proxy:1", "args": ["--port", "8080"] },
        { "name": "server", "env": [{ "name": "TZ", "value": "UTC" }], "imagePullPolicy": "Always",
          "securityContext": { "runAsUser": 1001 } },
        { "name": "metrics-exporter", "env": [{ "name": "REDIS_EXPORTER_LOG_FORMAT", "value": "json" }] }
    ]))
    .unwrap();
    let metadata =
        |key: &str| Metadata { labels: [(key.to_owned(), "a".to_owned())].into(), ..Metadata::default() };
    desired.template.metadata = metadata("team");
    desired.template.service = metadata("shown");
    let pod = resources::build_pod(&desired, &resources::pod_revision(&desired), &plan());
    let spec = pod.spec.clone().unwrap();
    golden::check("core/tests/golden/pod-sidecars.yaml", &yaml(&spec.init_containers));
    let (server, bare) = (
        &spec.containers[0],
        resources::build_pod(&minimal(), &resources::pod_revision(&minimal()), &plan()),
    );
    let bare = &bare.spec.unwrap().containers[0];
    assert_eq!(server.env.as_ref().unwrap().len(), bare.env.as_ref().unwrap().len() + 1);
    assert_eq!(server.image_pull_policy.as_deref(), Some("Always"));
    let security = server.security_context.as_ref().unwrap();
    assert_eq!((security.run_as_user, security.read_only_root_filesystem), (Some(1001), Some(true)));
    assert_eq!((&server.command, &server.lifecycle), (&bare.command, &bare.lifecycle));
    assert_eq!(pod.metadata.labels.unwrap()["team"], "a");
    assert_eq!(resources::build_client_service(&desired).metadata.labels.unwrap()["shown"], "a");
    let without_labels = resources::build_client_service(&minimal());
    assert!(
        resources::has_drifted(&without_labels, &resources::build_client_service(&desired)),
        "a label removed from the spec should count as drift"
    );
}
