//! Golden-file tests for the plugin's output: `status` for each of the operator's golden statuses, and
//! `plan` for sample changes. `UPDATE_EXPECTED=1` rewrites the files.
#![allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing, reason = "a test")]

mod access;
mod balance;
mod changes;
mod checks;
mod clients;
mod command_line;
mod copy_comparison;
mod defaults;
mod hidden_faults;
mod lag;
mod manifests;
mod needs;
mod objects;
mod on_call;
mod program;
mod readable_output;
mod requests;
mod rewind;
mod streams;
mod test_env;
mod texts;
mod transfers;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use k8s_openapi::jiff::Timestamp;
use kubectl_valkey::forecast::slots::{Measurements, MemoryByShard};
use kubectl_valkey::forecast::{change, forecast_change, forecast_creation, with_spec};
use kubectl_valkey::render::overview::render_overview;
use kubectl_valkey::render::status::render_status;
use kubectl_valkey::render::{self, Style};
use serde_json::{Value, json};
use valkey_cluster_core::api::{Salvage as _, ValkeyCluster};
use valkey_cluster_core::model::{Memory, Shard, Version};

/// Directory of the operator's golden statuses, relative to this crate.
const STATUS_DIR: &str = "../core/tests/golden/report";

fn style() -> Style {
    Style::plain("2026-01-02T03:04:20Z".parse::<Timestamp>().unwrap())
}

/// Resolves a path relative to this crate.
fn folder(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}

/// Compares the lines with a golden file.
fn assert_golden(name: &str, lines: &[String]) {
    let path = folder("tests/golden").join(format!("{name}.txt"));
    let text = lines.join("\n") + "\n";
    if std::env::var_os("UPDATE_EXPECTED").is_some() {
        fs::write(&path, &text).unwrap();
    }
    let golden_text = fs::read_to_string(&path).unwrap_or_default();
    assert!(
        golden_text == text,
        "{name} differs from its golden file; accept with UPDATE_EXPECTED=1\n{text}"
    );
}

/// Builds a cluster from a golden status, inferring the shard and replica counts from its topology.
fn cluster(path: &Path) -> ValkeyCluster {
    let status: Value = serde_saphyr::from_str(&fs::read_to_string(path).unwrap()).unwrap();
    let topology = status["topology"].as_array().cloned().unwrap_or_default();
    let replicas = topology.iter().filter_map(|shard| shard["replicas"].as_array()).map(Vec::len).max();
    let metadata =
        json!({ "name": "c", "namespace": "ns", "uid": "u", "generation": status["observedGeneration"] });
    let spec = json!({ "shards": topology.len().max(3), "replicas": replicas.unwrap_or(1) });
    let object = json!({ "spec": spec, "status": status });
    let (cluster, parse_error) = ValkeyCluster::salvage(serde_json::from_value(metadata).unwrap(), &object);
    assert_eq!(parse_error, None, "{}", path.display());
    cluster
}

fn all_clusters() -> Vec<(String, ValkeyCluster)> {
    let entries = fs::read_dir(folder(STATUS_DIR)).unwrap();
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    assert!(paths.len() > 20, "too few golden statuses: {}", paths.len());
    let name = |path: &Path| path.file_stem().unwrap().to_str().unwrap().to_owned();
    paths.iter().map(|path| (name(path), cluster(path))).collect()
}

#[test]
fn status_output_matches_golden_files() {
    let all = all_clusters();
    for (name, cluster) in &all {
        assert_golden(&format!("status-{name}"), &render_status(cluster, None, &style()));
    }
    let clusters: Vec<ValkeyCluster> = all.into_iter().map(|(_, cluster)| cluster).collect();
    assert_golden("overview", &render_overview(&clusters, true, &BTreeMap::new(), &style()));
    let narrow = Style { width: Some(60), ..style() };
    let failed = clusters.iter().find(|c| c.status.as_ref().unwrap().reason == "PrimaryLost").unwrap();
    assert_golden("narrow", &render_status(failed, None, &narrow));
}

#[test]
fn missing_status_shows_waiting() {
    let cluster = ValkeyCluster { status: None, ..healthy_cluster() };
    assert_golden("no-status", &render_status(&cluster, None, &style()));
}

#[test]
fn status_is_stale_without_operator() {
    assert_golden(
        "no-operator",
        &render_status(&healthy_cluster(), Some("no operator is installed"), &style()),
    );
}

/// Returns a cluster of three shards with one replica each, all in sync, from the golden status `22-slow.yaml`.
fn healthy_cluster() -> ValkeyCluster {
    let (_, mut cluster) = all_clusters().into_iter().find(|(name, _)| name.starts_with("22")).unwrap();
    cluster.spec.resources = serde_json::from_value(json!({ "limits": { "memory": "1Gi" } })).unwrap();
    cluster
}

/// Returns memory measurements for three shards with 400 MiB of data each.
fn sizes() -> MemoryByShard {
    let memory = Memory { data: 400 << 20, used: 420 << 20, limit: 650 << 20, ..Memory::default() };
    (0..3).map(|shard| (Shard(shard), memory)).collect()
}

/// Returns the `plan` output for the `field=value` assignments in `change`, titled with the matching `--set` options.
fn plan_output(old: &ValkeyCluster, change: &[&str], measured: &Measurements) -> Vec<String> {
    let mut patch = json!({});
    change::add_assignments(&mut patch, &change.iter().map(|text| text.parse().unwrap()).collect::<Vec<_>>());
    let mut spec = serde_json::to_value(&old.spec).unwrap();
    json_patch::merge(&mut spec, &patch);
    let impact = match with_spec(old, &spec) {
        Ok(new) => forecast_change(old, &new, measured, Some(Version::new(9, 1, 5))),
        Err(why) => kubectl_valkey::forecast::Forecast { refused: vec![why], ..Default::default() },
    };
    with_title(
        &format!("--set {}", change.join(" --set ")),
        render::forecast::render_forecast(&impact, &style()),
    )
}

/// Returns a title with these lines indented below it.
fn with_title(title: &str, lines: Vec<String>) -> Vec<String> {
    let indented = lines.into_iter().map(|line| format!("  {line}").trim_end().to_owned());
    [title.to_owned()].into_iter().chain(indented).collect()
}

#[test]
fn change_forecasts_match_golden_file() {
    let (old, mut lines) = (healthy_cluster(), Vec::new());
    for change in [
        &["config.maxmemory-policy=allkeys-lru"][..],
        &["image=docker.io/valkey/valkey:8.1.1"],
        &["resources.limits.memory=2Gi", "config.timeout=5", "maxDisruptedShards=50%"],
        &["resources.limits.memory=2Gi", "purgeKeysOnRebalance=true"],
        &["resources.limits.memory=512Mi"],
        &["image=valkey:next", "canaryShards=0"],
        &["image=valkey:next", "canaryShards=1", "resources.limits.memory=2Gi"],
        &["image=valkey:next", "canaryShards=1", "restartedAt=now"],
        &["canaryShards=1", "purgeKeysOnRebalance=true"],
        &["shards=5"],
        &["shards=5", "purgeKeysOnRebalance=true"],
        &["shards=1"],
        &["replicas=0"],
        &["shards=4", "replicas=2", "restartedAt=now"],
        &["shards=3"],
        &["shards=many"],
        &["shards=99999999999"],
        &["paused=yes"],
        &["image=9.1"],
        &["scheduling.node.spread.shard=Required"],
        &["scheduling.node.spread.shard.mode=required"],
        &["podDisruptionBudget=off"],
        &["users=app"],
        &[r#"users=[{"name":"app","keys":{"readWrite":"app:*"}}]"#],
        &["podMetadata.labels=shop"],
        &["maxDisruptedShards=true"],
        &["networking.tls.clientAuth=Required"],
        &["config.port=1"],
        &["config.io-threads=2"],
        &["config.maxmemory=100Mi"],
        &["config.maxmemory=2gb"],
        &["config.maxclients=5"],
        &["image=valkey/valkey:7.2"],
    ] {
        lines.extend(plan_output(&old, change, &Measurements { sizes: sizes(), ..Measurements::default() }));
    }
    assert_golden("plan", &lines);
}

#[test]
fn forecast_compares_against_last_working_spec() {
    let (fixed, mut invalid) = (healthy_cluster(), healthy_cluster());
    invalid.spec.shards = 0;
    invalid.status.as_mut().unwrap().last_working_spec = serde_json::to_string(&fixed.spec).ok();
    let impact =
        forecast_change(&invalid, &fixed, &Measurements { sizes: sizes(), ..Measurements::default() }, None);
    assert_eq!((impact.refused, impact.kept, impact.added), (vec![], 6, 0));
}

#[test]
fn lowered_canary_counts_updated_shards() {
    let (stable, mut held) = (healthy_cluster(), healthy_cluster());
    held.status.as_mut().unwrap().image = Some(stable.spec.image.clone());
    (held.spec.image, held.spec.canary_shards) = ("valkey:next".to_owned(), Some(0));
    let measured =
        Measurements { images: [(Shard(0), held.spec.image.clone())].into(), ..Measurements::default() };
    let mut continued = held.clone();
    continued.spec.canary_shards = None;
    assert_eq!(forecast_change(&held, &continued, &measured, None).replaced, 4);
    assert_eq!(forecast_change(&held, &stable, &measured, None).replaced, 2);
}

#[test]
fn status_counts_shards_beyond_lowered_canary() {
    let mut held = healthy_cluster();
    let status = held.status.as_mut().unwrap();
    status.image = Some(held.spec.image.clone());
    status.topology[0].image = Some("valkey:next".to_owned());
    (held.spec.image, held.spec.canary_shards) = ("valkey:next".to_owned(), Some(0));
    let text = render_status(&held, None, &style()).join("\n");
    assert!(text.contains("valkey:next already runs on 1 of 3 shards"), "{text}");
}

#[test]
fn reverted_resize_replaces_nothing() {
    let with_limit = |limit: &str| {
        let resources = serde_json::from_value(json!({ "limits": { "memory": limit } })).unwrap();
        let mut cluster = healthy_cluster();
        cluster.spec.resources = resources;
        cluster
    };
    let (original, mut resizing) = (with_limit("1Gi"), with_limit("2Gi"));
    resizing.status.as_mut().unwrap().last_working_spec = serde_json::to_string(&original.spec).ok();
    let measured = Measurements { sizes: sizes(), resizing_pods: 2, ..Measurements::default() };
    assert_eq!(forecast_change(&resizing, &original, &measured, None).replaced, 0);
}

#[test]
fn forecast_names_the_setting_that_prevents_atomic_migration() {
    let is_by_key = |setting: &str| {
        let output = plan_output(&healthy_cluster(), &["shards=4", setting], &Measurements::default());
        output.concat().contains("slots move key by key")
    };
    assert!(is_by_key("config.cluster-databases=2") && is_by_key("config.maxmemory-policy=allkeys-lru"));
    assert!(!is_by_key("config.maxmemory-policy=noeviction"));
}

#[test]
fn creation_forecast_matches_golden_file() {
    let new = ValkeyCluster { status: None, ..healthy_cluster() };
    assert_golden("creation", &render::forecast::render_forecast(&forecast_creation(&new), &style()));
}
