//! Validates manifests with kubeconform, against the schemas that the API server publishes.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use sandbox::Sandbox;
use sandbox::build_cache::Cache;
use sandbox::command::run_for_stdout;
use sandbox::progress::Progress;
use serde_json::{Map, Value, json};

use crate::harness::load::outage_report::LIMIT;

/// Kinds of the Prometheus Operator and cert-manager, whose CRDs the sandbox does not have.
const SKIPPED_KINDS: &str = "ServiceMonitor,PrometheusRule,Certificate";
/// An invalid manifest, used to verify that the schemas catch errors.
const MISSPELLED_MANIFEST: &str =
    "apiVersion: v1\nkind: Service\nmetadata: {name: a}\nspec: {clusterIp: None}\n";

/// Validates manifests, and returns the summary.
///
/// # Errors
/// If a manifest has an unknown kind or field, or a wrong type.
pub(super) fn validate_manifests(sandbox: &Sandbox, manifests: &str, progress: &Progress) -> Result<String> {
    let program = sandbox::kubeconform_program(&Cache::open()?, progress)?;
    let folder = sandbox.instance().path("schemas");
    write_schemas(&sandbox.kubectl(["get", "--raw", "/openapi/v2"])?, &folder)?;
    let check = |text: &str| {
        let file = folder.join("manifests.yaml");
        fs::write(&file, text)?;
        let mut command = Command::new(&program);
        command.args(["-strict", "-summary", "-skip", SKIPPED_KINDS, "-schema-location"]);
        run_for_stdout(
            command.arg(folder.join("{{.ResourceKind}}-{{.ResourceAPIVersion}}.json")).arg(file),
            LIMIT,
        )
    };
    ensure!(check(MISSPELLED_MANIFEST).is_err(), "kubeconform accepts a misspelled field");
    check(manifests)
}

/// Writes one file with all definitions, plus a file per kind that references it.
fn write_schemas(openapi: &str, folder: &Path) -> Result<()> {
    fs::create_dir_all(folder)?;
    let mut openapi: Value = serde_json::from_str(openapi)?;
    let definitions =
        openapi.get_mut("definitions").and_then(Value::as_object_mut).context("no definitions")?;
    let definitions_file = folder.join("definitions.json");
    for (name, schema) in &mut *definitions {
        make_strict(schema.as_object_mut().context("the schema should be an object")?);
        let field = |key| schema.pointer(&format!("/x-kubernetes-group-version-kind/0/{key}"))?.as_str();
        if let Some((kind, version)) = field("kind").zip(field("version")) {
            let reference =
                json!({ "$ref": format!("file://{}#/definitions/{name}", definitions_file.display()) });
            fs::write(folder.join(format!("{}-{version}.json", kind.to_lowercase())), reference.to_string())?;
        }
    }
    Ok(fs::write(definitions_file, json!({ "definitions": definitions }).to_string())?)
}

/// Adds two API server rules that the published schemas omit: unknown fields are invalid, and
/// `int-or-string` accepts both types.
fn make_strict(schema: &mut Map<String, Value>) {
    if schema.contains_key("properties") {
        schema.insert("additionalProperties".to_owned(), json!(false));
    }
    if schema.get("format").is_some_and(|format| format == "int-or-string") {
        schema.insert("type".to_owned(), json!(["integer", "string"]));
    }
}
