//! Tests the status against the kstatus rules (`pkg/kstatus/status` in kubernetes-sigs/cli-utils),
//! which Flux and other tools use to wait for an object.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

/// Computes an object's state using the generic rules that kstatus applies to unknown kinds.
fn kstatus_state(generation: i64, status: &Value) -> &'static str {
    if status["observedGeneration"].as_i64().is_some_and(|observed| observed != generation) {
        return "InProgress";
    }
    let conditions = || status["conditions"].as_array().into_iter().flatten();
    for condition in conditions().filter(|c| c["status"] == "True") {
        match condition["type"].as_str() {
            Some("Reconciling") => return "InProgress",
            Some("Stalled") => return "Failed",
            _ => {}
        }
    }
    match conditions().find(|c| c["type"] == "Ready") {
        Some(ready) if ready["status"] != "True" => "InProgress",
        _ => "Current",
    }
}

/// Expected kstatus state by file name in `tests/golden/report`. Unlisted files must be `InProgress`.
const EXPECTED_STATES: [(&str, &str); 3] =
    [("13-setting", "Current"), ("16-refused", "Failed"), ("22-slow", "Current")];

#[test]
fn kstatus_waits_for_reconciliation() {
    let folders = ["tests", "../tests"].map(|f| Path::new(env!("CARGO_MANIFEST_DIR")).join(f));
    let mut report_dirs = folders.into_iter().map(|f| f.join("golden/report")).filter(|f| f.is_dir());
    let mut count = 0;
    for entry in fs::read_dir(report_dirs.next().unwrap()).unwrap() {
        let path = entry.unwrap().path();
        let status: Value = serde_saphyr::from_str(&fs::read_to_string(&path).unwrap()).unwrap();
        let name = path.file_stem().unwrap().to_str().unwrap();
        let expected = EXPECTED_STATES
            .iter()
            .find(|(other, _)| *other == name)
            .map_or("InProgress", |(_, state)| *state);
        let generation = status["observedGeneration"].as_i64().unwrap();
        assert_eq!(kstatus_state(generation, &status), expected, "{name}");
        assert_eq!(kstatus_state(generation + 1, &status), "InProgress", "{name}: the spec has just changed");
        count += 1;
    }
    assert!(count > 20, "too few golden statuses: {count}");
}

#[test]
fn unobserved_cluster_is_in_progress() {
    let crd = serde_json::to_value(crate::api::crd()).unwrap();
    let schema = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["status"];
    assert_eq!(kstatus_state(1, &schema["default"]), "InProgress");
    assert_eq!(kstatus_state(1, &json!({})), "Current", "an empty status looks ready, hence the default");
}
