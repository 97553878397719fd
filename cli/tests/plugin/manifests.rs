//! Tests that `plan -f` reads a manifest as kubectl does.

use kubectl_valkey::forecast::manifest::{kubectl_errors, parse_documents, select_cluster};
use serde_json::json;

use super::program::{MockApiServer, refusal};

const PREAMBLE: &str = "apiVersion: valkey.io/v1alpha1\nkind: ValkeyCluster\nmetadata: {name: a}\n";

/// Returns the errors that kubectl would report for the first document in `text`.
fn kubectl_error_text(text: &str) -> String {
    kubectl_errors(&parse_documents(text.as_bytes()).unwrap()[0]).join("; ")
}

#[test]
fn decodes_utf8_and_utf16_with_bom() {
    let text = "\u{feff}note: größer\r\n";
    let utf16 = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
    for bytes in [text.as_bytes().to_vec(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
        assert_eq!(parse_documents(&bytes).unwrap(), [json!({ "note": "größer" })]);
    }
    assert_eq!(parse_documents(b"a: 1 # gr\xf6sser").unwrap(), [json!({ "a": 1 })]);
    assert!(parse_documents(b"a\0:\0").unwrap_err().to_string().ends_with("save it as UTF-8"));
}

#[test]
fn parses_values_like_kubectl() {
    let read = |text: &str| parse_documents(text.as_bytes()).unwrap();
    assert_eq!(
        read("a: 1\na: 2\nb: 010\nc: off\nd: 'no'"),
        [json!({ "a": 2, "b": 8, "c": false, "d": "no" })]
    );
    assert_eq!(read("{\"a\": 1}\n{\"a\": 2}"), [json!({ "a": 1 }), json!({ "a": 2 })]);
    assert_eq!(read("a: [2.0, 1e1, 0.5]"), [json!({ "a": [2, 10, 0.5] })]);
    let error = parse_documents(b"a:\n  b: 1\n c: [").unwrap_err().to_string();
    assert!(error.starts_with("invalid YAML") && error.contains("line 3"), "{error}");
}

#[test]
fn rejects_manifests_that_kubectl_rejects() {
    for (rest, expected) in [
        ("spec: {config: {activedefrag: yes}}", "spec.config.activedefrag cannot be true"),
        ("spec: {modules: [{path: /a.so, args: [--threads, 2]}]}", "spec.modules[0].args[1] cannot be 2"),
        ("spec: {shards: '3'}", "spec.shards cannot be \"3\""),
        ("spec: {image: 9.1}", "spec.image cannot be 9.1"),
        ("spec: {shards: 1}\nreplicas: 1", "unknown field replicas"),
        ("metadata: {name: a, labels: {tier: 1}}", "metadata.labels.tier cannot be 1"),
        ("metadata: {name: a, lables: {a: b}}", "unknown field metadata.lables"),
        ("apiVersion: valkey.io/v1", "apiVersion must be valkey.io/v1alpha1"),
    ] {
        let errors = kubectl_error_text(&format!("{PREAMBLE}{rest}"));
        assert!(errors.contains(expected), "{rest}: {errors}");
    }
}

#[test]
fn ignores_empty_namespace_and_requires_kind() {
    let select = |rest: &str| {
        select_cluster(&parse_documents(format!("{PREAMBLE}{rest}").as_bytes()).unwrap(), None, Some("shop"))
    };
    select("metadata: {name: a, namespace: ''}\n---\n# the end").unwrap();
    assert!(select("---\nspec: {shards: 1}").unwrap_err().to_string().contains("has no kind"));
}

#[test]
fn dry_run_includes_manifest_labels() {
    let server = MockApiServer::with_bodies(|method, _, body| match method {
        "POST" => refusal(422, body),
        _ => (404, json!({ "status": "Failure", "reason": "NotFound", "code": 404 }).to_string()),
    });
    let file = std::env::temp_dir().join(format!("labelled-{}.yaml", std::process::id()));
    std::fs::write(
        &file,
        [PREAMBLE, "metadata: {name: a, labels: {team: my shop}}\nspec: {shards: 1}"].concat(),
    )
    .unwrap();
    let (code, text) = server.run(&["plan", "-f", file.to_str().unwrap()]);
    std::fs::remove_file(file).unwrap();
    assert!(code == Some(1) && text.contains(r#""team":"my shop""#), "{code:?} {text}");
}

#[test]
fn accepts_all_valid_specs() {
    for spec in testkit::every_field::permitted_specs() {
        assert_eq!(kubectl_error_text(&format!("{PREAMBLE}spec: {spec}")), "");
    }
    assert_eq!(
        kubectl_error_text(&format!(
            "{PREAMBLE}spec: {{config: {{timeout: 5}}, podDisruptionBudget: Disabled}}"
        )),
        ""
    );
}

#[test]
fn invalid_name_is_usage_error() {
    let server = MockApiServer::with_bodies(|_, _, _| refusal(400, "unexpected request"));
    for args in
        [&["plan", "my cache", "--set", "shards=2"][..], &["status", "a?b"], &["check", "-n", "my shop"]]
    {
        let (code, text) = server.run(args);
        assert!(code == Some(2) && text.contains("use lowercase letters"), "{args:?}: {code:?} {text}");
    }
}
