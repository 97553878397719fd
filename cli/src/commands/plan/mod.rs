//! `plan`: previews the impact of changing or creating a cluster.

mod namespace;

use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::Path;

use anyhow::{Context as _, Result, anyhow};
use kube::ResourceExt as _;
use kube::api::ObjectMeta;
use serde_json::{Value, json};
use valkey_cluster_core::api::creation_defaults::choose_defaults;
use valkey_cluster_core::api::{ValkeyCluster, ValkeyClusterSpec, ValkeyClusterStatus, desired};
use valkey_cluster_core::model::{Shard, Version, known_faults};
use valkey_cluster_core::resources::labels::{READINESS_GATE, RESIZE, shard_and_index};
use valkey_cluster_core::resources::pod::requested_image;
use valkey_cluster_core::resources::worker::{schedulable_memory, worker_from_node};

use super::status::print_document;
use crate::args::{Output, PlanArguments};
use crate::connection::{Connection, check_name, lacks_permission};
use crate::failure::Failure;
use crate::forecast::defaults::effective_defaults;
use crate::forecast::manifest::PlannedObjects;
use crate::forecast::slots::{Measurements, MemoryByShard, may_move_slots, needs_load};
use crate::forecast::{
    Forecast, change, fields, forecast_change, forecast_creation, is_changing, manifest, may_throttle_writes,
    with_spec,
};
use crate::in_pod::Nodes;
use crate::kube_selection::KubeSelection;
use crate::load::read_load;
use crate::operator::OperatorState;
use crate::render;
use crate::terminal::{Screen, print_line, print_note};

/// Annotation in which `kubectl apply` stores the last applied manifest.
const LAST_APPLIED_ANNOTATION: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// The file extensions that kubectl reads from a directory.
const MANIFEST_EXTENSIONS: [&str; 3] = ["yaml", "yml", "json"];

/// Runs the command. Returns `false` if the change would be rejected.
///
/// # Errors
/// If the cluster or the manifest cannot be read.
pub async fn run(
    connection: &Connection,
    selection: &KubeSelection,
    arguments: &PlanArguments,
) -> Result<bool> {
    let (manifest, planned) = match &arguments.filename {
        Some(path) => read_manifest(path, arguments.name.as_deref(), selection.named_namespace())
            .map(|(manifest, planned)| (Some(manifest), planned))
            .map_err(|error| Failure::Usage(format!("{}: {error:#}", path.display())))?,
        None => (None, PlannedObjects::new()),
    };
    let from_manifest = |path: &str| manifest.as_ref().and_then(|manifest| manifest::text_at(manifest, path));
    let name =
        arguments.name.as_deref().or(from_manifest("/metadata/name")).context("no cluster name specified")?;
    let namespace = from_manifest("/metadata/namespace").unwrap_or(&connection.namespace).to_owned();
    check_name("namespace", &namespace)?;
    let connection = &Connection { namespace, ..connection.clone() };
    let is_new = manifest.is_some() && connection.lacks_cluster(name).await;
    let old = if is_new { None } else { Some(connection.cluster(name).await?) };
    let style = Screen::default().style();
    if let Some(cluster) = old.as_ref().filter(|_| manifest.is_none() && arguments.set.is_empty()) {
        let inactive = OperatorState::read(connection).await.inactivity_reason(style.now);
        let mut lines = render::status::render_summary(cluster, inactive.as_deref(), &style);
        let defaults = desired(cluster).map(|desired| effective_defaults(&cluster.spec, &desired));
        lines.extend(render::forecast::render_defaults(&defaults.unwrap_or_default(), &style));
        print_line(&lines.join("\n"));
        return Ok(true);
    }
    let mut patch =
        manifest.as_ref().map_or_else(|| json!({}), |manifest| manifest_patch(old.as_ref(), manifest));
    change::add_assignments(&mut patch, &arguments.assignments());
    let refused = manifest.as_ref().map_or_default(manifest::kubectl_errors);
    let forecast = if refused.is_empty() {
        let metadata = manifest_metadata(name, manifest.as_ref());
        Box::pin(forecast_patch(connection, &metadata, old.as_ref(), &patch, &planned)).await?
    } else {
        Forecast { refused, ..Forecast::default() }
    };
    if arguments.output == Output::Text {
        print_line(&render::forecast::render_forecast(&forecast, &style).join("\n"));
    } else {
        print_document(&serde_json::to_value(&forecast)?, arguments.output)?;
    }
    Ok(forecast.refused.is_empty())
}

/// Reads the manifest of the cluster from a file or a directory, along with the objects that accompany it.
fn read_manifest(
    path: &Path,
    name: Option<&str>,
    namespace: Option<&str>,
) -> Result<(Value, PlannedObjects)> {
    let mut documents = Vec::new();
    if path.as_os_str() == "-" {
        let mut bytes = Vec::new();
        std::io::stdin().read_to_end(&mut bytes)?;
        documents = manifest::parse_documents(&bytes)?;
    } else if path.is_dir() {
        for entry in std::fs::read_dir(path)? {
            let file = entry?.path();
            if file
                .extension()
                .is_some_and(|extension| MANIFEST_EXTENSIONS.iter().any(|known| extension == *known))
            {
                let parsed = manifest::parse_documents(&std::fs::read(&file)?);
                documents.extend(parsed.with_context(|| file.display().to_string())?);
            }
        }
    } else {
        documents = manifest::parse_documents(&std::fs::read(path)?)?;
    }
    Ok((manifest::select_cluster(&documents, name, namespace)?, manifest::planned_objects(&documents)))
}

/// Returns metadata with `name` and the manifest's labels and annotations, which the API server and
/// admission policies also validate.
fn manifest_metadata(name: &str, manifest: Option<&Value>) -> ObjectMeta {
    let from_manifest =
        manifest.and_then(|manifest| serde_json::from_value(manifest.get("metadata")?.clone()).ok());
    let ObjectMeta { labels, annotations, .. } = from_manifest.unwrap_or_default();
    ObjectMeta { name: Some(name.to_owned()), labels, annotations, ..ObjectMeta::default() }
}

/// Returns the spec patch that `kubectl apply` would send for a manifest.
fn manifest_patch(cluster: Option<&ValkeyCluster>, manifest: &Value) -> Value {
    let last_applied = cluster.and_then(|cluster| {
        serde_json::from_str::<Value>(cluster.annotations().get(LAST_APPLIED_ANNOTATION)?).ok()
    });
    let spec = manifest.get("spec").cloned().unwrap_or_else(|| json!({}));
    change::kubectl_apply_patch(&spec, last_applied.as_ref().and_then(|value| value.get("spec")))
}

/// Forecasts the impact of a spec patch. If `old` is `None`, the patch is a new cluster's entire spec.
async fn forecast_patch(
    connection: &Connection,
    metadata: &ObjectMeta,
    old: Option<&ValkeyCluster>,
    patch: &Value,
    planned: &PlannedObjects,
) -> Result<Forecast> {
    let unknown = fields::unknown_fields(patch);
    if !unknown.is_empty() {
        return Ok(Forecast { refused: unknown, ..Forecast::default() });
    }
    let (new, unchecked) = match Box::pin(dry_run_patch(connection, metadata, old, patch)).await? {
        Ok(admitted) => admitted,
        Err(refusal) => return Ok(Forecast { refused: vec![refusal], ..Forecast::default() }),
    };
    let mut forecast = match old {
        Some(old) => {
            let nodes = Nodes::of(connection, old).await;
            let images = read_canary_images(connection, old).await;
            let measured = Measurements {
                sizes: read_shard_sizes(&nodes, old, &new).await,
                load: if needs_load(old, &new) { Some(read_load(connection, old).await) } else { None },
                resizing_pods: count_resizing_pods(connection, old).await,
                images: images.as_ref().cloned().unwrap_or_default(),
            };
            let mut forecast = forecast_change(old, &new, &measured, running_version(&nodes, old).await);
            forecast
                .unchecked
                .extend(images.err().map(|why| format!("which shards the canary has updated: {why}")));
            check_settings_exist(&nodes, old, &new, &mut forecast).await;
            forecast
        }
        None => forecast_on_workers(connection, &new).await,
    };
    forecast.unchecked.extend(unchecked);
    Box::pin(namespace::check_namespace_prerequisites(connection, old, &new, planned, &mut forecast)).await;
    Ok(forecast)
}

/// Forecasts a creation with the defaults that the operator would choose for the current workers.
async fn forecast_on_workers(connection: &Connection, new: &ValkeyCluster) -> Forecast {
    let nodes = connection.workers().await;
    let defaults = choose_defaults(new, |template| {
        let workers: Vec<_> = nodes.iter().flatten().map(|node| worker_from_node(node, template)).collect();
        schedulable_memory(&workers)
    });
    let status = Some(ValkeyClusterStatus { defaults: Some(defaults), ..ValkeyClusterStatus::default() });
    let mut forecast = forecast_creation(&ValkeyCluster { status, ..new.clone() });
    let unread = nodes.err().filter(|_| defaults.maxmemory > 0);
    forecast
        .unchecked
        .extend(unread.map(|why| format!("whether the workers allow a higher maxmemory: {why}")));
    forecast
}

/// Dry-runs the change. Returns the resulting cluster, with a note if server-side validation was
/// skipped. The inner `Err` says why the change is rejected.
async fn dry_run_patch(
    connection: &Connection,
    metadata: &ObjectMeta,
    old: Option<&ValkeyCluster>,
    patch: &Value,
) -> Result<Result<(ValkeyCluster, Option<String>), String>> {
    let name = metadata.name.as_deref().unwrap_or_default();
    let mut empty = ValkeyCluster::new(name, ValkeyClusterSpec::default());
    (empty.metadata.namespace, empty.metadata.uid) =
        (Some(connection.namespace.clone()), Some("new".to_owned()));
    let spec = old.map_or_else(|| Ok(json!({})), |old| serde_json::to_value(&old.spec));
    let mut spec = spec.map_err(|why| anyhow!("the spec is unreadable: {why}"))?;
    json_patch::merge(&mut spec, patch);
    let patched = match with_spec(old.unwrap_or(&empty), &spec) {
        Ok(patched) => patched,
        Err(why) => return Ok(Err(why)),
    };
    let spec = change::with_types(patch, &serde_json::to_value(&patched.spec)?);
    let (result, verb) = match old {
        Some(_) => {
            (connection.patch(name, &json!({ "metadata": metadata, "spec": spec }), true).await, "patch")
        }
        None => (connection.dry_run_create(metadata.clone(), spec).await, "create"),
    };
    match result {
        Ok(admitted) => Ok(Ok((ValkeyCluster { spec: admitted.spec, ..patched }, None))),
        Err(kube::Error::Api(status)) if lacks_permission(&status) => Ok(Ok((
            patched,
            Some(format!("API server validation: requires permission to {verb} valkeyclusters.valkey.io")),
        ))),
        Err(kube::Error::Api(status)) => Ok(Err(status.message.clone())),
        Err(error) => Err(error.into()),
    }
}

/// Returns the primaries' memory usage. The result is empty if the change moves no slots and throttles no writes, or if
/// the query fails.
async fn read_shard_sizes(nodes: &Nodes, old: &ValkeyCluster, new: &ValkeyCluster) -> MemoryByShard {
    if !may_move_slots(old, new) && !may_throttle_writes(old, new) {
        return MemoryByShard::new();
    }
    let memory = nodes.memory(old).await.unwrap_or_else(|error| {
        print_note(format_args!("the data size is unknown: {error:#}"));
        BTreeMap::new()
    });
    memory.into_iter().filter_map(|(pod, memory)| Some((shard_and_index(&pod)?.0, memory))).collect()
}

fn first_primary(cluster: &ValkeyCluster) -> Option<&str> {
    cluster.status.as_ref()?.topology.iter().find_map(|shard| Some(shard.primary.as_ref()?.pod.as_str()))
}

/// Returns the Valkey version that a node reports, falling back to the image tag.
async fn running_version(nodes: &Nodes, cluster: &ValkeyCluster) -> Option<Version> {
    let reported = async { nodes.info(first_primary(cluster)?).await.ok()?.version().ok() };
    reported.await.or_else(|| known_faults::parse_image_version(&cluster.spec.image))
}

/// Returns the image that each shard runs during a canary update. Like the operator, uses the shard's newest Pod on
/// which the operator has set the readiness gate condition. Returns an empty map without `spec.canaryShards`, because
/// `spec.image` then applies to every shard.
async fn read_canary_images(
    connection: &Connection,
    cluster: &ValkeyCluster,
) -> Result<BTreeMap<Shard, String>> {
    if cluster.spec.canary_shards.is_none() {
        return Ok(BTreeMap::new());
    }
    let mut pods = connection.members(&cluster.name_any()).await?;
    pods.retain(|pod| {
        let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
        conditions.any(|condition| condition.type_ == READINESS_GATE)
    });
    pods.sort_by_key(|pod| (pod.creation_timestamp(), requested_image(pod) == Some(&cluster.spec.image)));
    let images = pods
        .iter()
        .filter_map(|pod| Some((shard_and_index(&pod.name_any())?.0, requested_image(pod)?.to_owned())));
    Ok(images.collect())
}

/// Counts the Pods with an unfinished resize. Returns 0 if they cannot be listed.
async fn count_resizing_pods(connection: &Connection, cluster: &ValkeyCluster) -> usize {
    if !is_changing(cluster) {
        return 0;
    }
    let pods = connection.members(&cluster.name_any()).await.unwrap_or_default();
    pods.iter().filter(|pod| pod.annotations().contains_key(RESIZE)).count()
}

/// Queries a node to check that the newly added settings exist.
async fn check_settings_exist(
    nodes: &Nodes,
    old: &ValkeyCluster,
    new: &ValkeyCluster,
    forecast: &mut Forecast,
) {
    // If the image changes too, a running node cannot tell which settings the new version has.
    let pod = first_primary(old).filter(|_| old.spec.image == new.spec.image);
    for key in new.spec.config.keys().filter(|key| !old.spec.config.contains_key(*key)) {
        let reply = async { nodes.query(pod?, &["config", "get", key]).await.ok() };
        match reply.await {
            Some(reply) if reply.trim().is_empty() => {
                forecast
                    .refused
                    .push(format!("config.{key} is not a setting in this Valkey version; fix or remove it"));
            }
            Some(_) => {}
            None => forecast.unchecked.push(format!("whether Valkey has the setting {key}")),
        }
    }
}
