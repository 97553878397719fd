//! An invariant checked in every scenario: while a cluster reports `ClusterHealthy`, a new client can
//! reach its Service, authenticate, and write to every shard.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::jiff::Timestamp;
use kube::api::ListParams;
use kube::{Api, Client};
use ledger::resp::{Endpoint, SLOTS, SlotMap, tag_for};
use tokio::task::JoinHandle;
use valkey_cluster_operator::api::desired;
use valkey_cluster_operator::model::Desired;
use valkey_cluster_operator::resources::labels;
use valkey_cluster_operator::util::mutex::lock;

use crate::harness::context::TestContext;
use crate::harness::operator::operator_install::{LEASE, NAMESPACE};
use crate::harness::server::Server;
use crate::harness::valkey_cluster::{CLIENT_PORT, Cluster};

/// The delay between attempts, and also the timeout for each attempt.
const PROBE_INTERVAL: Duration = Duration::from_secs(3);
/// How long attempts may keep failing while the status is healthy.
const FAILURE_TOLERANCE: Duration = Duration::from_secs(15);
/// Maximum time since the Lease was renewed, in seconds. After that, the operator counts as inactive and the
/// status may be stale.
const MAX_LEASE_AGE_SECS: i64 = 5;

/// Watches a scenario's clusters. It runs in its own task, since scenarios may block their thread.
pub(crate) struct ReadyWatch(Option<JoinHandle<anyhow::Error>>);

impl ReadyWatch {
    /// Starts watching. Does nothing outside the sandbox, where every connection would need a port
    /// forward.
    pub(crate) fn start(context: &TestContext) -> Self {
        let task = || tokio::spawn(first_violation(context.client.clone(), Arc::clone(&context.clusters)));
        Self(context.kubernetes().sandbox().map(|_| task()))
    }

    /// Ends the watch.
    ///
    /// # Errors
    /// If a cluster reported healthy but was unusable.
    pub(crate) async fn stop(self) -> Result<()> {
        let Some(task) = self.0 else { return Ok(()) };
        task.abort();
        match task.await {
            Ok(violation) => Err(violation),
            Err(ended) if ended.is_cancelled() => Ok(()),
            Err(panic) => Err(panic.into()),
        }
    }
}

/// Probes the clusters until one has reported healthy but been unusable for too long, and returns that error.
async fn first_violation(client: Client, clusters: Arc<Mutex<Vec<Cluster>>>) -> anyhow::Error {
    let mut failing_since: BTreeMap<String, Instant> = BTreeMap::new();
    loop {
        tokio::time::sleep(PROBE_INTERVAL).await;
        let all = lock(&clusters).clone();
        for cluster in all {
            let name = format!("{}/{}", cluster.namespace, cluster.name);
            let Some(error) = probe_error(&client, &cluster).await else {
                failing_since.remove(&name);
                continue;
            };
            if failing_since.entry(name.clone()).or_insert_with(Instant::now).elapsed() >= FAILURE_TOLERANCE {
                return error.context(format!(
                    "{name} has been ClusterHealthy and unusable for {FAILURE_TOLERANCE:?}"
                ));
            }
        }
    }
}

/// Attempts the writes and returns the error, provided the cluster reported healthy both before and
/// after.
async fn probe_error(client: &Client, cluster: &Cluster) -> Option<anyhow::Error> {
    let healthy =
        || async { tokio::time::timeout(PROBE_INTERVAL, healthy_spec(client, cluster)).await.ok()? };
    let spec = healthy().await?;
    let attempt = tokio::time::timeout(PROBE_INTERVAL, write_to_all_shards(client, cluster, &spec)).await;
    let error = attempt.context("a write hangs").and_then(|result| result).err()?;
    healthy().await.map(|_| error)
}

/// Returns the cluster's spec if an active operator reports the cluster as healthy and it is not being deleted.
async fn healthy_spec(client: &Client, cluster: &Cluster) -> Option<Desired> {
    let object = cluster.get().await.ok()?;
    object.status.as_ref().filter(|status| status.reason == "ClusterHealthy")?;
    let lease = Api::<Lease>::namespaced(client.clone(), NAMESPACE).get(LEASE).await.ok()?.spec?;
    let is_active = Timestamp::now().as_second() - lease.renew_time?.0.as_second() <= MAX_LEASE_AGE_SECS;
    desired(&object).ok().filter(|spec| is_active && !spec.deleting)
}

/// Tests writes by deleting a nonexistent key on each primary, which leaves the scenario's data
/// untouched.
async fn write_to_all_shards(client: &Client, cluster: &Cluster, spec: &Desired) -> Result<()> {
    let seed_address = endpoint(client, cluster).await?;
    let lacks_login = spec.users.contains_key("default") && cluster.login.password.is_none();
    if lacks_login || spec.template.tls.is_some() != cluster.pki.is_some() {
        // The scenario has not registered the credentials or TLS settings needed to connect.
        return Ok(());
    }
    let slots = Server::at(cluster, seed_address).await?.call(&["CLUSTER", "SLOTS"]).await?;
    let map = SlotMap::read(&slots, &seed_address.ip().to_string()).map_err(anyhow::Error::msg)?;
    ensure!((0..SLOTS).all(|slot| map.of(slot).is_some()), "{seed_address} lists slots without an owner");
    let primaries: BTreeMap<&str, _> =
        map.ranges().map(|range| (range.primary.host.as_str(), range)).collect();
    for range in primaries.into_values() {
        let key = format!("ready-watch:{{{}}}", tag_for(range.first));
        Server::at(cluster, address(cluster, &range.primary).await?).await?.call(&["DEL", &key]).await?;
    }
    Ok(())
}

/// Returns a ready endpoint of the Service.
async fn endpoint(client: &Client, cluster: &Cluster) -> Result<SocketAddr> {
    let slices: Api<EndpointSlice> = Api::namespaced(client.clone(), &cluster.namespace);
    let selector = format!("kubernetes.io/service-name={}", labels::common_name(&cluster.name));
    let slices = slices.list(&ListParams::default().labels(&selector)).await?;
    let ready = slices.iter().flat_map(|slice| &slice.endpoints).filter(|endpoint| {
        endpoint.conditions.as_ref().is_some_and(|conditions| conditions.ready == Some(true))
    });
    match ready.flat_map(|endpoint| &endpoint.addresses).next() {
        Some(ip) => Ok(SocketAddr::new(ip.parse()?, CLIENT_PORT)),
        None => bail!("the Service has no ready endpoint"),
    }
}

/// Resolves a node's announced IP or hostname to an address with the standard client port.
async fn address(cluster: &Cluster, node: &Endpoint) -> Result<SocketAddr> {
    let ip = match node.host.parse() {
        Ok(ip) => ip,
        Err(_) => {
            cluster.routes().await?.resolve(&node.host).with_context(|| format!("{node} is unknown"))?
        }
    };
    Ok(SocketAddr::new(ip, CLIENT_PORT))
}
