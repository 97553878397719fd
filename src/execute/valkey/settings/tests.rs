//! Tests how real servers accept, report and reject setting values.

use std::collections::BTreeMap;

use testkit::valkey::server_binaries;

use crate::execute::valkey::tests::TestCluster;
use crate::execute::valkey::{AppliedValues, ConnectOptions};
use crate::model::valkey_config::{
    CLUSTER_DATABASES, is_in_effect, is_live, is_live_on, is_reported_immutable, stored_refusal,
};
use crate::model::{Memory, NodeReport, NodeStep, Outcome, Slots, Version};
use crate::observe::valkey::read_report;
use crate::valkey::{Connector, FredConnector};

/// Valid values, spelled as users would write them.
const ACCEPTED_VALUES: &[(&str, &[&str])] = &[
    ("maxmemory", &["100mb", "100MB", "1gb", "104857600", "100m", "0"]),
    ("maxmemory-policy", &["allkeys-lru", "ALLKEYS-LFU", "noeviction"]),
    ("maxmemory-clients", &["5%", "10mb", "0"]),
    ("notify-keyspace-events", &["xE", "xe", "KEA", "AKE", "Ex", "K$x", "KEg$lshzxetd", ""]),
    (
        "client-output-buffer-limit",
        &["replica 1gb 512mb 60", "pubsub 16mb 8mb 30 normal 0 0 0", "slave 512mb 256mb 60"],
    ),
    ("latency-tracking-info-percentiles", &["50.0 99.00", "50 99 99.9"]),
    ("lazyfree-lazy-eviction", &["No", "YES"]),
    ("loglevel", &["Verbose", "notice"]),
    ("locale-collate", &["C", ""]),
    ("hz", &["1000", "0", "10"]),
    ("slowlog-log-slower-than", &["-1", "10000"]),
];

/// Values that every version rejects, with a substring of the error.
const REJECTED_VALUES: &[(&str, &str, &str)] = &[
    ("maxmemory", "100Mi", "must be a memory value"),
    ("maxmemory", "1.5gb", "must be a memory value"),
    ("maxmemory", "60%", "must be a memory value"),
    ("maxmemory-policy", "lru", "must be one of the following"),
    ("hz", "abc", "integer"),
    ("lazyfree-lazy-eviction", "True", "'yes' or 'no'"),
];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn setting_comparison_matches_real_servers() {
    for program in server_binaries() {
        let mut env = TestCluster::new(&program);
        env.add(1);
        env.ids = env
            .wait_until("the node responds", |n| n.len() == 1)
            .await
            .iter()
            .map(|n| n.id.clone())
            .collect();
        for (key, value) in
            ACCEPTED_VALUES.iter().flat_map(|(key, values)| values.iter().map(move |v| (*key, *v)))
        {
            assert_eq!(set(&env, key, value).await, Outcome::Done, "{key} {value:?}");
            let node = report_with(&env, &[key]).await;
            // Compare without the operator's record of applied values, because a restart loses that record.
            let is_set = is_in_effect(&node, key, value, &AppliedValues::new());
            assert!(is_set, "{}: {key} {value:?} is shown as {:?}", node.version, node.config[key]);
        }
        for (key, value, expected_error) in REJECTED_VALUES {
            let outcome = set(&env, key, value).await;
            assert!(matches!(outcome, Outcome::Failed(_)), "{key} {value:?}: {outcome:?}");
            let (node, applied) =
                (report_with(&env, &[key]).await, env.executor.applied.lock().unwrap().clone());
            let refusal = stored_refusal(&node, key, value, &applied).unwrap_or_default();
            assert!(
                refusal.contains(expected_error) && !is_in_effect(&node, key, value, &applied),
                "{key} {value:?}: {refusal}"
            );
        }
        check_uppercase_values(&env).await;
        check_startup_only_settings(&env).await;
        check_full_server(&env).await;
    }
}

async fn set(env: &TestCluster, key: &str, value: &str) -> Outcome {
    let settings = BTreeMap::from([(key.to_owned(), value.to_owned())]);
    env.executor.run(&NodeStep::Configure { on: env.target(0), settings, only_empty: false }).await
}

async fn report_with(env: &TestCluster, keys: &[&str]) -> NodeReport {
    let setting_names: Vec<String> = keys.iter().map(|k| (*k).to_owned()).collect();
    let node = env.executor.node(env.servers[0].ip).await.unwrap();
    read_report(node.as_ref(), &setting_names).await.unwrap()
}

/// Sets each runtime-changeable setting in `config-set.txt` to its current value in uppercase. `is_in_effect`
/// must then accept the original value only if the server normalizes the case, or the value has no lowercase
/// letters.
async fn check_uppercase_values(env: &TestCluster) {
    let table = include_str!("../../../../core/tests/golden/config-set.txt");
    let names = table.lines().filter(|l| !l.starts_with('#')).filter_map(|l| l.split_whitespace().next());
    let mut checked = 0;
    for key in names
        .filter(|key| matches!(crate::api::config_keys::owner(key), crate::api::config_keys::Owner::Live))
    {
        let Some(current) = report_with(env, &[key]).await.config.remove(key) else { continue };
        if set(env, key, &current.to_uppercase()).await == Outcome::Done {
            let node = report_with(env, &[key]).await;
            assert_eq!(
                is_in_effect(&node, key, &current, &AppliedValues::new()),
                node.config[key] == current || current.to_uppercase() == current,
                "{key}: {current:?} is shown as {:?}",
                node.config[key]
            );
            checked += 1;
        }
        assert_eq!(set(env, key, &current).await, Outcome::Done, "{key}");
    }
    assert!(checked > 50, "{checked}");
}

async fn check_startup_only_settings(env: &TestCluster) {
    for (key, value) in [("databases", "4"), ("io-threads", "2"), (CLUSTER_DATABASES, "4")] {
        let outcome = set(env, key, value).await;
        let (node, applied) = (report_with(env, &[key]).await, env.executor.applied.lock().unwrap().clone());
        assert_eq!(outcome == Outcome::Done, is_live_on(key, node.version), "{key}: {outcome:?}");
        let is_known = key != CLUSTER_DATABASES || node.version >= Version::new(9, 0, 0);
        assert_eq!(node.config.contains_key(key), is_known, "{key}");
        let is_startup_only = is_known && !is_live_on(key, node.version);
        assert_eq!(is_reported_immutable(&node, key, &applied), is_startup_only, "{key}");
        assert!(!is_live(key));
    }
}

/// Fills the server up to `maxmemory`, and checks under which eviction policies it counts as full.
async fn check_full_server(env: &TestCluster) {
    let memory = async || report_with(env, &[]).await.memory.unwrap();
    env.run_ok(NodeStep::AssignSlots { on: env.target(0), slots: Slots::all() }).await;
    env.wait_until("the cluster state is ok", |n| n[0].state_ok).await;
    let memory_limit = memory().await.used + (2 << 20);
    assert_eq!(set(env, "maxmemory", &memory_limit.to_string()).await, Outcome::Done);
    let access = ConnectOptions { username: None, password: None, ..env.executor.access.clone() };
    let client = FredConnector.connect(env.servers[0].addr(), &access).await.unwrap();
    let value = "x".repeat(100_000);
    let mut accepted = Vec::new();
    for n in 0..40 {
        accepted.push(client.call(&["SET", &n.to_string(), &value]).await.is_ok());
    }
    assert!(accepted[0] && !accepted[39], "{accepted:?}");
    drop(client);
    let full: Memory = memory().await;
    assert!(full.is_full(false) && full.refused > 0 && full.databases == 1, "{full:?}");
    assert_eq!(set(env, "maxmemory-policy", "allkeys-lru").await, Outcome::Done);
    assert!(!memory().await.is_full(true));
    assert_eq!(set(env, "maxmemory-policy", "volatile-lru").await, Outcome::Done);
    assert!(memory().await.is_full(true), "keys without a TTL should not be evictable");
    assert_eq!(set(env, "maxmemory", "0").await, Outcome::Done);
    assert!(!memory().await.is_full(true));
}
