//! A property test: a crashed primary is failed over whatever the spec says, valid or not, unless it sets `paused`.
//!
//! The generated specs follow the CRD's schema but not its validation rules, so admission would reject
//! some of them.

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng};
use serde_json::{Value, from_value, json};
use testkit::every_field::permitted_specs;
use testkit::objects::generate_object;
use testkit::plan_world::parse_world;
use valkey_cluster_core::api::{self, Salvage, ValkeyCluster, ValkeyClusterStatus};
use valkey_cluster_core::model::spec_source::ProvenTemplate;
use valkey_cluster_core::model::{Desired, FailureBackoff, NodeStep, Snapshot, SpecSource, Step, StepKind};
use valkey_cluster_core::plan::plan;
use valkey_cluster_core::plan::record::working_spec::to_store;
use valkey_cluster_core::resources::metadata::encode_added;
use valkey_cluster_core::resources::pod::template_hash;
use valkey_cluster_core::resources::{pod_revision, working_spec};

const SPEC_COUNT: usize = 900;

/// Builds a formed `ValkeyCluster` with this spec, parsing it as leniently as the operator's watch does.
fn cluster(spec: &Value) -> ValkeyCluster {
    let metadata = json!({"name": "c", "namespace": "ns", "uid": "u", "generation": 2});
    ValkeyCluster::salvage(from_value(metadata).unwrap(), &json!({"spec": spec, "status": {"formed": true}}))
        .0
}

/// Returns the serialized spec that the operator would store as the last working one. It falls back to that spec when
/// the current one is invalid.
fn stored_working_spec(spec: &Value) -> Option<String> {
    to_store(&cluster(spec), None, &SpecSource::Current, ProvenTemplate::All)
}

/// Returns what the operator makes of `spec` when `working` is the last spec that worked.
fn choose(spec: &Value, working: &Value) -> Desired {
    let status = ValkeyClusterStatus {
        formed: true,
        last_working_spec: stored_working_spec(working),
        ..Default::default()
    };
    working_spec::choose(&cluster(spec), Some(&status), None, 0).unwrap()
}

fn cluster_with_crashed_primary(shards: u16) -> Snapshot {
    parse_world(&[&format!("cluster {shards}x1 healthy"), "dead 0-0 Refused", "pod 0-0 finished=900000:100"])
        .unwrap()
}

/// Returns the steps that the planner proposes for the snapshot under this spec.
fn steps_with(mut snapshot: Snapshot, desired: Desired) -> Vec<Step> {
    snapshot.revision = pod_revision(&desired);
    for pod in snapshot.kubernetes.pods.values_mut() {
        pod.applied_metadata = encode_added(&desired.template.metadata);
    }
    snapshot.desired.spec = desired;
    plan(&snapshot, &FailureBackoff::default()).steps.into_iter().map(|proposal| proposal.step).collect()
}

fn promoted_pod(steps: &[Step]) -> Option<&str> {
    steps.iter().find_map(|step| match step {
        Step::Node(NodeStep::ForceFailover { on, .. }) => Some(on.pod.as_str()),
        _ => None,
    })
}

#[test]
fn crash_fails_over_with_any_spec() {
    let crd = serde_json::to_value(api::crd()).unwrap();
    let schema = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
    let (mut rng, mut invalid) = (StdRng::seed_from_u64(1), 0);
    for shards in [1, 2, 3].into_iter().cycle().take(SPEC_COUNT) {
        let before = json!({"shards": shards, "replicas": 1});
        let mut spec = before.clone();
        let generated = generate_object(schema, &mut |n| rng.random_range(0..n)).object;
        // `paused` is skipped, because it is the only field that disables failovers.
        for (field, value) in generated["spec"].as_object().unwrap() {
            if field != "paused" && rng.random_bool(0.3) {
                spec[field] = value.clone();
            }
        }
        let desired = choose(&spec, &before);
        let is_invalid = desired.source.error().is_some();
        let steps = steps_with(cluster_with_crashed_primary(shards), desired);
        assert_eq!(promoted_pod(&steps), Some("valkey-c-0-1"), "{spec}");
        if is_invalid {
            invalid += 1;
            assert_eq!(
                steps,
                steps_with(cluster_with_crashed_primary(shards), api::desired(&cluster(&before)).unwrap()),
                "{spec}"
            );
        } else {
            // `shards: 0` is invalid, which forces a fallback to the stored spec.
            let restored = Desired { source: SpecSource::Current, ..choose(&json!({"shards": 0}), &spec) };
            assert_eq!(
                Ok(restored),
                api::desired(&cluster(&spec)),
                "the spec should survive being stored: {spec}"
            );
        }
    }
    assert!(
        (SPEC_COUNT / 5..SPEC_COUNT * 4 / 5).contains(&invalid),
        "{invalid} of {SPEC_COUNT} specs are invalid"
    );
}

#[test]
fn invalid_spec_without_fallback_only_fails_over() {
    let sidecar = json!({"name": "agent", "image": "agent", "env": [{"name": "DEBUG", "value": true}]});
    let spec = json!({"shards": 1, "replicas": 1, "containers": [sidecar]});
    let steps = steps_with(
        cluster_with_crashed_primary(1),
        working_spec::choose(&cluster(&spec), cluster(&spec).status.as_ref(), None, 0).unwrap(),
    );
    assert_eq!(promoted_pod(&steps), Some("valkey-c-0-1"));
    assert!(!steps.iter().any(|step| matches!(step.kind(), StepKind::CreatePod | StepKind::DeletePod)));
}

#[test]
fn stores_only_proven_pod_templates() {
    // `ProvenTemplate` says how much of the new Pod template is known to work. The rest keeps its stored value.
    let stored = stored_working_spec(&json!({"shards": 1, "image": "old"}));
    let changed = cluster(&json!({"shards": 2, "image": "new"}));
    let source = SpecSource::UntriedTemplate;
    for (proven, image) in
        [(ProvenTemplate::Nothing, "old"), (ProvenTemplate::AllButImage, "old"), (ProvenTemplate::All, "new")]
    {
        let next = to_store(&changed, stored.as_deref(), &source, proven);
        assert_eq!(next, stored_working_spec(&json!({"shards": 2, "image": image})));
    }
}

/// Returns the spec that is stored after a change from `before` to `after`.
fn stored_after(before: &Value, after: &Value, proven: ProvenTemplate) -> Option<String> {
    let source = choose(after, before).source;
    to_store(&cluster(after), stored_working_spec(before).as_deref(), &source, proven)
}

#[test]
fn resize_does_not_prove_metadata() {
    let spec = |memory: &str, metadata: &Value| {
        let resources = json!({"limits": {"memory": memory}});
        json!({"shards": 1, "resources": resources, "podMetadata": metadata})
    };
    let (before, profile) = (spec("128Mi", &Value::Null), json!({"annotations": {"apparmor": "wrong"}}));
    let stored = |proven| stored_after(&before, &spec("256Mi", &profile), proven);
    assert_eq!(stored(ProvenTemplate::Nothing), stored_working_spec(&before));
    assert_eq!(stored(ProvenTemplate::Revision), stored_working_spec(&spec("256Mi", &Value::Null)));
    assert_eq!(stored(ProvenTemplate::All), stored_working_spec(&spec("256Mi", &profile)));
}

#[test]
fn fallback_builds_the_previous_pod_and_keeps_all_else() {
    let before = json!({"shards": 1, "replicas": 1});
    let status =
        ValkeyClusterStatus { last_working_spec: stored_working_spec(&before), ..Default::default() };
    let pod = |desired: &Desired| {
        // The hostname follows the addressing mode, which a repair does not change.
        let desired = Desired { host_names: None, ..desired.clone() };
        (pod_revision(&desired), template_hash(&desired))
    };
    let (previous, mut fallbacks) = (api::desired(&cluster(&before)).unwrap(), 0);
    for mut spec in permitted_specs() {
        (spec["purgeKeysOnRebalance"], spec["replicas"], spec["replicasPerShard"]) =
            (json!(false), json!(2), Value::Null);
        let current = choose(&spec, &before);
        let fallback = working_spec::choose(&cluster(&spec), Some(&status), None, 1).unwrap();
        fallbacks += usize::from(fallback.source == SpecSource::PreviousTemplate);
        // External access cannot do without TLS.
        if current.access.external.is_none() && current.source.error().is_none() {
            assert_eq!(pod(&fallback), pod(&previous), "{spec}");
        }
        assert_eq!(
            (fallback.replicas, &fallback.users, &fallback.backup),
            (current.replicas, &current.users, &current.backup)
        );
    }
    assert!(fallbacks >= 2, "{fallbacks}");
}
