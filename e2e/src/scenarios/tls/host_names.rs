//! Switches a running TLS cluster from announcing IP addresses to hostnames and back, under write load.
//! No Pod is replaced, and no acknowledged write is lost.
//!
//! While hostnames are announced, a second client connects only by hostname, with full certificate verification.
//! It resolves the names with the test Kubernetes cluster's DNS server. `kubectl valkey probe` must reach the
//! nodes even though it cannot use that DNS server.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use futures::FutureExt;
use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::{Api, Client};
use ledger::resp::{Access, Connection, Connector, Redirect, Reply, tag_for};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::watch;

use super::encryption::replace_primary;
use crate::harness::certificates::Pki;
use crate::harness::context::TestContext;
use crate::harness::load::write_load::{Load, MAX_WRITE_GAP};
use crate::harness::valkey_cluster::{CLIENT_PORT, Cluster};
use crate::harness::wait::eventually;
use crate::scenarios::plugin::program::Plugin;
use crate::scenarios::rollout::pod_template::run_planned_failover;
use crate::scenarios::scenario::Scenario;

pub(crate) const SCENARIO: Scenario = Scenario {
    module: module_path!(),
    about: "clients follow and verify announced host names through a failover and a Pod replacement, \
            without losing writes",
    run: |context| run(context).boxed_local(),
};

/// Timeout for each wait.
const LIMIT: Duration = Duration::from_mins(2);
/// Timeout for connecting and for each reply.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The pause between the client's writes.
const WRITE_INTERVAL: Duration = Duration::from_millis(20);

async fn run(context: &TestContext) -> Result<()> {
    context.require_sandbox("queries the cluster DNS server from outside Kubernetes")?;
    let namespace = context.namespace().await?;
    let pki = Arc::new(Pki::new(&namespace, "demo")?);
    pki.issue(&context.client, pki.first()).await?;
    let mut cluster = Cluster::existing(context.kubernetes(), &context.client, &namespace, "demo");
    cluster.pki = Some(Arc::clone(&pki));
    let routes = cluster.routes().await?;
    cluster.address_map =
        Some(Arc::new(move |endpoint| Some(SocketAddr::new(routes.resolve(&endpoint.host)?, endpoint.port))));
    switch_to_hostnames_and_back(context, &cluster, &pki).await
}

async fn switch_to_hostnames_and_back(
    context: &TestContext,
    cluster: &Cluster,
    pki: &Arc<Pki>,
) -> Result<()> {
    cluster.change(spec(pki, "IP")).await?;
    let plugin =
        Plugin::new(context, context.require_sandbox("runs the plugin")?, &cluster.namespace).await?;
    cluster.ready(Instant::now(), LIMIT).await?;
    cluster.wait_healthy(3, 1, LIMIT).await?;
    let names: BTreeSet<String> = cluster.addresses().await?.into_keys().collect();
    let load = Load::start(context, cluster).await?;
    load.mark("host names");
    switch_endpoint_type(context, cluster, pki, "Hostname").await?;
    let dns = Dns::new(&context.client, cluster.plain_access().connector).await?;
    let (stop, stop_signal) = watch::channel(());
    let client = HostnameClient::new(dns, Arc::clone(pki), cluster, stop_signal);
    let client = tokio::spawn(client.run());
    load.mark("hand-over");
    run_planned_failover(context, cluster).await?;
    load.mark("another Pod");
    replace_primary(context, cluster, &load).await?;
    drop(stop);
    let mut client = client.await?;
    eventually("the client to reach every node by its original host name", LIMIT, async || {
        let announced = client.ping_all_nodes().await?;
        ensure!(announced == names, "the nodes announce {announced:?} instead of {names:?}");
        Ok(())
    })
    .await?;
    let HostnameClient { acknowledged_writes, verification_errors, non_hostnames, .. } = client;
    context.say(format_args!(
        "{acknowledged_writes} writes via host names, {} failed verifications",
        verification_errors.len()
    ));
    ensure!(verification_errors.is_empty(), "certificates did not match: {verification_errors:?}");
    ensure!(non_hostnames.is_empty(), "nodes announced endpoints that are not host names: {non_hostnames:?}");
    load.mark("probe");
    // The plugin runs outside the cluster, where no DNS server knows the names.
    let probed = plugin.run(&["probe", &cluster.name, "--for", "1s"])?;
    ensure!(probed.contains("  0 lost  "), "{probed}");
    load.mark("addresses");
    switch_endpoint_type(context, cluster, pki, "IP").await?;
    load.stop_and_check(context, "switching to host names and back", 2, MAX_WRITE_GAP).await
}

fn spec(pki: &Pki, endpoint_type: &str) -> Value {
    json!({ "shards": 3, "replicas": 1, "networking": networking_spec(pki, endpoint_type) })
}

/// Returns `spec.networking` with TLS and the given preferred endpoint type.
pub(super) fn networking_spec(pki: &Pki, endpoint_type: &str) -> Value {
    let mut networking = pki.networking();
    if let Some(networking) = networking.as_object_mut() {
        networking.insert("discovery".to_owned(), json!({ "preferredEndpointType": endpoint_type }));
    }
    networking
}

/// Changes the preferred endpoint type and waits until all nodes announce it. No Pod may be replaced,
/// and no node may announce `?` (an unknown hostname).
async fn switch_endpoint_type(
    context: &TestContext,
    cluster: &Cluster,
    pki: &Pki,
    endpoint_type: &str,
) -> Result<()> {
    let (pods, began, by_name) = (cluster.uids().await?, Instant::now(), endpoint_type == "Hostname");
    let mut unknown_host_count = 0;
    cluster.change(spec(pki, endpoint_type)).await?;
    eventually("all nodes to announce the configured endpoint type", LIMIT, async || {
        let access = cluster.client_access();
        for (name, socket_addr) in cluster.addresses().await? {
            let mut node = Connection::open(&access, socket_addr, TIMEOUT).await?;
            let hosts = hosts(&node.call(&["CLUSTER", "SLOTS"], TIMEOUT).await?);
            unknown_host_count += hosts.iter().filter(|host| *host == "?").count();
            let has_expected_type = |host: &String| host.parse::<IpAddr>().is_err() == by_name;
            ensure!(!hosts.is_empty() && hosts.iter().all(has_expected_type), "{name} announces {hosts:?}");
        }
        Ok(())
    })
    .await?;
    ensure!(unknown_host_count == 0, "nodes answered \"?\" {unknown_host_count} times");
    context.say(format_args!(
        "nodes announce {endpoint_type} endpoints after {:.1} s",
        began.elapsed().as_secs_f64()
    ));
    cluster.ready(began, LIMIT).await?;
    ensure!(cluster.uids().await? == pods, "changing the endpoint type should not replace Pods");
    Ok(())
}

/// Returns the raw host fields from a `CLUSTER SLOTS` reply.
fn hosts(reply: &Reply) -> Vec<String> {
    let rows = reply.items().unwrap_or_default().iter().filter_map(Reply::items);
    let nodes = rows.flat_map(|row| row.iter().skip(2)).filter_map(Reply::items);
    nodes.filter_map(|node| node.first()?.text().map(str::to_owned)).collect()
}

/// A minimal client for the sandbox's DNS server.
struct Dns {
    transport: Connector,
    server: SocketAddr,
}

impl Dns {
    async fn new(client: &Client, transport: Connector) -> Result<Self> {
        let pods: Api<Pod> = Api::namespaced(client.clone(), "kube-system");
        let servers = pods.list(&ListParams::default().labels("k8s-app=kube-dns")).await?;
        let address = servers.items.iter().find_map(|pod| pod.status.as_ref()?.pod_ip.clone());
        let ip: IpAddr = address.context("no DNS server has an address")?.parse()?;
        Ok(Self { transport, server: SocketAddr::new(ip, 53) })
    }

    /// Resolves `name` over TCP to an address in the DNS server's IP family (RFC 1035, RFC 3596).
    async fn address(&self, name: &str) -> Result<IpAddr> {
        // The header: ID 1, "recursion desired", one question.
        let mut query = vec![0, 1, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
        for label in name.split('.') {
            query.push(u8::try_from(label.len())?);
            query.extend(label.as_bytes());
        }
        // The record type (AAAA or A) and its address length in bytes.
        let (kind, length) = if self.server.is_ipv6() { (28, 16) } else { (1, 4) };
        // The end of the name, the type, class IN.
        query.extend([0, 0, kind, 0, 1]);
        let mut socket = (self.transport)(self.server).await?;
        socket.write_all(&u16::try_from(query.len())?.to_be_bytes()).await?;
        socket.write_all(&query).await?;
        let mut answer = vec![0; usize::from(socket.read_u16().await?)];
        socket.read_exact(&mut answer).await?;
        // After the echoed question, look for a record: type, class IN, TTL, length and address.
        let address = |bytes: &[u8]| match bytes {
            [0, k, 0, 1, _, _, _, _, 0, n, ip @ ..] if (*k, *n) == (kind, length) => {
                <[u8; 4]>::try_from(ip).map(IpAddr::from).or(<[u8; 16]>::try_from(ip).map(IpAddr::from)).ok()
            }
            _ => None,
        };
        let rest = answer.get(query.len()..).unwrap_or_default();
        let resolved = rest.windows(10 + usize::from(length)).find_map(address);
        resolved.with_context(|| format!("{name} has no address"))
    }
}

/// A client that verifies the host name of every node that it connects to.
struct HostnameClient {
    dns: Dns,
    pki: Arc<Pki>,
    access: Access,
    /// The Service's hostname, used as the seed.
    service: String,
    /// The host name of each slot's owner.
    owners: BTreeMap<u16, String>,
    /// The open connections, by host name.
    open: BTreeMap<String, Connection>,
    /// The client stops when this channel's sender is dropped.
    stop_signal: watch::Receiver<()>,
    /// The number of acknowledged writes.
    acknowledged_writes: u64,
    /// Certificate verification errors.
    verification_errors: Vec<String>,
    /// Announced endpoints that were not hostnames, such as IP addresses and `?`.
    non_hostnames: BTreeSet<String>,
}

impl HostnameClient {
    fn new(dns: Dns, pki: Arc<Pki>, cluster: &Cluster, stop_signal: watch::Receiver<()>) -> Self {
        Self {
            dns,
            pki,
            access: cluster.plain_access(),
            service: format!("valkey-{}.{}.svc.cluster.local", cluster.name, cluster.namespace),
            owners: BTreeMap::new(),
            open: BTreeMap::new(),
            stop_signal,
            acknowledged_writes: 0,
            verification_errors: Vec::new(),
            non_hostnames: BTreeSet::new(),
        }
    }

    /// Writes to one slot of each of the three shards in turn, until the `stop_signal` channel closes.
    async fn run(mut self) -> Self {
        for (slot, value) in [1000, 7000, 13000].into_iter().cycle().zip(0_u64..) {
            let key = format!("named:{{{}}}", tag_for(slot));
            while self.stop_signal.has_changed().is_ok() {
                match self.write(slot, &key, &value.to_string()).await {
                    Ok(true) => break,
                    Ok(false) => {}
                    // The topology may have changed, so start over from the Service.
                    Err(_) => self.owners.clear(),
                }
                tokio::time::sleep(WRITE_INTERVAL).await;
            }
            if self.stop_signal.has_changed().is_err() {
                break;
            }
            self.acknowledged_writes += 1;
            tokio::time::sleep(WRITE_INTERVAL).await;
        }
        self
    }

    /// Returns `true` if the write was acknowledged, or `false` after recording a redirect.
    async fn write(&mut self, slot: u16, key: &str, value: &str) -> Result<bool> {
        let host = self.owners.get(&slot).unwrap_or(&self.service).clone();
        let reply = self.call(&host, &["SET", key, value]).await?;
        let Some(error) = reply.error() else { return Ok(true) };
        let Some(Redirect::Moved(endpoint)) = Redirect::read(error, "") else { bail!("{host}: {error}") };
        self.owners.insert(slot, endpoint.host);
        // Refresh the topology, as client libraries do after a redirect. Ignore errors, since a node
        // may have just left.
        drop(self.ping_all_nodes().await);
        Ok(false)
    }

    /// Connects to every listed node, like a client that reads from replicas. Returns the first DNS
    /// label of each hostname.
    async fn ping_all_nodes(&mut self) -> Result<BTreeSet<String>> {
        let service = self.service.clone();
        let listed = hosts(&self.call(&service, &["CLUSTER", "SLOTS"]).await?);
        let (names, non_hostnames): (Vec<_>, Vec<_>) =
            listed.into_iter().partition(|host| host.contains('.') && host.parse::<IpAddr>().is_err());
        self.non_hostnames.extend(non_hostnames);
        for name in &names {
            self.call(name, &["PING"]).await?;
        }
        Ok(names.iter().filter_map(|name| name.split('.').next()).map(str::to_owned).collect())
    }

    async fn call(&mut self, host: &str, command: &[&str]) -> Result<Reply> {
        let mut node = match self.open.remove(host) {
            Some(node) => node,
            None => self.connect(host).await?,
        };
        let reply = node.call(command, TIMEOUT).await?;
        self.open.insert(host.to_owned(), node);
        Ok(reply)
    }

    async fn connect(&mut self, host: &str) -> Result<Connection> {
        let socket_addr = SocketAddr::new(self.dns.address(host).await?, CLIENT_PORT);
        let connector = self.pki.connector_to(self.access.connector.clone(), host)?;
        let access = Access { connector, ..self.access.clone() };
        let node = Connection::open(&access, socket_addr, TIMEOUT).await;
        if let Err(why) = &node
            && why.to_string().contains("certificate")
        {
            self.verification_errors.push(format!("{host}: {why}"));
        }
        node.with_context(|| host.to_owned())
    }
}
