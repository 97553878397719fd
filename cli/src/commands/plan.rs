//! `plan`: what a change would cost, before it is made.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use kube::ResourceExt as _;
use serde_json::{Value, json};
use valkey_cluster_core::api::ValkeyCluster;
use valkey_cluster_core::resources::labels::place_of;

use super::status::print;
use crate::args::{Output, Place, PlanArguments};
use crate::connection::{Connection, lacks_right};
use crate::failure::Failure;
use crate::forecast::{Forecast, Sizes, change, forecast, with_spec};
use crate::in_pod::Nodes;
use crate::render;
use crate::terminal::{Screen, note, write};

/// Annotation in which `kubectl apply` keeps the manifest that was applied last.
const APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// Runs the command. Returns `false` if the change would be refused.
///
/// # Errors
/// If the cluster or the manifest cannot be read.
pub async fn run(connection: &Connection, place: &Place, arguments: &PlanArguments) -> Result<bool> {
    let manifest = match &arguments.filename {
        Some(path) => Some(
            manifest(path, arguments.name.as_deref(), place.namespace.as_deref())
                .map_err(|error| Failure::Usage(format!("{}: {error:#}", path.display())))?,
        ),
        None => None,
    };
    let given = |path: &str| manifest.as_ref().and_then(|manifest| manifest.pointer(path)?.as_str());
    let name = arguments.name.as_deref().or(given("/metadata/name")).context("no name is given")?;
    let namespace = given("/metadata/namespace").unwrap_or(&connection.namespace).to_owned();
    let connection = &Connection { namespace, ..connection.clone() };
    let cluster = connection.cluster(name).await?;
    let look = Screen::default().look();
    if manifest.is_none() && arguments.set.is_empty() {
        let status = cluster.status.clone().unwrap_or_default();
        write(&render::status::summary(&cluster, &status, &look).join("\n"));
        return Ok(true);
    }
    let mut patch = manifest.map_or_else(|| json!({}), |manifest| manifest_patch(&cluster, &manifest));
    change::assign(&mut patch, &arguments.set);
    let cost = match changed(connection, &cluster, &patch).await? {
        Ok(new) => forecast(&cluster, &new, &sizes(connection, &cluster, &new).await),
        Err(refusal) => Forecast { refused: vec![refusal], ..Forecast::default() },
    };
    if arguments.output == Output::Text {
        write(&render::forecast::forecast(&cost, &look).join("\n"));
    } else {
        print(&serde_json::to_value(&cost)?, arguments.output)?;
    }
    Ok(cost.refused.is_empty())
}

/// Reads the manifest of the cluster from a file, which may contain other objects.
fn manifest(path: &std::path::Path, name: Option<&str>, namespace: Option<&str>) -> Result<Value> {
    let text = if path.as_os_str() == "-" {
        std::io::read_to_string(std::io::stdin())
    } else {
        std::fs::read_to_string(path)
    };
    selected(&text?, name, namespace)
}

/// Returns the manifest of the cluster among others. `kubectl apply` refuses another namespace than
/// that of the manifest, too.
///
/// # Errors
/// If there is no such manifest, or there are several.
pub fn selected(text: &str, name: Option<&str>, namespace: Option<&str>) -> Result<Value> {
    let documents: Vec<Value> = serde_saphyr::from_multiple(text)?;
    let field = |value: &Value, path| value.pointer(path).and_then(Value::as_str).map(str::to_owned);
    let is_wanted = |value: &Value| {
        let own = field(value, "/metadata/name");
        let is_named = own.is_some() && name.is_none_or(|name| own.as_deref() == Some(name));
        value.get("kind").is_some_and(|kind| kind == "ValkeyCluster") && is_named
    };
    let mut found = documents.into_iter().filter(is_wanted);
    let only = match (found.next(), found.next()) {
        (Some(only), None) => only,
        (None, _) => bail!("there is no such ValkeyCluster"),
        (Some(_), Some(_)) => bail!("there are several ValkeyClusters: name one"),
    };
    if let (Some(own), Some(given)) = (field(&only, "/metadata/namespace"), namespace) {
        ensure!(own == given, "the ValkeyCluster is for namespace {own}, not {given}");
    }
    Ok(only)
}

/// Returns the patch that `kubectl apply` would make of the spec in a manifest.
fn manifest_patch(cluster: &ValkeyCluster, manifest: &Value) -> Value {
    let before = cluster.annotations().get(APPLIED).and_then(|text| serde_json::from_str::<Value>(text).ok());
    let spec = manifest.get("spec").cloned().unwrap_or_else(|| json!({}));
    change::apply_patch(&spec, before.as_ref().and_then(|value| value.get("spec")))
}

/// Returns the cluster as it would be after the change, or why the API server refuses it.
async fn changed(
    connection: &Connection,
    cluster: &ValkeyCluster,
    patch: &Value,
) -> Result<Result<ValkeyCluster, String>> {
    let mut spec =
        serde_json::to_value(&cluster.spec).map_err(|why| anyhow!("the spec is unreadable: {why}"))?;
    change::merge(&mut spec, patch);
    let local = match with_spec(cluster, spec) {
        Ok(local) => local,
        Err(why) => return Ok(Err(why)),
    };
    let patch = json!({ "spec": change::with_types(patch, &serde_json::to_value(&local.spec)?) });
    match connection.patch(&cluster.name_any(), &patch, true).await {
        Ok(admitted) => Ok(Ok(ValkeyCluster { status: cluster.status.clone(), ..admitted })),
        Err(kube::Error::Api(status)) if lacks_right(&status) => {
            note("not checked by the API server: needs patch valkeyclusters.valkey.io");
            Ok(Ok(local))
        }
        Err(kube::Error::Api(status)) => Ok(Err(status.message.clone())),
        Err(error) => Err(error.into()),
    }
}

/// Returns the memory of the primaries if slots would move, and nothing if it cannot be read.
async fn sizes(connection: &Connection, old: &ValkeyCluster, new: &ValkeyCluster) -> Sizes {
    if old.spec.shards == new.spec.shards {
        return Sizes::new();
    }
    let memory = Nodes::of(connection, old).await.memory(old).await.unwrap_or_else(|error| {
        note(format_args!("the size of the data is not known: {error:#}"));
        BTreeMap::new()
    });
    memory.into_iter().filter_map(|(pod, memory)| Some((place_of(&pod)?.0, memory))).collect()
}
