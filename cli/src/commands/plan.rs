//! `plan`: what a change or a creation would cost, before it is made.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, anyhow};
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::jiff::Timestamp;
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};
use valkey_cluster_core::api::{ValkeyCluster, ValkeyClusterSpec, desired};
use valkey_cluster_core::model::{Desired, Moment, Version, known_faults};
use valkey_cluster_core::protocol::rdb::unknown_release_warning;
use valkey_cluster_core::resources::labels::shard_and_index;

use super::status::print_document;
use crate::args::{KubeSelection, Output, PlanArguments};
use crate::checks::facts::{CertificateError, certificate_secret, read_certificate_expiry};
use crate::connection::{Connection, describe_error, lacks_right};
use crate::failure::Failure;
use crate::forecast::slots::{Measured, Sizes, may_move_slots, needs_load};
use crate::forecast::{
    Forecast, change, fields, forecast_change, forecast_creation, manifest, obstacles, with_spec,
};
use crate::in_pod::Nodes;
use crate::load::read_load;
use crate::operator::Presence;
use crate::render;
use crate::storage_trials::{try_backup, try_restore};
use crate::terminal::{Screen, print_line, print_note};
use crate::trials::{self, Trial};

/// Annotation in which `kubectl apply` keeps the manifest that was applied last.
const APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// Runs the command. Returns `false` if the change would be refused.
///
/// # Errors
/// If the cluster or the manifest cannot be read.
pub async fn run(
    connection: &Connection,
    selection: &KubeSelection,
    arguments: &PlanArguments,
) -> Result<bool> {
    let manifest = match &arguments.filename {
        Some(path) => Some(
            read_manifest(path, arguments.name.as_deref(), selection.named_namespace())
                .map_err(|error| Failure::Usage(format!("{}: {error:#}", path.display())))?,
        ),
        None => None,
    };
    let given = |path: &str| manifest.as_ref().and_then(|manifest| manifest.pointer(path)?.as_str());
    let name = arguments.name.as_deref().or(given("/metadata/name")).context("no name is given")?;
    let namespace = given("/metadata/namespace").unwrap_or(&connection.namespace).to_owned();
    let connection = &Connection { namespace, ..connection.clone() };
    let is_new = manifest.is_some() && connection.lacks_cluster(name).await;
    let old = if is_new { None } else { Some(connection.cluster(name).await?) };
    let style = Screen::default().style();
    if let Some(cluster) = old.as_ref().filter(|_| manifest.is_none() && arguments.set.is_empty()) {
        let inactive = Presence::read(connection).await.inactivity(style.now);
        print_line(&render::status::render_summary(cluster, inactive.as_deref(), &style).join("\n"));
        return Ok(true);
    }
    let mut patch =
        manifest.as_ref().map_or_else(|| json!({}), |manifest| manifest_patch(old.as_ref(), manifest));
    change::add_assignments(&mut patch, &arguments.assignments());
    let cost = Box::pin(forecast_patch(connection, name, old.as_ref(), &patch)).await?;
    if arguments.output == Output::Text {
        print_line(&render::forecast::render_forecast(&cost, &style).join("\n"));
    } else {
        print_document(&serde_json::to_value(&cost)?, arguments.output)?;
    }
    Ok(cost.refused.is_empty())
}

/// Reads the manifest of the cluster from a file, which may contain other objects.
fn read_manifest(path: &std::path::Path, name: Option<&str>, namespace: Option<&str>) -> Result<Value> {
    let text = if path.as_os_str() == "-" {
        std::io::read_to_string(std::io::stdin())
    } else {
        std::fs::read_to_string(path)
    };
    manifest::select_cluster(&text?, name, namespace)
}

/// Returns the patch that `kubectl apply` would make of the spec in a manifest.
fn manifest_patch(cluster: Option<&ValkeyCluster>, manifest: &Value) -> Value {
    let before =
        cluster.and_then(|cluster| serde_json::from_str::<Value>(cluster.annotations().get(APPLIED)?).ok());
    let spec = manifest.get("spec").cloned().unwrap_or_else(|| json!({}));
    change::kubectl_apply_patch(&spec, before.as_ref().and_then(|value| value.get("spec")))
}

/// Returns what this patch of the spec costs; without a cluster, it is the spec of a new one.
async fn forecast_patch(
    connection: &Connection,
    name: &str,
    old: Option<&ValkeyCluster>,
    patch: &Value,
) -> Result<Forecast> {
    let unknown = fields::unknown_fields(patch);
    if !unknown.is_empty() {
        return Ok(Forecast { refused: unknown, ..Forecast::default() });
    }
    let (new, unchecked) = match dry_run_patch(connection, name, old, patch).await? {
        Ok(admitted) => admitted,
        Err(refusal) => return Ok(Forecast { refused: vec![refusal], ..Forecast::default() }),
    };
    let mut cost = match old {
        Some(old) => {
            let nodes = Nodes::of(connection, old).await;
            let measured = Measured {
                sizes: read_shard_sizes(&nodes, old, &new).await,
                load: if needs_load(old, &new) { Some(read_load(connection, old).await) } else { None },
            };
            let mut cost = forecast_change(old, &new, &measured, running_version(&nodes, old).await);
            try_settings(&nodes, old, &new, &mut cost).await;
            cost
        }
        None => forecast_creation(&new),
    };
    cost.unchecked.extend(unchecked);
    if let Ok(desired) = desired(&new) {
        try_pods(connection, &desired, &mut cost).await;
        try_storages(connection, old, &desired, &mut cost).await;
    }
    if let Some(secret) = certificate_secret(&new).filter(|new| old.and_then(certificate_secret) != Some(new))
    {
        match read_certificate_expiry(connection, secret).await {
            Ok(_) => {}
            Err(CertificateError::MissingRight(why)) => {
                cost.unchecked.push(format!("the certificate: {why}"));
            }
            Err(CertificateError::Unusable(why)) => cost.refused.push(why),
        }
    }
    Ok(cost)
}

/// Returns the cluster as it would be after the change, and why the API server has not checked it;
/// or why it is refused.
async fn dry_run_patch(
    connection: &Connection,
    name: &str,
    old: Option<&ValkeyCluster>,
    patch: &Value,
) -> Result<Result<(ValkeyCluster, Option<String>), String>> {
    let mut empty = ValkeyCluster::new(name, ValkeyClusterSpec::default());
    (empty.metadata.namespace, empty.metadata.uid) =
        (Some(connection.namespace.clone()), Some("new".to_owned()));
    let spec = old.map_or_else(|| Ok(json!({})), |old| serde_json::to_value(&old.spec));
    let mut spec = spec.map_err(|why| anyhow!("the spec is unreadable: {why}"))?;
    json_patch::merge(&mut spec, patch);
    let local = match with_spec(old.unwrap_or(&empty), &spec) {
        Ok(local) => local,
        Err(why) => return Ok(Err(why)),
    };
    let spec = change::with_types(patch, &serde_json::to_value(&local.spec)?);
    let (result, verb) = match old {
        Some(_) => (connection.patch(name, &json!({ "spec": spec }), true).await, "patch"),
        None => (connection.try_to_create(name, spec).await, "create"),
    };
    match result {
        Ok(admitted) => Ok(Ok((ValkeyCluster { spec: admitted.spec, ..local }, None))),
        Err(kube::Error::Api(status)) if lacks_right(&status) => Ok(Ok((
            local,
            Some(format!("the rules of the API server: needs {verb} valkeyclusters.valkey.io")),
        ))),
        Err(kube::Error::Api(status)) => Ok(Err(status.message.clone())),
        Err(error) => Err(error.into()),
    }
}

/// Returns the memory of the primaries if slots would move, and nothing if it cannot be read.
async fn read_shard_sizes(nodes: &Nodes, old: &ValkeyCluster, new: &ValkeyCluster) -> Sizes {
    if !may_move_slots(old, new) {
        return Sizes::new();
    }
    let memory = nodes.memory(old).await.unwrap_or_else(|error| {
        print_note(format_args!("the size of the data is not known: {error:#}"));
        BTreeMap::new()
    });
    memory.into_iter().filter_map(|(pod, memory)| Some((shard_and_index(&pod)?.0, memory))).collect()
}

fn first_primary(cluster: &ValkeyCluster) -> Option<&str> {
    cluster.status.as_ref()?.topology.iter().find_map(|shard| Some(shard.primary.as_ref()?.pod.as_str()))
}

/// Returns the version that runs: that of a node, or else that in the tag of the image.
async fn running_version(nodes: &Nodes, cluster: &ValkeyCluster) -> Option<Version> {
    let reported = async { nodes.info(first_primary(cluster)?).await.ok()?.version().ok() };
    reported.await.or_else(|| known_faults::version_of_image(&cluster.spec.image))
}

/// Asks a node whether it knows the new settings.
async fn try_settings(nodes: &Nodes, old: &ValkeyCluster, new: &ValkeyCluster, cost: &mut Forecast) {
    let pod = first_primary(old).filter(|_| old.spec.image == new.spec.image);
    for key in new.spec.config.keys().filter(|key| !old.spec.config.contains_key(*key)) {
        let shown = async { nodes.ask(pod?, &["config", "get", key]).await.ok() };
        match shown.await {
            Some(shown) if shown.trim().is_empty() => {
                cost.refused.push(format!("config.{key} is no setting of this Valkey; correct or remove it"));
            }
            Some(_) => {}
            None => cost.unchecked.push(format!("whether Valkey has the setting {key}")),
        }
    }
}

/// Checks that the new Pods would be admitted and could find workers, if there are any.
async fn try_pods(connection: &Connection, desired: &Desired, cost: &mut Forecast) {
    if cost.replaced + cost.added == 0 {
        return;
    }
    match trials::try_new_pod(connection, desired).await {
        Trial::Allowed => {}
        Trial::Refused(why) => cost.refused.push(format!("a new Pod is not admitted: {why}")),
        Trial::NotTried(why) => cost.unchecked.push(format!("whether a new Pod is admitted: {why}")),
    }
    match Api::<Node>::all(connection.client.clone()).list(&ListParams::default()).await {
        Ok(workers) => cost.refused.extend(obstacles::worker_obstacle(desired, &workers.items)),
        Err(error) => {
            cost.unchecked.push(format!("whether the workers fit: {}", describe_error(&error, "list nodes")));
        }
    }
}

/// Checks what the next backup needs, and the restore of a new cluster. A backup that fails already is no
/// reason to refuse another change.
async fn try_storages(
    connection: &Connection,
    old: Option<&ValkeyCluster>,
    after: &Desired,
    cost: &mut Forecast,
) {
    let mut trials = try_backup(connection, after, Moment(Timestamp::now().as_millisecond())).await;
    if old.is_none() {
        let for_restore = try_restore(connection, after).await;
        trials.extend(for_restore.into_iter().filter(|trial| !trials.contains(trial)).collect::<Vec<_>>());
    }
    let is_changed = old.and_then(|old| desired(old).ok()).is_none_or(|before| before.backup != after.backup);
    for trial in trials {
        match trial {
            Trial::Allowed => {}
            Trial::Refused(why) if is_changed => cost.refused.push(why),
            Trial::Refused(why) => cost.notes.push(format!("the next backup will fail: {why}")),
            Trial::NotTried(why) => cost.unchecked.push(why),
        }
    }
    let Some(backup) = &after.backup else { return };
    cost.notes.extend(
        known_faults::oldest_version_of_image(&after.template.image).and_then(unknown_release_warning),
    );
    if is_changed {
        cost.unchecked.push(format!("whether {} accepts a backup", backup.storage));
    }
}
