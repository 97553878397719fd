//! Tests for clusters with `spec.balance`: `top --slots`, `plan`, `status` and the operator's load
//! endpoint.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kubectl_valkey::forecast::slots::{Measurements, may_move_slots, needs_load};
use kubectl_valkey::layouts::slots_by_shard;
use kubectl_valkey::load::{LoadError, best_response, fetch_load, unmeasured_reason};
use kubectl_valkey::render::load::render_load;
use kubectl_valkey::render::status::render_summary;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use valkey_cluster_core::api::{ValkeyCluster, desired};
use valkey_cluster_core::model::SLOTS;
use valkey_cluster_core::model::balance::{Load, LoadFacts, PerSlot, SAMPLES_PER_WINDOW};

use super::{assert_golden, healthy_cluster, plan_output, sizes, style, with_title};

/// One millicore, in CPU nanoseconds per second.
const MILLICORE: u64 = 1_000_000;
/// Hot slots in shard 0, with their load in millicores. Together they carry nearly half of the total
/// load.
const HOT_SLOTS: [(u16, u64); 4] = [(685, 110), (1200, 150), (3300, 90), (4100, 70)];
/// A layout in which two of the hot slots have moved.
const MOVED_LAYOUT: [&str; 3] = ["0-684 686-1199 1201-5460", "1200 5461-10921", "685 10922-16383"];

fn cluster_balanced_by(by: &str, mode: &str) -> ValkeyCluster {
    let mut cluster = healthy_cluster();
    cluster.spec.balance = serde_json::from_value(json!({ "by": by, "mode": mode })).unwrap();
    let status = cluster.status.as_mut().unwrap();
    status.conditions.retain(|c| c.type_ != "Degraded");
    (status.reason, status.problems) = ("ClusterHealthy".to_owned(), Vec::new());
    cluster
}

/// Returns the cluster with [`MOVED_LAYOUT`] as the target in `status.balance`. With `is_reached`, the slots have
/// already moved.
fn with_target_layout(mut cluster: ValkeyCluster, is_reached: bool) -> ValkeyCluster {
    let status = cluster.status.as_mut().unwrap();
    let reached = if is_reached { json!("2026-01-02T03:04:10Z") } else { Value::Null };
    let record = json!({ "layout": MOVED_LAYOUT, "plannedFor": "Load", "plannedAt": "2026-01-02T03:04:08Z", "reachedAt": reached });
    status.balance = serde_json::from_value(record).unwrap();
    if is_reached {
        status
            .topology
            .iter_mut()
            .zip(MOVED_LAYOUT)
            .for_each(|(shard, slots)| slots.clone_into(&mut shard.slots));
    }
    cluster
}

/// Adds an `Unbalanced` condition with this reason and message.
fn with_unbalanced_condition(mut cluster: ValkeyCluster, reason: &str, message: &str) -> ValkeyCluster {
    let conditions = &mut cluster.status.as_mut().unwrap().conditions;
    conditions.push(Condition {
        type_: "Unbalanced".to_owned(),
        reason: reason.to_owned(),
        message: message.to_owned(),
        ..conditions[0].clone()
    });
    cluster
}

/// Returns load facts for a full measurement window. `hot` lists (slot, load in millicores); all other slots have the
/// same low load.
fn facts(cluster: &ValkeyCluster, hot: &[(u16, u64)]) -> LoadFacts {
    let per_slot = |usual: u64, hot_value: fn(u64) -> u64| -> PerSlot {
        (0..SLOTS)
            .map(|slot| (slot, usual))
            .chain(hot.iter().map(|(slot, load)| (*slot, hot_value(*load))))
            .collect()
    };
    let (settings, owners) = (desired(cluster).unwrap().balance.unwrap(), slots_by_shard(cluster));
    let weights = per_slot(30_000, |load| load * MILLICORE);
    let load = Load {
        by: settings.by,
        looks: vec![weights.by_shard(&owners); SAMPLES_PER_WINDOW],
        weights,
        overhead: 0,
        bytes: per_slot(64 << 10, |_| 20 << 20),
        keys: per_slot(60, |_| 20_000),
        owners: owners.clone(),
    };
    LoadFacts {
        settings,
        load,
        room: owners.keys().map(|shard| (*shard, 1 << 30)).collect(),
        room_of_new_shard: 1 << 30,
        owners,
        floor: 300 * MILLICORE,
    }
}

#[test]
fn load_verdicts_match_golden_files() {
    let (automatic, report) = (cluster_balanced_by("CPU", "Automatic"), cluster_balanced_by("CPU", "Report"));
    assert_golden("load", &render_load(&report, &facts(&report, &HOT_SLOTS), &style()));
    let changed = |change: fn(&mut LoadFacts)| {
        let mut facts = facts(&automatic, &HOT_SLOTS);
        change(&mut facts);
        facts
    };
    let (moving, moved) =
        (with_target_layout(automatic.clone(), false), with_target_layout(automatic.clone(), true));
    // `floor` is the lowest shard load that triggers rebalancing, `looks` holds the load samples, and `room` is each
    // shard's free memory.
    let cases = [
        ("even", &automatic, facts(&automatic, &[])),
        ("no load", &automatic, changed(|facts| facts.load.weights = PerSlot::default())),
        ("low load", &automatic, changed(|facts| facts.floor = 900 * MILLICORE)),
        ("two looks", &automatic, changed(|facts| facts.load.looks.truncate(2))),
        ("after a failover", &automatic, changed(|facts| facts.load.looks.clear())),
        ("due", &automatic, changed(|_| {})),
        ("under way", &moving, changed(|_| {})),
        ("in the pause", &moved, facts(&moved, &[(10, 200), (20, 200), (30, 200)])),
        ("no room", &automatic, changed(|facts| facts.room.values_mut().for_each(|room| *room = 0))),
        ("hot key", &automatic, facts(&automatic, &[(7000, 9000)])),
    ];
    let verdicts = cases.iter().flat_map(|(title, cluster, facts)| {
        let lines = render_load(cluster, facts, &style());
        with_title(title, lines.rsplit(String::is_empty).next().unwrap().to_vec())
    });
    assert_golden("load-verdicts", &verdicts.collect::<Vec<_>>());
}

#[test]
fn lists_hottest_slot_first_with_unit() {
    for (by, row) in
        [("CPU", "1200 0 150m"), ("Traffic", "1200 0 143.0 MiB/s"), ("Memory", "1200 0 143.0 MiB")]
    {
        let cluster = cluster_balanced_by(by, "Report");
        let lines = render_load(&cluster, &facts(&cluster, &HOT_SLOTS), &style());
        let first = lines.iter().skip_while(|line| !line.starts_with("SLOT")).nth(1).unwrap();
        assert_eq!(
            first.split_whitespace().collect::<Vec<_>>().join(" "),
            format!("{row} 49% 20000 20.0 MiB")
        );
    }
}

#[test]
fn forecast_uses_operator_layout() {
    let (automatic, report) = (cluster_balanced_by("CPU", "Automatic"), cluster_balanced_by("CPU", "Report"));
    let (moving, recorded) =
        (with_target_layout(automatic.clone(), false), with_target_layout(report.clone(), true));
    let load = |cluster| Some(Ok(facts(cluster, &HOT_SLOTS)));
    let mut large = facts(&recorded, &HOT_SLOTS);
    large.load.bytes.extend([(685, 1 << 30), (1200, 1 << 30)]);
    let cases: [(&str, &ValkeyCluster, &[&str], _); 11] = [
        ("by the load", &automatic, &["shards=4"], load(&automatic)),
        ("too much data", &automatic, &["shards=1"], load(&automatic)),
        ("unread load", &automatic, &["shards=4"], Some(best_response(vec![Err(LoadError::Denied)]))),
        ("another measure", &automatic, &["shards=4", "balance.by=Memory"], load(&automatic)),
        ("without keys", &automatic, &["shards=4", "purgeKeysOnRebalance=true"], load(&automatic)),
        ("Report without a layout", &report, &["shards=4"], load(&report)),
        ("Report with a layout", &recorded, &["shards=4"], load(&recorded)),
        ("in a round", &moving, &["config.timeout=5"], None),
        ("switched off", &recorded, &["balance=null"], None),
        ("switched off with large slots", &recorded, &["balance=null"], Some(Ok(large))),
        ("switched on", &healthy_cluster(), &["shards=4", "balance.by=CPU"], None),
    ];
    let forecasts = cases.into_iter().flat_map(|(title, cluster, change, load)| {
        with_title(
            title,
            plan_output(cluster, change, &Measurements { sizes: sizes(), load, ..Measurements::default() }),
        )
    });
    assert_golden("plan-balance", &forecasts.collect::<Vec<_>>());
}

#[test]
fn queries_load_only_for_balanced_moves() {
    let (with, without) = (cluster_balanced_by("CPU", "Report"), healthy_cluster());
    let larger = |cluster: &ValkeyCluster| {
        let mut larger = cluster.clone();
        larger.spec.shards += 1;
        larger
    };
    assert!(needs_load(&with, &larger(&with)) && needs_load(&with, &without));
    assert!(!needs_load(&with, &with) && !needs_load(&without, &larger(&without)));
    assert!(may_move_slots(&with, &without) && !may_move_slots(&without, &with));
}

#[test]
fn status_shows_imbalance_and_rebalancing() {
    let cluster = || cluster_balanced_by("CPU", "Automatic");
    let summary = |title, cluster| with_title(title, render_summary(&cluster, None, &style()));
    let unbalanced = |problem: &str, next: &str| {
        let (mut cluster, listed) =
            (cluster(), json!([{ "reason": "Unbalanced", "problem": problem, "next": next }]));
        cluster.status.as_mut().unwrap().problems = serde_json::from_value(listed).unwrap();
        cluster
    };
    let cases = [
        summary("hot slot", unbalanced("Slot 7000 is too hot", "spread its keys")),
        summary("waiting", unbalanced("A round starts later", "")),
        summary("round", with_target_layout(cluster(), false)),
        summary("after the round", with_target_layout(cluster(), true)),
    ];
    let summaries = cases.into_iter().flatten();
    assert_golden("status-balance", &summaries.collect::<Vec<_>>());
}

#[test]
fn explains_unknown_load() {
    let measured = cluster_balanced_by("CPU", "Report");
    assert_eq!(unmeasured_reason(&with_unbalanced_condition(measured.clone(), "HotSlot", "")), None);
    let crashing = with_unbalanced_condition(
        measured.clone(),
        "NoStatistics",
        "Slot statistics would crash Valkey 8.0.1",
    );
    let mut lines: Vec<String> =
        [healthy_cluster(), crashing].iter().map(|c| unmeasured_reason(c).unwrap()).collect();
    let unresponsive = LoadError::Failed("cannot query the operator Pod a: it is not responding".to_owned());
    for error in [LoadError::Denied, LoadError::OlderOperator, unresponsive, LoadError::NotMeasured] {
        let facts = facts(&measured, &[]);
        assert_eq!(best_response(vec![Err(error.clone()), Ok(facts.clone())]), Ok(facts));
        lines.push(best_response(vec![Err(LoadError::NotMeasured), Err(error)]).unwrap_err());
    }
    assert_golden("load-unknown", &lines);
}

/// Fetches the load from a mock server that sends its response in small chunks. The server keeps the
/// stream open, unless it truncates the body by `missing_bytes`.
async fn fetch_from_mock_server(
    code: &str,
    body: &str,
    missing_bytes: usize,
) -> Result<LoadFacts, LoadError> {
    let reply = format!("HTTP/1.0 {code}\r\ncontent-length: {}\r\n\r\n{body}", body.len() + missing_bytes);
    let (client, mut server) = tokio::io::duplex(1000);
    let serve = async {
        let mut request = Vec::new();
        while !request.ends_with(b"\r\n\r\n") {
            request.push(server.read_u8().await.unwrap());
        }
        server.write_all(reply.as_bytes()).await.unwrap();
        if missing_bytes > 0 {
            server.shutdown().await.unwrap();
        }
    };
    tokio::join!(fetch_load(client, "/metrics/load/ns/c"), serve).0
}

#[tokio::test]
async fn classifies_operator_responses() {
    let facts = facts(&cluster_balanced_by("CPU", "Report"), &HOT_SLOTS);
    assert_eq!(fetch_from_mock_server("200 OK", &serde_json::to_string(&facts).unwrap(), 0).await, Ok(facts));
    let older = "not found; use GET and /metrics, /metrics/nodes, /metrics/targets, /livez or /readyz\n";
    assert_eq!(fetch_from_mock_server("404 Not Found", older, 0).await, Err(LoadError::OlderOperator));
    let standby = "the load of this cluster is not known\n";
    assert_eq!(fetch_from_mock_server("404 Not Found", standby, 0).await, Err(LoadError::NotMeasured));
    for (code, missing) in [("200 OK", 0), ("200 OK", 5), ("503 Service Unavailable", 0)] {
        assert!(
            matches!(fetch_from_mock_server(code, "{}", missing).await, Err(LoadError::Failed(_))),
            "{code}"
        );
    }
}
