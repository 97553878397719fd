//! Applies every setting that `spec.config` accepts, including aliases. The operator must then stop
//! reconfiguring the nodes, and each setting must either take effect or be reported as rejected.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use serde_json::json;
use simulation::sim::run::script::TargetPod;
use testkit::suite::is_full_suite;
use testkit::valkey::binaries_by_version;
use valkey_cluster_operator::api::config_keys::{Owner, owner};
use valkey_cluster_operator::model::setting_names::canonical_name;
use valkey_cluster_operator::model::setting_values::is_same_value;
use valkey_cluster_operator::model::valkey_config::{
    DATABASES, DUAL_CHANNEL, GUARD_MARKER_SETTING, PING_INTERVAL, SYNC_DELAY, SYNC_LOAD, UNCOUNTED_REPLIES,
};
use valkey_cluster_operator::valkey::{ConnectOptions, Connection, Connector, FredConnector, ValkeyError};

use crate::world::World;

type Settings = BTreeMap<String, String>;

/// Settings that `CONFIG GET *` does not list.
const HIDDEN_SETTINGS: [&str; 6] = [
    PING_INTERVAL,
    "debug-context",
    "key-load-delay",
    "rdb-key-save-delay",
    "loading-process-events-interval-bytes",
    "use-exit-on-panic",
];
/// Settings for which the operator may ignore the value in `spec.config`, as the manual documents. Some are
/// only ignored if there is a memory limit, which this test sets.
const IGNORED_SETTINGS: [&str; 5] = [DATABASES, DUAL_CHANNEL, GUARD_MARKER_SETTING, SYNC_DELAY, SYNC_LOAD];
/// Settings whose non-default values need kernel support.
const HOST_DEPENDENT: [&str; 3] = ["mptcp", "repl-mptcp", "socket-mark-id"];

async fn connect(world: &mut World, target_pod: TargetPod) -> Box<dyn Connection> {
    FredConnector.connect(world.member(target_pod).await.1, &ConnectOptions::default()).await.unwrap()
}

/// Returns the node's current values of all settings that `spec.config` accepts.
async fn accepted_settings(node: &dyn Connection) -> Settings {
    let command = [&["CONFIG", "GET", "*"][..], &HIDDEN_SETTINGS, &UNCOUNTED_REPLIES].concat();
    let mut all = node.call(&command).await.unwrap().text_fields().unwrap();
    // Admission rejects names with an underscore.
    all.retain(|key, _| !matches!(owner(key), Owner::Managed(_)) && !key.contains('_'));
    all
}

/// Returns a different value for a setting, guessed from its current value or the node's error message.
/// Falls back to the current value.
async fn other_value(node: &dyn Connection, key: &str, current: &str) -> String {
    match (current, current.parse::<i64>()) {
        _ if HOST_DEPENDENT.contains(&key) => current.to_owned(),
        ("yes", _) => "no".to_owned(),
        ("no", _) => "yes".to_owned(),
        (_, Ok(number)) => (number + 1).to_string(),
        _ => {
            let reply =
                node.call_many(&[vec!["CONFIG", "SET", key, "?"], vec!["CONFIG", "SET", key, current]]).await;
            let Err(ValkeyError::Server(error)) = &reply[0] else { return current.to_owned() };
            let choices = error.split_once("one of the following: ").map_or(current, |(_, list)| list);
            choices.split(", ").find(|choice| *choice != current).unwrap_or(current).to_owned()
        }
    }
}

/// Returns a different value for each setting. Also asserts that if changing one setting changes
/// another, the operator knows them as aliases.
async fn other_values(node: &dyn Connection) -> Settings {
    let (before, mut others) = (accepted_settings(node).await, Settings::new());
    for (key, current) in &before {
        let other = other_value(node, key, current).await;
        if other != *current && node.call(&["CONFIG", "SET", key, &other]).await.is_ok() {
            let after = accepted_settings(node).await;
            node.call(&["CONFIG", "SET", key, current]).await.unwrap();
            let changed = after.keys().filter(|name| after[*name] != before[*name]);
            let names: BTreeSet<&str> = changed.map(|name| canonical_name(name).unwrap_or(name)).collect();
            assert!(names.len() <= 1, "unknown aliases: {names:?}");
        }
        others.insert(key.clone(), other);
    }
    others
}

/// Sets `spec.config`, and checks that a further pass reconfigures nothing and that each setting is either
/// in effect or named in the status.
async fn apply_and_check(world: &mut World, config: &Settings) {
    world.set_operators(0);
    world.user.patch(json!({"spec": {"config": null}})).await;
    world.user.patch(json!({"spec": {"config": config}})).await;
    world.restart_operator();
    world.settle(Instant::now()).await;

    let step_counts =
        |world: &World| ["Configure", "KeepServing", "SetUser", "Note"].map(|step| world.steps_done(step));
    let (before, triggered_at) = (step_counts(world), Instant::now());
    world.user.patch(json!({"metadata": {"annotations": {"poked": format!("{triggered_at:?}")}}})).await;
    world.settle(triggered_at).await;
    assert_eq!(step_counts(world), before, "{}", world.plan_log());
    let status = world.status();
    assert!(["ClusterHealthy", "SettingRefused"].contains(&status.reason.as_str()), "{}", status.message);

    let reported = serde_json::to_string(&status.conditions).unwrap();
    for target_pod in [TargetPod::Primary(0), TargetPod::Replica(0)] {
        let actual = accepted_settings(connect(world, target_pod).await.as_ref()).await;
        for (key, value) in config.iter().filter(|(key, _)| !IGNORED_SETTINGS.contains(&key.as_str())) {
            let is_reported = reported.contains(&format!(" {} ", canonical_name(key).unwrap_or(key)));
            assert!(
                is_same_value(key, &actual[key], value) || is_reported,
                "{key} is {}, not {value}: {reported}",
                actual[key]
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs VALKEY_SERVERS: a colon-separated list of valkey-server programs"]
async fn every_setting_settles_or_is_reported() {
    let _serial = crate::SERIAL.lock().await;
    let versions = if is_full_suite() { usize::MAX } else { 1 };
    for version in binaries_by_version().into_keys().rev().take(versions) {
        let mut world =
            World::one_shard(Some(version), json!({"resources": {"limits": {"memory": "256Mi"}}})).await;
        world.restart_operator();
        world.settle(Instant::now()).await;
        world.set_operators(0);
        let all = other_values(connect(&mut world, TargetPod::Primary(0)).await.as_ref()).await;
        let (aliases, canonical): (Settings, Settings) =
            all.into_iter().partition(|(key, _)| canonical_name(key).is_some());
        println!("Valkey {version}: {} settings and {} aliases", canonical.len(), aliases.len());
        assert!(canonical.len() > 100 && aliases.len() > 10);
        apply_and_check(&mut world, &aliases).await;
        apply_and_check(&mut world, &canonical).await;
    }
}
