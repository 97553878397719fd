//! Tests the `/metrics` output.

use std::collections::BTreeMap;

use super::*;

/// Returns the `/metrics` output without the duplicate `valkey_cluster` and `valkey_namespace` labels.
fn page(metrics: &Metrics) -> String {
    let text = metrics.encode().unwrap();
    let prefixed_labels = |name: &str| format!(r#",valkey_cluster="{name}",valkey_namespace="ns""#);
    text.replace(&prefixed_labels("a"), "").replace(&prefixed_labels("b"), "")
}

/// Returns the series of the cluster `a`.
fn cluster_a_series(metrics: &Metrics) -> Vec<String> {
    page(metrics).lines().filter(|line| line.contains(r#"cluster="a""#)).map(str::to_owned).collect()
}

/// The only series that remains after cluster `a` is deleted.
const DELETION_MARKER: [&str; 1] = [r#"valkey_operator_cluster_deleted{cluster="a",namespace="ns"} 1"#];

fn gauges(blocked: &[(&str, i64)]) -> ClusterGauges {
    ClusterGauges {
        blocked: blocked.iter().map(|(code, n)| ((*code).to_owned(), *n)).collect(),
        shards: BTreeMap::from([("ok".into(), 3)]),
        members: BTreeMap::from([("in_sync".into(), 6)]),
        worker_spread: 1,
        certificate_expires: blocked.first().map(|(_, n)| *n),
        failing_writes: blocked.iter().map(|(code, _)| ["0".to_owned(), (*code).to_owned()]).collect(),
        ..ClusterGauges::default()
    }
}

#[test]
fn replaces_and_removes_cluster_gauges() {
    let metrics = Metrics::new().unwrap();
    metrics.set_cluster_gauges("ns", "a", &gauges(&[("Foreign", 2), ("Silent", 1)]));
    metrics.set_cluster_gauges("ns", "b", &gauges(&[]));
    metrics.set_cluster_gauges("ns", "a", &gauges(&[("Silent", 3)]));
    let text = page(&metrics);
    assert!(!text.contains("Foreign"), "{text}");
    assert!(
        text.contains(r#"valkey_operator_blocked{cluster="a",code="Silent",namespace="ns"} 3"#),
        "{text}"
    );
    assert!(
        text.contains(r#"valkey_operator_worker_primaries_spread{cluster="a",namespace="ns"} 1"#),
        "{text}"
    );

    let expires = "valkey_operator_certificate_expires_timestamp_seconds{cluster=";
    assert!(text.contains(&format!("{expires}\"a\",namespace=\"ns\"}} 3")), "{text}");
    assert!(
        !text.contains(&format!("{expires}\"b\"")),
        "a cluster without TLS should have no expiry: {text}"
    );
    metrics.forget_cluster("ns", "a");
    metrics.forget_cluster("ns", "never-seen");
    let text = page(&metrics);
    assert_eq!(cluster_a_series(&metrics), DELETION_MARKER);
    assert!(text.contains(r#"valkey_operator_shards{cluster="b",namespace="ns",state="ok"} 3"#), "{text}");
}

#[test]
fn counts_migrations_per_cluster() {
    let metrics = Metrics::new().unwrap();
    metrics.count_migrations("ns", "still", &MigrationActivity::default());
    metrics.count_migrations(
        "ns",
        "a",
        &MigrationActivity { slots: 100, bytes: 4096, jobs_ms: vec![250, 1500], failed: 0 },
    );
    metrics.count_migrations(
        "ns",
        "a",
        &MigrationActivity { slots: 28, bytes: 0, jobs_ms: vec![-1], failed: 2 },
    );
    let text = page(&metrics);
    for line in [
        r#"valkey_operator_migrated_slots_total{cluster="a",namespace="ns"} 128"#,
        r#"valkey_operator_migrated_bytes_total{cluster="a",namespace="ns"} 4096"#,
        r#"valkey_operator_migration_job_failures_total{cluster="a",namespace="ns"} 2"#,
        "valkey_operator_migration_job_duration_seconds_count 3",
        "valkey_operator_migration_job_duration_seconds_sum 1.75",
    ] {
        assert!(text.lines().any(|l| l == line), "{line} is not in\n{text}");
    }
    assert!(!text.contains("still"), "{text}");
}

#[test]
fn initializes_and_removes_cluster_counters() {
    let metrics = Metrics::new().unwrap();
    let series = |name: &str| format!(r#"valkey_operator_{name}_total{{cluster="a",namespace="ns"}}"#);
    metrics.init_cluster("ns", "a");
    let text = page(&metrics);
    for name in ["forced_failovers", "shards_lost", "purges", "migrated_slots", "migration_job_failures"] {
        assert!(text.contains(&format!("{} 0\n", series(name))), "{name} is not in\n{text}");
    }
    metrics.shard_lost("ns", "a");
    metrics.init_cluster("ns", "a");
    assert!(page(&metrics).contains(&format!("{} 1\n", series("shards_lost"))));
    metrics.forget_cluster("ns", "a");
    assert_eq!(cluster_a_series(&metrics), DELETION_MARKER);
}

#[test]
fn follows_prometheus_conventions() {
    let metrics = Metrics::new().unwrap();
    metrics.record_pass(Duration::from_millis(3), None);
    metrics.record_pass(Duration::from_millis(3), Some("api_conflict"));
    metrics.phase_timer().finish(PassPhase::Plan);
    metrics.step("Meet", "join", "done");
    metrics.count_lost_connection();
    metrics.set_leader(true);
    let text = page(&metrics);
    for line in [
        "valkey_operator_reconciles_total 2",
        r#"valkey_operator_reconcile_errors_total{reason="api_conflict"} 1"#,
        "valkey_operator_reconcile_duration_seconds_count 2",
        r#"valkey_operator_reconcile_part_duration_seconds_count{part="plan"} 1"#,
        r#"valkey_operator_steps_total{outcome="done",step="Meet",why="join"} 1"#,
        "valkey_operator_link_losses_total 1",
        "valkey_operator_leader 1",
    ] {
        assert!(text.lines().any(|l| l == line), "{line} is not in\n{text}");
    }
    assert!(
        text.contains("\nprocess_resident_memory_bytes "),
        "process metrics should have no prefix:\n{text}"
    );
    for family in metrics.registry.gather() {
        let (name, kind) = (family.name(), family.get_field_type());
        assert_eq!(
            name.ends_with("_total"),
            kind == prometheus::proto::MetricType::COUNTER && !name.starts_with("process_")
                || name == "process_cpu_seconds_total",
            "{name}"
        );
    }
}

#[test]
fn cluster_metrics_have_prefixed_labels() {
    for collector in Metrics::new().unwrap().collectors().unwrap() {
        for family in collector.desc() {
            let has = |name: &str| family.variable_labels.iter().any(|label| label == name);
            assert_eq!(has("cluster"), has("valkey_cluster"), "{}", family.fq_name);
            assert_eq!(has("namespace"), has("valkey_namespace"), "{}", family.fq_name);
        }
    }
}

#[test]
fn condition_series_mirror_status() {
    let metrics = Metrics::new().unwrap();
    let condition = |(type_, status): (&str, &str)| -> Condition {
        let time = "2026-01-01T00:00:00Z";
        let fields = serde_json::json!({
            "type": type_, "status": status, "reason": "Any", "message": "", "lastTransitionTime": time,
        });
        serde_json::from_value(fields).unwrap()
    };
    let line = |name: &str, value: u8| {
        format!(r#"valkey_operator_condition{{cluster="a",condition="{name}",namespace="ns"}} {value}"#)
    };
    metrics.set_conditions("ns", "a", &[("Ready", "False"), ("Paused", "True")].map(condition));
    assert_eq!(cluster_a_series(&metrics), [line("Paused", 1), line("Ready", 0)]);
    metrics.set_conditions("ns", "a", &[("Ready", "True"), ("SlotsAssigned", "Unknown")].map(condition));
    assert_eq!(cluster_a_series(&metrics), [line("Ready", 1), line("SlotsAssigned", 0)]);
    metrics.forget_cluster("ns", "a");
    assert_eq!(cluster_a_series(&metrics), DELETION_MARKER);
}

#[tokio::test(start_paused = true)]
async fn deletion_marker_ends_on_expiry_or_recreation() {
    let metrics = Metrics::new().unwrap();
    metrics.forget_cluster("ns", "a");
    tokio::time::advance(Duration::from_mins(14)).await;
    metrics.init_cluster("ns", "b");
    assert_eq!(cluster_a_series(&metrics), DELETION_MARKER);
    tokio::time::advance(Duration::from_mins(1)).await;
    assert_eq!(cluster_a_series(&metrics), [""; 0]);
    metrics.forget_cluster("ns", "a");
    metrics.init_cluster("ns", "a");
    assert!(!page(&metrics).contains("cluster_deleted"));
}
