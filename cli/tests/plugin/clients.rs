//! Tests for clusters that are Ready but unusable for clients.

use std::collections::BTreeMap;
use std::time::Duration;

use k8s_openapi::api::networking::v1::NetworkPolicy;
use kubectl_valkey::checks::cluster::check_cluster;
use kubectl_valkey::checks::facts::ClusterFacts;
use kubectl_valkey::checks::{Finding, Level};
use kubectl_valkey::client_path::{
    ClientPath, LoginResult, Reachability, can_send_password, classify_connection, classify_id,
    classify_login,
};
use kubectl_valkey::forecast::forecast_creation;
use kubectl_valkey::in_pod::CliOutput;
use kubectl_valkey::network_policies::{AllowedPeer, admitted_peers};
use kubectl_valkey::render::Style;
use kubectl_valkey::render::checks::render_findings;
use kubectl_valkey::render::slot_sample::render_sample;
use kubectl_valkey::render::status::render_status;
use kubectl_valkey::slot_sample::load_between;
use serde_json::{Value, json};
use valkey_cluster_core::api::desired;
use valkey_cluster_core::model::Shard;
use valkey_cluster_core::resources::{build_network_policy, labels};

use super::checks::{facts, now, problem_text};

/// Returns the facts for a healthy cluster with this spec patch applied. Every `allowedClients` entry is marked as
/// matching an existing Pod.
fn facts_with_spec(patch: &Value) -> ClusterFacts {
    let mut cluster_facts = facts(&json!([]));
    let mut spec = serde_json::to_value(&cluster_facts.cluster.spec).unwrap();
    json_patch::merge(&mut spec, patch);
    cluster_facts.cluster.spec = serde_json::from_value(spec).unwrap();
    let peers = desired(&cluster_facts.cluster).unwrap().allowed_clients;
    let admitted = peers.iter().map(|peer| AllowedPeer { peer: peer.clone(), is_matched: Ok(true) });
    cluster_facts.policies.clients = (!peers.is_empty()).then(|| admitted.collect());
    cluster_facts
}

/// Returns a spec patch that enables external access in `mode`, with `clients` as `allowedClients`.
fn external_access_patch(mode: &str, clients: &Value) -> Value {
    json!({ "networking": { "discovery": { "preferredEndpointType": "Hostname" }, "allowedClients": clients,
        "external": { "mode": mode, "domain": "valkey.example.com" } } })
}

fn problems(cluster_facts: &ClusterFacts) -> Vec<Finding> {
    let mut findings = check_cluster(cluster_facts, &Ok(Vec::new()), now());
    findings.retain(|finding| finding.level != Level::Ok);
    findings
}

#[test]
fn all_commands_report_spec_mistakes() {
    let s3 = json!({ "s3": { "bucket": "a", "secretName": "a" } });
    for (patch, expected) in [
        (json!({ "users": [{ "name": "default", "enabled": false }] }), "no client can log in"),
        (json!({ "users": [{ "name": "default" }] }), "the user default is not allowed to run any commands"),
        (
            json!({ "users": [{ "name": "app", "commands": { "allow": ["@write"] } }] }),
            "cannot access any keys",
        ),
        (
            external_access_patch("NodePort", &json!([{ "podSelector": {} }])),
            "allowedClients only allows Pods",
        ),
        (json!({ "backup": { "storage": s3, "schedule": "*/90 * * * *" } }), "matches once every hour"),
    ] {
        let cluster_facts = facts_with_spec(&patch);
        let status = render_status(&cluster_facts.cluster, None, &Style::plain(now())).concat();
        let plan = forecast_creation(&cluster_facts.cluster).notes.concat();
        for text in [status, problem_text(&cluster_facts), plan] {
            assert!(text.contains(expected), "{expected}: {text}");
        }
    }
    assert_eq!(
        problem_text(&facts_with_spec(&external_access_patch(
            "NodePort",
            &json!([{ "ipBlock": { "cidr": "10.0.0.0/8" } }])
        ))),
        ""
    );
}

#[test]
fn node_ports_require_worker_ip_blocks() {
    let status = json!({ "addresses": [{ "type": "InternalIP", "address": "10.0.0.7" }] });
    let workers =
        Ok(vec![serde_json::from_value(json!({ "metadata": { "name": "w1" }, "status": status })).unwrap()]);
    for (block, is_worker_blocked) in [
        (json!({ "cidr": "10.0.0.0/24" }), false),
        (json!({ "cidr": "192.0.2.0/24" }), true),
        (json!({ "cidr": "0.0.0.0/0", "except": ["10.0.0.0/8"] }), true),
    ] {
        let cluster_facts =
            facts_with_spec(&external_access_patch("NodePort", &json!([{ "ipBlock": block }])));
        let findings = check_cluster(&cluster_facts, &workers, now());
        assert_eq!(
            findings.iter().any(|finding| finding.text.contains("10.0.0.7 (worker w1)")),
            is_worker_blocked,
            "{block}"
        );
    }
}

#[test]
fn gateway_access_is_unchecked() {
    let mut spec = external_access_patch("SNI", &json!([{ "podSelector": {} }]));
    spec["networking"]["tls"] = json!({ "certificates": { "server": { "secretName": "tls" } } });
    let cluster_facts = facts_with_spec(&spec);
    for text in [problem_text(&cluster_facts), forecast_creation(&cluster_facts.cluster).unchecked.concat()] {
        assert!(text.contains("allows the gateway Pods"), "{text}");
    }
}

#[test]
fn withholds_password_from_custom_domains() {
    let networking =
        |domain| json!({ "discovery": { "preferredEndpointType": "Hostname" }, "clusterDomain": domain });
    for (domain, expected) in [("cluster.local", true), ("example.com", false)] {
        let spec = desired(&facts_with_spec(&json!({ "networking": networking(domain) })).cluster).unwrap();
        let host = format!("valkey-demo-0-0.{}", labels::host_domain(&spec).unwrap());
        assert_eq!(can_send_password(&spec, &host), expected, "{host}");
        assert!(can_send_password(&spec, "10.0.0.1"));
    }
}

#[test]
fn requested_failover_is_not_shown_as_repair() {
    let mut cluster = facts_with_spec(&json!({})).cluster;
    let mut status = serde_json::to_value(&cluster.status).unwrap();
    status["operation"] = json!({ "kind": "Repairing", "stage": "HandingOver", "done": 0, "total": 0, "unit": "", "progress": "" });
    status["handOver"] = json!({ "request": "0", "state": "Pending", "message": "" });
    cluster.status = serde_json::from_value(status).unwrap();
    let text = render_status(&cluster, None, &Style::plain(now())).concat();
    assert!(text.contains("requested failover") && !text.contains("Repairing"), "{text}");
}

#[test]
fn warns_about_unmatched_peer() {
    let mut cluster_facts = facts_with_spec(
        &json!({ "networking": { "allowedClients": [{ "podSelector": { "matchLabels": { "app": "shpo" } } }] } }),
    );
    assert_eq!(problem_text(&cluster_facts), "");
    cluster_facts.policies.clients.as_mut().unwrap()[0].is_matched = Ok(false);
    assert!(problem_text(&cluster_facts).starts_with("Warning: no Pod matches the podSelector app=shpo in"));
    let mut by_default = facts_with_spec(&json!({}));
    by_default.policies.clients = Some(Vec::new());
    assert!(problem_text(&by_default).contains("do not allow any existing application"));
}

#[test]
fn network_policies_are_additive() {
    let shop = json!({ "podSelector": { "matchLabels": { "app": "shop" } } });
    let own = build_network_policy(
        &desired(&facts_with_spec(&json!({ "networking": { "allowedClients": [shop] } })).cluster).unwrap(),
    );
    let member = BTreeMap::from([("valkey.io/cluster-uid".to_owned(), "u".to_owned())]);
    let peer_count_with = |selector: Value, rule: Value| {
        let other =
            json!({ "spec": { "podSelector": selector, "policyTypes": ["Ingress"], "ingress": [rule] } });
        let other: NetworkPolicy = serde_json::from_value(other).unwrap();
        admitted_peers(&[own.clone(), other], &member).map(|peers| peers.len())
    };
    assert_eq!(peer_count_with(json!({}), json!({ "ports": [{ "port": 443 }] })), Some(1));
    assert_eq!(peer_count_with(json!({ "matchLabels": { "app": "web" } }), json!({})), Some(1));
    assert_eq!(
        peer_count_with(
            json!({}),
            json!({ "ports": [{ "port": 6000, "endPort": 7000 }], "from": [{ "podSelector": {} }] })
        ),
        Some(2)
    );
    assert_eq!(peer_count_with(json!({}), json!({})), None);
}

#[test]
fn client_failures_have_next_steps() {
    let internal = "internal-demo-nodes.shop.svc.cluster.lokal:6379";
    let external_endpoint = "valkey-demo-0-0.valkey.example.com:6379";
    let accepted = || LoginResult::Accepted(BTreeMap::new());
    let refused = || Reachability::Failed("Connection refused".to_owned());
    for (login, endpoint, reachability, level, next) in [
        (accepted(), internal, Reachability::Unresolved, Level::Failure, "set spec.networking.clusterDomain"),
        (
            accepted(),
            "valkey-demo.shop.svc:6379",
            Reachability::Unresolved,
            Level::Failure,
            "cluster DNS is running",
        ),
        (
            accepted(),
            external_endpoint,
            Reachability::Unresolved,
            Level::Failure,
            "a DNS record for each load balancer",
        ),
        (accepted(), external_endpoint, refused(), Level::Warning, "where its DNS record points"),
        (accepted(), "10.96.0.7:6379", refused(), Level::Failure, "kube-proxy"),
        (accepted(), "10.96.0.7:6379", Reachability::OtherNode, Level::Warning, "the Service selectors"),
        (
            LoginResult::Refused,
            internal,
            Reachability::Replied,
            Level::Failure,
            "unless the cluster is paused",
        ),
        (LoginResult::WithoutTopology, internal, Reachability::Replied, Level::Warning, "cluster|slots"),
    ] {
        let mut cluster_facts = facts_with_spec(&external_access_patch("LoadBalancer", &json!([])));
        let (logins, connections) =
            (vec![("app".to_owned(), login)], [(endpoint.to_owned(), reachability)].into());
        cluster_facts.client_path =
            Some(ClientPath { pod: "valkey-demo-0-1".to_owned(), logins, connections, redirected_to: None });
        let findings = problems(&cluster_facts);
        assert!(
            matches!(&findings[..], [only] if only.level == level && only.next.contains(next)),
            "{next}: {findings:?}"
        );
    }
}

fn cli_output(replies: &str, errors: &str) -> CliOutput {
    CliOutput { replies: replies.to_owned(), errors: errors.to_owned() }
}

#[test]
fn classifies_valkey_cli_output() {
    let connect_error =
        |why: &str| cli_output("", &format!("Could not connect to Valkey at a:6379: {why}\n"));
    assert_eq!(
        classify_connection(&connect_error("Temporary failure in name resolution"), false),
        Reachability::Unresolved
    );
    assert_eq!(classify_connection(&connect_error("Name does not resolve"), true), Reachability::Unresolved);
    assert_eq!(
        classify_connection(&connect_error("Connection refused"), true),
        Reachability::Failed("Connection refused".to_owned())
    );
    assert_eq!(
        classify_connection(&cli_output("NOAUTH Authentication required.\n", ""), false),
        Reachability::Replied
    );
    assert_eq!(classify_connection(&cli_output("MOVED 1 a:6379\n", ""), false), Reachability::OtherNode);
    let closed = cli_output("", "Error: Server closed the connection\n");
    assert_eq!(classify_connection(&closed, true), Reachability::Replied);
    assert!(matches!(classify_connection(&closed, false), Reachability::Failed(_)));

    let slots = cli_output(r#"[[7,16383,["a",6379,"id",[]],["b",6379,"other",[]]]]"#, "");
    assert_eq!(classify_login(&slots, true), LoginResult::Accepted([("a:6379".to_owned(), 7)].into()));
    assert_eq!(classify_login(&cli_output("", "AUTH failed: WRONGPASS invalid"), true), LoginResult::Refused);
    assert_eq!(
        classify_login(&cli_output(r#"error:"NOPERM User app""#, ""), true),
        LoginResult::WithoutTopology
    );
}

#[test]
fn output_fits_narrow_terminal() {
    let cluster_facts = facts_with_spec(&external_access_patch("NodePort", &json!([{ "podSelector": {} }])));
    let lines = |style: &Style| {
        let findings = render_findings(&check_cluster(&cluster_facts, &Ok(Vec::new()), now()), true, style);
        [findings, render_status(&cluster_facts.cluster, None, style)].concat()
    };
    let narrow = lines(&Style { width: Some(60), ..Style::plain(now()) });
    assert!(narrow.iter().all(|line| line.len() <= 60), "{narrow:#?}");
    let words = |lines: &[String]| lines.join(" ").split_whitespace().map(str::to_owned).collect::<Vec<_>>();
    assert_eq!(words(&narrow), words(&lines(&Style::plain(now()))));
}

#[test]
fn computes_hot_slots_from_two_samples() {
    let reading = |hot_slot_bytes: u64| {
        let slot = |slot: u16, bytes: u64| {
            json!([
                slot,
                ["key-count", 2, "cpu-usec", bytes, "network-bytes-in", 0, "network-bytes-out", bytes]
            ])
        };
        json!([slot(1, 9_000_000), slot(2, hot_slot_bytes)]).to_string()
    };
    let slots = load_between(Shard(0), (&reading(0), &reading(4096)), Duration::from_secs(2)).unwrap();
    let cluster = facts_with_spec(&json!({ "balance": { "by": "Traffic" } })).cluster;
    let lines = render_sample(&cluster, &slots, &Style::plain(now()));
    assert_eq!(lines[6..8], ["SLOT  SHARD  CPU  TRAFFIC    KEYS", "2     0      2m   2.0 KiB/s  2"]);
    assert!(lines.concat().ends_with("--shard 0 -- cluster getkeysinslot 2 10"), "{lines:?}");
    assert_eq!(load_between(Shard(0), (r#"error:"NOPERM""#, "[]"), Duration::ZERO), None);
}

#[test]
fn node_ids_are_compared() {
    let (own, other) = ("a".repeat(40), "b".repeat(40));
    let classify =
        |reply: &str| classify_id(&cli_output(reply, ""), &valkey_cluster_core::model::NodeId::new(&own));
    assert_eq!(classify(&own), Reachability::Replied);
    assert_eq!(classify("NOPERM User app has no permissions"), Reachability::Replied);
    assert_eq!(classify(&other), Reachability::WrongId(other.clone()));
    assert!(matches!(classify("ERR This instance has cluster support disabled"), Reachability::WrongId(_)));
}
