use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use super::*;
use crate::protocol::testdata::{VERSIONS, recorded};

/// Prefixes of the `redis_exporter` families that the operator does not export. They need more than `INFO` and
/// `CLUSTER INFO`, describe the exporter itself, or exist by mistake (`redis_db_keys_cached`).
const OMITTED_FAMILIES: [&str; 7] = [
    "redis_config_",
    "redis_db_keys_cached",
    "redis_exporter_",
    "redis_last_key_groups_",
    "redis_last_slow_",
    "redis_slowlog_",
    "redis_target_",
];

fn member(pod: &str) -> NodeLabels {
    NodeLabels {
        namespace: "shop".into(),
        cluster: "cache".into(),
        shard: "0".into(),
        pod: pod.into(),
        worker: "w1".into(),
    }
}

/// Renders the metrics for a recorded `INFO` reply.
fn page(version: &str, reply_name: &str, detail: Detail) -> String {
    let mut page = NodeMetrics::new(detail);
    let (info, cluster) = (recorded(version, reply_name), recorded(version, "cluster-info-formed"));
    page.add_node(Some(&member("valkey-cache-0-0")), &info, &cluster, None);
    page.text()
}

/// Parses a metrics page into each family's type and label names. Tests also call it just to validate a page.
///
/// # Panics
/// If a line is malformed, a series is duplicated, or a family's samples are not contiguous.
fn families(text: &str) -> BTreeMap<String, (String, BTreeSet<String>)> {
    let (mut by_name, mut series, mut current) = (BTreeMap::new(), BTreeSet::new(), String::new());
    for line in text.lines().filter(|line| !line.starts_with("# HELP ")) {
        if let Some(family) = line.strip_prefix("# TYPE ") {
            let (name, kind) = family.split_once(' ').unwrap();
            assert!(
                by_name.insert(name.to_owned(), (kind.to_owned(), BTreeSet::new())).is_none(),
                "{name} appears twice"
            );
            name.clone_into(&mut current);
            continue;
        }
        let (name, value) = line.rsplit_once(' ').unwrap();
        assert!(value.parse::<f64>().unwrap().is_finite(), "{line}");
        assert!(series.insert(name.to_owned()), "{name} appears twice");
        let (name, labels) = name.split_once('{').unwrap_or((name, "}"));
        assert!(
            ["", "_sum", "_count"].contains(&name.strip_prefix(&current).unwrap()),
            "{line} does not belong to the family {current}"
        );
        let mut rest = labels;
        while let Some((label, value)) = rest.split_once("=\"") {
            by_name.get_mut(&current).unwrap().1.insert(label.trim_start_matches(',').to_owned());
            // Find the first unescaped quote, which ends the label value.
            let end = value.char_indices().scan(false, |escaped, (at, c)| {
                let ends = c == '"' && !*escaped;
                *escaped = c == '\\' && !*escaped;
                Some((at, ends))
            });
            let end = end.filter(|(_, ends)| *ends).map(|(at, _)| at).next().unwrap();
            rest = &value[end + 1..];
        }
        assert_eq!(rest, "}", "{line}");
    }
    by_name
}

#[test]
fn families_match_redis_exporter() {
    let mut ours = families(&page("9.1", "everything-primary", Detail::All));
    for (name, (kind, labels)) in families(&page("9.1", "everything-replica", Detail::All)) {
        ours.entry(name).or_insert_with(|| (kind, BTreeSet::new())).1.extend(labels);
    }
    let mut compared = 0;
    for line in include_str!("../testdata/redis-exporter.txt").lines() {
        let mut columns = line.split(' ');
        let (name, kind) = (columns.next().unwrap(), columns.next().unwrap());
        if OMITTED_FAMILIES.iter().any(|prefix| name.starts_with(prefix)) {
            continue;
        }
        let (our_kind, our_labels) = ours.get(name).unwrap_or_else(|| panic!("{name} is missing"));
        assert_eq!(our_kind, kind, "{name}");
        for label in columns.flat_map(|labels| labels.split(',')) {
            assert!(our_labels.contains(label), "{name} has no label {label}: {our_labels:?}");
        }
        compared += 1;
    }
    assert!(compared > 140, "{compared}");
}

/// Returns the labels that name a Pod and its cluster.
fn pod_labels(pod: &str) -> String {
    let base = format!(r#"namespace="shop",cluster="cache",shard="0",pod="{pod}""#);
    format!(r#"{base},valkey_namespace="shop",valkey_cluster="cache",valkey_pod="{pod}""#)
}

#[test]
fn exports_values_and_labels_from_replies() {
    let node_labels = &pod_labels("valkey-cache-0-0");
    let primary = page("9.1", "everything-primary", Detail::All);
    for line in [
        r#"redis_up{OWN,role="master",worker="w1"} 1"#,
        r#"redis_cluster_state{OWN,role="master",worker="w1"} 1"#,
        r#"redis_memory_max_bytes{OWN,role="master",worker="w1"} 104857600"#,
        r#"redis_db_keys{OWN,role="master",worker="w1",db="db0"} 31"#,
        r#"redis_errors_total{OWN,role="master",worker="w1",err="WRONGTYPE"} 1"#,
        r#"redis_errors_total{OWN,role="master",worker="w1",err="other"} 1"#,
        r#"redis_commands_total{OWN,role="master",worker="w1",cmd="config|get"} 3"#,
    ] {
        let line = line.replace("OWN", node_labels);
        assert!(primary.lines().any(|l| l == line), "{line} is not in\n{primary}");
    }
    let replica = page("9.1", "everything-replica", Detail::Basic);
    let link = r#"{OWN,role="slave",worker="w1",master_host="127.0.0.1",master_port="21020"} 1"#;
    let link = format!("redis_master_link_up{}", link.replace("OWN", node_labels));
    assert!(replica.lines().any(|l| l == link), "{link} is not in\n{replica}");
}

#[test]
fn all_versions_export_basic_metrics() {
    let names = |version, reply_name| {
        let families = families(&page(version, reply_name, Detail::Basic));
        families.into_keys().collect::<BTreeSet<_>>()
    };
    for version in VERSIONS {
        let primary = names(version, "everything-primary");
        assert_eq!(primary, names("9.1", "everything-primary"), "{version}");
        let replica = names(version, "everything-replica");
        let missing: Vec<_> = primary.difference(&replica).collect();
        assert!(missing.is_empty() || missing == ["redis_errors_total"], "{version}: {missing:?}");
        let all = families(&page(version, "everything-replica", Detail::All));
        assert!(replica.iter().all(|name| all.contains_key(name)) && all.len() > 150, "{}", all.len());
    }
}

#[test]
fn basic_sections_cover_basic_metrics() {
    let everything = recorded("9.1", "everything-primary");
    let is_basic = |section: &&str| {
        let title = section.lines().next().unwrap_or_default().trim().to_lowercase();
        Detail::Basic.sections().contains(&title.as_str())
    };
    let sections: Vec<&str> = everything.split("# ").filter(is_basic).collect();
    assert_eq!(sections.len(), Detail::Basic.sections().len());
    let (mut basic, cluster) = (NodeMetrics::new(Detail::Basic), recorded("9.1", "cluster-info-formed"));
    basic.add_node(Some(&member("valkey-cache-0-0")), &sections.concat(), &cluster, None);
    assert_eq!(basic.text(), page("9.1", "everything-primary", Detail::Basic));
}

#[test]
fn handles_unresponsive_and_unlabelled_nodes() {
    let mut page = NodeMetrics::new(Detail::Basic);
    page.add_unresponsive(Some(&member("a")));
    page.add_node(Some(&member("b")), "role:king\r\nused_memory:7\r\n", "", None);
    page.add_node(Some(&member("c")), &"\n".repeat(30_000), "", None);
    let text = page.text();
    for (pod, up) in [("a", 0), ("b", 1), ("c", 0)] {
        let line = format!(r#"redis_up{{{},worker="w1"}} {up}"#, pod_labels(pod));
        assert!(text.lines().any(|l| l == line), "{line} is not in\n{text}");
    }
    let mut page = NodeMetrics::new(Detail::All);
    page.add_node(None, "role:master\r\nused_memory:7\r\n", "", None);
    let text = page.text();
    assert!(text.contains("\nredis_up 1\n") && text.contains("\nredis_memory_used_bytes 7\n"), "{text}");
    assert!(text.contains("redis_instance_info{role=\"master\"} 1"), "{text}");
}

#[test]
fn sanitizes_malformed_replies() {
    let text = recorded("9.1", "everything-primary");
    for prefix_len in (0..text.len()).step_by(97) {
        let mut page = NodeMetrics::new(Detail::All);
        page.add_node(Some(&member("a")), &text[..prefix_len], &text[prefix_len..], None);
        families(&page.text());
    }
    let mut malformed = String::from(
        "role:master\nused_memory:many\nmaxmemory:NaN\nconnected_clients:inf\nuptime_in_seconds:-0x7\n\
         errorstat_user:1001:count=3\nerrorstat_SECRETKEY:count=4\ndb0:keys=,expires=1\ndb00:keys=1\n\
         slave0:ip=10.9.9.9,port=0,state=wait_bgsave,offset=0,lag=0,type=replica\n\
         slave2:ip=r,port=1,state=s,offset=1,lag=1\nslave3:ip=r,port=1,state=s,offset=2,lag=1\n\
         cmdstat_a\"b{}:calls=1,usec=1\nos:\"}\\\nredis_up:7\nslave1:ip=x\",port=\\,offset=1,lag=1\n",
    );
    for n in 0..5000 {
        writeln!(malformed, "cmdstat_c{n}:calls=1,usec=1\ndb{n}:keys=1,expires=0").unwrap();
    }
    let mut page = NodeMetrics::new(Detail::All);
    page.add_node(Some(&member("a")), &malformed, "cluster_state:\u{fffd}\n::::\n=\n", None);
    let text = page.text();
    families(&text);
    for secret in ["user", "SECRETKEY", "10.9.9.9", "NaN", "redis_memory_used_bytes", "cluster_state"] {
        assert!(!text.contains(secret), "{secret}");
    }
    let commands = text.lines().filter(|line| line.starts_with("redis_commands_total{")).count();
    assert!((450..=500).contains(&commands), "{commands}");
}
