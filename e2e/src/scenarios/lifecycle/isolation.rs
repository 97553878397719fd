//! Tests that clusters never merge, even when they are created concurrently, share a namespace, share a
//! name across namespaces, or reuse each other's IP addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt;
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use kube::api::{Patch, PatchParams};
use serde_json::json;

use crate::harness::context::{Suite, TestContext};
use crate::harness::load::test_data::application_access;
use crate::harness::load::write_load::Load;
use crate::harness::valkey_cluster::Cluster;
use crate::harness::wait::{DEFAULT_TIMEOUT, eventually};
use crate::scenarios::scenario::Scenario;
use ledger::cluster_check::ClusterCheck;
use ledger::resp::{Connection, Credentials};
use sandbox::Sandbox;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "clusters never merge, even if they are created together, share a name or reuse each other's addresses",
    run: |context| run(context).boxed_local(),
};

/// Timeout for each wait.
const LIMIT: Duration = Duration::from_mins(2);
/// The longest time that writes may stall during `check_address_reuse`, which replaces every replica of two
/// clusters eight times.
const MAX_WRITE_GAP: Duration = Duration::from_millis(500);
/// The pause between isolation checks, each of which lists the Pods and connects to twelve nodes. No merge is
/// missed, because a node of the other cluster would stay in `CLUSTER NODES` for much longer than this.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The write checker's user, and the Secret with its password.
const USER: &str = "app";
const LOGIN_SECRET: &str = "login";

async fn run(context: &TestContext) -> Result<()> {
    let (namespace_a, namespace_b) = (context.namespace().await?, context.namespace().await?);
    for namespace in [&namespace_a, &namespace_b] {
        write_password(context, namespace).await?;
    }
    let (first, second, same_name) = tokio::try_join!(
        apply(context, &namespace_a, "one"),
        apply(context, &namespace_a, "two"),
        apply(context, &namespace_b, "one")
    )?;
    // In a healthy cluster, each node lists exactly that cluster's nodes, at their correct addresses.
    let checks = tokio::try_join!(
        first.wait_healthy(3, 1, LIMIT),
        second.wait_healthy(3, 1, LIMIT),
        same_name.wait_healthy(3, 1, LIMIT)
    )?;
    let known: Vec<BTreeSet<String>> =
        [&checks.0, &checks.1, &checks.2].into_iter().map(listed_node_ids).collect();
    for (i, node_ids) in known.iter().enumerate() {
        ensure!(node_ids.len() == 6, "cluster {i} lists {} ids", node_ids.len());
        for other in known.iter().skip(i + 1) {
            ensure!(
                node_ids.is_disjoint(other),
                "two clusters share nodes: {:?}",
                node_ids.intersection(other).collect::<Vec<_>>()
            );
        }
    }
    tokio::try_join!(
        first.ready(first.applied, LIMIT),
        second.ready(second.applied, LIMIT),
        same_name.ready(same_name.applied, LIMIT)
    )?;
    context.say(format_args!(
        "three clusters at once: all Ready after {:.2} s",
        first.applied.elapsed().as_secs_f64()
    ));
    if context.suite == Suite::Ci {
        return Ok(());
    }
    match context.require_sandbox("controls Pod IP assignment") {
        Ok(sandbox) => check_address_reuse(context, sandbox, &first, &same_name).await,
        Err(why) => {
            context.skip_part("isolation with reused addresses", &why);
            Ok(())
        }
    }
}

/// Creates a cluster in which the write checker's password is specific to the namespace. Otherwise, the write
/// checker could write to another cluster's node that has reused an address.
async fn apply(context: &TestContext, namespace: &str, name: &str) -> Result<Cluster> {
    let spec = json!({ "shards": 3, "replicas": 1, "users": [{ "name": USER, "permissions": "~* &* +@all",
        "passwordSecret": { "name": LOGIN_SECRET, "keys": [USER] } }] });
    let mut cluster = context.apply(namespace, name, spec).await?;
    cluster.login = Credentials { user: Some(USER.to_owned()), password: Some(password(namespace)) };
    context.register_cluster(&cluster);
    Ok(cluster)
}

fn password(namespace: &str) -> String {
    format!("password-of-{namespace}")
}

async fn write_password(context: &TestContext, namespace: &str) -> Result<()> {
    let secret = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": LOGIN_SECRET },
        "stringData": { USER: password(namespace) } });
    let api: Api<Secret> = Api::namespaced(context.client.clone(), namespace);
    api.patch(LOGIN_SECRET, &PatchParams::apply("scenario").force(), &Patch::Apply(&secret)).await?;
    Ok(())
}

/// Replaces replicas of one cluster, and gives their addresses to Pods of the other, several times
/// in both directions.
async fn check_address_reuse(
    context: &TestContext,
    sandbox: &Sandbox,
    first: &Cluster,
    other: &Cluster,
) -> Result<()> {
    for cluster in [first, other] {
        write_test_keys(cluster).await?;
    }
    let loads = [(first, Load::start(context, first).await?), (other, Load::start(context, other).await?)];
    let monitor = async {
        loop {
            check_separation(first, other).await?;
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    };
    let changes = async {
        let mut reused = 0;
        for (from, to) in [(first, other), (other, first)].repeat(4) {
            reused += reuse_addresses(sandbox, from, to).await?;
        }
        Ok::<_, anyhow::Error>(reused)
    };
    let reused = tokio::select! {
        violation = monitor => return violation,
        reused = changes => reused?,
    };
    check_separation(first, other).await?;
    for (cluster, load) in loads {
        let (report, _) = load.end(context, &format!("reused addresses, {}", cluster.namespace)).await?;
        ensure!(report.lost() == 0, "acknowledged writes are lost: {}", report.summary());
        let gap = report.longest_gap();
        ensure!(gap < context.bound(MAX_WRITE_GAP), "no write for {gap:?}: {}", report.summary());
        // Retry, because a replica that is being moved to another worker temporarily adds a third copy.
        eventually("two copies of each key", LIMIT, async || {
            ensure_only_own_keys(cluster, &report.run).await
        })
        .await?;
    }
    context.say(format_args!(
        "{reused} addresses reused between clusters with the same name: no node, replication link or \
         key was shared"
    ));
    Ok(())
}

/// Replaces all replicas of `from`, then all of `to`, whose new Pods get the addresses that became
/// free. Returns how many addresses were reused.
async fn reuse_addresses(sandbox: &Sandbox, from: &Cluster, to: &Cluster) -> Result<usize> {
    let freed = replace_replicas(from).await?;
    for (worker, address) in &freed {
        sandbox.set_next_pod_ip(worker.parse().map_err(anyhow::Error::msg)?, *address)?;
    }
    replace_replicas(to).await?;
    let now: BTreeSet<IpAddr> = to.addresses().await?.values().map(SocketAddr::ip).collect();
    let reused = freed.iter().filter(|(_, address)| now.contains(address)).count();
    ensure!(reused > 0, "no address was reused: freed {freed:?}, now in use {now:?}");
    Ok(reused)
}

/// Deletes every replica and waits until the cluster is fully replicated again. Returns each deleted
/// replica's worker and address.
async fn replace_replicas(cluster: &Cluster) -> Result<Vec<(String, IpAddr)>> {
    let (primaries, workers, addresses) =
        tokio::try_join!(cluster.primaries(), cluster.workers(), cluster.addresses())?;
    let mut freed = Vec::new();
    for (pod, address) in addresses.iter().filter(|(pod, _)| !primaries.contains(pod)) {
        cluster.delete_pod(pod).await?;
        let worker = workers.get(pod).with_context(|| format!("{pod} is not scheduled"))?;
        freed.push((worker.clone(), address.ip()));
    }
    eventually("the deleted Pods to be gone", LIMIT, async || {
        let left = cluster.pods().await?;
        let old = addresses.keys().find(|pod| !primaries.contains(pod) && left.contains_key(*pod));
        ensure!(old.is_none(), "{old:?} still exists");
        Ok(())
    })
    .await?;
    cluster.wait_healthy(3, 1, LIMIT).await?;
    Ok(freed)
}

/// Checks that the two clusters neither list nor replicate with each other's nodes.
async fn check_separation(first: &Cluster, other: &Cluster) -> Result<()> {
    let (first_view, other_view) = tokio::try_join!(first.check(), other.check())?;
    let (first_ids, other_ids) = (listed_node_ids(&first_view), listed_node_ids(&other_view));
    let shared: Vec<_> = first_ids.intersection(&other_ids).collect();
    ensure!(shared.is_empty(), "{} and {} share nodes: {shared:?}", first.namespace, other.namespace);
    check_replication(first, &first_view, other).await?;
    check_replication(other, &other_view, first).await
}

/// Checks that every replica replicates from its own cluster, and that no node has a replica in the
/// other cluster.
async fn check_replication(cluster: &Cluster, check: &ClusterCheck, other: &Cluster) -> Result<()> {
    let (own_addresses, other_addresses) = tokio::try_join!(cluster.addresses(), other.addresses())?;
    let contains_ip =
        |all: &BTreeMap<String, SocketAddr>, ip: IpAddr| all.values().any(|address| address.ip() == ip);
    let owner = &cluster.namespace;
    for (address, facts, _) in check.answered() {
        let primary_ip = facts.replication.primary_host.as_ref().and_then(|host| host.parse::<IpAddr>().ok());
        let foreign_source = primary_ip.filter(|ip| !contains_ip(&own_addresses, *ip));
        ensure!(
            foreign_source.is_none(),
            "{address} in {owner} replicates from {foreign_source:?}, which is outside its cluster"
        );
        let replica_ips = facts.replication.replicas.iter().filter_map(|r| r.ip.parse::<IpAddr>().ok());
        let foreign: Vec<_> = replica_ips.filter(|ip| contains_ip(&other_addresses, *ip)).collect();
        ensure!(foreign.is_empty(), "{address} in {owner} replicates to {foreign:?} in {}", other.namespace);
    }
    Ok(())
}

/// Writes 100 keys prefixed with the cluster's namespace. Every key is sent to every node, and only the
/// slot owner accepts it.
async fn write_test_keys(cluster: &Cluster) -> Result<()> {
    let name = &cluster.namespace;
    let sets: Vec<[String; 3]> =
        (0..100).map(|n| ["SET".to_owned(), format!("{name}:{n}"), name.clone()]).collect();
    let (access, mut accepted) = (application_access(cluster).await?, 0);
    for address in cluster.addresses().await?.into_values() {
        let mut node = Connection::open(&access, address, DEFAULT_TIMEOUT).await?;
        for set in &sets {
            accepted += usize::from(node.call(set, DEFAULT_TIMEOUT).await?.error().is_none());
        }
    }
    ensure!(accepted == sets.len(), "only {accepted} of {} writes were accepted", sets.len());
    Ok(())
}

/// Checks that every key on every node belongs to the cluster, and that each exists twice: on the
/// primary and on its replica.
///
/// Keys of the write checker run `run_id` are allowed but not counted. The write checker deletes them when it
/// stops, but a lagging replica may still have them.
async fn ensure_only_own_keys(cluster: &Cluster, run_id: &str) -> Result<()> {
    let (own_prefix, checker_prefix) =
        (format!("{}:", cluster.namespace), format!("valkey-ledger:{run_id}:"));
    let (access, mut own_keys) = (application_access(cluster).await?, 0);
    for (pod, address) in cluster.addresses().await? {
        let mut node = Connection::open(&access, address, DEFAULT_TIMEOUT).await?;
        let keys = node.call(&["KEYS", "*"], DEFAULT_TIMEOUT).await?;
        for key in keys.items().with_context(|| format!("{pod}: {keys:?}"))? {
            let key = key.text().unwrap_or_default();
            let is_own = key.starts_with(&own_prefix);
            ensure!(is_own || key.starts_with(&checker_prefix), "{pod} has the key {key} of another cluster");
            own_keys += usize::from(is_own);
        }
    }
    ensure!(own_keys == 200, "expected 200 copies of the 100 keys, found {own_keys}");
    Ok(())
}

/// Returns every node ID that any node lists.
fn listed_node_ids(check: &ClusterCheck) -> BTreeSet<String> {
    check.answered().flat_map(|(_, facts, _)| facts.view.lines.iter().map(|line| line.id.clone())).collect()
}
