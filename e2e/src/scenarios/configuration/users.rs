//! Tests `spec.users`. Changes reach every node within seconds, two passwords are valid while clients
//! switch over, and existing users are kept while the spec has an error. A cluster without anonymous
//! access still works.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use futures::FutureExt;
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use kube::api::{Patch, PatchParams};
use ledger::resp::{Access, Connection, Fault, Reply};
use serde_json::{Value, json};
use valkey_cluster_operator::api::ValkeyCluster;

use crate::harness::context::TestContext;
use crate::harness::load::write_load::{Load, MAX_WRITE_GAP};
use crate::harness::operator::operator_metrics::FailureCounts;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::{DEFAULT_TIMEOUT, eventually};
use crate::scenarios::operator::secrets;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "user and password changes reach every node, invalid users are reported, and anonymous access can be disabled",
    run: |context| run(context).boxed_local(),
};

/// Timeout for each wait.
const LIMIT: Duration = Duration::from_mins(2);
/// Timeout for a spec or Secret change to reach every node.
const APPLY_TIMEOUT: Duration = Duration::from_secs(2);
/// The application's passwords, in the order they are used.
const FIRST_PASSWORD: &str = "first-password-4rXq8Lw2";
const SECOND_PASSWORD: &str = "second-password-7hTn3Vz9";
const THIRD_PASSWORD: &str = "third-password-5kPd6Mc1";
/// The third password with the trailing newline that editors add and
/// `kubectl create secret --from-file` keeps.
const THIRD_WITH_NEWLINE: &str = "third-password-5kPd6Mc1\n";
const OLD_IMAGE: &str = "docker.io/valkey/valkey:8.1.1";

async fn run(context: &TestContext) -> Result<()> {
    check_users_under_load(context).await?;
    check_without_anonymous_access(context).await
}

fn spec(users: &Value) -> Value {
    json!({ "shards": 3, "replicas": 1, "users": users })
}

/// Returns a `spec.users` list with the single user `app`. `allow` lists its commands, and `keys` names the
/// entries of the Secret `logins` that hold its passwords.
fn app_users(allow: &[&str], keys: &[&str]) -> Value {
    json!([{ "name": "app", "commands": { "allow": allow }, "keys": { "readWrite": ["app:*"] },
        "passwordSecret": { "name": "logins", "keys": keys } }])
}

/// Adds, changes and removes a user under write load.
async fn check_users_under_load(context: &TestContext) -> Result<()> {
    let cluster = context.cluster(spec(&json!([]))).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    let load = Load::start(context, &cluster).await?;
    let failures = FailureCounts::snapshot(context).await?;
    write_passwords(context, &cluster, &[("first", FIRST_PASSWORD)]).await?;
    let mut timings = Vec::new();

    cluster.change(spec(&app_users(&["@read"], &["first"]))).await?;
    timings.push(("user", wait_for_password(context, &cluster, FIRST_PASSWORD, true).await?));
    check_key_access(&cluster, FIRST_PASSWORD, "app:x", true).await?;
    check_key_access(&cluster, FIRST_PASSWORD, "other:x", false).await?;

    // Both passwords are valid while clients switch over.
    write_passwords(context, &cluster, &[("first", FIRST_PASSWORD), ("second", SECOND_PASSWORD)]).await?;
    cluster.change(spec(&app_users(&["@read"], &["first", "second"]))).await?;
    timings.push(("second password", wait_for_password(context, &cluster, SECOND_PASSWORD, true).await?));
    wait_for_password(context, &cluster, FIRST_PASSWORD, true).await?;
    cluster.change(spec(&app_users(&["@read"], &["second"]))).await?;
    timings
        .push(("first password removed", wait_for_password(context, &cluster, FIRST_PASSWORD, false).await?));
    write_passwords(context, &cluster, &[("second", THIRD_WITH_NEWLINE)]).await?;
    timings.push(("Secret changed", wait_for_password(context, &cluster, THIRD_PASSWORD, true).await?));
    wait_for_password(context, &cluster, THIRD_WITH_NEWLINE, true).await?;
    let mentions_newline = |cr: &ValkeyCluster| {
        let conditions = cr.status.iter().flat_map(|s| &s.conditions);
        let mentions_newline = |text: &str| text.contains("key second of Secret logins ends with a newline");
        conditions
            .into_iter()
            .any(|c| c.type_ == "UsersReady" && c.status == "True" && mentions_newline(&c.message))
    };
    cluster
        .wait_for_status("the status to report the newline", context.bound(APPLY_TIMEOUT), mentions_newline)
        .await?;

    failures.ensure_none_since(context, "users and their passwords", None).await?;
    check_databases(&cluster, spec(&app_users(&["@read"], &["second"]))).await?;
    check_invalid_users(context, &cluster).await?;
    let corrected = Instant::now();
    cluster.change(spec(&json!([]))).await?;
    timings.push(("user removed", wait_for_password(context, &cluster, THIRD_PASSWORD, false).await?));
    cluster.ready(corrected, LIMIT).await?;
    load.stop_and_check(context, "users under load", 1, MAX_WRITE_GAP).await?;
    let texts: Vec<String> =
        timings.iter().map(|(what, took)| format!("{what} {:.2} s", took.as_secs_f64())).collect();
    context.say(format_args!("on six nodes: {}", texts.join(", ")));
    secrets::check_no_secret_leaks(
        context,
        &cluster,
        &[FIRST_PASSWORD, SECOND_PASSWORD, THIRD_PASSWORD].map(str::to_owned),
    )
    .await
}

/// Adds a user to the spec `before`, and restricts it first to database 1 and then to database 0. New connections
/// use database 0, so `DBSIZE` must be denied at first and then succeed. Versions before Valkey 9.1 cannot restrict
/// databases, so there the user with database 1 is denied all commands instead. Finally restores `before`.
async fn check_databases(cluster: &Cluster, before: Value) -> Result<()> {
    let access = cluster.access_as("limited", "any");
    for (id, is_allowed) in [(1, false), (0, true)] {
        let user = json!({ "name": "limited", "nopass": true, "permissions": "~* +@all", "databases": { "ids": [id] } });
        let mut spec = before.clone();
        spec.get_mut("users").and_then(Value::as_array_mut).context("the spec has no users")?.push(user);
        cluster.change(spec).await?;
        eventually("every node to limit the user to its database", LIMIT, async || {
            for (pod, reply) in call_every_node(cluster, &access, &["DBSIZE"]).await? {
                let is_expected =
                    if is_allowed { reply.parse::<u64>().is_ok() } else { reply.contains("NOPERM") };
                ensure!(is_expected, "with database {id}, {pod} replies {reply}");
            }
            Ok(())
        })
        .await?;
    }
    cluster.change(before).await?;
    eventually("the limited user to be gone", LIMIT, async || {
        let replies = call_every_node(cluster, &access, &["DBSIZE"]).await?;
        ensure!(replies.values().all(|reply| reply.parse::<u64>().is_err()), "{replies:?}");
        Ok(())
    })
    .await
}

/// Checks that an invalid user definition is reported and leaves the existing user unchanged.
async fn check_invalid_users(context: &TestContext, cluster: &Cluster) -> Result<()> {
    let wait_for_error = async |message: &str| {
        cluster
            .wait_for_status("the status to report the user", context.bound(APPLY_TIMEOUT), |cr| {
                let status = cr.status.clone().unwrap_or_default();
                let condition = status.conditions.iter().find(|c| c.type_ == "UsersReady");
                condition.is_some_and(|c| c.reason == "UsersACLError" && c.message.contains(message))
            })
            .await
    };
    cluster.change(spec(&app_users(&["nosuchcommand"], &["second"]))).await?;
    wait_for_error("+nosuchcommand").await?;
    cluster
        .ready(Instant::now(), context.bound(APPLY_TIMEOUT))
        .await
        .context("an invalid user should not affect readiness")?;
    wait_for_password(context, cluster, THIRD_PASSWORD, true).await?;
    check_key_access(cluster, THIRD_PASSWORD, "app:x", true).await?;
    cluster.change(spec(&app_users(&["@read"], &["second", "third"]))).await?;
    wait_for_error("key third").await?;
    wait_for_password(context, cluster, THIRD_PASSWORD, true).await?;
    // While the spec is still invalid, a replacement node must also get the user's last valid definition.
    let corrected = Instant::now();
    let primary = cluster.primary_of(0).await?;
    cluster.delete_pod(&cluster.replica_of(0, &primary).await?).await?;
    cluster.wait_healthy(3, 1, LIMIT).await?;
    wait_for_password(context, cluster, THIRD_PASSWORD, true).await?;
    cluster.change(spec(&app_users(&["@read"], &["second"]))).await?;
    cluster.ready(corrected, LIMIT).await?;
    Ok(())
}

/// Tests Valkey 8.1 with the `default` user disabled. Pod replacement, planned failovers and key-by-key
/// migration must still work.
async fn check_without_anonymous_access(context: &TestContext) -> Result<()> {
    let spec_with_shards = |shards: u16| {
        json!({ "shards": shards, "replicas": 1, "image": OLD_IMAGE, "users": [
            { "name": "default", "enabled": false },
            { "name": "app", "nopass": true, "permissions": "~* +@all" } ] })
    };
    let cluster = context.cluster(spec_with_shards(1)).await?;
    cluster.ready(cluster.applied, LIMIT).await?;
    for (pod, reply) in call_every_node(&cluster, &cluster.client_access(), &["PING"]).await? {
        ensure!(reply.contains("NOAUTH"), "{pod} should require a login: {reply}");
    }
    check_databases(&cluster, spec_with_shards(1)).await?;
    write_test_keys(&cluster).await?;
    let began = Instant::now();
    cluster.change(spec_with_shards(2)).await?;
    cluster.wait_healthy(2, 1, LIMIT).await?;
    cluster.ready(began, LIMIT).await?;
    let (primary, uids) = (cluster.primary_of(0).await?, cluster.uids().await?);
    cluster.delete_pod(&primary).await?;
    eventually("the deleted Pod to be gone", LIMIT, async || {
        ensure!(!uids.is_subset(&cluster.uids().await?), "{primary} is still terminating");
        Ok(())
    })
    .await?;
    cluster.wait_healthy(2, 1, LIMIT).await?;
    cluster.ready(began, LIMIT).await?;
    let keys: i64 = count_keys_on_all_nodes(&cluster).await?;
    // Each key is counted twice: on its primary and on the replica.
    ensure!(keys == 2 * KEY_COUNT, "{keys} keys instead of {} are left", 2 * KEY_COUNT);
    context
        .say(format_args!("default user disabled: {KEY_COUNT} keys survived scaling and a deleted primary"));
    Ok(())
}

/// The number of keys that must survive the changes in `check_without_anonymous_access`.
const KEY_COUNT: i64 = 400;

async fn write_test_keys(cluster: &Cluster) -> Result<()> {
    let access = cluster.access_as("app", "any");
    let primary = cluster.primary_of(0).await?;
    let addr = cluster.address(&primary).await?;
    let mut node = Connection::open(&access, addr, DEFAULT_TIMEOUT).await?;
    for i in 0..KEY_COUNT {
        let reply = node.call(&["SET", &format!("key:{i}"), "v"], DEFAULT_TIMEOUT).await?;
        ensure!(reply.text() == Some("OK"), "SET answers {reply:?}");
    }
    Ok(())
}

/// Returns the number of keys on all nodes, including replicas.
async fn count_keys_on_all_nodes(cluster: &Cluster) -> Result<i64> {
    let replies = call_every_node(cluster, &cluster.access_as("app", "any"), &["DBSIZE"]).await?;
    Ok(replies.values().filter_map(|text| text.parse::<i64>().ok()).sum())
}

/// Waits until every node accepts this password for `app`, or until none does if `should_accept` is false. Returns
/// the time that this took.
async fn wait_for_password(
    context: &TestContext,
    cluster: &Cluster,
    password: &str,
    should_accept: bool,
) -> Result<Duration> {
    let began = Instant::now();
    let access = cluster.access_as("app", password);
    eventually("every node to apply the password change", context.bound(APPLY_TIMEOUT), async || {
        for (pod, addr) in cluster.addresses().await? {
            let opened = Connection::open(&access, addr, DEFAULT_TIMEOUT).await;
            let is_accepted = match opened {
                Ok(_) => true,
                Err(Fault::Denied(_)) => false,
                Err(fault) => bail!("{pod}: {fault}"),
            };
            ensure!(is_accepted == should_accept, "{pod} accepts the password: {is_accepted}");
        }
        Ok(began.elapsed())
    })
    .await
}

/// Checks that `app` may read `key` if and only if `is_readable`. Every node can answer for any key, because
/// permissions are checked before redirecting.
async fn check_key_access(cluster: &Cluster, password: &str, key: &str, is_readable: bool) -> Result<()> {
    for (pod, answer) in call_every_node(cluster, &cluster.access_as("app", password), &["GET", key]).await? {
        ensure!(answer.contains("NOPERM") != is_readable, "{pod} answers {answer:?} to GET {key}");
    }
    Ok(())
}

/// Returns the reply of every node, including errors.
async fn call_every_node(
    cluster: &Cluster,
    access: &Access,
    command: &[&str],
) -> Result<BTreeMap<String, String>> {
    let mut replies = BTreeMap::new();
    for (pod, addr) in cluster.addresses().await? {
        let answer = match Connection::open(access, addr, DEFAULT_TIMEOUT).await {
            Ok(mut node) => match node.call(command, DEFAULT_TIMEOUT).await {
                Ok(Reply::Integer(n)) => n.to_string(),
                Ok(reply) => format!("{reply:?}"),
                Err(fault) => format!("{fault:?}"),
            },
            Err(fault) => format!("{fault:?}"),
        };
        replies.insert(pod, answer);
    }
    Ok(replies)
}

/// Writes the Secret that holds the user's passwords.
async fn write_passwords(context: &TestContext, cluster: &Cluster, passwords: &[(&str, &str)]) -> Result<()> {
    let data: BTreeMap<&str, &str> = passwords.iter().copied().collect();
    let secret =
        json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "logins" }, "stringData": data });
    let api: Api<Secret> = Api::namespaced(context.client.clone(), &cluster.namespace);
    api.patch("logins", &PatchParams::apply("scenario").force(), &Patch::Apply(&secret)).await?;
    Ok(())
}
