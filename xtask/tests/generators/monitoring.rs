//! Checks the alerts and dashboards: their runbooks, the metrics and labels they use, and their query results.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};
use xtask::monitoring::alerts::GROUPS;
use xtask::monitoring::rules::{Alert, grouping_labels};
use xtask::monitoring::{dashboards, rule_groups};
use xtask::root;

/// The metric families that `/metrics/nodes` serves even without `--node-metrics=all`.
const NODE_FAMILIES: &str = "
    redis_up redis_instance_info redis_db_keys redis_db_keys_expiring redis_errors_total
    redis_master_link_up redis_master_sync_in_progress redis_master_last_io_seconds_ago
    redis_slave_repl_offset redis_uptime_in_seconds redis_connected_clients redis_blocked_clients
    redis_max_clients redis_memory_used_bytes redis_memory_used_rss_bytes redis_memory_max_bytes
    redis_mem_fragmentation_ratio redis_total_system_memory_bytes redis_loading_dump_file
    redis_connections_received_total redis_rejected_connections_total redis_commands_processed_total
    redis_net_input_bytes_total redis_net_output_bytes_total redis_keyspace_hits_total
    redis_keyspace_misses_total redis_expired_keys_total redis_evicted_keys_total
    redis_acl_access_denied_auth_total redis_replica_resyncs_full redis_connected_slaves
    redis_master_repl_offset redis_replication_backlog_bytes redis_cpu_sys_main_thread_seconds_total
    redis_cpu_user_main_thread_seconds_total redis_cluster_state redis_cluster_slots_assigned
    redis_cluster_slots_pfail redis_cluster_slots_fail redis_eventloop_duration_cmd_sum_usec_total
    valkey_slowest_reply_seconds";

/// `PromQL` keywords that need not be followed by parentheses.
const KEYWORDS: [&str; 9] = ["and", "or", "unless", "by", "on", "offset", "sum", "max", "min"];
/// Keywords that are followed by a parenthesized label list.
const LABEL_LIST_KEYWORDS: [&str; 3] = ["by", "on", "group_right"];

fn all_alerts() -> impl Iterator<Item = &'static Alert> {
    GROUPS.into_iter().flat_map(|(_, alerts)| alerts)
}

/// Returns the names in one section of the public interface.
fn interface_section(name: &str) -> BTreeSet<String> {
    xtask::interface::current_names().unwrap().remove(name).unwrap()
}

/// Returns the metric names used in an expression.
fn metrics_in(expression: &str) -> BTreeSet<String> {
    let (mut metrics, mut rest) = (BTreeSet::new(), expression);
    while let Some(first) = rest.chars().next() {
        let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
        let end = rest.find(|c| !is_word(c)).unwrap_or(rest.len()).max(1);
        let (word, after) = rest.split_at(end);
        let next = after.trim_start();
        rest = match first {
            '{' => after.split_once('}').unwrap().1,
            '[' => after.split_once(']').unwrap().1,
            '$' => after.trim_start_matches(is_word),
            '"' => after.split_once('"').unwrap().1,
            _ if LABEL_LIST_KEYWORDS.contains(&word) => next.split_once(')').unwrap().1,
            _ => after,
        };
        let is_name = first.is_ascii_alphabetic() && !next.starts_with('(') && !KEYWORDS.contains(&word);
        if is_name && word != "Inf" {
            metrics.insert(word.to_owned());
        }
    }
    metrics
}

/// Recursively collects every string stored under `key`.
fn collect_texts<'a>(value: &'a Value, key: &str, texts: &mut Vec<&'a str>) {
    match value {
        Value::Object(fields) => {
            texts.extend(fields.get(key).and_then(Value::as_str));
            fields.values().for_each(|field| collect_texts(field, key, texts));
        }
        Value::Array(items) => items.iter().for_each(|item| collect_texts(item, key, texts)),
        _ => {}
    }
}

#[test]
fn metrics_are_found_in_expressions() {
    let expression = "histogram_quantile(0.99, sum by (le, part) (rate(a_bucket{x=\"b\", y=~\"$c\"}[5m]))) \
                      - on (shard) group_right () max(d) > 0.85 < Inf or 3 * e offset 5m \
                      or f(vector(0), \"g\")";
    assert_eq!(metrics_in(expression), ["a_bucket", "d", "e"].map(str::to_owned).into());
}

#[test]
fn referenced_metrics_exist() {
    let mut known = interface_section("metrics");
    known.retain(|name| !name.starts_with("redis_"));
    known.extend(NODE_FAMILIES.split_whitespace().chain(["up", "ALERTS"]).map(str::to_owned));
    let boards = dashboards::all_dashboards();
    let mut expressions: Vec<&str> = all_alerts().map(|alert| alert.expression).collect();
    for (_, board) in &boards {
        collect_texts(board, "expr", &mut expressions);
    }
    assert!(expressions.len() > 40, "found only {} expressions", expressions.len());
    let mut variables = Vec::new();
    for (_, board) in &boards {
        collect_texts(board, "definition", &mut variables);
    }
    assert_eq!(variables.len(), 4);
    expressions.extend(variables.into_iter().map(|text| text.rsplit_once(',').unwrap().0));
    let (mut used, mut unknown) = (0, Vec::new());
    for expression in expressions {
        for name in metrics_in(expression) {
            let family = name.strip_suffix("_bucket").unwrap_or(&name);
            used += 1;
            if !known.contains(family) {
                unknown.push(format!("{name} in {expression}"));
            }
        }
    }
    assert!(used > 60, "found only {used} metric names");
    assert!(unknown.is_empty(), "{unknown:#?}");
}

#[test]
fn alerts_match_runbooks() {
    let folder = root().join("docs/runbooks");
    let mut pages: BTreeSet<String> = fs::read_dir(&folder)
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    assert!(pages.remove("README.md"));
    let index = fs::read_to_string(folder.join("README.md")).unwrap();
    for alert in all_alerts() {
        let page = format!("{}.md", alert.name);
        assert!(pages.remove(&page), "there is no docs/runbooks/{page}");
        let text = fs::read_to_string(folder.join(&page)).unwrap();
        assert!(text.starts_with(&format!("# {}\n", alert.name)), "{page} has the wrong title");
        for part in ["**Meaning", "**Impact", "**Diagnosis", "**What to do"] {
            assert!(text.contains(part), "{page} has no {part} section");
        }
        let severity = format!("{:?}", alert.severity).to_lowercase();
        let pending_time = if alert.minutes == 0 { "0".to_owned() } else { format!("{} min", alert.minutes) };
        let row = format!("| [{}]({page}) | {severity} | {pending_time} |", alert.name);
        assert!(index.contains(&row), "docs/runbooks/README.md has no row {row}");
    }
    assert!(pages.is_empty(), "runbooks without an alert: {pages:?}");
}

/// Returns all alerts as Prometheus rules.
fn all_rules() -> Vec<Value> {
    let groups = rule_groups()["groups"].as_array().unwrap().clone();
    groups.iter().flat_map(|group| group["rules"].as_array().unwrap().clone()).collect()
}

/// Returns the panels of a dashboard, without the row headings that Grafana also stores as panels.
fn dashboard_panels(dashboard: &str) -> Vec<Value> {
    let (_, board) = dashboards::all_dashboards().into_iter().find(|(name, _)| *name == dashboard).unwrap();
    board["panels"].as_array().unwrap().iter().filter(|panel| panel["type"] != "row").cloned().collect()
}

fn all_panels() -> Vec<Value> {
    [dashboard_panels("fleet.json"), dashboard_panels("cluster.json")].concat()
}

/// Returns a panel's queries with the variables expanded for all clusters and a 30 s scrape interval.
fn panel_queries(panel: &Value) -> Vec<String> {
    let mut queries = Vec::new();
    collect_texts(panel, "expr", &mut queries);
    let filled = queries.iter().map(|query| query.replace("$namespace", ".*").replace("$cluster", ".*"));
    filled.map(|query| query.replace("$__rate_interval", "1m")).collect()
}

#[test]
fn alert_templates_use_grouping_labels() {
    for rule in all_rules() {
        let grouped_by: Vec<&str> = grouping_labels(rule["expr"].as_str().unwrap()).collect();
        for used in rule.to_string().split("$labels.").skip(1) {
            let label = used.split(' ').next().unwrap();
            assert!(grouped_by.contains(&label), "{}: {label} is not in {grouped_by:?}", rule["alert"]);
        }
    }
}

#[test]
fn avoids_labels_overwritten_by_thanos_or_openshift() {
    let rule_expressions = all_rules().into_iter().map(|rule| rule["expr"].as_str().unwrap().to_owned());
    for expression in rule_expressions.chain(all_panels().iter().flat_map(panel_queries)) {
        let words: BTreeSet<&str> = expression.split(|c: char| !c.is_alphanumeric() && c != '_').collect();
        assert!(!words.contains("cluster") && !words.contains("namespace"), "{expression}");
        // Thanos or OpenShift may also overwrite `pod` with the scraped Pod's name. That is right for operator metrics,
        // but wrong for node (`redis_`) metrics.
        assert!(!(words.contains("pod") && expression.contains("redis_")), "{expression}");
    }
}

#[test]
fn panels_have_instant_stats_and_cluster_links() {
    for panel in all_panels() {
        for target in panel["targets"].as_array().unwrap() {
            assert_eq!(target["instant"], panel["type"] == "stat", "{}", panel["title"]);
        }
    }
    let panel =
        dashboard_panels("fleet.json").into_iter().find(|panel| panel["title"] == "Commands").unwrap();
    let link = panel["fieldConfig"]["defaults"]["links"][0]["url"].as_str().unwrap();
    let (_, cluster) = &dashboards::all_dashboards()[1];
    assert!(link.starts_with(&format!("/d/{}?", cluster["uid"].as_str().unwrap())), "{link}");
}

#[test]
fn runbook_commands_authenticate() {
    for alert in all_alerts() {
        let text = fs::read_to_string(root().join(format!("docs/runbooks/{}.md", alert.name))).unwrap();
        for command in text.lines().filter(|line| line.starts_with("kubectl ")) {
            let talks_to_node = command.contains("valkey-cli") || command.contains("valkey cli");
            assert!(!talks_to_node || command.contains("--user"), "{}: {command}", alert.name);
        }
    }
}

#[test]
fn referenced_reason_codes_exist() {
    let reasons = interface_section("status reasons");
    let mut code_count = 0;
    for alert in all_alerts() {
        for codes in alert.expression.split("code=").skip(1) {
            for code in codes.split('"').nth(1).unwrap().split('|') {
                code_count += 1;
                let known = reasons.contains(code);
                assert!(known, "{}: the operator has no reason {code}", alert.name);
            }
        }
    }
    assert!(code_count > 10, "found only {code_count} reason codes");
}

/// The sandbox's `alerts` scenario also runs these cases, and always has `promtool` available.
#[test]
#[ignore = "needs promtool, on the PATH or in PROMTOOL"]
fn alerts_match_promtool_cases() {
    let cases = fs::read_dir(root().join("tests/alerts")).unwrap().map(|entry| {
        let entry = entry.unwrap();
        (entry.file_name().into_string().unwrap(), fs::read_to_string(entry.path()).unwrap())
    });
    run_promtool("alerts", cases);
}

#[test]
#[ignore = "needs promtool, on the PATH or in PROMTOOL"]
fn panels_show_only_reported_data() {
    let cluster_labels = r#"valkey_namespace="a", valkey_cluster="b""#;
    let node = |name: &str, extra_labels: &str, values: &str| json!({ "series": format!(r#"{name}{{{cluster_labels}, shard="0", {extra_labels}}}"#), "values": values });
    let expect_sample = |title: &str, labels: &str, value: f64| {
        let panel =
            dashboard_panels("cluster.json").into_iter().find(|panel| panel["title"] == title).unwrap();
        let samples = json!([{ "labels": labels, "value": value }]);
        json!({ "expr": panel_queries(&panel)[0], "eval_time": "130s", "exp_samples": samples })
    };
    let primary = r#"valkey_pod="p", role="master""#;
    let with_operator = json!({
        "interval": "30s",
        "input_series": [
            node("redis_up", primary, "1x9"),
            node("redis_up", r#"valkey_pod="silent""#, "0x9"),
            node("redis_memory_used_bytes", primary, "25x9"),
            node("redis_memory_max_bytes", primary, "0x9"),
            node("redis_total_system_memory_bytes", primary, "100x9"),
            { "series": format!("valkey_operator_forced_failovers_total{{{cluster_labels}}}"), "values": "0x3 1x5" },
        ],
        "promql_expr_test": [
            expect_sample("Roles", r#"{shard="0", valkey_pod="p"}"#, 1.0),
            expect_sample("Memory utilisation", r#"{valkey_pod="p"}"#, 0.25),
            expect_sample("Keys", r#"{shard="0"}"#, 0.0),
            expect_sample("Failovers and purges", "{}", 1.0),
        ],
    });
    let queries = all_panels().iter().flat_map(panel_queries).collect::<Vec<_>>();
    let expect_no_data: Vec<Value> =
        queries.iter().map(|query| json!({ "expr": query, "eval_time": "130s" })).collect();
    let without_operator = json!({
        "interval": "30s",
        "input_series": [{ "series": r#"redis_up{namespace="a", pod="other"}"#, "values": "1x9" }],
        "promql_expr_test": expect_no_data,
    });
    let cases = json!({ "tests": [with_operator, without_operator] });
    run_promtool("panels", [("panels.yaml".to_owned(), cases.to_string())].into_iter());
}

/// Runs `promtool test rules` on these files, which can load the alerts from `rules.yaml`. The binary
/// comes from `PROMTOOL` or the `PATH`.
fn run_promtool(folder: &str, files: impl Iterator<Item = (String, String)>) {
    let program = std::env::var("PROMTOOL").unwrap_or_else(|_| "promtool".to_owned());
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(folder);
    fs::create_dir_all(&folder).unwrap();
    fs::write(folder.join("rules.yaml"), rule_groups().to_string()).unwrap();
    let mut command = Command::new(&program);
    command.current_dir(&folder).args(["test", "rules"]);
    for (name, text) in files {
        fs::write(folder.join(&name), text).unwrap();
        command.arg(name);
    }
    let output = command.output().unwrap_or_else(|error| panic!("{program}: {error}"));
    let combined_output = [output.stdout, output.stderr].concat();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&combined_output));
}
