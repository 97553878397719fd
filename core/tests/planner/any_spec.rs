//! A property test: a crashed primary is failed over whatever the spec says, valid or not, unless it sets `paused`.
//!
//! The generated specs follow the CRD's schema but not its validation rules, so admission would reject
//! some of them.

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use serde_json::{Value, from_value, json};
use testkit::objects::generate_object;
use testkit::plan_world::parse_world;
use valkey_cluster_core::api::{self, Salvage, ValkeyCluster, working_spec};
use valkey_cluster_core::model::spec_source::ProvenTemplate;
use valkey_cluster_core::model::{Desired, FailureBackoff, NodeStep, Snapshot, SpecSource, Step, StepKind};
use valkey_cluster_core::plan::plan;
use valkey_cluster_core::resources::pod_revision;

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
    working_spec::to_store(&cluster(spec), None, &SpecSource::Current, ProvenTemplate::All)
}

fn cluster_with_crashed_primary(shards: u16) -> Snapshot {
    parse_world(&[&format!("cluster {shards}x1 healthy"), "dead 0-0 Refused", "pod 0-0 finished=900000:100"])
        .unwrap()
}

/// Returns the steps that the planner proposes for the snapshot under this spec.
fn steps_with(mut snapshot: Snapshot, desired: Desired) -> Vec<Step> {
    snapshot.revision = pod_revision(&desired);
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
        let desired =
            working_spec::choose(&cluster(&spec), stored_working_spec(&before).as_deref(), false).unwrap();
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
            let restored = working_spec::choose(
                &cluster(&json!({"shards": 0})),
                stored_working_spec(&spec).as_deref(),
                false,
            );
            let restored = Desired { source: SpecSource::Current, ..restored.unwrap() };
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
        working_spec::choose(&cluster(&spec), None, false).unwrap(),
    );
    assert_eq!(promoted_pod(&steps), Some("valkey-c-0-1"));
    assert!(!steps.iter().any(|step| matches!(step.kind(), StepKind::CreatePod | StepKind::DeletePod)));
}

#[test]
fn stores_only_proven_pod_templates() {
    // `ProvenTemplate` says how much of the new Pod template is known to work. The rest keeps its stored value.
    let stored = stored_working_spec(&json!({"shards": 1, "image": "old"}));
    let changed = cluster(&json!({"shards": 2, "image": "new"}));
    let source = working_spec::choose(&changed, stored.as_deref(), false).unwrap().source;
    for (proven, image) in
        [(ProvenTemplate::Nothing, "old"), (ProvenTemplate::AllButImage, "old"), (ProvenTemplate::All, "new")]
    {
        let next = working_spec::to_store(&changed, stored.as_deref(), &source, proven);
        assert_eq!(next, stored_working_spec(&json!({"shards": 2, "image": image})));
    }
}
